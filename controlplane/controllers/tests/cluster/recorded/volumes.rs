//! The controllers of volumes beside upstream's.

use super::{Recording, stories};

#[test]
fn claims_are_bound_and_volumes_reclaimed_as_by_upstreams_binder() {
    Recording {
        controllers: &["persistentvolume-binder", "pv-protection", "pvc-protection"],
        scenarios: stories("binder.json"),
        differences: &[(
            "the policy Recycle",
            "/api/v1/persistentvolumes",
            "recycle-host",
            "upstream runs a pod that empties the volume; here the deprecated policy fails, and says what to do",
        )],
    }
    .replay();
}

#[test]
fn ephemeral_volumes_get_the_claims_of_upstreams_controller() {
    Recording {
        controllers: &["ephemeral-volume", "garbagecollector", "pvc-protection"],
        scenarios: stories("ephemeral.json"),
        differences: &[],
    }
    .replay();
}

#[test]
fn growing_claims_are_announced_as_by_upstreams_expander() {
    Recording {
        controllers: &["persistentvolume-expander", "persistentvolume-binder"],
        scenarios: stories("expander.json"),
        differences: &[],
    }
    .replay();
}

#[test]
fn volumes_are_attached_and_detached_as_by_upstreams_controller() {
    const IN_TREE: &str = "only CSI volumes are attached; the pod gets a warning that says so";
    Recording {
        controllers: &["attachdetach", "persistentvolume-binder"],
        scenarios: stories("attachments.json"),
        differences: &[
            (
                "two pods of a node share an attachment",
                "/api/v1/namespaces/shared/events",
                "two",
                "upstream tells only the pods that it knew when it began to attach",
            ),
            ("an in-tree volume", "/api/v1/nodes", "intree-a", IN_TREE),
            ("an in-tree volume", "/api/v1/namespaces/intree/events", "one", IN_TREE),
        ],
    }
    .replay();
}
