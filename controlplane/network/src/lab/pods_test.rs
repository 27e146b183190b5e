//! The CNI plug-in.

use socket2::{Domain, Protocol, Socket, Type};

use super::*;

fn add(lab: &Lab, name: &str, namespace: &Namespace) -> Result<Value, Value> {
    lab.cni("ADD", name, &namespace.path(), Value::Null)
}

fn host_port(host_ip: &str, protocol: &str, port: u16) -> Value {
    json!({ "HostPort": port, "ContainerPort": 8080, "Protocol": protocol, "HostIP": host_ip })
}

#[test]
#[ignore = "stage unit"]
fn pods_keep_their_address_inside_the_cluster_and_take_the_nodes_outside() {
    let Some(mut lab) = Lab::started() else { return };
    let (a, _b) = (lab.pod("a"), lab.pod("b"));
    lab.node.serve("192.0.2.10:8080", "node");
    lab.outside.serve("192.0.2.1:8080", "outside");
    assert_eq!(a.ask("10.244.0.2:8080"), "b 10.244.0.1");
    assert_eq!(ask_udp(&a.udp("10.244.0.2:8080")), "b 10.244.0.1");
    assert_eq!(a.ask("127.0.0.1:8080"), "a 127.0.0.1");
    assert_eq!(a.ask("192.0.2.10:8080"), "node 10.244.0.1");
    assert_eq!(lab.node.ask("10.244.0.1:8080"), "a 192.0.2.10");
    assert_eq!(a.ask("192.0.2.1:8080"), "outside 192.0.2.10");
    assert!(a.enter(|| ip("link show eth0")).contains("mtu 1400"));

    lab.options.cluster_cidrs = vec!["192.0.2.0/28".parse().unwrap()];
    lab.start();
    assert_eq!(a.ask("192.0.2.1:8080"), "outside 10.244.0.1");
}

#[test]
#[ignore = "stage unit"]
fn results_and_errors_have_the_form_of_the_requested_version() {
    let Some(lab) = Lab::started() else { return };
    let (a, b) = (Namespace::new(), Namespace::new());
    let result = add(&lab, "a", &a).unwrap();
    assert_eq!(
        result["ips"],
        json!([{ "address": "10.244.0.1/32", "gateway": "169.254.1.1", "interface": 1 }])
    );
    assert_eq!(result["interfaces"][0]["name"], format!("kl{}", &sandbox_id("a")[..11]));
    assert_eq!(result["interfaces"][1]["sandbox"], a.path());
    let old = lab.cni("ADD", "b", &b.path(), json!({ "cniVersion": "0.3.1" })).unwrap();
    assert_eq!([&old["cniVersion"], &old["ips"][0]["version"]], ["0.3.1", "4"]);
    assert_eq!(lab.cni("VERSION", "", "", Value::Null).unwrap()["supportedVersions"][4], "1.1.0");

    let code = |command, namespace: &str, extra| {
        lab.cni(command, "c", namespace, extra).unwrap_err()["code"].clone()
    };
    assert_eq!(code("ADD", &a.path(), json!({ "cniVersion": "0.1.0" })), 1);
    assert_eq!(code("RUN", &a.path(), Value::Null), 4);
    assert_eq!(code("ADD", "", Value::Null), 4);
    assert_eq!(code("ADD", &lab.node.path(), Value::Null), 4);
    assert_eq!(code("ADD", &a.path(), json!({ "podCIDRs": ["ten"] })), 7);
    assert_eq!(
        code("ADD", &a.path(), json!({ "runtimeConfig": { "portMappings": [host_port("", "icmp", 1)] } })),
        7
    );
    assert_eq!(cni::serve(&|_| "ADD".to_owned(), b"{").unwrap_err()["code"], 6);
    // The namespace has an eth0 already, and keeps it.
    assert_eq!(code("ADD", &a.path(), Value::Null), 5);

    let check = || lab.cni("CHECK", "a", &a.path(), json!({ "prevResult": result }));
    assert_eq!(check(), Ok(Value::Null));
    ip("route delete 10.244.0.1");
    assert_eq!(check().unwrap_err()["msg"], "the node has no route to 10.244.0.1; recreate the sandbox");
    for _ in 0..2 {
        assert_eq!(lab.cni("DEL", "a", "", Value::Null), Ok(Value::Null));
    }
    assert!(check().is_err() && !a.enter(|| ip("link show")).contains("eth0"));
}

