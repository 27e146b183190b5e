//! Per-namespace locks that serialize this server's quota updates.
//!
//! Correctness does not depend on them: they only avoid transactions that would conflict.
//!
//! # Invariants
//! - A lock is released when its request ends.
//! - Waiters acquire it in order of arrival.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Mutex as Queue, OwnedMutexGuard};

/// Above this many namespaces, unused locks are removed.
const PRUNE_THRESHOLD: usize = 64;

#[derive(Default)]
pub(super) struct NamespaceLocks(Mutex<HashMap<String, Arc<Queue<()>>>>);

/// Releases the lock on drop.
pub(super) struct NamespaceGuard {
    _held: OwnedMutexGuard<()>,
    /// Whether others may have written meanwhile.
    pub(super) has_waited: bool,
}

impl NamespaceLocks {
    /// Waits for the lock of a namespace.
    pub(super) async fn lock(&self, namespace: &str) -> NamespaceGuard {
        let queue = {
            let mut queues = self.0.lock();
            if queues.len() > PRUNE_THRESHOLD {
                queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            }
            Arc::clone(queues.entry(namespace.to_owned()).or_default())
        };
        // Even without waiting others may have come and gone since the quotas were read; that costs a second try at most.
        match Arc::clone(&queue).try_lock_owned() {
            Ok(held) => NamespaceGuard { _held: held, has_waited: false },
            Err(_) => NamespaceGuard { _held: queue.lock_owned().await, has_waited: true },
        }
    }
}
