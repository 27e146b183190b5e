//! The part of a [`Strategy`] that concerns deletion.
//!
//! Source: k8s.io/apiserver `registry/rest/delete.go` (`GarbageCollectionDeleteStrategy`, `RESTGracefulDeleteStrategy`).

use keelson_schema::Object;

use super::Strategy;

/// The grace period of an object in seconds, given the one that the request asks for.
pub type GracePeriod = fn(&Object, Option<i64>) -> i64;

/// The hooks of a kind whose objects contain others, and are emptied by a controller before they are removed.
#[derive(Clone, Copy, Debug)]
pub struct Termination {
    /// Marks the status as terminating.
    pub begin: fn(&mut Object),
    /// Whether the object still has to be emptied.
    pub is_pending: fn(&Object) -> bool,
}

impl Strategy {
    /// Whether a deletion through a version orphans dependents by default.
    pub fn orphans(&self, version: &str) -> bool {
        self.orphans.contains(&version)
    }

    /// The warning for a deletion through a version that names no propagation policy.
    pub fn orphan_warning(&self, version: &str) -> Option<&'static str> {
        self.hooks.orphan_warning.filter(|_| self.orphans(version))
    }

    /// None for a kind without graceful deletion.
    pub fn grace_period(&self) -> Option<GracePeriod> {
        self.hooks.grace_period
    }

    /// None for a kind whose objects contain no others.
    pub fn termination(&self) -> Option<Termination> {
        self.hooks.termination
    }
}
