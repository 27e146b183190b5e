//! Who writes to the quotas of a namespace, one after the other.
//!
//! # Invariants
//! - A turn ends with the request that has it.
//! - They come in the order in which they were asked for. Exactness does not rest on this: it saves the work of writes that would
//!   not hold.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Mutex as Queue, OwnedMutexGuard};

/// More namespaces than this are looked through for those nobody waits in any more.
const KEPT_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<String, Arc<Queue<()>>>>);

/// It is over when it is dropped.
pub(super) struct Turn {
    _held: OwnedMutexGuard<()>,
    /// Whether others may have written meanwhile.
    pub(super) has_waited: bool,
}

impl Turns {
    /// Waits until nobody else has the turn of a namespace.
    pub(super) async fn take(&self, namespace: &str) -> Turn {
        let queue = {
            let mut queues = self.0.lock();
            if queues.len() > KEPT_MAX {
                queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            }
            Arc::clone(queues.entry(namespace.to_owned()).or_default())
        };
        // Even without waiting others may have come and gone since the quotas were read; that costs a second try at most.
        match Arc::clone(&queue).try_lock_owned() {
            Ok(held) => Turn { _held: held, has_waited: false },
            Err(_) => Turn { _held: queue.lock_owned().await, has_waited: true },
        }
    }
}
