//! Which EndpointSlices a service should have, and the fewest writes that lead there.
//!
//! # Invariants
//! - Pure.
//! - A slice has at most [`ENDPOINTS_MAX`] endpoints, all of one address family and with the same ports.
//! - Endpoints never move between slices, since each changed slice is sent to every node.
//!
//! Source: k8s.io/endpointslice `reconciler.go`, `trafficdist`.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use keelson_client::views::{
    Endpoint, EndpointConditions, EndpointHints, EndpointPort, EndpointSlice, Hint, Node, ObjectReference,
    Pod, Service,
};

use super::{ports, services};

/// Of one slice; the default of `--max-endpoints-per-slice`.
pub(super) const ENDPOINTS_MAX: usize = 100;
/// By this value of the label `managed-by` the slices of this controller are known.
pub(super) const MANAGER: &str = "endpointslice-controller.k8s.io";
pub(crate) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
pub(crate) const SERVICE_NAME: &str = "kubernetes.io/service-name";
const HEADLESS: &str = "service.kubernetes.io/headless";
const ZONE: &str = "topology.kubernetes.io/zone";

/// A slice as it should be.
#[derive(Debug)]
pub(super) struct Slice {
    pub(super) origin: Origin,
    pub(super) address_type: &'static str,
    pub(super) ports: Vec<EndpointPort>,
    pub(super) endpoints: Vec<Endpoint>,
}

/// Where a slice comes from.
#[derive(Debug)]
pub(super) enum Origin {
    New,
    /// It is there, and others may have added to its metadata.
    Changed(Arc<EndpointSlice>),
    /// It takes the name of one that is not needed any more.
    Recycled(Arc<EndpointSlice>),
}

/// See [`plan`].
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) write: Vec<Slice>,
    pub(super) delete: Vec<Arc<EndpointSlice>>,
    /// Pods that are left out since their node is not there.
    pub(super) skipped: Vec<Arc<Pod>>,
}

/// What has to be written so that the slices in `existing` become those of a service with these pods.
pub(super) fn plan(
    service: &Service,
    pods: &[Arc<Pod>],
    node: impl Fn(&str) -> Option<Arc<Node>>,
    existing: &[Arc<EndpointSlice>],
) -> Plan {
    let mut plan = Plan::default();
    let types = address_types(service);
    for address_type in types.iter().copied() {
        let existing: Vec<_> =
            existing.iter().filter(|slice| &*slice.address_type == address_type).cloned().collect();
        plan_of_type(service, pods, &node, existing, address_type, &mut plan);
    }
    let others = existing.iter().filter(|slice| !types.contains(&&*slice.address_type));
    plan.delete.extend(others.cloned());
    plan
}

/// The endpoints with the same ports.
struct Group {
    /// The resolved target ports.
    numbers: Vec<Option<u16>>,
    ports: Vec<EndpointPort>,
    endpoints: Vec<Endpoint>,
}

fn plan_of_type(
    service: &Service,
    pods: &[Arc<Pod>],
    node: &impl Fn(&str) -> Option<Arc<Node>>,
    existing: Vec<Arc<EndpointSlice>>,
    address_type: &'static str,
    plan: &mut Plan,
) {
    let groups = groups(service, pods, node, address_type, &mut plan.skipped);
    let (mut create, mut update, mut delete) = (Vec::new(), Vec::new(), Vec::new());
    let mut slices: Vec<Vec<Arc<EndpointSlice>>> = groups.iter().map(|_| Vec::new()).collect();
    for slice in &existing {
        let group = groups.iter().position(|group| have_same_ports(&group.ports, &slice.ports));
        match group.filter(|_| is_owned_by(slice, service)) {
            Some(group) => slices[group].push(Arc::clone(slice)),
            None => delete.push(Arc::clone(slice)),
        }
    }
    for (group, slices) in groups.iter().zip(slices) {
        for slice in pack(service, group, slices, address_type, &mut delete) {
            match slice.origin {
                Origin::New => create.push(slice),
                _ => update.push(slice),
            }
        }
    }
    // A service without endpoints has one empty slice.
    if existing.len() == delete.len() && create.is_empty() {
        if matches!(&delete[..], [slice] if is_placeholder(slice, service)) {
            delete.clear();
        } else {
            create.push(Slice { origin: Origin::New, address_type, ports: vec![], endpoints: vec![] });
        }
    }
    // One write instead of two.
    delete.retain(|slice| {
        if create.is_empty() || !is_owned_by(slice, service) {
            return true;
        }
        let new = create.pop().expect("there is one");
        update.push(Slice { origin: Origin::Recycled(Arc::clone(slice)), ..new });
        false
    });
    plan.write.extend(create.into_iter().chain(update));
    plan.delete.extend(delete);
}

