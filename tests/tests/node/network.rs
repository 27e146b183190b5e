//! The built-in pod network, service proxy and cluster DNS address, under containerd.

use serde_json::{Value, json};

use crate::harness::{self, ADDRESS, Cluster, Namespace, Part, pod, sh, shared, text, until};

/// A pod with the label `app=NAME` that answers on port 8080 with its name and the client's address.
fn server(name: &str) -> Value {
    let script = r#"mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho; echo $(hostname) $REMOTE_ADDR\n' >/www/cgi-bin/index.cgi
        chmod +x /www/cgi-bin/index.cgi
        httpd -p 0.0.0.0:8080 -h /www
        exec idle"#;
    let mut pod = pod(name, script);
    pod["metadata"]["labels"] = json!({"app": name});
    pod
}

/// Creates the NodePort Service `web` for a pod, and gives its cluster address and its node address.
fn expose(namespace: &Namespace, name: &str) -> [String; 2] {
    let spec =
        json!({"type": "NodePort", "selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec});
    let spec = &namespace.create(&service)["spec"];
    [text(&spec["clusterIP"]).to_owned(), format!("{ADDRESS}:{}", spec["ports"][0]["nodePort"])]
}

fn address_of(namespace: &Namespace, name: &str) -> String {
    text(&namespace.ready(name)["status"]["podIP"]).to_owned()
}

fn fetch(address: &str) -> String {
    format!("busybox timeout 10 busybox wget -qO- http://{address}/ 2>&1 || true")
}

fn node_gets(address: &str, expected: &str) {
    until(&format!("{expected:?} from {address}"), || {
        let found = sh(&fetch(address));
        if found.contains(expected) { Ok(()) } else { Err(found) }
    });
}

#[test]
fn pods_reach_each_other_by_address_service_name_node_port_and_host_port() {
    let namespace = shared().namespace();
    let mut a = server("a");
    a["spec"]["containers"][0]["ports"] = json!([{"containerPort": 8080, "hostPort": 18080}]);
    a["metadata"]["annotations"] = json!({"kubernetes.io/ingress-bandwidth": "10M"});
    namespace.create(&a);
    namespace.create(&server("b"));
    let [cluster_ip, node_port] = expose(&namespace, "a");
    let [a, b] = ["a", "b"].map(|name| address_of(&namespace, name));
    let (host_port, from_node) = (format!("{ADDRESS}:18080"), format!("a {ADDRESS}"));

    for address in [&format!("{a}:8080"), &cluster_ip, "web", &host_port] {
        namespace.exec_until("b", &fetch(address), &format!("a {b}"));
    }
    namespace.exec_until("b", &fetch(&node_port), &from_node);
    namespace.exec_until("a", &fetch("web"), &from_node);
    namespace.exec_until("b", &fetch("127.0.0.1:8080"), "b 127.0.0.1");
    for address in [&format!("{a}:8080"), &cluster_ip, &node_port, &host_port, "127.0.0.1:18080"] {
        node_gets(address, &from_node);
    }
    assert!(sh("tc qdisc").contains("rate 10Mbit"));

    namespace.delete("pods/a");
    namespace.gone("pods/a");
    for address in [&cluster_ip, &node_port, &host_port] {
        node_gets(address, "Connection refused");
    }
    assert_eq!(sh(&format!("ip route show {a}")).trim(), "");
}

#[test]
fn a_cluster_of_one_node_leaves_the_name_and_the_address_of_kube_dns_to_its_user() {
    let (api, namespace) = (&shared().api, shared().namespace());
    namespace.run(&pod("client", "exec idle"));
    let services = "/api/v1/namespaces/kube-system/services";
    let spec = json!({"clusterIP": "10.96.0.10", "selector": {"app": "dns"}, "ports": [{"port": 53, "protocol": "UDP"}]});
    api.create(services, &json!({"metadata": {"name": "kube-dns"}, "spec": spec}));
    // The agent answers until a pod behind the Service is ready.
    namespace.exec_until(
        "client",
        "nslookup -type=a kube-dns.kube-system.svc.cluster.local | grep -c 10.96.0.10$",
        "2",
    );
    api.delete(&format!("{services}/kube-dns"));
}

#[test]
fn the_first_command_of_a_pod_reaches_the_api_through_kubernetes() {
    let namespace = shared().namespace();
    // busybox has no TLS that the server accepts. A TLS record with garbage gets an alert, whose first byte is 21.
    let script = r#"for host in $KUBERNETES_SERVICE_HOST kubernetes.default; do
            (printf '\026\003\001\000\004\001\000\000\000'; sleep 1) | nc -w 60 $host 443 | od -An -tu1 -N1
        done | xargs echo alerts; exec idle"#;
    namespace.run(&pod("client", script));
    assert_eq!(namespace.logs_until("client", "alerts").trim(), "alerts 21 21");
}

#[test]
fn network_trap_21_services_work_without_the_agent_and_after_nft_has_flushed_or_reloaded_the_rules() {
    harness::own_world(|| {
        let cluster = Cluster::apart(&[]);
        let namespace = cluster.namespace();
        let mut a = server("a");
        a["spec"]["containers"][0]["ports"] = json!([{"containerPort": 8080, "hostPort": 18080}]);
        namespace.run(&a);
        let [cluster_ip, _] = expose(&namespace, "a");
        namespace.patch("services/web", &json!({"spec": {"externalIPs": ["198.51.100.1"]}}));
        let all_work = || {
            for address in ["198.51.100.1", &cluster_ip, "127.0.0.1:18080"] {
                node_gets(address, &format!("a {ADDRESS}"));
            }
        };
        all_work();

        // A rule that was written again has another handle.
        let list = || sh("nft --handle list ruleset | sort");
        let before = list();
        cluster.kill(Part::Agent);
        all_work();
        cluster.start(Part::Agent);
        namespace.exec_until("a", &fetch("web"), &format!("a {ADDRESS}"));
        assert_eq!(list(), before);

        sh("nft flush ruleset");
        all_work();
        // As administrators save and load their firewall.
        sh("(echo flush ruleset; nft list ruleset) >$TMPDIR/rules && nft --file $TMPDIR/rules");
        all_work();
    });
}
