//! Life beside foreign parts, and the teardown.

use super::objects::{service, slice};
use super::*;
use crate::dataplane::Depth;
use crate::nftables::{Item, Nftables, Point, Rule, Side, Table, TableId, Verdict};
use crate::teardown;

pub(super) const FILTER: TableId<'static> = TableId { family: Family::V4, name: "filter" };

/// Creates a foreign table whose only chain has the policy drop.
pub(super) fn add_firewall(id: TableId<'_>, chain: &'static str, point: Point) {
    let nftables = Nftables::open().unwrap();
    nftables.sync(id, &mut Table::from_iter([Item::filter(chain, point, 0, Vec::new())])).unwrap();
    nftables.drop_by_default(id, chain);
}

fn tables() -> BTreeSet<String> {
    Nftables::open().unwrap().chains().unwrap().into_iter().map(|chain| chain.table).collect()
}

fn survey(lab: &mut Lab) -> Vec<String> {
    lab.agent().require(Depth::Machine);
    lab.agent().sync().unwrap();
    lab.agent().take_warnings().into_iter().map(|warning| warning.message).collect()
}

/// Links, addresses, routes, tables and the settings that forwarding touches.
fn snapshot() -> String {
    let settings = ["ip_forward", "conf/all/accept_redirects", "conf/wire/forwarding", "conf/lo/forwarding"]
        .map(|name| format!("ipv4/{name}"))
        .into_iter()
        .chain(["all/forwarding", "wire/accept_ra"].map(|name| format!("ipv6/conf/{name}")))
        .chain(["established", "close_wait"].map(|name| format!("netfilter/nf_conntrack_tcp_timeout_{name}")))
        .map(|name| format!("{name} {}", fs::read_to_string(format!("/proc/sys/net/{name}")).unwrap()));
    let listed = ip("address show\nroute show table main\nroute show table all proto 107");
    let links = ip("link show").lines().count();
    format!("{links} links\n{listed}{:?}\n{}", tables(), settings.collect::<String>())
}

#[test]
#[ignore = "stage unit"]
fn pods_pass_dockers_forward_policy_and_other_firewalls_are_reported() {
    let Some(mut lab) = Lab::started() else { return };
    let [a, _b] = ["a", "b"].map(|name| lab.pod(name));
    lab.apply([service("web", "10.96.0.80", 30080, Value::Null), slice("web", &["10.244.0.2"])]);
    add_firewall(FILTER, "FORWARD", Point::Forward);
    assert!(a.is_dropped("10.244.0.2:8080"));
    assert_eq!(survey(&mut lab), [""; 0]);
    assert_eq!(a.ask("10.96.0.80:80"), "b 10.244.0.1");
    assert_eq!(lab.outside.ask("192.0.2.10:30080"), "b 192.0.2.10");

    add_firewall(TableId { family: Family::V4, name: "mine" }, "forward", Point::Forward);
    let expected = "the chain forward of the nftables table mine has the policy drop; unless it accepts them, pods cannot reach \
                    each other, Services or other machines: accept traffic from and to 10.244.0.0/24 there";
    assert_eq!(survey(&mut lab), [expected]);
    assert_eq!(survey(&mut lab), [""; 0]);
}

#[test]
#[ignore = "stage unit"]
fn teardown_leaves_the_machine_as_it_was() {
    let Some(mut lab) = Lab::new() else { return };
    add_firewall(FILTER, "FORWARD", Point::Forward);
    ip(
        "link add kl0123456789a type veth peer other\nroute add 10.96.0.0/12 via 192.0.2.1\naddress add 10.96.0.11/32 dev lo",
    );
    fs::write("/proc/sys/net/ipv4/conf/wire/forwarding", "1").unwrap();
    fs::write("/proc/sys/net/ipv4/conf/all/accept_redirects", "0").unwrap();
    fs::write("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established", "7200").unwrap();
    let paths = lab.options.paths.clone();
    fs::create_dir(&paths.cni_bin_dir).and(fs::write(paths.cni_bin_dir.join("bridge"), "")).unwrap();
    let before = snapshot();

    lab.options.dns = Some("10.96.0.10:53".parse().unwrap());
    lab.apply([objects::node(&["10.244.0.0/24", "fd00:244::/64"], &[NODE_IP, "2001:db8::10"])]);
    // The second start must not take the first one's changes for the machine's.
    lab.start();
    let _a = lab.pod_with_ports("a", json!([{ "hostPort": 81, "containerPort": 8080 }]));
    lab.start();
    let running = snapshot();
    for setting in ["wire/accept_ra 2", "established 7200", "close_wait 3600"] {
        assert!(running.contains(setting), "{running}");
    }
    teardown(&Paths { state_dir: paths.state_dir.join("unused"), ..paths.clone() }).unwrap();
    let stale = paths.state_dir.with_file_name("stale");
    fs::create_dir(&stale).unwrap();
    let record =
        json!({ "bootId": "earlier", "sysctls": [["ipv4/ip_forward", "0"]], "bridges": [], "addresses": [] });
    fs::write(stale.join("changes.json"), record.to_string()).unwrap();
    teardown(&Paths { state_dir: stale.clone(), cni_conf_dir: stale.clone(), cni_bin_dir: stale.clone() })
        .unwrap();
    assert_eq!((snapshot(), stale.exists()), (running, false));

    for _ in 0..2 {
        teardown(&paths).unwrap();
        assert_eq!(snapshot(), before);
    }
    let count = |folder| fs::read_dir(folder).unwrap().count();
    assert_eq!(
        (count(&paths.cni_bin_dir), count(&paths.cni_conf_dir), paths.state_dir.exists()),
        (1, 0, false)
    );
    let nftables = Nftables::open().unwrap();
    let generation = nftables.generation();
    nftables.sync_guest_rules(FILTER, "FORWARD", &[]).unwrap();
    assert_eq!(nftables.generation(), generation, "FORWARD still had rules of ours");
}

