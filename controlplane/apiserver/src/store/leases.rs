//! The lease manager. Keys with a TTL share leases, since a lease per key would cost an extra write each.
//!
//! # Invariants
//! - A key lives at least for its TTL, and at most a twentieth of that, or the time of reuse, longer.
//!
//! Source: k8s.io/apiserver `storage/etcd3/lease_manager.go`.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;

use super::{Lease, Store, StoreError};
use crate::server::{Ambient, Sleep};

/// Keys of a lease: they are all deleted in one revision when it ends.
const KEYS_MAX: usize = 1000;

#[derive(Default)]
pub struct Leases {
    shared: Mutex<Option<Shared>>,
}

/// The lease new keys get.
struct Shared {
    lease: Lease,
    seconds: u64,
    keys: usize,
    /// Completes when it is too old for more keys.
    ends: Sleep,
}

impl Leases {
    /// A lease for a key with this TTL. It is reused for new keys for at most `reuse_seconds`.
    ///
    /// # Errors
    /// The lease grant failed.
    pub async fn for_ttl(
        &self,
        seconds: u64,
        reuse_seconds: u64,
        store: &Arc<dyn Store>,
        ambient: &Arc<dyn Ambient>,
    ) -> Result<Lease, StoreError> {
        if let Some(lease) = self.shared(seconds) {
            return Ok(lease);
        }
        let shared_for = reuse_seconds.min(seconds / 20);
        let lease = store.lease(seconds + shared_for).await?;
        let ends = ambient.sleep(Duration::from_secs(shared_for));
        // Concurrent requests each get a lease; the later one is reused.
        *self.shared.lock() = Some(Shared { lease, seconds, keys: 1, ends });
        Ok(lease)
    }

    fn shared(&self, seconds: u64) -> Option<Lease> {
        let mut shared = self.shared.lock();
        let found = shared.as_mut()?;
        if found.seconds != seconds || found.keys >= KEYS_MAX || (&mut found.ends).now_or_never().is_some() {
            *shared = None;
            return None;
        }
        found.keys += 1;
        Some(found.lease)
    }
}
