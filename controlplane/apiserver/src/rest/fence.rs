//! Fencing of writes by a leader election Lease.

use crate::StatusError;
use crate::status_error::Qualified;
use crate::store::{Write, WriteOp};

/// A request extension: the request may only write while a Lease in `kube-system` has this resource version. A leader attaches
/// it, so that a write in flight when another leader takes over has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The name of the Lease.
    pub lease: &'static str,
    /// Its `resourceVersion`.
    pub version: u64,
}

impl Fence {
    pub(super) fn condition(&self) -> Write {
        Write {
            key: format!("/registry/leases/kube-system/{}", self.lease),
            mod_revision: self.version,
            op: WriteOp::Compare,
        }
    }

    pub(super) fn conflict(&self) -> StatusError {
        let leases = Qualified { group: "coordination.k8s.io", name: "leases" };
        StatusError::conflict(leases, self.lease, "the leader lease has changed since the request was sent")
    }
}