#[test]
#[ignore = "stage unit"]
fn teardown_leaves_forwarding_on_for_an_engine_that_came_later() {
    let Some(lab) = Lab::started() else { return };
    ip("link add docker0 type bridge");
    teardown(&lab.options.paths).unwrap();
    assert!(snapshot().contains("ip_forward 1"));
}

#[test]
#[ignore = "stage unit"]
fn each_part_steps_aside_for_a_foreign_one_and_returns() {
    let Some(mut lab) = Lab::started() else { return };
    lab.apply([service("web", "10.96.0.80", 30080, Value::Null)]);
    assert!(ip("route show").contains("10.96.0.80"));
    assert_eq!(tables(), set(["keelson", "keelson-pods"]));
    let foreign = lab.options.paths.cni_conf_dir.join("10-flannel.conflist");
    fs::write(&foreign, "{}").unwrap();
    survey(&mut lab);
    assert_eq!((tables(), lab.conflist().exists()), (set(["keelson"]), false));
    fs::remove_file(&foreign).unwrap();

    // Rules that a kube-proxy has left behind do not count.
    let mut rules = Table::from_iter([Item::chain("services", Vec::new())]);
    Nftables::open().unwrap().sync(TableId { family: Family::V4, name: "kube-proxy" }, &mut rules).unwrap();
    survey(&mut lab);
    assert_eq!((tables(), lab.conflist().exists()), (set(["keelson", "keelson-pods", "kube-proxy"]), true));
    let _health = TcpListener::bind("127.0.0.1:10256").unwrap();
    survey(&mut lab);
    assert_eq!(tables(), set(["keelson-pods", "kube-proxy"]));
    assert!(!ip("route show").contains("10.96.0.80"));

    (lab.options.service_proxy, lab.options.pod_network) = (Switch::On, Switch::Off);
    assert_eq!(lab.start(), None);
    assert_eq!(tables(), set(["keelson", "kube-proxy"]));
    assert!(!lab.conflist().exists() && fs::read_dir(&lab.options.paths.cni_bin_dir).unwrap().count() == 0);
}

#[test]
#[ignore = "stage unit"]
fn a_firewall_that_accepts_all_of_the_pods_traffic_is_not_reported() {
    let Some(mut lab) = Lab::started() else { return };
    let rule = || Rule::new(Family::V4);
    let from = |range: &str| rule().within(Side::Source, range.parse().unwrap());
    for (condition, chain, is_reported) in [
        (from("10.244.0.0/16"), "user", false),
        (from("10.244.0.0/25"), "user", true),
        (rule().link_prefix(Side::Source, "kl"), "user", false),
        (from("10.244.0.0/24"), "unused", true),
        (from("10.244.0.0/24"), "user", false),
        (from("10.244.0.0/24").protocol(crate::ip::Protocol::Udp), "user", true),
    ] {
        let accept = condition.then(Verdict::Accept);
        let chains = ["user", "unused"]
            .map(|name| Item::chain(name, Vec::from_iter((name == chain).then(|| accept.clone()))));
        let input = Item::filter("INPUT", Point::Input, 0, vec![rule().then(Verdict::Jump("user".into()))]);
        let nftables = Nftables::open().unwrap();
        nftables.sync(FILTER, &mut chains.into_iter().chain([input]).collect()).unwrap();
        nftables.drop_by_default(FILTER, "INPUT");
        assert_eq!(survey(&mut lab).len(), usize::from(is_reported), "{accept:?} in {chain}");
    }
}

#[test]
#[ignore = "stage unit"]
fn a_ready_node_with_the_same_address_is_named() {
    let Some(mut lab) = Lab::started() else { return };
    let mut twin = objects::node(&["10.244.1.0/24"], &[NODE_IP]);
    twin["metadata"] = json!({ "name": "twin", "annotations": lab.agent().annotations().unwrap() });
    twin["metadata"]["annotations"].as_object_mut().unwrap().retain(|_, value| !value.is_null());
    twin["status"]["conditions"] = json!([{ "type": "Ready", "status": "True" }]);
    for event in [
        keelson_client::Event::Applied { old: None, new: objects::decode(&twin) },
        keelson_client::Event::Synced,
    ] {
        lab.agent().observe_nodes(&event);
    }
    let said = survey(&mut lab).concat();
    assert!(said.starts_with("the nodes here and twin both have the address 192.0.2.10"), "{said}");
}