/// The endpoints that a service should have, by their ports.
fn groups(
    service: &Service,
    pods: &[Arc<Pod>],
    node: &impl Fn(&str) -> Option<Arc<Node>>,
    address_type: &str,
    skipped: &mut Vec<Arc<Pod>>,
) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for pod in pods.iter().filter(|pod| services::is_endpoint(pod)) {
        let numbers = ports::resolve(service, pod);
        let at = groups.iter().position(|group| group.numbers == numbers).unwrap_or_else(|| {
            let mut ports = ports::of(service, &numbers);
            ports::sort(&mut ports);
            groups.push(Group { numbers, ports, endpoints: Vec::new() });
            groups.len() - 1
        });
        let node = pod.node_name.as_ref().and_then(|name| node(name));
        // The pod will be deleted too; until then its topology is unknown.
        if node.is_none() && !service.spec.publish_not_ready_addresses {
            skipped.push(Arc::clone(pod));
            continue;
        }
        groups[at].endpoints.extend(endpoint(service, pod, node.as_deref(), address_type));
    }
    groups
}

/// The endpoint that a pod is; none if it has no address of the family.
fn endpoint(service: &Service, pod: &Pod, node: Option<&Node>, address_type: &str) -> Option<Endpoint> {
    let is_of_type = |ip: &&IpAddr| ip.is_ipv6() == (address_type == "IPv6");
    let addresses: Box<[Box<str>]> =
        pod.status.pod_ips.iter().filter(is_of_type).map(|ip| ip.to_string().into()).collect();
    if addresses.is_empty() {
        return None;
    }
    let (serving, terminating) = (pod.is_ready(), pod.metadata.is_deleting());
    let ready = service.spec.publish_not_ready_addresses || (serving && !terminating);
    let zone = node.and_then(|node| node.metadata.labels.get(ZONE)).filter(|zone| !zone.is_empty());
    let zone: Option<Arc<str>> = zone.map(Arc::from);
    Some(Endpoint {
        addresses,
        conditions: EndpointConditions {
            ready: Some(ready),
            serving: Some(serving),
            terminating: Some(terminating),
        },
        hostname: services::hostname(pod, service).map(|name| (**name).into()),
        hints: hints(service, pod, zone.as_ref()).filter(|_| ready),
        node_name: pod.node_name.clone(),
        zone,
        target_ref: Some(reference(pod)),
    })
}

/// Names a pod.
pub(crate) fn reference(pod: &Pod) -> ObjectReference {
    ObjectReference {
        kind: "Pod".into(),
        namespace: Arc::clone(&pod.metadata.namespace),
        name: (*pod.metadata.name).into(),
        uid: pod.metadata.uid.clone(),
    }
}

/// An endpoint's topology hints, by the Service's `trafficDistribution`.
fn hints(service: &Service, pod: &Pod, zone: Option<&Arc<str>>) -> Option<EndpointHints> {
    let with_nodes = match &*service.spec.traffic_distribution {
        "PreferClose" | "PreferSameZone" => false,
        "PreferSameNode" => true,
        _ => return None,
    };
    let hint = |name: &Arc<str>| Hint { name: Arc::clone(name) };
    let for_nodes: Box<[Hint]> = pod.node_name.iter().filter(|_| with_nodes).map(hint).collect();
    let hints = EndpointHints { for_zones: zone.into_iter().map(hint).collect(), for_nodes };
    (hints != EndpointHints::default()).then_some(hints)
}

/// The identity of an endpoint; all else is updated in place.
#[derive(PartialEq, Eq, Hash)]
struct Key<'a> {
    addresses: &'a [Box<str>],
    hostname: Option<&'a str>,
    target: Option<(&'a str, &'a str)>,
}

