//! StatefulSets and DaemonSets beside upstream's controllers.

use super::{Recording, stories};

#[test]
fn statefulsets_settle_as_with_upstreams_controller() {
    let controllers = &["statefulset", "garbagecollector", "resourcequota", "pvc-protection"];
    Recording { controllers, scenarios: stories("statefulsets.json"), differences: &[] }.replay();
}

#[test]
fn daemonsets_settle_as_with_upstreams_controller() {
    let controllers = &["daemonset", "garbagecollector", "resourcequota"];
    Recording { controllers, scenarios: stories("daemonsets.json"), differences: &[] }.replay();
}
