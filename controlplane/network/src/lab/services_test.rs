//! The service proxy. The outside machine also plays the endpoint on another node.

use std::sync::Barrier;

use super::objects::{node, service, slice};
use super::*;
use crate::bind_dns;
use crate::nftables::Nftables;

const WEB: &str = "10.96.0.80:80";

fn web(spec: Value) -> Value {
    service("web", "10.96.0.80", 30080, spec)
}

fn load_balancer(spec: Value) -> Value {
    let mut service = web(spec);
    service["spec"]["type"] = "LoadBalancer".into();
    service["status"] = json!({ "loadBalancer": { "ingress": [{ "ip": "198.51.100.1" }] } });
    service
}

/// Starts the agent with a server on the DNS address.
fn start_with_dns(lab: &mut Lab) {
    let sockets = bind_dns("10.96.0.10".parse().unwrap()).unwrap();
    sockets.tcp.set_nonblocking(false).and(sockets.udp.set_nonblocking(false)).unwrap();
    serve(sockets.tcp, sockets.udp, "dns");
    lab.options.dns = Some(sockets.address);
    lab.start();
}

#[test]
#[ignore = "stage unit"]
fn network_trap_10_a_cluster_ip_spreads_connections_and_keeps_the_address_of_pods() {
    let Some(mut lab) = Lab::started() else { return };
    let [_a, _b, client] = ["a", "b", "client"].map(|name| lab.pod(name));
    lab.apply([web(Value::Null), slice("web", &["10.244.0.1", "10.244.0.2", "10.244.0.3 unready"])]);
    assert_eq!(client.answers(WEB), set(["a 10.244.0.3", "b 10.244.0.3"]));
    assert_eq!(lab.node.answers(WEB), set(["a 192.0.2.10", "b 192.0.2.10"]));
    assert_eq!(lab.outside.answers(WEB), set(["a 192.0.2.10", "b 192.0.2.10"]));
    let by_udp: BTreeSet<String> = (0..50).map(|_| ask_udp(&client.udp(WEB))).collect();
    assert_eq!(by_udp, set(["a 10.244.0.3", "b 10.244.0.3"]));

    lab.apply([slice("web", &["10.244.0.1"])]);
    let established = client.enter(|| TcpStream::connect(WEB)).unwrap();
    lab.apply([slice("web", &["10.244.0.2"])]);
    assert_eq!(client.answers(WEB), set(["b 10.244.0.3"]));
    assert_eq!(ask_on(&established), "a 10.244.0.3");
}

