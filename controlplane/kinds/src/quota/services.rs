//! Quota usage of Services: their count, load balancers and node ports.
//!
//! # Invariants
//! - Node ports count before they are allocated.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1/evaluator/core/services.go`.

use keelson_schema::{Object, Value};

use super::{Quantity, ResourceList};
use crate::tree::text;

pub(super) fn tracks(name: &str) -> bool {
    ["count/services", "services", "services.nodeports", "services.loadbalancers"].contains(&name)
}

pub(super) fn usage(service: &Object) -> ResourceList {
    let ports = service.object("spec").map(|spec| spec.list("ports")).unwrap_or_default();
    let all = ports.len();
    let named = || {
        let number = |port: &Value| port.as_object()?.get("nodePort")?.as_i64();
        ports.iter().filter(|port| number(port).is_some_and(|number| number != 0)).count()
    };
    let are_given = service.at(&["spec", "allocateLoadBalancerNodePorts"]).and_then(Value::as_bool);
    let (balancers, ports) = match text(service, &["spec", "type"]) {
        "NodePort" => (0, all),
        "LoadBalancer" if are_given == Some(false) => (1, named()),
        "LoadBalancer" => (1, all),
        _ => (0, 0),
    };
    let mut sum = ResourceList::default();
    for (name, count) in [
        ("count/services", 1),
        ("services", 1),
        ("services.loadbalancers", balancers),
        ("services.nodeports", ports as u64),
    ] {
        sum.set(name, Quantity::count(count));
    }
    sum
}
