//! The proxy's decisions, without a kernel.

use std::collections::BTreeSet;

use keelson_client::Event;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::*;
use crate::lab::objects::{decode, service, slice};
use crate::nftables::Item;

struct Node {
    objects: Objects,
    proxy: Proxy,
}

impl Node {
    fn with(objects: impl IntoIterator<Item = Value>) -> Node {
        let host = Host {
            name: "here".to_owned(),
            zone: "a".to_owned(),
            families: vec![Family::V4],
            node_ips: vec![[192, 0, 2, 10].into()],
            node_port_addresses: vec![[192, 0, 2, 10].into()],
            dns: "10.96.0.1:53".parse().ok(),
            ..Host::default()
        };
        let mut node = Node { objects: Objects::default(), proxy: Proxy::new(host) };
        objects.into_iter().for_each(|object| node.apply(&object));
        node
    }

    fn apply(&mut self, object: &Value) {
        self.observe(&Event::Applied { old: None, new: decode(object) });
    }

    fn observe(&mut self, event: &Event) {
        self.objects.observe(event);
        for name in self.objects.take_changed() {
            let (service, slices) = self.objects.get(&name);
            self.proxy.update(&name, service, slices, &|_| false);
        }
    }

    /// The served TCP frontends.
    fn frontends(&self) -> Vec<&Frontend> {
        let served = self.proxy.claims.values().map(|claims| &claims[0].1);
        served.filter(|frontend| frontend.key.protocol == Protocol::Tcp).collect()
    }

    fn addresses(&self) -> Vec<String> {
        self.frontends().iter().map(|frontend| frontend.key.address.to_string()).collect()
    }

    fn items(&self) -> BTreeSet<Item> {
        self.proxy.tables[0].items().cloned().collect()
    }
}

fn web(spec: Value) -> Value {
    service("web", "10.96.0.80", 0, spec)
}

/// The last bytes of the endpoints in use under the policies Cluster and Local.
fn in_use(endpoints: &[&str]) -> String {
    let endpoints: Vec<String> = endpoints.iter().map(|text| format!("10.244.0.{text}")).collect();
    let node = Node::with([
        web(Value::Null),
        slice("web", &endpoints.iter().map(String::as_str).collect::<Vec<_>>()),
    ]);
    let backends = &node.frontends()[0].backends;
    let text = |list: &[SocketAddr]| -> String {
        list.iter().map(|endpoint| endpoint.ip().to_string().split_off(9)).collect()
    };
    format!("{}/{}", text(&backends.cluster), text(&backends.local))
}

#[test]
fn terminating_endpoints_are_used_only_without_ready_ones_in_each_policy() {
    assert_eq!(in_use(&["1", "2 away", "3 unready", "4 terminating"]), "12/1");
    assert_eq!(in_use(&["1 terminating", "2 away"]), "2/1");
    assert_eq!(in_use(&["1 terminating", "2 away terminating", "3 terminating unready"]), "12/1");
    assert_eq!(in_use(&["1 unready"]), "/");
    assert_eq!(in_use(&["1 terminating", "1 away", "2 terminating"]), "1/2");
    assert_eq!(in_use(&["1 away", "1 terminating"]), "1/");
}

#[test]
fn hints_count_if_all_ready_endpoints_have_them_and_one_names_this_node() {
    assert_eq!(in_use(&["1 away zone=a", "2 zone=b"]), "1/2");
    assert_eq!(in_use(&["1 away zone=a", "2 away"]), "12/");
    assert_eq!(in_use(&["1 away zone=a", "2 away zone=b", "3 away unready"]), "1/");
    assert_eq!(in_use(&["1 away zone=b", "2 away zone=c", "3 away zone=a unready"]), "12/");
    assert_eq!(in_use(&["1 zone=a node=here", "2 away zone=a node=away"]), "1/1");
    assert_eq!(in_use(&["1 away zone=a node=away", "2 away zone=b node=away"]), "1/");
}

#[test]
fn only_served_addresses_of_proxied_services_become_frontends() {
    let mut all = service(
        "web",
        "10.96.0.80",
        30080,
        json!({ "externalIPs": ["203.0.113.1", "127.0.0.1", "2001:db8::1", "x"] }),
    );
    let ingress =
        json!([{ "ip": "198.51.100.1" }, { "ip": "198.51.100.2", "ipMode": "Proxy" }, { "hostname": "lb" }]);
    all["status"] = json!({ "loadBalancer": { "ingress": ingress } });
    assert_eq!(
        Node::with([all]).addresses(),
        ["10.96.0.80:80", "192.0.2.10:30080", "198.51.100.1:80", "203.0.113.1:80"]
    );

    let mut foreign = web(Value::Null);
    foreign["metadata"]["labels"] = json!({ "service.kubernetes.io/service-proxy-name": "" });
    for service in [foreign, web(json!({ "clusterIPs": ["None"] })), web(json!({ "type": "ExternalName" }))] {
        assert_eq!(Node::with([service]).addresses(), [""; 0]);
    }
}