#[test]
#[ignore = "stage unit"]
fn a_full_range_is_reported_and_healed_by_del_or_gc() {
    let Some(mut lab) = Lab::started() else { return };
    lab.apply([objects::node(&["10.244.1.0/30"], &[NODE_IP])]);
    let [a, b, c] = [(); 3].map(|()| Namespace::new());
    add(&lab, "a", &a).and(add(&lab, "b", &b)).unwrap();
    let error = add(&lab, "c", &c).unwrap_err();
    assert_eq!(
        (&error["code"], &error["msg"]),
        (&json!(100), &json!("no IP addresses available in 10.244.1.0/30"))
    );
    assert_eq!(lab.cni("STATUS", "", "", Value::Null).unwrap_err()["code"], 50);

    // Without the file, the links and routes still say which addresses are in use.
    fs::write(lab.options.paths.state_dir.join("allocations.json"), "").unwrap();
    assert_eq!(add(&lab, "c", &c).unwrap_err()["code"], 100);
    lab.cni("DEL", "a", "", Value::Null).unwrap();
    assert_eq!(add(&lab, "c", &c).unwrap()["ips"][0]["address"], "10.244.1.1/32");

    let valid =
        json!({ "cni.dev/valid-attachments": [{ "containerID": sandbox_id("c"), "ifname": "eth0" }] });
    lab.cni("GC", "", "", valid).unwrap();
    assert_eq!(add(&lab, "a", &a).unwrap()["ips"][0]["address"], "10.244.1.2/32");
}

#[test]
#[ignore = "stage unit"]
fn trap_23_sandboxes_killed_at_any_step_leak_no_address() {
    let Some(mut lab) = Lab::started() else { return };
    lab.apply([objects::node(&["10.244.0.0/26"], &[NODE_IP])]);
    let ports = json!({ "runtimeConfig": { "portMappings": [host_port("", "tcp", 80)] } });
    let _survivor = lab.pod("survivor");
    let mut killed = 0;
    for number in 0..300 {
        let (name, namespace, step) = (format!("pod-{number}"), Namespace::new(), number % 23);
        let call = |command| {
            lab.cni(
                command,
                &name,
                &namespace.path(),
                if number % 7 == 0 { ports.clone() } else { Value::Null },
            )
        };
        let checked_add = || match call("ADD") {
            Ok(result) => assert_ne!(result["ips"][0]["address"], "10.244.0.1/32"),
            // The kernel has not yet got round to the dead namespaces.
            Err(error) => assert_eq!(error["code"], 100, "{error}"),
        };
        killed += usize::from(killed_after(step, checked_add));
        // The runtime tries again, is killed as it cleans up, or never comes back.
        match number % 10 {
            0 => checked_add(),
            1 => killed += usize::from(killed_after(step % 5, || drop(call("DEL").unwrap()))),
            _ => {}
        }
    }
    assert!(killed > 150, "{killed}");

    // The kernel destroys namespaces in the background.
    let is_empty = (0..100_000).any(|_| ip("link show group 27500").lines().count() == 1);
    assert!(is_empty, "{}", ip("link show"));
    let all: Vec<Namespace> = (0..61).map(|_| Namespace::new()).collect();
    let addresses = all
        .iter()
        .enumerate()
        .map(|(number, pod)| add(&lab, &number.to_string(), pod).unwrap()["ips"].to_string());
    assert_eq!(addresses.collect::<BTreeSet<_>>().len(), 61);
    assert_eq!(lab.node.ask("10.244.0.1:8080"), "survivor 192.0.2.10");
    assert_eq!(lab.outside.ask("192.0.2.10:80"), "ConnectionRefused");
}

#[test]
#[ignore = "stage unit"]
fn concurrent_calls_get_different_addresses() {
    let Some(lab) = Lab::started() else { return };
    let all: Vec<Namespace> = (0..16).map(|_| Namespace::new()).collect();
    let addresses: BTreeSet<String> = thread::scope(|scope| {
        let lab = &lab;
        let start = |(number, pod)| {
            scope.spawn(move || add(lab, &format!("{number}"), pod).unwrap()["ips"].to_string())
        };
        let calls: Vec<_> = (0_u32..).zip(&all).map(start).collect();
        calls.into_iter().map(|call| call.join().unwrap()).collect()
    });
    assert_eq!(addresses.len(), all.len());
}

#[test]
#[ignore = "stage unit"]
fn host_ports_differ_by_address_and_protocol_and_end_with_their_pod() {
    let Some(mut lab) = Lab::started() else { return };
    // They need neither the agent nor the service proxy.
    lab.options.service_proxy = Switch::Off;
    lab.start();
    let a = lab.pod_with_ports("a", json!([host_port("", "tcp", 80), host_port("127.0.0.1", "tcp", 81)]));
    let b = lab.pod_with_ports("b", json!([host_port(NODE_IP, "tcp", 81), host_port("0.0.0.0", "udp", 80)]));
    assert_eq!(lab.outside.ask("192.0.2.10:80"), "a 192.0.2.1");
    assert_eq!(lab.node.ask("192.0.2.10:80"), "a 192.0.2.10");
    assert_eq!(lab.node.ask("127.0.0.1:80"), "a 192.0.2.10");
    assert_eq!(b.ask("192.0.2.10:80"), "a 10.244.0.2");
    assert_eq!(a.ask("192.0.2.10:80"), "a 192.0.2.10");
    assert_eq!(lab.node.ask("127.0.0.1:81"), "a 192.0.2.10");
    assert_eq!(lab.outside.ask("192.0.2.10:81"), "b 192.0.2.1");
    assert_eq!(b.ask("192.0.2.1:80"), "ConnectionRefused");

    let client = lab.outside.udp("192.0.2.10:80");
    assert_eq!(ask_udp(&client), "b 192.0.2.1");
    lab.cni("DEL", "b", "", Value::Null).unwrap();
    assert_eq!(lab.outside.ask("192.0.2.10:81"), "ConnectionRefused");
    assert_eq!(ask_udp(&client), "ConnectionRefused");
    let _c = lab.pod_with_ports("c", json!([host_port("", "udp", 80)]));
    assert_eq!(ask_udp(&client), "c 192.0.2.1");
}

