//! A cluster in other people's networks: its ranges and names, the node's address, and the machine's resolver.

use std::net::{TcpListener, UdpSocket};
use std::path::Path;

use serde_json::json;

use crate::harness::{
    ADDRESS, Api, Cluster, Part, Process, has_condition, keelson, output, own_world, pod, sh, text, until,
};

fn warnings(log: &str) -> Vec<&str> {
    let is_warning = |line: &&str| line.contains(r#""level":"warn""#) || line.contains(r#""level":"error""#);
    // A busy test machine deserves those.
    log.lines()
        .filter(is_warning)
        .filter(|line| !line.contains("took too long") && !line.contains("slow"))
        .collect()
}

#[test]
fn a_cluster_has_the_ranges_and_names_that_it_is_given_and_warns_of_nothing() {
    own_world(|| {
        sh("ip address add 2001:db8::10/64 dev eth0 nodad");
        let cluster = Cluster::up(&[
            "--cluster-cidr=10.42.0.0/16,fd00:42::/56",
            "--service-cluster-ip-range=10.43.0.0/16,fd00:43::/112",
            "--node-cidr-mask-size-ipv4=26",
            "--cluster-domain=Corp.Test",
        ]);
        let namespace = cluster.namespace();
        assert_eq!(
            namespace.get("/api/v1/nodes/node-1")["spec"]["podCIDRs"],
            json!(["10.42.0.0/26", "fd00:42::/64"])
        );
        let mut web = pod("web", "echo hello >/tmp/index.html; exec httpd -f -p 80 -h /tmp");
        web["metadata"]["labels"] = json!({"app": "web"});
        let spec = json!({"ipFamilies": ["IPv6"], "selector": {"app": "web"}, "ports": [{"port": 80}]});
        namespace.create(
            &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}),
        );
        assert_eq!(
            namespace.run(&web)["status"]["hostIPs"],
            json!([{"ip": ADDRESS}, {"ip": "2001:db8::10"}])
        );
        namespace.exec_until(
            "web",
            &format!("timeout 5 wget -qO- web.{}.svc.corp.test", namespace.name),
            "hello",
        );

        // A resolver that starts after the node, and that the machine is pointed at later.
        drop((TcpListener::bind("0.0.0.0:53").unwrap(), UdpSocket::bind("0.0.0.0:53").unwrap()));
        let _resolver = TcpListener::bind("0.0.0.0:53").unwrap();
        let address_of = |name: &str| format!("nslookup -type=a {name}. | sed -n '/^Name/,$s/^Address: //p'");
        namespace.exec_until("web", &address_of("kube-dns.kube-system.svc.corp.test"), "10.43.0.10");
        sh("ip address add fe80::53/64 dev eth0 nodad; echo 'nameserver fe80::53%eth0' >/etc/resolv.conf");
        let upstream =
            UdpSocket::bind(format!("[fe80::53%{}]:53", sh("cat /sys/class/net/eth0/ifindex"))).unwrap();
        std::thread::spawn(move || answer_all(&upstream));
        namespace.exec_until("web", &address_of("outside.test"), "192.0.2.77");

        let path = format!("/api/v1/namespaces/{}", namespace.name);
        namespace.delete(&path);
        namespace.gone(&path);
        assert_eq!(warnings(&cluster.log(Part::Server)), [""; 0]);
    });
}

/// Answers every question with the address 192.0.2.77.
fn answer_all(socket: &UdpSocket) {
    let mut query = [0; 512];
    while let Ok((_, client)) = socket.recv_from(&mut query) {
        let end = 12 + query[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
        let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 192, 0, 2, 77];
        let response =
            [&query[..2], &[0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0], &query[12..end], &record].concat();
        socket.send_to(&response, client).unwrap();
    }
}

#[test]
fn a_worker_takes_its_address_from_the_way_to_its_server_and_starts_again_without_a_token() {
    own_world(|| {
        // A second network beside that of the default route, inside the Service range.
        sh("ip link add eth1 type veth peer other; ip link set other up; ip link set eth1 up; \
            ip address add 10.100.0.2/24 dev eth1; ip address add 10.100.0.1/24 dev eth1; \
            printf '%s\n' 'data-dir: /var/lib/keelson' 'advertise-address: 10.100.0.1' 'cluster-cidr: 10.42.0.0/16' \
              'election-timeout: 10000' 'listen-peer-urls: http://localhost:2380' >/etc/server.yml");
        let start = |arguments: &str, line: &str| {
            let log = format!("/var/log/{}", arguments.split(' ').next().unwrap());
            let mut process = Process::start(keelson().args(arguments.split(' ')), Path::new(&log));
            process.await_line(line);
            process
        };
        let server = || start("server --config-file=/etc/server.yml", "ready to serve client requests");
        let worker = || start("join --token-file=/etc/token --hostname-override=w1", "node agent started");

        let first = server();
        assert_eq!(warnings(&first.log()), [""; 0]);
        sh("sed 's/$/\r/' /var/lib/keelson/worker-token | iconv -t UTF-16 >/etc/token");
        let mut joined = worker();
        let api = Api::new("https://127.0.0.1:6443", "/var/lib/keelson/certificates".as_ref());
        let node = until("the Ready node", || {
            api.find("/api/v1/nodes/w1").filter(|node| has_condition(node, "Ready")).ok_or_else(String::new)
        });
        assert_eq!(
            [&node["status"]["addresses"][0]["address"], &node["spec"]["podCIDR"]].map(text),
            ["10.100.0.2", "10.42.0.0/24"]
        );
        let overlap =
            "--service-cluster-ip-range 10.96.0.0/12 overlaps this machine's route to 10.100.0.0/24 on eth1";
        joined.await_line(overlap);
        let said = output(keelson().args(["doctor", "server", "--config-file=/etc/server.yml"]))
            .unwrap_or_else(|said| said);
        assert!(said.contains(overlap), "{said}");
        let second = [
            "join",
            "--token-file=/var/lib/keelson/server-token",
            "--data-dir=/var/lib/second",
            "--secure-port=7443",
        ];
        assert!(output(keelson().args(second)).unwrap_err().contains("give --cluster-cidr=10.42.0.0/16"));
        let said = output(keelson().args([
            "member",
            "replace",
            "1",
            "--name=b",
            "--peer-urls=https://10.100.0.9:2390",
        ]))
        .unwrap_err();
        assert!(said.contains("no member"), "{said}");

        drop((first, joined));
        sh("rm /etc/token; echo 'tls-san: [api.test]' >>/etc/server.yml");
        let _both = (worker(), server());
        sh(
            "curl -s --cacert /var/lib/keelson/certificates/ca.crt --resolve api.test:6443:127.0.0.1 https://api.test:6443/readyz",
        );
    });
}
