//! New keys for all Secrets, while the cluster serves.
//!
//! # Invariants
//! - It can be broken off at any place, and run again it goes on there.
//! - At no moment is there a value that the servers cannot open.
//!
//! Source: the steps of upstream's documentation (`tasks/administer-cluster/encrypt-data`), which the store's transactions make
//! one.

use std::path::Path;
use std::sync::Arc;

use keelson_apiserver::store::sealed::{Renewed, Sealed};
use keelson_apiserver::store::{Store, StoreError, Written};

use super::{OwnKeys, PLACE, world};
use crate::ambient::World;

/// What was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotated {
    /// Whether an earlier run was finished, with the key that it had made.
    pub resumed: bool,
    /// The values.
    pub values: Renewed,
}

/// Makes a new key, or takes that of a run that was broken off, and seals everything with it. The keys are those of a folder.
///
/// # Errors
/// The store's, or keys that cannot be had. Run again it goes on.
pub async fn rotate(folder: &Path, store: Arc<dyn Store>) -> Result<Rotated, StoreError> {
    if store.get(PLACE).await?.found.is_none() {
        // Whoever uses it could not read what would be sealed here.
        return Err(StoreError::Failed(
            "this store is of no cluster whose Secrets have keys of Keelson".to_owned(),
        ));
    }
    let keys = Arc::new(OwnKeys::open(folder)?);
    let resumed = loop {
        let (ring, revision) = keys.ring(&*store).await?;
        let kept = store.get(PLACE).await?.found.filter(|kept| kept.revision == revision);
        let Some(kept) = kept else { continue };
        // While a rotation is under way, the newest keys are sealed with an older one.
        if !ring.has_sealed(&kept.value) {
            break true;
        }
        let next = keys.keep(&ring.with_new(&World))?;
        if let Written::Done(_) = store.put(PLACE, revision, next.sealed(&ring, &World).await?).await? {
            break false;
        }
    };
    let sealed = Sealed::shared(Arc::clone(&store), keys.clone(), world()).await?;
    let values = sealed.renew().await?;
    let (ring, revision) = keys.ring(&*store).await?;
    // Who else rotates at the same time ends it.
    store.put(PLACE, revision, ring.sealed(&ring, &World).await?).await?;
    Ok(Rotated { resumed, values })
}