#[test]
#[ignore = "stage unit"]
fn a_pod_cannot_forge_its_source_or_reach_the_nodes_loopback() {
    let Some(lab) = Lab::started() else { return };
    let a = lab.pod_with_ports("a", json!([host_port("", "tcp", 80)]));
    let server = UdpSocket::bind("0.0.0.0:9").unwrap();
    server.set_read_timeout(Some(PATIENCE)).unwrap();
    a.enter(|| {
        fs::write("/proc/sys/net/ipv4/conf/eth0/route_localnet", "1").unwrap();
        ip("address add 192.0.2.77/32 dev lo\naddress delete 127.0.0.1/8 dev lo");
        for (from, to) in [
            ("192.0.2.77:0", "192.0.2.10:9"),
            ("10.244.0.1:0", "127.0.0.1:9"),
            ("10.244.0.1:0", "192.0.2.10:9"),
        ] {
            UdpSocket::bind(from).unwrap().send_to(format!("{from} {to}").as_bytes(), to).unwrap();
        }
    });
    assert_eq!(receive(&server), "10.244.0.1:0 192.0.2.10:9");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_04_an_invalid_segment_of_a_pod_reaches_nobody() {
    let Some(lab) = Lab::started() else { return };
    let a = lab.pod("a");
    let raw = || Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap();
    let witness = raw();
    witness.set_read_timeout(Some(PATIENCE)).unwrap();
    // From port 8080 to port 1, with the flags SYN and FIN. Untranslated, it would make the node send a reset.
    let segment = [0x1f, 0x90, 0, 1, 0, 0, 0, 1, 0, 0, 0, 1, 0x50, 0x03, 1, 0, 0, 0, 0, 0];
    a.enter(raw).send_to(&segment, &"192.0.2.10:0".parse::<SocketAddr>().unwrap().into()).unwrap();
    assert_eq!(a.ask("192.0.2.10:2"), "ConnectionRefused");
    let mut packet = [0; 24];
    io::Read::read_exact(&mut &witness, &mut packet).unwrap();
    assert_eq!(packet[22..], [0, 2]);
}

#[test]
#[ignore = "stage unit"]
fn pods_outlive_a_change_of_the_pod_cidr_and_of_the_nodes_address() {
    let Some(mut lab) = Lab::started() else { return };
    lab.outside.serve("192.0.2.1:8080", "outside");
    let old = lab.pod("old");
    ip("address delete 192.0.2.10/24 dev wire\naddress add 192.0.2.11/24 dev wire");
    lab.apply([objects::node(&["10.244.7.0/24"], &["192.0.2.11"])]);
    let new = lab.pod("new");
    assert_eq!(new.ask("10.244.0.1:8080"), "old 10.244.7.1");
    assert_eq!(old.ask("192.0.2.1:8080"), "outside 192.0.2.11");
    assert_eq!(lab.node.ask("10.244.0.1:8080"), "old 192.0.2.11");
}

#[test]
#[ignore = "stage unit"]
fn bandwidth_is_limited_in_both_directions() {
    let Some(lab) = Lab::started() else { return };
    let pod = Namespace::new();
    let limits =
        json!({ "IngressRate": 1_000_000, "IngressBurst": u32::MAX, "EgressRate": 80_000_000_000_u64 });
    lab.cni("ADD", "a", &pod.path(), json!({ "runtimeConfig": { "bandwidth": limits } })).unwrap();
    let qdiscs = || String::from_utf8(Command::new("tc").arg("qdisc").output().unwrap().stdout).unwrap();
    let (ingress, egress) = (qdiscs(), pod.enter(qdiscs));
    assert!(
        ingress.contains("rate 1Mbit burst 128Kb") && egress.contains("rate 80Gbit"),
        "{ingress}{egress}"
    );
    pod.serve("0.0.0.0:8080", "a");
    assert_eq!(lab.node.ask("10.244.0.1:8080"), "a 192.0.2.10");
}
