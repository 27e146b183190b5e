//! The traffic between nodes, and the wait for the removal of an endpoint.

use std::io::Read;

use super::clock::StoppedClock;
use super::objects::{service, slice};
use super::site::{Machine, Place, Site, until};
use super::*;
use crate::netlink::route::Routing;
use crate::nftables::Nftables;
use crate::nodes::TUNNEL;
use crate::{Cluster, teardown};

const WEB: &str = "10.96.0.80:80";
const HOST_ROUTES: &str = "network.keelson.dev/host-routes";

/// The Service `web` with one endpoint on the node `n1`.
fn serve_web(site: &Site, endpoint: &str, spec: Value) {
    let mut endpoints = slice("web", &[endpoint]);
    endpoints["endpoints"][0]["nodeName"] = "n1".into();
    site.api.apply(service("web", "10.96.0.80", 30080, spec));
    site.api.apply(endpoints);
}

#[track_caller]
fn await_answer(client: &Namespace, address: &str, answer: &str) {
    until(&format!("{answer} from {address}"), || client.enter(|| ask(address, SILENCE)) == answer);
}

fn routes(machine: &Machine) -> String {
    machine.ip("route show table all proto 107")
}

/// The source addresses on all ways to the pod of `n1`. `node` is the address that `n0` has towards it.
fn check_sources(place: Place, node: &str, mtu: u32) {
    let Some(mut site) = Site::new() else { return };
    site.families = &Family::ALL;
    let [n0, n1] = site.started([Place::Near, place]);
    let (client, _server) = (n0.pod("client"), n1.pod("server"));
    let (v4, v6) = if place == Place::Near {
        ("192.0.2.11", "2001:db8::11")
    } else {
        ("198.51.100.11", "2001:db8:1::11")
    };
    n1.lab.node.serve("[::]:8080", "host");
    site.router.serve("[::]:8080", "outside");
    assert!(client.enter(|| ip("link show eth0")).contains(&format!("mtu {mtu} ")));
    for (address, answer) in [
        ("10.244.1.1:8080", "server 10.244.0.1"),
        ("[fd00:244:1::1]:8080", "server fd00:244::1"),
        (&*format!("{v4}:8080"), "host 10.244.0.1"),
        (&*format!("[{v6}]:8080"), "host fd00:244::1"),
        ("192.0.2.1:8080", "outside 192.0.2.10"),
    ] {
        assert_eq!(client.ask(address), answer);
    }
    let from_node = format!("server {node}");
    assert_eq!(n0.lab.node.ask("10.244.1.1:8080"), from_node);

    serve_web(&site, "10.244.1.1", Value::Null);
    await_answer(&client, WEB, "server 10.244.0.1");
    assert_eq!(ask_udp(&client.udp(WEB)), "server 10.244.0.1");
    assert_eq!([n0.lab.node.ask(WEB), site.router.ask("192.0.2.10:30080")], [&*from_node; 2]);
    serve_web(&site, "10.244.1.1", json!({ "externalTrafficPolicy": "Local" }));
    await_answer(&client, &format!("{v4}:30080"), "server 10.244.0.1");
    serve_web(&site, v4, Value::Null);
    await_answer(&client, WEB, "host 10.244.0.1");
    assert_eq!(site.api.events(), [""; 0]);
}

#[test]
fn host_routes_keep_the_source_of_pods() {
    check_sources(Place::Near, "192.0.2.10", 1400);
}

#[test]
fn vxlan_keeps_the_source_of_pods() {
    check_sources(Place::Far, "10.244.0.0", 1350);
}

#[test]
#[ignore = "stage unit"]
fn vxlan_works_between_nodes_without_ipv4() {
    let Some(mut site) = Site::new() else { return };
    site.families = &[Family::V6];
    let [n0, n1] = site.started([Place::Near, Place::Far]);
    let (client, _server) = (n0.pod("client"), n1.pod("server"));
    assert_eq!(client.ask("[fd00:244:1::1]:8080"), "server fd00:244::1");
    assert!(client.enter(|| ip("link show eth0")).contains("mtu 1330 "));
}