#[test]
fn ports_are_matched_by_name_and_protocol() {
    let mut endpoints = slice("web", &["10.244.0.1"]);
    endpoints["ports"] = json!([
        { "name": "other", "protocol": "TCP", "port": 1 },
        { "name": "TCP", "protocol": "UDP", "port": 2 },
        { "name": "TCP", "protocol": "TCP", "port": 3 },
    ]);
    let node = Node::with([web(Value::Null), endpoints]);
    assert_eq!(node.frontends()[0].backends.cluster, [SocketAddr::from(([10, 244, 0, 1], 3))]);
}

#[test]
fn an_external_ip_does_not_take_the_cluster_ip_of_another_service() {
    let thief = service("a", "10.96.0.81", 0, json!({ "externalIPs": ["10.96.0.80"] }));
    assert_eq!(Node::with([thief, web(Value::Null)]).frontends()[0].kind, Kind::ClusterIp);
}

#[test]
fn a_new_endpoint_changes_only_elements_of_its_own_service() {
    let two = ["10.244.1.1 away", "10.244.1.2 away"];
    let other = [service("other", "10.96.0.81", 0, Value::Null), slice("other", &two)];
    let mut node = Node::with([web(Value::Null), slice("web", &two[..1])].into_iter().chain(other));
    node.proxy.table(Family::V4).take_changes();
    node.apply(&slice("web", &two));
    let changes = node.proxy.table(Family::V4).take_changes().unwrap();
    // For TCP and UDP each: the endpoint, and another picking chain in `services`.
    assert_eq!((changes.added.len(), changes.removed.len()), (4, 2), "{changes:?}");
}

/// A Service or a slice; all Services compete for one external address, and one may have the DNS address.
fn any_object() -> impl Strategy<Value = Value> {
    let endpoint = (1..5, prop::sample::select(vec!["", " away", " unready", " terminating"]))
        .prop_map(|(number, words)| format!("10.244.0.{number}{words}"));
    (0..3_u16, any::<[bool; 6]>(), prop::collection::vec(endpoint, 0..4)).prop_map(
        |(number, flags, endpoints)| {
            let (name, policy) =
                (format!("s{number}"), |is_local| if is_local { "Local" } else { "Cluster" });
            if flags[0] {
                return slice(&name, &endpoints.iter().map(String::as_str).collect::<Vec<_>>());
            }
            let spec = json!({
                "selector": { "a": "b" },
                "internalTrafficPolicy": policy(flags[1]),
                "externalTrafficPolicy": policy(flags[2]),
                "sessionAffinity": if flags[3] { "ClientIP" } else { "None" },
                "externalIPs": if flags[4] { vec!["203.0.113.1"] } else { Vec::new() },
            });
            service(
                &name,
                &format!("10.96.0.{}", number + 1),
                if flags[5] { 30000 + number } else { 0 },
                spec,
            )
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_changes_of_any_history_add_up_to_the_table_of_a_fresh_start(
        history in prop::collection::vec((any_object(), prop::bool::weighted(0.2)), 1..20),
    ) {
        let (mut node, mut objects) = (Node::with([]), BTreeMap::new());
        node.proxy.table(Family::V4).take_changes();
        let mut kernel = node.items();
        for (object, is_deleted) in history {
            let key = format!("{}{}", object["kind"], object["metadata"]["name"]);
            if is_deleted {
                objects.remove(&key);
                node.observe(&Event::Deleted(decode(&object)));
            } else {
                node.apply(&object);
                objects.insert(key, object);
            }
            let changes = node.proxy.table(Family::V4).take_changes().unwrap();
            prop_assert!(changes.removed.iter().all(|item| kernel.remove(item)));
            prop_assert!(changes.added.into_iter().all(|item| kernel.insert(item)));
            let keys = kernel.iter().map(|item| match item {
                Item::Set(set) => (0, &set.name, None),
                Item::Chain(chain) => (1, &chain.name, None),
                Item::Element(element) => (2, &element.set, Some(&element.key)),
            });
            prop_assert_eq!(keys.collect::<BTreeSet<_>>().len(), kernel.len());
        }
        prop_assert_eq!(kernel, Node::with(objects.into_values()).items());
    }
}