impl<'a> Key<'a> {
    fn of(endpoint: &'a Endpoint) -> Key<'a> {
        Key {
            addresses: &endpoint.addresses,
            hostname: endpoint.hostname.as_deref(),
            target: endpoint.target_ref.as_ref().map(|target| (&*target.namespace, &*target.name)),
        }
    }
}

/// The slices of one group that have to be written; those of which nothing is left go to `delete`.
fn pack(
    service: &Service,
    group: &Group,
    existing: Vec<Arc<EndpointSlice>>,
    address_type: &'static str,
    delete: &mut Vec<Arc<EndpointSlice>>,
) -> Vec<Slice> {
    let wanted = &group.endpoints;
    let mut left: HashMap<Key<'_>, usize> =
        wanted.iter().enumerate().map(|(at, endpoint)| (Key::of(endpoint), at)).collect();
    let slice = |origin, endpoints| Slice { origin, address_type, ports: group.ports.clone(), endpoints };

    // Existing endpoints stay in their slices.
    let (mut changed, mut unchanged) = (Vec::new(), Vec::new());
    for current in &existing {
        let kept: Vec<usize> =
            current.endpoints.iter().filter_map(|endpoint| left.remove(&Key::of(endpoint))).collect();
        let is_same = kept.len() == current.endpoints.len()
            && kept.iter().zip(&current.endpoints).all(|(at, endpoint)| wanted[*at] == *endpoint);
        if is_same && has_labels_of(current, service) {
            unchanged.push(current);
        } else if kept.is_empty() && !current.endpoints.is_empty() {
            delete.push(Arc::clone(current));
        } else {
            let kept = kept.into_iter().map(|at| wanted[at].clone()).collect();
            changed.push(slice(Origin::Changed(Arc::clone(current)), kept));
        }
    }
    let mut left: Vec<usize> = left.into_values().collect();
    left.sort_unstable();
    let mut left = left.into_iter().map(|at| wanted[at].clone());

    // New endpoints fill slices that are written anyway, the fullest first.
    changed.sort_by_key(|slice: &Slice| std::cmp::Reverse(slice.endpoints.len()));
    for slice in &mut changed {
        let room = ENDPOINTS_MAX.saturating_sub(slice.endpoints.len());
        slice.endpoints.extend(left.by_ref().take(room));
    }

    // The rest goes to one slice that has room for all of it, or to new ones.
    while left.len() > 0 {
        let room = |current: &EndpointSlice| ENDPOINTS_MAX.checked_sub(current.endpoints.len() + left.len());
        let fitting = unchanged.iter().enumerate();
        let fitting = fitting.filter_map(|(at, current)| Some((room(current)?, at)));
        let fullest = fitting.min().filter(|_| left.len() < ENDPOINTS_MAX);
        let (origin, mut endpoints) = match fullest {
            Some((_, at)) => {
                let current = unchanged.remove(at);
                (Origin::Changed(Arc::clone(current)), current.endpoints.to_vec())
            }
            None => (Origin::New, Vec::new()),
        };
        let room = ENDPOINTS_MAX - endpoints.len();
        endpoints.extend(left.by_ref().take(room));
        changed.push(slice(origin, endpoints));
    }
    changed
}

/// The families of a service's addresses.
fn address_types(service: &Service) -> Vec<&'static str> {
    let known = |family: &str| ["IPv4", "IPv6"].into_iter().find(|known| *known == family);
    let types: Vec<_> = service.spec.ip_families.iter().filter_map(|family| known(family)).collect();
    match service.spec.cluster_ips.first() {
        _ if !types.is_empty() => types,
        // An API server from before there were families does not name them.
        Some(ip) if ip.contains(':') => vec!["IPv6"],
        Some(ip) if has_address(ip) => vec!["IPv4"],
        _ => vec!["IPv4", "IPv6"],
    }
}

fn has_address(ip: &str) -> bool {
    !ip.is_empty() && ip != "None"
}

/// Whether a service has an address of its own.
pub(crate) fn has_cluster_ip(service: &Service) -> bool {
    service.spec.cluster_ips.first().is_some_and(|ip| has_address(ip))
}

fn have_same_ports(one: &[EndpointPort], other: &[EndpointPort]) -> bool {
    one.len() == other.len() && one.iter().all(|port| other.contains(port))
}

fn is_owned_by(slice: &EndpointSlice, service: &Service) -> bool {
    let mut owners = slice.metadata.owner_references.iter();
    owners.any(|owner| owner.uid == service.metadata.uid && &*owner.kind == "Service")
}

fn is_placeholder(slice: &EndpointSlice, service: &Service) -> bool {
    slice.endpoints.is_empty()
        && slice.ports.is_empty()
        && is_owned_by(slice, service)
        && slice.metadata.labels.iter().eq(labels(service))
}

/// The labels that the slices of a service have.
pub(super) fn labels(service: &Service) -> BTreeMap<&str, &str> {
    let mut labels: BTreeMap<_, _> = own_labels(&service.metadata.labels).collect();
    if !has_cluster_ip(service) {
        labels.insert(HEADLESS, "");
    }
    labels.insert(SERVICE_NAME, &service.metadata.name);
    labels.insert(MANAGED_BY, MANAGER);
    labels
}