#[test]
#[ignore = "stage unit"]
fn network_trap_07_a_megabyte_passes_without_icmp_between_pods_with_too_large_an_mtu() {
    for place in [Place::Near, Place::Far] {
        let Some(site) = Site::new() else { return };
        let mut machines = [site.machine(0, Place::Near), site.machine(1, place)];
        // Each has its pod before its link shrinks.
        let [client, server] = [0, 1].map(|number| {
            site.start(&mut machines[number]);
            let pod = machines[number].pod("pod");
            pod.enter(|| ip("link set eth0 mtu 1400"));
            machines[number].stop();
            machines[number].ip("link set wire mtu 1300\nrule add ipproto icmp blackhole");
            pod
        });
        machines.iter_mut().for_each(|machine| site.start(machine));
        machines.iter().for_each(|machine| machine.await_peers(1));
        let listener = server.enter(|| TcpListener::bind("0.0.0.0:9000")).unwrap();
        let stream = client
            .enter(|| TcpStream::connect_timeout(&"10.244.1.1:9000".parse().unwrap(), PATIENCE))
            .unwrap();
        let accepted = listener.accept().unwrap().0;
        for (mut from, mut to) in [(&stream, &accepted), (&accepted, &stream)] {
            from.set_write_timeout(Some(PATIENCE)).and(to.set_read_timeout(Some(PATIENCE))).unwrap();
            thread::scope(|scope| {
                scope.spawn(move || from.write_all(&vec![0; 1 << 20]));
                to.read_exact(&mut vec![0; 1 << 20]).unwrap();
            });
        }
    }
}

#[test]
#[ignore = "stage unit"]
fn a_link_that_drops_the_addresses_of_pods_is_found_and_remembered() {
    let Some(site) = Site::new() else { return };
    let [mut n0, mut n1] = site.started([Place::Cloud; 2]);
    let (client, _server) = (n0.pod("client"), n1.pod("server"));
    await_answer(&client, "10.244.1.1:8080", "server 10.244.0.1");
    until("the Event", || site.api.events().iter().any(|event| event.ends_with("HostRoutesFailed")));

    site.start(&mut n0);
    site.start(&mut n1);
    assert!(routes(&n0).contains(TUNNEL) && routes(&n1).contains(TUNNEL));
    for name in ["n0", "n1"] {
        site.api.update("nodes", name, |node| node["metadata"]["annotations"][HOST_ROUTES] = "on".into());
    }
    until("another attempt", || routes(&n0).contains("via 203.0.113.11"));
}

