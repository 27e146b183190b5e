//! Validation of the replica counts in a workload's status.
//!
//! # Invariants
//! - No number is negative, and parts are not more than the whole.
//! - Errors come in the order of the kind's own rules.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation`, `pkg/apis/core/validation` (`ValidateReplicationControllerStatus`).

use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata;

/// The counters in a kind's status.
struct Counts {
    /// Numbers that are not negative.
    all: &'static [&'static str],
    /// Those that are not more than `replicas`.
    parts: &'static [&'static str],
    /// The name of `readyReplicas` in the error for too many available replicas.
    ready: &'static str,
}

const DAEMONS: Counts = Counts {
    all: &[
        "currentNumberScheduled",
        "numberMisscheduled",
        "desiredNumberScheduled",
        "numberReady",
        "observedGeneration",
        "updatedNumberScheduled",
        "numberAvailable",
        "numberUnavailable",
        "collisionCount",
    ],
    parts: &[],
    ready: "",
};

const DEPLOYMENT: Counts = Counts {
    all: &[
        "observedGeneration",
        "replicas",
        "updatedReplicas",
        "readyReplicas",
        "availableReplicas",
        "unavailableReplicas",
        "terminatingReplicas",
        "collisionCount",
    ],
    parts: &["updatedReplicas", "readyReplicas", "availableReplicas"],
    ready: "readyReplicas",
};

const REPLICAS: Counts = Counts {
    all: &[
        "replicas",
        "fullyLabeledReplicas",
        "readyReplicas",
        "availableReplicas",
        "observedGeneration",
        "terminatingReplicas",
    ],
    parts: &["fullyLabeledReplicas", "readyReplicas", "availableReplicas"],
    ready: "readyReplicas",
};

const STATEFUL: Counts = Counts {
    all: &[
        "replicas",
        "readyReplicas",
        "currentReplicas",
        "updatedReplicas",
        "availableReplicas",
        "observedGeneration",
        "collisionCount",
    ],
    parts: &["readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"],
    ready: "status.readyReplicas",
};

pub(crate) fn of_daemon_set(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    DAEMONS.check(out, &object.get("status"));
    collisions(out, object, old);
}

pub(crate) fn of_deployment(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    DEPLOYMENT.check(out, &object.get("status"));
    collisions(out, object, old);
}

pub(crate) fn of_replicas(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    REPLICAS.check(out, &object.get("status"));
}

pub(crate) fn of_stateful_set(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    STATEFUL.check(out, &object.get("status"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    collisions(out, object, old);
}

impl Counts {
    fn check(&self, out: &mut ErrorList, status: &FieldRef) {
        self.all.iter().for_each(|name| out.not_negative(&status.get(name)));
        let all = status.get("replicas").number();
        for part in self.parts.iter().map(|name| status.get(name)).filter(|part| part.number() > all) {
            out.invalid_value(&part, part.number(), "cannot be greater than status.replicas");
        }
        let (available, ready) = (status.get("availableReplicas"), status.get("readyReplicas"));
        if available.number() > ready.number() {
            out.invalid_value(
                &available,
                available.number(),
                format!("cannot be greater than {}", self.ready),
            );
        }
    }
}

/// `collisionCount` never decreases.
fn collisions(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (status, before) = (object.get("status"), old.get("status"));
    let (count, held) = (status.get("collisionCount"), before.get("collisionCount"));
    if held.is_set() && (!count.is_set() || count.number() < held.number()) {
        out.invalid_value(&count, count.number(), "cannot be decremented");
    }
}
