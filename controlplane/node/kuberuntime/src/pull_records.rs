//! The record of the credentials that images were pulled with, so that a pod cannot run a private image of another pod.
//!
//! # Invariants
//! - An image that the agent has not pulled is open to all pods (the kubelet's `NeverVerifyPreloadedImages`).
//! - The intent of a pull with a Secret is on disk before the pull begins, so a crash does not make its image look preloaded.
//! - The file holds hashes and UIDs, no credentials. It is replaced by a rename; an unreadable one is set aside.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/images/pullmanager`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use keelson_cri::v1;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::files::{self, at, blocking, existing};

/// The most keys of one image and repository. A pod with other credentials causes a pull.
const KEYS_MAX: usize = 200;

pub(crate) struct PullRecords {
    path: PathBuf,
    /// None before the file is read.
    records: Arc<Mutex<Option<Records>>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Records {
    /// The pulls without a known result, by the image's full name.
    pulling: BTreeMap<String, Pulling>,
    /// The access to each image by its ID and repository.
    pulled: BTreeMap<String, BTreeMap<String, Access>>,
}

#[derive(Serialize, Deserialize)]
struct Pulling {
    /// The ID that the name had before; empty if none.
    before: String,
    /// Alive while a pull of this process is under way.
    #[serde(skip)]
    pulls: Weak<()>,
    /// An earlier pull was broken off, and may have brought the image.
    #[serde(skip)]
    was_interrupted: bool,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Access {
    /// It was pulled without credentials, or with the node's.
    open: bool,
    /// The [`keys`] of the credentials that it was pulled with.
    keys: BTreeSet<String>,
}

/// A pull under way.
pub(crate) struct Intent {
    name: String,
    pulls: Arc<()>,
}

/// The keys of a credential: its hash, and the UIDs of the Secrets that hold it, which stay when it is rotated.
pub(crate) fn keys<'a>(
    auth: &v1::AuthConfig,
    secret_uids: impl Iterator<Item = &'a str>,
) -> BTreeSet<String> {
    let parts = [&auth.username, &auth.password, &auth.auth, &auth.identity_token, &auth.registry_token];
    let hash: String =
        Sha256::digest(format!("{parts:?}")).iter().map(|byte| format!("{byte:02x}")).collect();
    let uids = secret_uids.filter(|uid| !uid.is_empty()).map(|uid| format!("secret:{uid}"));
    uids.chain([format!("sha256:{hash}")]).collect()
}

impl PullRecords {
    pub(crate) fn new(root_dir: &Path) -> PullRecords {
        PullRecords { path: root_dir.join("image_manager/pulls.json"), records: Arc::default() }
    }

    /// The keys of which a pod needs one to use an image without a pull; none if it is open to all.
    pub(crate) async fn required(&self, name: &str, repository: &str, id: &str) -> Option<BTreeSet<String>> {
        let mut guard = self.lock().await;
        let records = guard.get_or_insert_default();
        match records.pulled.get(id) {
            Some(repositories) => {
                let access = repositories.get(repository).cloned().unwrap_or_default();
                // Content that is open under one name is no secret under another.
                (!repositories.values().any(|access| access.open)).then_some(access.keys)
            }
            None => records.pulling.get(name).filter(|pulling| pulling.before != id).map(|_| BTreeSet::new()),
        }
    }

    /// Notes that a pull with a Secret begins. `before`: the ID that the name has now.
    pub(crate) async fn intend(&self, name: &str, before: String) -> io::Result<Intent> {
        let mut guard = self.lock().await;
        let all = &mut guard.get_or_insert_default().pulling;
        let is_known = all.contains_key(name);
        let new = Pulling { before, pulls: Weak::new(), was_interrupted: false };
        let pulling = all.entry(name.to_owned()).or_insert(new);
        pulling.was_interrupted |= is_known && pulling.pulls.strong_count() == 0;
        let pulls = pulling.pulls.upgrade().unwrap_or_default();
        pulling.pulls = Arc::downgrade(&pulls);
        self.save(guard).await.map(|()| Intent { name: name.to_owned(), pulls })
    }

    /// Notes that a pull has failed.
    pub(crate) async fn withdraw(&self, intent: Intent) -> io::Result<()> {
        let mut guard = self.lock().await;
        let all = &mut guard.get_or_insert_default().pulling;
        let is_last = Arc::strong_count(&intent.pulls) == 1;
        if !is_last || all.get(&intent.name).is_none_or(|pulling| pulling.was_interrupted) {
            return Ok(());
        }
        all.remove(&intent.name);
        self.save(guard).await
    }