/// Labels without those that have a meaning for slices.
fn own_labels(labels: &keelson_client::views::Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().filter(|(name, _)| ![HEADLESS, SERVICE_NAME, MANAGED_BY].contains(name))
}

fn has_labels_of(slice: &EndpointSlice, service: &Service) -> bool {
    own_labels(&slice.metadata.labels).eq(own_labels(&service.metadata.labels))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read<T: serde::de::DeserializeOwned>(object: Value) -> T {
        serde_json::from_value(object).unwrap()
    }

    fn service(spec: Value) -> Service {
        let mut service = json!({
            "metadata": { "name": "web", "namespace": "n", "uid": "s", "labels": { "a": "b" } },
            "spec": { "clusterIPs": ["10.0.0.1"], "ipFamilies": ["IPv4"], "ports": [{ "port": 80, "targetPort": 8080 }] },
        });
        for (name, value) in spec.as_object().unwrap() {
            service["spec"][name] = value.clone();
        }
        read(service)
    }

    fn pod(number: usize, port: u16) -> Arc<Pod> {
        let ip = format!("10.1.{}.{}", number / 250, number % 250 + 1);
        let port = json!({ "name": "web", "containerPort": port, "protocol": "TCP" });
        read::<Pod>(json!({
            "metadata": { "name": format!("p{number}"), "namespace": "n", "uid": format!("u{number}") },
            "spec": { "nodeName": "node", "containers": [{ "name": "c", "ports": [port] }] },
            "status": {
                "phase": "Running", "podIPs": [{ "ip": ip }],
                "conditions": [{ "type": "Ready", "status": "True" }],
            },
        }))
        .into()
    }

    fn pods(numbers: std::ops::Range<usize>) -> Vec<Arc<Pod>> {
        numbers.map(|number| pod(number, 1)).collect()
    }

    fn node(name: &str) -> Option<Arc<Node>> {
        (name == "node").then(|| Arc::new(read(json!({ "metadata": { "labels": { ZONE: "z" } } }))))
    }

    /// Plans, and gives the slices as they are once that is written, and how many were written and deleted.
    fn settle(
        service: &Service,
        pods: &[Arc<Pod>],
        existing: &[Arc<EndpointSlice>],
    ) -> (Vec<Arc<EndpointSlice>>, [usize; 2]) {
        let plan = plan(service, pods, node, existing);
        let counts = [plan.write.len(), plan.delete.len()];
        let gone = |name: &str| plan.delete.iter().any(|slice| *slice.metadata.name == *name);
        let mut slices: Vec<_> =
            existing.iter().filter(|slice| !gone(&slice.metadata.name)).cloned().collect();
        for (at, slice) in plan.write.into_iter().enumerate() {
            let name = match &slice.origin {
                Origin::New => format!("new{}-{at}", existing.len()),
                Origin::Changed(current) | Origin::Recycled(current) => current.metadata.name.to_string(),
            };
            let owner = json!({ "kind": "Service", "uid": service.metadata.uid });
            let metadata = json!({ "name": name, "labels": labels(service), "ownerReferences": [owner] });
            slices.retain(|current| *current.metadata.name != *name);
            slices.push(Arc::new(EndpointSlice {
                metadata: read(metadata),
                address_type: slice.address_type.into(),
                endpoints: slice.endpoints.into(),
                ports: slice.ports.into(),
            }));
        }
        let again = super::plan(service, pods, node, &slices);
        assert!(again.write.is_empty() && again.delete.is_empty(), "it is not settled: {again:#?}");
        (slices, counts)
    }

    fn sizes(slices: &[Arc<EndpointSlice>]) -> Vec<usize> {
        let mut sizes: Vec<_> = slices.iter().map(|slice| slice.endpoints.len()).collect();
        sizes.sort_unstable();
        sizes
    }

    #[test]
    fn slices_are_filled_with_as_few_writes_as_possible() {
        let web = service(json!({}));
        let (slices, counts) = settle(&web, &[], &[]);
        assert_eq!((sizes(&slices), counts), (vec![0], [1, 0]), "one that is empty");
        let (slices, counts) = settle(&web, &pods(0..250), &slices);
        assert_eq!((sizes(&slices), counts), (vec![50, 100, 100], [3, 0]), "the empty one is one of them");
        let (slices, counts) = settle(&web, &pods(0..290), &slices);
        assert_eq!((sizes(&slices), counts), (vec![90, 100, 100], [1, 0]));
        // 20 do not fit in the one with room for 10.
        let (slices, counts) = settle(&web, &pods(0..310), &slices);
        assert_eq!((sizes(&slices), counts), (vec![20, 90, 100, 100], [1, 0]));
        // What goes makes room where something is written anyway; nothing is moved together.
        let (slices, counts) = settle(&web, &pods(5..312), &slices);
        assert_eq!((sizes(&slices), counts), (vec![20, 90, 97, 100], [1, 0]));
        let (slices, _) = settle(&web, &[], &slices);
        assert_eq!(sizes(&slices), [0]);
    }

    #[test]
    fn pods_with_other_ports_are_in_other_slices() {
        let web = service(
            json!({ "ports": [{ "name": "http", "port": 80, "targetPort": "web", "protocol": "TCP" }] }),
        );
        let (slices, _) = settle(&web, &[pod(0, 80), pod(1, 8080), pod(2, 80)], &[]);
        let mut ports: Vec<_> =
            slices.iter().map(|slice| (slice.ports[0].port.unwrap(), slice.endpoints.len())).collect();
        ports.sort_unstable();
        assert_eq!(ports, [(80, 2), (8080, 1)]);
        let unnamed = service(json!({ "ports": [{ "port": 80, "targetPort": "other" }] }));
        let (slices, _) = settle(&unnamed, &[pod(0, 80)], &[]);
        assert_eq!((slices[0].ports.len(), slices[0].endpoints.len()), (0, 1), "nobody has the port");
    }

    #[test]
    fn a_pod_that_goes_stays_until_it_has_ended_and_one_without_a_node_is_left_out() {
        let conditions = |service: &Service, pod: &Pod| {
            let plan = plan(service, &[Arc::new(pod.clone())], node, &[]);
            let conditions = plan.write[0].endpoints.first().map(|endpoint| endpoint.conditions);
            conditions
                .map(|current| [current.ready, current.serving, current.terminating].map(Option::unwrap))
        };
        let (web, public) = (service(json!({})), service(json!({ "publishNotReadyAddresses": true })));
        let mut pod = (*pod(0, 80)).clone();
        assert_eq!(conditions(&web, &pod), Some([true, true, false]));
        pod.metadata.deletion_timestamp = keelson_client::Timestamp::parse("2026-01-02T03:04:05Z");
        assert_eq!(conditions(&web, &pod), Some([false, true, true]));
        assert_eq!(conditions(&public, &pod), Some([true, true, true]));
        pod.status.conditions = Box::default();
        assert_eq!(conditions(&web, &pod), Some([false, false, true]));
        pod.node_name = Some("gone".into());
        assert_eq!((conditions(&web, &pod), conditions(&public, &pod)), (None, Some([true, false, true])));
        assert_eq!(plan(&web, &[Arc::new(pod.clone())], node, &[]).skipped.len(), 1);
        pod.status.phase = keelson_client::views::PodPhase::Failed;
        assert_eq!(conditions(&public, &pod), None);
    }

    #[test]
    fn hints_follow_traffic_distribution() {
        let check = |wish: &str, zones: usize, nodes: usize| {
            let plan = plan(&service(json!({ "trafficDistribution": wish })), &pods(0..1), node, &[]);
            let hints = plan.write[0].endpoints[0].hints.clone().unwrap_or_default();
            assert_eq!((hints.for_zones.len(), hints.for_nodes.len()), (zones, nodes), "{wish}");
        };
        check("", 0, 0);
        check("PreferClose", 1, 0);
        check("PreferSameZone", 1, 0);
        check("PreferSameNode", 1, 1);
    }

    #[test]
    fn a_service_that_changes_takes_its_slices_along() {
        let web = service(json!({ "ipFamilies": ["IPv4", "IPv6"] }));
        let (slices, counts) = settle(&web, &pods(0..2), &[]);
        assert_eq!(
            (sizes(&slices), counts),
            (vec![0, 2], [2, 0]),
            "no pod has an address of the other family"
        );
        let mut renamed = service(json!({}));
        renamed.metadata.labels = Arc::new([("a", "c")].into_iter().collect());
        let (slices, counts) = settle(&renamed, &pods(0..2), &slices);
        assert_eq!((sizes(&slices), counts), (vec![2], [1, 1]));
        assert_eq!(slices[0].metadata.labels.get("a"), Some("c"));
        // Another service of that name: the garbage collector takes the slices of the first.
        let mut other = renamed.clone();
        other.metadata.uid = "other".into();
        assert_eq!(settle(&other, &pods(0..2), &slices).1, [1, 1]);
    }
}