#[test]
#[ignore = "stage unit"]
fn the_switch_and_a_provider_id_choose_vxlan_at_both_ends() {
    let Some(site) = Site::new() else { return };
    let [mut n0, n1] = site.started([Place::Near; 2]);
    let (client, _server) = (n0.pod("client"), n1.pod("server"));
    let await_mode = |n0: &Machine, is_tunnel: bool| {
        until("the mode", || [n0, &n1].iter().all(|machine| routes(machine).contains(TUNNEL) == is_tunnel));
        assert_eq!(client.ask("10.244.1.1:8080"), "server 10.244.0.1");
    };
    site.api.update("nodes", "n0", |node| node["spec"]["providerID"] = "cloud://0".into());
    await_mode(&n0, true);
    for (switch, is_tunnel) in [(Switch::On, false), (Switch::Off, true)] {
        n0.lab.options.host_routes = switch;
        site.start(&mut n0);
        await_mode(&n0, is_tunnel);
    }
    // The remedy for a network card that spoils the tunnel's checksums.
    n0.lab.node.enter(|| Routing::open()?.disable_checksum_offload(TUNNEL)).unwrap();
    assert_eq!(client.ask("10.244.1.1:8080"), "server 10.244.0.1");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_19_routes_follow_a_range_to_another_node_and_a_node_to_another_address() {
    let Some(site) = Site::new() else { return };
    let [n0, mut n1] = site.started([Place::Near, Place::Far]);
    let (client, _old) = (n0.pod("client"), n1.pod("old"));
    assert_eq!(client.ask("10.244.1.1:8080"), "old 10.244.0.1");
    n1.stop();
    site.api.delete("nodes", "n1");
    n0.await_peers(0);
    let left = routes(&n0) + &n0.ip("rule show\nlink show");
    assert!(
        !left.contains("10.244.1.0") && !left.contains("lookup 27500") && !left.contains(TUNNEL),
        "{left}"
    );

    let mut n2 = site.machine(2, Place::Far);
    site.api.update("nodes", "n2", |node| node["spec"]["podCIDRs"] = json!(["10.244.1.0/24"]));
    site.start(&mut n2);
    let _new = n2.pod("new");
    await_answer(&client, "10.244.1.1:8080", "new 10.244.0.1");

    n2.ip("address flush dev wire\naddress add 198.51.100.99/24 dev wire\nroute replace default via 198.51.100.1");
    site.api.update("nodes", "n2", |node| node["status"]["addresses"][0]["address"] = "198.51.100.99".into());
    await_answer(&client, "10.244.1.1:8080", "new 10.244.0.1");
}

#[test]
#[ignore = "stage unit"]
fn a_failed_sync_is_tried_again_without_a_notification() {
    let Some(site) = Site::new() else { return };
    let mut n0 = site.machine(0, Place::Near);
    // A file in the place of a folder that the agent does not watch.
    let obstacle = n0.lab.options.paths.cni_bin_dir.clone();
    fs::write(&obstacle, "").unwrap();
    let readiness = site.launch(&mut n0);
    let names_it = |reason: &String| reason.contains(obstacle.to_str().unwrap());
    until("the error", || readiness.borrow().as_ref().is_err_and(names_it));
    fs::remove_file(&obstacle).unwrap();
    until("the next sync", || readiness.borrow().is_ok());
    let (client, _server) = (n0.pod("client"), n0.pod("server"));
    assert_eq!(client.ask("10.244.0.2:8080"), "server 10.244.0.1");
}

#[test]
#[ignore = "stage unit"]
fn a_restart_writes_nothing_and_teardown_leaves_nothing() {
    let Some(mut site) = Site::new() else { return };
    site.families = &Family::ALL;
    let mut n0 = site.machine(0, Place::Near);
    let shown = |machine: &Machine| {
        let entries = machine.ip("neighbour show nud permanent\nrule show");
        format!("{}{entries}{} links", routes(machine), machine.ip("link show").lines().count())
    };
    let before = shown(&n0);
    let mut others = [site.machine(1, Place::Near), site.machine(2, Place::Far)];
    others.iter_mut().for_each(|machine| site.start(machine));
    site.start(&mut n0);
    n0.await_peers(2);
    n0.stop();
    let state = |machine: &Machine| {
        let generation = machine.lab.node.enter(|| Nftables::open().unwrap().generation());
        (shown(machine), machine.ip("link show type vxlan"), generation)
    };
    let running = state(&n0);
    // The groups of links, neighbours, and the routes and rules of IPv4.
    let changes = n0.lab.node.enter(|| crate::netlink::Socket::route(0x1 | 0x4 | 0x40 | 0x80)).unwrap();
    site.start(&mut n0);
    n0.stop();
    // The kernel's own changes, as by ARP, have no port.
    changes.drain(|change| assert_eq!(change.port, 0, "a change of the kind {}", change.kind)).unwrap();
    assert_eq!(state(&n0), running);

    n0.lab.node.enter(|| teardown(&n0.lab.options.paths)).unwrap();
    assert_eq!(shown(&n0), before);
    assert!(n0.lab.node.enter(|| Nftables::open().unwrap().chains()).unwrap().is_empty());
}

#[test]
#[ignore = "stage unit"]
fn clients_of_a_node_port_pass_dockers_forward_policy_to_another_node() {
    let Some(site) = Site::new() else { return };
    let [n0, n1] = site.started([Place::Near, Place::Far]);
    let _server = n1.pod("server");
    n0.lab.node.enter(|| {
        machine_test::add_firewall(machine_test::FILTER, "FORWARD", crate::nftables::Point::Forward)
    });
    serve_web(&site, "10.244.1.1", Value::Null);
    await_answer(&site.router, "192.0.2.10:30080", "server 10.244.0.0");
}

#[test]
#[ignore = "stage unit"]
fn only_peers_are_heard_at_the_tunnel_and_the_echo_port() {
    let Some(site) = Site::new() else { return };
    let [n0, n1] = site.started([Place::Near; 2]);
    let mut frame = vec![8, 0, 0, 0, 0, 0, 1, 0, 0x6e, 0x6b, 10, 244, 0, 0, 2, 0, 0, 0, 0, 1, 0x88, 0xb5];
    frame.resize(80, 0);
    let received = || {
        let devices = n0.lab.node.enter(|| fs::read_to_string("/proc/thread-self/net/dev")).unwrap();
        let counters = devices.lines().find_map(|line| line.trim().strip_prefix(TUNNEL)).unwrap();
        counters.split_whitespace().nth(2).unwrap().to_owned()
    };
    let question = b"keelson?\0\0\0\0\0\0\0\0";
    let [stranger, peer] = [&site.router, &n1.lab.node].map(|sender| {
        sender.udp("192.0.2.10:8472").send(&frame).unwrap();
        let socket = sender.udp("192.0.2.10:8473");
        socket.set_read_timeout(Some(SILENCE)).unwrap();
        socket
    });
    until("the peer's answer", || peer.send(question).is_ok() && receive(&peer).starts_with("keelson!"));
    stranger.send(question).unwrap();
    assert_eq!(receive(&stranger), "WouldBlock");
    assert_eq!(received(), "1");

    let cluster = &n0.agent().1;
    let addresses = ["192.0.2.11", "10.244.1.7", "192.0.2.1", "10.244.2.1"];
    assert_eq!(
        addresses.map(|address| cluster.is_member(address.parse().unwrap())),
        [true, true, false, false]
    );
}

#[test]
#[ignore = "stage unit"]
fn a_node_without_annotations_gets_no_route_and_a_bad_one_an_event() {
    let Some(site) = Site::new() else { return };
    let [n0] = site.started([Place::Near]);
    drop([1, 2].map(|number| site.machine(number, Place::Near)));
    site.api.update("nodes", "n2", |node| {
        node["spec"]["podCIDRs"] = json!(["10.244.0.0/16"]);
        node["metadata"]["annotations"] =
            json!({ "network.keelson.dev/addresses": "192.0.2.12/24", "network.keelson.dev/mtu": "1400", HOST_ROUTES: "on" });
    });
    until("the Event", || site.api.events() == ["n0 RouteFailed"]);
    assert!(!routes(&n0).contains("via"));
}

#[test]
#[ignore = "stage unit"]
fn the_annotations_of_a_node_affect_only_the_traffic_to_it() {
    let Some(site) = Site::new() else { return };
    let [n0, n1] = site.started([Place::Near, Place::Far]);
    n1.lab.node.serve("[::]:8080", "host");
    site.router.serve("[::]:8080", "outside");
    // One announces the address of a machine outside the cluster, the other that of a peer.
    for (number, address) in [(2, "192.0.2.1/32"), (3, "198.51.100.11/32")] {
        drop(site.machine(number, Place::Near));
        site.api.update("nodes", &format!("n{number}"), |node| {
            node["metadata"]["annotations"] =
                json!({ "network.keelson.dev/addresses": address, "network.keelson.dev/mtu": "576", HOST_ROUTES: "off" });
        });
    }
    n0.await_routes(3);
    let client = n0.pod("client");
    assert!(client.enter(|| ip("link show eth0")).contains("mtu 1350 "));
    assert!(n0.ip("route show 10.244.2.0/24").contains("mtu 526"));
    assert_eq!(client.ask("192.0.2.1:8080"), "outside 192.0.2.10");
    assert_eq!(client.ask("198.51.100.11:8080"), "host 10.244.0.1");
}

#[test]
#[ignore = "stage unit"]
fn an_address_that_the_machine_lacks_is_reported_only_after_a_period() {
    let Some(mut lab) = Lab::started() else { return };
    let mut peer = objects::node(&["10.244.1.0/24"], &["192.0.2.11"]);
    let annotations = json!({ "network.keelson.dev/addresses": "192.0.2.11/24", "network.keelson.dev/mtu": "1400", HOST_ROUTES: "on" });
    peer["metadata"] = json!({ "name": "peer", "annotations": annotations });
    for event in [Event::Applied { old: None, new: objects::decode(&peer) }, Event::Synced] {
        lab.agent().observe_nodes(&event);
    }
    lab.apply([objects::node(&["10.244.0.0/24"], &["192.0.2.99"])]);
    assert!(lab.agent().take_warnings().is_empty());
    lab.agent().end_period();
    lab.agent().sync().unwrap();
    assert!(
        matches!(&lab.agent().take_warnings()[..], [warning] if warning.message.ends_with("check --node-ip"))
    );
}

#[test]
#[ignore = "stage unit"]
fn a_node_that_may_not_list_nodes_serves_its_pods_and_services() {
    let Some(site) = Site::new() else { return };
    site.api.hide_nodes();
    let [n0] = site.started([Place::Near]);
    let (client, _server) = (n0.pod("client"), n0.pod("server"));
    serve_web(&site, "10.244.0.2", Value::Null);
    await_answer(&client, WEB, "server 10.244.0.1");
    assert_eq!(site.api.events(), [""; 0]);
}

#[test]
#[ignore = "stage unit"]
fn network_trap_12_a_pod_waits_until_every_ready_node_has_taken_its_endpoint_out() {
    let Some(site) = Site::new() else { return };
    let [n0, n1, mut n2] = site.started([Place::Near, Place::Near, Place::Far]);
    let (_old, _new, client) = (n0.pod("old"), n0.pod("new"), n1.pod("client"));
    let set_endpoints = |endpoints: &[&str]| {
        let mut object = slice("web", endpoints);
        object["endpoints"][0]["targetRef"] = json!({ "kind": "Pod", "name": "old", "uid": "u1" });
        site.api.apply(object);
    };
    let (runtime, limited) = n0.agent();
    let clock = Arc::new(StoppedClock { endless: Some(Duration::from_secs(2)) });
    let unlimited = &Cluster { clock, ..limited.clone() };
    let begin = |cluster: &Cluster, uid: &'static str| {
        let cluster = cluster.clone();
        runtime.spawn(async move { cluster.await_withdrawal("default", "old", uid).await })
    };
    let outcome = |wait: tokio::task::JoinHandle<bool>| {
        until("the end of the wait", || wait.is_finished());
        runtime.block_on(wait).unwrap()
    };
    site.api.apply(service("web", "10.96.0.80", 0, Value::Null));
    set_endpoints(&["10.244.0.1"]);
    await_answer(&client, WEB, "old 10.244.1.1");
    await_answer(&n0.lab.node, WEB, "old 192.0.2.10");
    assert!(outcome(begin(unlimited, "no endpoint")));

    let wait = begin(unlimited, "u1");
    site::pause(SILENCE * 3);
    assert!(!wait.is_finished(), "before the endpoint has changed");
    site.api.hold_slices("n1", true);
    set_endpoints(&["10.244.0.1 terminating", "10.244.0.2"]);
    await_answer(&n0.lab.node, WEB, "new 192.0.2.10");
    site::pause(SILENCE * 3);
    assert!(!wait.is_finished() && client.ask(WEB) == "old 10.244.1.1", "while a node is behind");
    site.api.hold_slices("n1", false);
    assert!(outcome(wait));
    assert_eq!(client.answers(WEB), set(["new 10.244.1.1"]));

    n2.stop();
    assert!(!outcome(begin(limited, "u1")), "with a dead node that is still Ready");
    site.api.update("nodes", "n2", |node| node["status"]["conditions"][0]["status"] = "Unknown".into());
    until("the node's condition", || limited.nodes.get("", "n2").is_some_and(|node| !node.is_ready()));
    assert!(outcome(begin(unlimited, "u1")));
}
