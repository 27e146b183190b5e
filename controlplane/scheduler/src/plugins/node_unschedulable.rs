//! NodeUnschedulable: cordoned nodes take no pods, except those that tolerate the taint of that name.

use std::sync::Arc;

use keelson_client::views::{Node, Taint, Toleration};

use super::taint_toleration::tolerates;

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) were unschedulable";

/// Whether a pod may run on a node.
pub(crate) fn fits(tolerations: &[Toleration], node: &Node) -> bool {
    let taint = || Taint {
        key: Arc::from("node.kubernetes.io/unschedulable"),
        effect: Arc::from("NoSchedule"),
        ..Taint::default()
    };
    !node.spec.unschedulable || tolerates(tolerations, &taint())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cordoned_node_takes_pods_that_tolerate_it() {
        let node = |unschedulable: bool| -> Node {
            serde_json::from_value(json!({ "spec": { "unschedulable": unschedulable } })).expect("a node")
        };
        let toleration = Toleration {
            key: "node.kubernetes.io/unschedulable".into(),
            operator: "Exists".into(),
            ..Toleration::default()
        };
        assert!(fits(&[], &node(false)) && !fits(&[], &node(true)) && fits(&[toleration], &node(true)));
    }
}