#[test]
#[ignore = "stage unit"]
fn an_endpoint_may_be_an_address_of_the_node_as_that_of_kubernetes_is() {
    let Some(mut lab) = Lab::started() else { return };
    let pod = lab.pod("pod");
    lab.node.serve("192.0.2.10:8080", "api");
    let mut endpoints = slice("kubernetes", &[NODE_IP]);
    endpoints["endpoints"][0] = json!({ "addresses": [NODE_IP] });
    lab.apply([service("kubernetes", "10.96.0.1", 0, Value::Null), endpoints]);
    assert_eq!(pod.ask("10.96.0.1:80"), "api 10.244.0.1");
    assert_eq!(lab.node.ask("10.96.0.1:80"), "api 192.0.2.10");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_09_a_pod_reaches_itself_through_its_service() {
    let Some(mut lab) = Lab::started() else { return };
    let a = lab.pod("a");
    lab.apply([web(Value::Null), slice("web", &["10.244.0.1"])]);
    assert_eq!(a.answers(WEB), set(["a 192.0.2.10"]));
}

#[test]
#[ignore = "stage unit"]
fn missing_endpoints_and_ports_are_refused_and_unallocated_addresses_left_to_their_hosts() {
    let Some(mut lab) = Lab::started() else { return };
    let pod = lab.pod("pod");
    // Neither may answer in a Service's place.
    lab.node.serve("0.0.0.0:80", "node");
    lab.node.serve("0.0.0.0:30080", "node");
    lab.apply([load_balancer(Value::Null), slice("web", &["10.244.0.1 unready"])]);
    ip("route add default via 192.0.2.1");
    lab.outside.enter(|| ip("address add 10.100.5.9/32 dev lo\naddress add 10.96.0.80/32 dev lo"));
    lab.outside.serve("0.0.0.0:80", "neighbour");
    for client in [&pod, &lab.node] {
        for address in [WEB, "10.96.0.80:81", "192.0.2.10:30080", "198.51.100.1:80"] {
            assert_eq!(client.answers(address), set(["ConnectionRefused"]), "{address}");
        }
        assert_eq!(client.ask("10.100.5.9:80"), "neighbour 192.0.2.10");
    }
    assert_eq!(lab.outside.ask("192.0.2.10:30080"), "ConnectionRefused");
    assert_eq!(ask_udp(&pod.udp(WEB)), "ConnectionRefused");
    lab.delete("Service", "web");
    assert_eq!(pod.ask(WEB), "neighbour 192.0.2.10");
    assert_eq!(lab.outside.ask("192.0.2.10:30080"), "node 192.0.2.1");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_11_external_addresses_keep_the_client_only_with_the_policy_local() {
    let Some(mut lab) = Lab::started() else { return };
    let [_a, client] = ["a", "client"].map(|name| lab.pod(name));
    lab.outside.serve("192.0.2.1:8080", "away");
    ip("route add default via 192.0.2.1");
    let addresses = ["192.0.2.10:30080", "198.51.100.1:80", "203.0.113.1:80"];
    let with =
        |policy| load_balancer(json!({ "externalIPs": ["203.0.113.1"], "externalTrafficPolicy": policy }));
    lab.apply([with("Cluster"), slice("web", &["10.244.0.1", "192.0.2.1 away"])]);
    let masqueraded = set(["a 192.0.2.10", "away 192.0.2.10"]);
    for address in addresses {
        assert_eq!(lab.outside.answers(address), masqueraded);
        assert_eq!(client.answers(address), masqueraded);
    }
    assert_eq!(lab.node.ask("127.0.0.1:30080"), "ConnectionRefused");

    lab.apply([with("Local")]);
    for address in addresses {
        assert_eq!(lab.outside.answers(address), set(["a 192.0.2.1"]));
        assert_eq!(client.answers(address), set(["a 10.244.0.2", "away 192.0.2.10"]));
        assert_eq!(lab.node.answers(address), masqueraded);
    }
    lab.apply([slice("web", &["192.0.2.1 away"])]);
    assert!(lab.outside.is_dropped(addresses[0]) && lab.outside.is_dropped(addresses[1]));
    assert_eq!(client.ask(addresses[0]), "away 192.0.2.10");

    lab.apply([web(json!({ "internalTrafficPolicy": "Local" }))]);
    assert!(client.is_dropped(WEB));
    lab.apply([slice("web", &["10.244.0.1", "192.0.2.1 away"])]);
    assert_eq!(client.answers(WEB), set(["a 10.244.0.2"]));
}

#[test]
#[ignore = "stage unit"]
fn node_ports_can_be_served_on_further_addresses() {
    let Some(mut lab) = Lab::started() else { return };
    let _a = lab.pod("a");
    ip("address add 192.0.2.11/24 dev wire");
    lab.apply([web(Value::Null), slice("web", &["10.244.0.1"])]);
    assert_eq!(lab.outside.ask("192.0.2.11:30080"), "ConnectionRefused");
    lab.options.node_port_addresses = vec!["0.0.0.0/0".parse().unwrap()];
    lab.start();
    assert_eq!(lab.outside.ask("192.0.2.11:30080"), "a 192.0.2.10");
    assert_eq!(lab.node.ask("127.0.0.1:30080"), "ConnectionRefused");
}

#[test]
#[ignore = "stage unit"]
fn source_ranges_limit_load_balancer_addresses_and_not_node_ports() {
    let Some(mut lab) = Lab::started() else { return };
    let _a = lab.pod("a");
    let with = |range| load_balancer(json!({ "loadBalancerSourceRanges": ["203.0.113.0/24", range] }));
    lab.apply([with("192.0.2.128/25"), slice("web", &["10.244.0.1"])]);
    assert!(lab.outside.is_dropped("198.51.100.1:80"));
    assert_eq!(lab.outside.ask("192.0.2.10:30080"), "a 192.0.2.10");
    lab.apply([with(" 192.0.2.0/25 ")]);
    assert_eq!(lab.outside.ask("198.51.100.1:80"), "a 192.0.2.10");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_02_a_udp_client_with_a_fixed_port_follows_the_endpoint() {
    let Some(mut lab) = Lab::started() else { return };
    let [_a, _b, client] = ["a", "b", "client"].map(|name| lab.pod(name));
    lab.apply([web(Value::Null), slice("web", &["10.244.0.1"])]);
    let sockets = [client.udp(WEB), lab.outside.udp("192.0.2.10:30080")];
    let answers = || sockets.each_ref().map(ask_udp);
    assert_eq!(answers(), ["a 10.244.0.3", "a 192.0.2.10"]);
    lab.apply([slice("web", &["10.244.0.1 terminating", "10.244.0.2"])]);
    assert_eq!(answers(), ["a 10.244.0.3", "a 192.0.2.10"]);
    lab.apply([slice("web", &["10.244.0.2"])]);
    assert_eq!(answers(), ["b 10.244.0.3", "b 192.0.2.10"]);
}

#[test]
#[ignore = "stage unit"]
fn network_trap_03_a_udp_client_that_came_before_the_service_is_answered() {
    let Some(mut lab) = Lab::started() else { return };
    let _a = lab.pod("a");
    let socket = lab.outside.udp("192.0.2.10:30080");
    assert_eq!(ask_udp(&socket), "ConnectionRefused");
    lab.apply([web(Value::Null), slice("web", &["10.244.0.1 unready"])]);
    assert_eq!(ask_udp(&socket), "ConnectionRefused");
    lab.apply([slice("web", &["10.244.0.1"])]);
    assert_eq!(ask_udp(&socket), "a 192.0.2.10");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_17_affinity_survives_other_changes_and_a_restart_that_writes_nothing() {
    let Some(mut lab) = Lab::started() else { return };
    let [_a, _b, _c, client] = ["a", "b", "c", "client"].map(|name| lab.pod(name));
    let mut endpoints = vec!["10.244.0.1", "10.244.0.2", "10.244.0.3"];
    let sticky = json!({ "sessionAffinity": "ClientIP", "loadBalancerSourceRanges": ["10.0.0.0/8"] });
    lab.apply([load_balancer(sticky), slice("web", &endpoints), slice("other", &endpoints)]);
    let first = client.ask(WEB);
    assert_eq!(client.answers(WEB), set([&first]));
    assert_eq!(client.ask("192.0.2.10:30080")[..1], first[..1]);

    for number in 0..100 {
        lab.apply([service("other", &format!("10.96.1.{number}"), 0, Value::Null)]);
    }
    let generation = Nftables::open().unwrap().generation();
    lab.start();
    assert_eq!(Nftables::open().unwrap().generation(), generation);
    lab.apply([slice("web", &[&endpoints[..], &["10.244.0.200"]].concat())]);
    assert_eq!(client.answers(WEB), set([&first]));

    endpoints.remove(usize::from(first.as_bytes()[0] - b'a'));
    lab.apply([slice("web", &endpoints)]);
    let second = client.answers(WEB);
    assert!(second.len() == 1 && !second.contains(&first), "{second:?}");
}

#[test]
#[ignore = "stage unit"]
fn a_restart_catches_up_with_thousands_of_services() {
    let Some(mut lab) = Lab::new() else { return };
    let many = |numbers: std::ops::Range<u32>, endpoint| {
        numbers.flat_map(move |number| {
            let (name, address) = (format!("s{number}"), format!("10.97.{}.{}", number / 256, number % 256));
            [service(&name, &address, 0, Value::Null), slice(&name, &[endpoint])]
        })
    };
    lab.apply(many(0..2000, "10.244.0.1"));
    lab.start();
    let [_a, _b, client] = ["a", "b", "client"].map(|name| lab.pod(name));
    assert_eq!(client.ask("10.97.7.207:80"), "a 10.244.0.3");
    lab.dataplane = None;
    lab.objects.retain(|key, _| !key.ends_with("\"s1\""));
    lab.apply(many(1000..2001, "10.244.0.2"));
    lab.start();
    assert_eq!(
        ["10.97.0.0:80", "10.97.7.208:80"].map(|address| client.ask(address)),
        ["a 10.244.0.3", "b 10.244.0.3"]
    );
    assert_eq!(client.ask("10.97.0.1:80"), "NetworkUnreachable");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_24_a_service_cannot_take_a_port_on_which_the_node_listens() {
    let Some(mut lab) = Lab::started() else { return };
    let _a = lab.pod("a");
    let listener = TcpListener::bind("0.0.0.0:80").unwrap();
    serve(listener, UdpSocket::bind("0.0.0.0:0").unwrap(), "sshd");
    lab.apply([web(json!({ "externalIPs": [NODE_IP] })), slice("web", &["10.244.0.1"])]);
    assert_eq!(lab.outside.ask("192.0.2.10:80"), "sshd 192.0.2.1");
    assert_eq!(ask_udp(&lab.outside.udp("192.0.2.10:80")), "a 192.0.2.10");
    let warnings = lab.agent().take_warnings();
    assert!(
        matches!(&warnings[..], [only] if only.message.starts_with("192.0.2.10:80/TCP is not served")),
        "{warnings:?}"
    );
}

#[test]
#[ignore = "stage unit"]
fn both_families_work_side_by_side() {
    let Some(mut lab) = Lab::new() else { return };
    lab.apply([node(&["10.244.0.0/24", "fd00:244::/64"], &[NODE_IP, "2001:db8::10"])]);
    lab.start();
    let a = lab.pod_with_ports("a", json!([{ "hostPort": 81, "containerPort": 8080 }]));
    let client = lab.pod("client");
    lab.outside.serve("[2001:db8::1]:8080", "outside");
    let both = web(json!({ "clusterIPs": ["10.96.0.80", "fd00:96::80"] }));
    lab.apply([both, slice("web", &["10.244.0.1"]), slice("web", &["fd00:244::1"])]);
    assert_eq!(client.ask(WEB), "a 10.244.0.2");
    assert_eq!(client.ask("[fd00:96::80]:80"), "a fd00:244::2");
    assert_eq!(ask_udp(&client.udp("[fd00:96::80]:80")), "a fd00:244::2");
    assert_eq!(client.ask("[fd00:96::80]:81"), "ConnectionRefused");
    assert_eq!(a.ask("[fd00:96::80]:80"), "a 2001:db8::10");
    assert_eq!(lab.node.ask("[fd00:96::80]:80"), "a 2001:db8::10");
    assert_eq!(lab.outside.ask("[2001:db8::10]:30080"), "a 2001:db8::10");
    assert_eq!(lab.outside.ask("[2001:db8::10]:81"), "a 2001:db8::1");
    assert_eq!(client.ask("[2001:db8::1]:8080"), "outside 2001:db8::10");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_26_ipv4_works_on_a_node_without_ipv6() {
    let Some(mut lab) = Lab::new() else { return };
    fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1").unwrap();
    lab.apply([web(json!({ "clusterIPs": ["fd00:96::80", "10.96.0.80"] })), slice("web", &["10.244.0.1"])]);
    assert_eq!(lab.start(), None);
    assert_eq!(lab.pod("a").ask(WEB), "a 192.0.2.10");
}

#[test]
#[ignore = "stage unit"]
fn the_dns_address_is_local_until_pods_serve_it() {
    let Some(mut lab) = Lab::new() else { return };
    start_with_dns(&mut lab);
    let [_coredns, client] = ["coredns", "client"].map(|name| lab.pod(name));
    let ports = ["TCP", "UDP"].map(|name| json!({ "name": name, "protocol": name, "port": 53 }));
    lab.apply([service("dns", "10.96.0.10", 0, json!({ "ports": ports, "selector": { "app": "dns" } }))]);
    let socket = client.udp("10.96.0.10:53");
    let answers = || [client.ask("10.96.0.10:53"), ask_udp(&socket)];
    assert_eq!(answers(), ["dns 10.244.0.2"; 2]);
    assert_eq!(lab.node.ask("10.96.0.10:53"), "dns 10.96.0.10");
    let tracked = fs::read_to_string("/proc/thread-self/net/stat/nf_conntrack").unwrap();
    assert!(
        crate::host::is_user_namespace() || tracked.lines().skip(1).all(|line| line.starts_with("00000000")),
        "{tracked}"
    );
    assert_eq!(lab.node.ask("10.244.0.2:8080"), "client 192.0.2.10");

    lab.apply([slice("dns", &["10.244.0.1"])]);
    assert_eq!(answers(), ["coredns 10.244.0.2"; 2]);
    assert_eq!(lab.node.ask("10.96.0.10:53"), "coredns 192.0.2.10");
    lab.apply([slice("dns", &["10.244.0.1 unready"])]);
    assert_eq!(answers(), ["dns 10.244.0.2"; 2]);
}

#[test]
#[ignore = "stage unit"]
fn the_dns_address_works_beside_a_resolver_on_all_addresses() {
    let Some(mut lab) = Lab::new() else { return };
    lab.node.serve("0.0.0.0:53", "dnsmasq");
    start_with_dns(&mut lab);
    let client = lab.pod("client");
    assert_eq!([client.ask("10.96.0.10:53"), ask_udp(&client.udp("10.96.0.10:53"))], ["dns 10.244.0.1"; 2]);
    assert_eq!(lab.node.ask("10.96.0.10:53"), "dns 10.96.0.10");
    assert_eq!(client.ask("192.0.2.10:53"), "dnsmasq 10.244.0.1");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_01_two_questions_at_once_on_a_new_socket_are_both_answered() {
    let Some(mut lab) = Lab::new() else { return };
    start_with_dns(&mut lab);
    let client = lab.pod("client");
    let barrier = Barrier::new(2);
    for _ in 0..300 {
        let socket = client.udp("10.96.0.10:53");
        let ask = || (barrier.wait(), ask_udp(&socket)).1;
        let answers =
            thread::scope(|scope| [scope.spawn(ask), scope.spawn(ask)].map(|call| call.join().unwrap()));
        assert_eq!(answers, ["dns 10.244.0.1"; 2]);
    }
}

#[test]
#[ignore = "stage unit"]
fn network_trap_18_an_outgoing_connection_may_use_the_number_of_a_node_port() {
    let Some(mut lab) = Lab::started() else { return };
    let _a = lab.pod("a");
    lab.outside.serve("192.0.2.1:8080", "outside");
    lab.apply([web(Value::Null)]);
    fs::write("/proc/sys/net/ipv4/ip_local_port_range", "30080 30081").unwrap();
    let outgoing =
        [(); 2].map(|()| TcpStream::connect_timeout(&"192.0.2.1:8080".parse().unwrap(), PATIENCE).unwrap());
    assert_eq!(outgoing.each_ref().map(ask_on), ["outside 192.0.2.10"; 2]);
    lab.apply([slice("web", &["10.244.0.1"])]);
    assert_eq!(lab.outside.ask("192.0.2.10:30080"), "a 192.0.2.10");
    assert_eq!(outgoing.each_ref().map(ask_on), ["outside 192.0.2.10"; 2]);
}
