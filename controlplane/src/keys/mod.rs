//! The keys that Secrets are sealed with where nobody gives others.
//!
//! Owns [`OwnKeys`]: a file beside the certificates, which is an EncryptionConfiguration that a real kube-apiserver takes too,
//! and a value of the store that says which key is the newest ([`ring`]).
//!
//! ```text
//! first start     file: [a]        ring: a{a}        everything is written with a
//! rotate          file: [b a]      ring: a{b a}      everything is written with b; who knows a learns b
//!   all rewritten                  ring: b{b a}      a opens nothing that is newer
//! ```
//!
//! # Invariants
//! - No key is in the store but sealed.
//! - Whoever writes a Secret proves in the same transaction that its key is the newest, so none is written with an old one once
//!   that was replaced, on any server.
//! - A server without the keys is handed them by another ([`handover`]), never by the store alone.

mod handover;
mod ring;
mod rotate;

pub use handover::stay;
pub use rotate::{Rotated, rotate};

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use keelson_apiserver::server::Ambient;
use keelson_apiserver::store::sealed::{KeySource, Rules};
use keelson_apiserver::store::{Store, StoreError, Then, Write};
use parking_lot::Mutex;

use crate::ambient::World;
use crate::certificates;
use ring::Ring;

/// The file, in the folder of the certificates.
const FILE: &str = "encryption.yaml";
/// Where the store has the newest keys, sealed.
const PLACE: &str = "/keelson/encryption-keys";

pub struct OwnKeys {
    file: PathBuf,
    held: Mutex<Ring>,
}

impl OwnKeys {
    /// The keys of a folder; none yet if it has no such file.
    ///
    /// # Errors
    /// A file that cannot be read, or that holds something else.
    pub fn open(folder: &Path) -> Result<OwnKeys, StoreError> {
        let file = folder.join(FILE);
        let held = Mutex::new(read(&file)?);
        Ok(OwnKeys { file, held })
    }

    fn held(&self) -> Ring {
        self.held.lock().clone()
    }

    /// Keeps keys, durably before anybody uses them, and gives them with all others that were ever known here, which open
    /// snapshots of the store. None of those may go: of two who learn at once the later one may know less, and the command that
    /// changes keys writes the same file.
    fn keep(&self, ring: &Ring) -> Result<Ring, StoreError> {
        let mut held = self.held.lock();
        let written = read(&self.file).unwrap_or_default();
        let ring = ring.and(&held).and(&written);
        if ring != written {
            let folder = self.file.parent().unwrap_or(Path::new("."));
            let written = certificates::write(folder, vec![(self.file.clone(), ring.as_file())]);
            written.map_err(|error| StoreError::Failed(format!("keep the keys of Secrets: {error}")))?;
        }
        held.clone_from(&ring);
        Ok(ring)
    }

    /// The newest keys, and the revision at which they are.
    async fn ring(&self, store: &dyn Store) -> Result<(Ring, u64), StoreError> {
        loop {
            let Some(kept) = store.get(PLACE).await?.found else {
                let held = self.held();
                let first = self.keep(&if held.is_empty() { held.with_new(&World) } else { held })?;
                // Whoever was faster made the keys of all.
                store.put(PLACE, 0, first.sealed(&first, &World).await?).await?;
                continue;
            };
            if let Some(ring) = self.learn(&kept.value).await? {
                return Ok((ring, kept.revision));
            }
            // The command that changes keys writes the file of this machine.
            let given = match read(&self.file)?.open(&kept.value).await {
                Some(written) => written,
                None => handover::ask(store, &World).await?,
            };
            self.keep(&given)?;
        }
    }

    /// Takes the keys of a value of the store; none if no key that is known opens it.
    async fn learn(&self, value: &Bytes) -> Result<Option<Ring>, StoreError> {
        let newest = self.held().open(value).await;
        newest.map(|newest| self.keep(&newest)).transpose()
    }
}

/// The keys of a file; none if there is no such file.
fn read(file: &Path) -> Result<Ring, StoreError> {
    match std::fs::read(file) {
        Ok(text) => Ring::of_file(&text).ok_or_else(|| {
            StoreError::Failed(format!("{} is no file of keys that was made here", file.display()))
        }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Ring::default()),
        Err(error) => Err(StoreError::Failed(format!("read {}: {error}", file.display()))),
    }
}

#[async_trait]
impl KeySource for OwnKeys {
    async fn newest(&self, store: &dyn Store) -> Result<Rules, StoreError> {
        let (ring, revision) = self.ring(store).await?;
        let condition = Write { key: PLACE.to_owned(), after: revision, then: Then::Keep };
        Ok(ring.rules().under(condition))
    }
}

/// What the rules of own keys need of the world: nothing.
fn world() -> Arc<dyn Ambient> {
    Arc::new(World)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_knows_less_takes_no_key_away() {
        let folder = tempfile::tempdir().unwrap();
        let keys = OwnKeys::open(folder.path()).unwrap();
        let first = Ring::default().with_new(&World);
        let second = first.with_new(&World);
        keys.keep(&second).unwrap();
        keys.keep(&first).unwrap();
        for held in [keys.held(), OwnKeys::open(folder.path()).unwrap().held()] {
            assert_eq!(held.and(&second), held, "it has all keys of the second");
        }
    }
}