    /// Notes a pull with the credential of `keys`; with none if it needed no Secret.
    pub(crate) async fn record(
        &self,
        name: &str,
        repository: &str,
        id: &str,
        keys: Option<BTreeSet<String>>,
    ) -> io::Result<()> {
        let mut guard = self.lock().await;
        let records = guard.get_or_insert_default();
        let was_pulling = records.pulling.remove(name).is_some();
        let access =
            records.pulled.entry(id.to_owned()).or_default().entry(repository.to_owned()).or_default();
        let before = access.clone();
        match keys {
            Some(keys) if !access.open && access.keys.len() < KEYS_MAX => access.keys.extend(keys),
            Some(_) => {}
            None => *access = Access { open: true, keys: BTreeSet::new() },
        }
        if was_pulling || *access != before { self.save(guard).await } else { Ok(()) }
    }

    /// Forgets images that are gone, and settles pulls that were broken off. The list is read under the lock, so that it is no
    /// older than the records.
    pub(crate) async fn prune(&self, list: impl Future<Output = Option<Vec<v1::Image>>>) -> io::Result<()> {
        let mut guard = self.lock().await;
        let Records { pulling, pulled } = guard.get_or_insert_default();
        let counts = (pulling.len(), pulled.len());
        if counts == (0, 0) {
            return Ok(());
        }
        let Some(images) = list.await else { return Ok(()) };
        pulled.retain(|id, _| images.iter().any(|image| image.id == *id));
        for (name, broken) in pulling.extract_if(.., |_, pulling| pulling.pulls.strong_count() == 0) {
            let is_named =
                |image: &&v1::Image| image.repo_tags.contains(&name) || image.repo_digests.contains(&name);
            if let Some(image) = images.iter().find(is_named).filter(|image| image.id != broken.before) {
                pulled.entry(image.id.clone()).or_default();
            }
        }
        if counts == (pulling.len(), pulled.len()) { Ok(()) } else { self.save(guard).await }
    }

    async fn lock(&self) -> OwnedMutexGuard<Option<Records>> {
        let mut guard = Arc::clone(&self.records).lock_owned().await;
        if guard.is_none() {
            let path = self.path.clone();
            *guard = Some(blocking(move || Ok(read(&path))).await.unwrap_or_default());
        }
        guard
    }

    /// The lock moves into the work, so that a caller that is dropped cannot let two writes overlap.
    async fn save(&self, guard: OwnedMutexGuard<Option<Records>>) -> io::Result<()> {
        let path = self.path.clone();
        blocking(move || write(&path, &serde_json::to_vec(&*guard)?).map_err(at(&path))).await
    }
}

fn read(path: &Path) -> Records {
    let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(io::Error::from);
    match existing(fs::read(path).and_then(parse)) {
        Ok(records) => records.unwrap_or_default(),
        Err(error) => {
            let aside = path.with_extension("json.unreadable");
            tracing::warn!(path = %path.display(), %error, "setting aside the unreadable record of image pulls");
            fs::rename(path, aside).ok();
            Records::default()
        }
    }
}

fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    files::create_directory(directory, 0o700)?;
    let temporary = path.with_extension("json.new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> Option<BTreeSet<String>> {
        Some([text.to_owned()].into())
    }

    #[tokio::test]
    async fn an_image_needs_the_secret_of_its_pull_also_after_a_restart() {
        let root = tempfile::tempdir().unwrap();
        let records = PullRecords::new(root.path());
        assert_eq!(records.required("r:1", "r", "id").await, None, "preloaded");
        records.record("r:1", "r", "id", key("mine")).await.unwrap();
        let records = PullRecords::new(root.path());
        assert_eq!(records.required("r:2", "r", "id").await, key("mine"));
        records.record("r:1", "r", "id", None).await.unwrap();
        assert_eq!(records.required("r:1", "r", "id").await, None, "pulled without a Secret");
    }

    #[tokio::test]
    async fn the_image_of_an_interrupted_pull_is_not_taken_for_preloaded() {
        let root = tempfile::tempdir().unwrap();
        let _lost = PullRecords::new(root.path()).intend("r:1", String::new()).await.unwrap();
        let records = PullRecords::new(root.path());
        let failed = records.intend("r:1", "id".into()).await.unwrap();
        records.withdraw(failed).await.unwrap();
        assert_eq!(records.required("r:1", "r", "id").await, Some(BTreeSet::new()));
        let image = v1::Image { id: "id".into(), repo_tags: vec!["r:1".into()], ..Default::default() };
        records.prune(async { Some(vec![image]) }).await.unwrap();
        assert_eq!(records.required("r@digest", "r", "id").await, Some(BTreeSet::new()));
        assert_eq!(records.required("r:1", "r", "loaded").await, None);
    }
}
