//! The volumes of one pod, from their set-up to their removal.
//!
//! # Invariants
//! - Work on the pod's files is serialized, also when its caller is cancelled, and none follows the teardown.
//! - A volume is set up once per process. Projected volumes are then updated by [`Pod::follow`].
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/volumemanager/reconciler`, `pkg/volume/projected/projected.go`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_client::backoff;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::atomic_writer::{self, File, Payload, payload_path};
use crate::claim::{Bound, Use};
use crate::container_mounts::Mounted;
use crate::empty_dir::{self, Medium};
use crate::errors::{SetUpError, set_up_failed};
use crate::host_path::{self, has_backsteps};
use crate::manifest::{Manifest, Projected, Projection, Source, Token, Volume, is_name};
use crate::mount_table::create_directories;
use crate::objects::{Entry, Kind, Listener};
use crate::ownership::Ownership;
use crate::projection::{Downward, project_keys};
use crate::removal::remove_all;
use crate::token::Issued;
use crate::volumes::Node;

/// Added to the count of failures, so that the first retry of an update comes after about a second.
const BACKOFF_OFFSET: u32 = 8;
/// Failed updates before a warning: some seconds, in which the node learns of a pod's deletion or the API server restarts.
const FAILURES_UNTOLD: u32 = 4;

/// The inputs of a pod's volumes that come from its object.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Wanted {
    pub(crate) manifest: Manifest,
    pub(crate) downward: Downward,
    /// Bytes.
    pub(crate) memory_limit: u64,
}

pub(crate) struct Pod {
    directory: PathBuf,
    pub(crate) listener: Arc<Listener>,
    /// The volumes that are set up, by name.
    pub(crate) mounted: Mutex<BTreeMap<String, Mounted>>,
    /// The inputs of the last set-up, if it succeeded. Repeating it must not wait for an update, which may wait for the API server.
    settled: Mutex<Option<Arc<Wanted>>>,
    /// Locked during a set-up or an update.
    state: tokio::sync::Mutex<State>,
    /// Locked during work on files.
    is_torn_down: Mutex<bool>,
    /// The task of [`Pod::follow`].
    follower: Mutex<Option<AbortHandle>>,
}

#[derive(Default)]
struct State {
    wanted: Arc<Wanted>,
    objects: BTreeMap<(Kind, String), Arc<Entry>>,
    /// By volume and path.
    tokens: BTreeMap<(String, String), Issued>,
}

impl Pod {
    pub(crate) fn new(directory: PathBuf) -> Arc<Pod> {
        Arc::new(Pod {
            directory,
            listener: Arc::default(),
            mounted: Mutex::default(),
            settled: Mutex::default(),
            state: tokio::sync::Mutex::default(),
            is_torn_down: Mutex::new(false),
            follower: Mutex::default(),
        })
    }

    /// Sets up the volumes that are not ready, and has the others updated if `wanted` is new.
    pub(crate) async fn set_up(self: &Arc<Pod>, node: &Arc<Node>, wanted: Wanted) -> Result<(), SetUpError> {
        if self.settled.lock().as_deref() == Some(&wanted) {
            return Ok(());
        }
        let state = &mut *self.state.lock().await;
        *self.settled.lock() = None;
        if *state.wanted != wanted {
            self.on_files(create_pod_directories).await.map_err(|error| error.to_string())?;
            state.wanted = Arc::new(wanted);
            let manifest = &state.wanted.manifest;
            for (kind, name) in manifest.objects() {
                let register =
                    || node.objects.register(kind, &manifest.metadata.namespace, name, &self.listener);
                state.objects.entry((kind, name.to_owned())).or_insert_with(register);
            }
        }
        // First, so that a cancelled set-up leaves no volume without updates. The follower waits for the lock.
        self.listener.refresh.notify_one();
        self.follower
            .lock()
            .get_or_insert_with(|| tokio::spawn(Arc::clone(self).follow(Arc::clone(node))).abort_handle());
        let wanted = Arc::clone(&state.wanted);
        let mut messages = Vec::new();
        for volume in wanted.manifest.volumes() {
            if !self.is_mounted(volume) {
                match self.set_up_volume(node, state, volume).await {
                    Ok(mounted) => drop(self.mounted.lock().insert(volume.name.clone(), mounted)),
                    Err(message) => messages.push(message),
                }
            }
        }
        if !messages.is_empty() {
            return Err(SetUpError { messages });
        }
        *self.settled.lock() = Some(wanted);
        Ok(())
    }

    /// Runs blocking work on the pod's directory.
    pub(crate) async fn on_files<T: Send + 'static>(
        self: &Arc<Pod>,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let pod = Arc::clone(self);
        let locked = move || {
            let is_torn_down = pod.is_torn_down.lock();
            if *is_torn_down {
                Err(io::Error::other("the pod's volumes are being removed"))
            } else {
                work(&pod.directory)
            }
        };
        tokio::task::spawn_blocking(locked).await?
    }

    /// Ends the updates.
    pub(crate) fn stop_following(&self) {
        self.follower.lock().iter().for_each(AbortHandle::abort);
    }

    /// Unmounts and removes the volumes, or the whole directory. Blocks.
    pub(crate) fn tear_down(&self, is_whole: bool) -> io::Result<()> {
        let mut is_torn_down = self.is_torn_down.lock();
        *is_torn_down = true;
        // A set-up may have started it since the caller stopped it.
        self.stop_following();
        *self.settled.lock() = None;
        self.mounted.lock().clear();
        if is_whole {
            return remove_all(&self.directory);
        }
        ["volume-subpaths", "volumes", "plugins"]
            .iter()
            .try_for_each(|part| remove_all(&self.directory.join(part)))
    }

    fn is_mounted(&self, volume: &Volume) -> bool {
        self.mounted.lock().contains_key(&volume.name)
    }

    /// Updates the projected volumes when an object has changed, a token is due, or an update has failed.
    async fn follow(self: Arc<Pod>, node: Arc<Node>) {
        let clock = &*node.api.clock;
        let (mut failures, mut pause) = (0_u32, None);
        // A set-up that overlaps the teardown can start this task after it.
        while self.is_torn_down.try_lock().is_none_or(|is_torn_down| !*is_torn_down) {
            match pause {
                None => self.listener.refresh.notified().await,
                Some(pause) => tokio::select! {
                    () = self.listener.refresh.notified() => {}
                    () = clock.sleep(pause) => {}
                },
            }
            let state = &mut *self.state.lock().await;
            let is_updated = self.update_all(&node, state, failures == FAILURES_UNTOLD).await;
            failures = if is_updated { 0 } else { failures.saturating_add(1) };
            let retry = (!is_updated).then(|| backoff::delay(failures.saturating_add(BACKOFF_OFFSET), clock));
            let now = clock.now();
            let is_mounted = |volume: &String| self.mounted.lock().contains_key(volume);
            let renewals = state.tokens.iter().filter(|((volume, _), _)| is_mounted(volume));
            // A token that is overdue after a failure waits for the retry.
            let renewals = renewals
                .map(|(_, issued)| issued.renew_at.since(now))
                .filter(|time| is_updated || !time.is_zero());
            pause = renewals.chain(retry).min();
        }
    }

    /// False if something must be tried again.
    async fn update_all(self: &Arc<Pod>, node: &Arc<Node>, state: &mut State, warns: bool) -> bool {
        let wanted = Arc::clone(&state.wanted);
        let mut is_updated = true;
        for volume in wanted.manifest.volumes() {
            if let Source::Projected(projected) = &volume.source
                && self.is_mounted(volume)
                && let Err(error) = self.project(node, state, &volume.name, projected).await
            {
                is_updated = false;
                // A pod that is being deleted loses its objects and its right to them.
                if warns && wanted.manifest.metadata.deletion_timestamp.is_none() {
                    let (namespace, pod) =
                        (&wanted.manifest.metadata.namespace, &wanted.manifest.metadata.name);
                    tracing::warn!(
                        namespace,
                        pod,
                        volume = volume.name,
                        error,
                        "cannot update a volume; it keeps its files"
                    );
                }
            }
        }
        // The objects of the environment too, so that containers can restart while the API server is away.
        for entry in state.objects.values() {
            is_updated = is_updated && node.objects.current(entry).await.is_ok();
        }
        is_updated
    }

    /// The error is the message of `FailedMount`.
    async fn set_up_volume(
        self: &Arc<Pod>,
        node: &Arc<Node>,
        state: &mut State,
        volume: &Volume,
    ) -> Result<Mounted, String> {
        let wanted = Arc::clone(&state.wanted);
        let (pod, name) = (&wanted.manifest, &volume.name);
        let failed = |error: io::Error| set_up_failed(name, error);
        if !is_name(name) {
            return Err(set_up_failed(name, "the name is not a DNS label"));
        }
        match &volume.source {
            Source::EmptyDir(source) => {
                let medium = Medium::of(source, pod, wanted.memory_limit)
                    .map_err(|error| set_up_failed(name, error))?;
                let (path, marker) =
                    (self.volume_directory(empty_dir::PLUGIN, name), self.marker_directory(name));
                let (directory, group) = (path.clone(), pod.spec.security_context.fs_group);
                self.on_files(move |_| empty_dir::set_up(&directory, &marker, medium, group))
                    .await
                    .map_err(failed)?;
                Ok(Mounted { path, is_managed: true, ..Mounted::default() })
            }
            Source::HostPath(source) => {
                let checked = source.clone();
                self.on_files(move |_| host_path::set_up(&checked)).await.map_err(failed)?;
                Ok(Mounted { path: source.path.clone(), ..Mounted::default() })
            }
            Source::Projected(projected) => {
                let path = self.volume_directory(projected.plugin, name);
                if let Err(error) = self.project(node, state, name, projected).await {
                    // The files of an earlier agent are good enough until the follower succeeds.
                    let directory = path.clone();
                    if !self.on_files(move |_| atomic_writer::repair(&directory)).await.map_err(failed)? {
                        return Err(set_up_failed(name, error));
                    }
                }
                Ok(Mounted { path, read_only: true, is_managed: true, ..Mounted::default() })
            }
            Source::Claim(claim) => {
                let used = Use { pod, volume: name, claim: &claim.claim_name, is_ephemeral: false };
                self.set_up_claim(node, &used, claim.read_only).await
            }
            Source::Ephemeral => {
                let claim = &format!("{}-{name}", pod.metadata.name);
                self.set_up_claim(node, &Use { pod, volume: name, claim, is_ephemeral: true }, false).await
            }
            Source::Image(image) => {
                Ok(Mounted { read_only: true, image: Some(image.clone()), ..Mounted::default() })
            }
            Source::Unsupported(reason) => Err(set_up_failed(name, reason)),
        }
    }

    async fn set_up_claim(
        self: &Arc<Pod>,
        node: &Arc<Node>,
        used: &Use<'_>,
        read_only: bool,
    ) -> Result<Mounted, String> {
        let name = used.volume.to_owned();
        let stored = self.on_files(move |directory| Ok(Bound::load(directory, &name))).await;
        let (bound, is_new) = match stored.map_err(|error| set_up_failed(used.volume, error))? {
            Some(bound) => (bound, false),
            None => (Bound::resolve(&node.api, &node.name, used).await?, true),
        };
        let context = &used.pod.spec.security_context;
        let ownership = context.fs_group.filter(|_| !read_only).map(|group| Ownership { group, read_only });
        let only_on_mismatch = context.fs_group_change_policy == "OnRootMismatch";
        let (node, name, volume) = (Arc::clone(node), used.volume.to_owned(), bound.clone());
        let set_up = self.on_files(move |directory| {
            let _exclusion = volume.is_exclusive.then(|| node.exclusive_claims.lock());
            if is_new && volume.is_exclusive && volume.is_used_beside(directory)? {
                return Err(io::Error::other("its access mode is ReadWriteOncePod, and another pod uses it"));
            }
            if let Some(folder) = volume.local_path_folder() {
                node.folders.create(&volume.name, folder)?;
            }
            let path = volume.set_up(directory, ownership, only_on_mismatch)?;
            if is_new {
                volume.store(directory, &name)?;
            }
            Ok(path)
        });
        Ok(Mounted {
            path: set_up.await.map_err(|error| set_up_failed(&bound.name, error))?,
            read_only,
            is_managed: bound.is_local && !read_only,
            group: bound.group,
            persistent_volume: Some(bound.name),
            image: None,
        })
    }

    /// Collects the files of a projected volume, and writes them if they differ.
    async fn project(
        self: &Arc<Pod>,
        node: &Node,
        state: &mut State,
        name: &str,
        projected: &Projected,
    ) -> Result<(), String> {
        let wanted = Arc::clone(&state.wanted);
        let (pod, mode) = (&wanted.manifest, projected.default_mode);
        let (directory, group) =
            (self.volume_directory(projected.plugin, name), pod.spec.security_context.fs_group);
        let (mut payload, mut errors) = (Payload::new(), Vec::new());
        for source in &projected.sources {
            let added = match source {
                Projection::Object(kind, keys) => {
                    let object = node.objects.current(&state.objects[&(*kind, keys.name.clone())]).await;
                    let object = object.map_err(|error| error.message);
                    object.and_then(|object| project_keys(*kind, keys, object.as_deref(), mode, &mut payload))
                }
                Projection::Downward(items) => wanted.downward.project(items, mode, &mut payload),
                Projection::Token(token) => {
                    self.token(node, state, name, &directory, token).await.map(|(path, data)| {
                        let owner = pod.common_user();
                        let mode = if owner.is_some() || group.is_some() { 0o600 } else { mode };
                        payload.insert(path, File { data, mode, owner });
                    })
                }
            };
            errors.extend(added.err());
        }
        errors.dedup();
        match &errors[..] {
            [] => {}
            [error] => return Err(error.clone()),
            _ => return Err(format!("[{}]", errors.join(", "))),
        }
        let medium = if projected.is_in_memory { Medium::Memory(wanted.memory_limit) } else { Medium::Disk };
        let (marker, mount_points) =
            (self.marker_directory(&format!("wrapped_{name}")), pod.nested_mount_points(name));
        let clock = Arc::clone(&node.api.clock);
        let written = self.on_files(move |_| {
            empty_dir::set_up(&directory, &marker, medium, group)?;
            atomic_writer::write(&directory, &payload, group, &*clock)?;
            // Below a projected path, the volume's own file or directory is the mount point.
            let is_projected =
                |point: &Path| payload.keys().any(|path| path.iter().next() == point.iter().next());
            let mut missing =
                mount_points.iter().filter(|point| !has_backsteps(point) && !is_projected(point));
            missing.try_for_each(|point| create_directories(&directory.join(point), 0o755))
        });
        written.await.map_err(|error| error.to_string())
    }

    /// The path and content of a token's file. The token is requested unless it is known and not due.
    async fn token(
        self: &Arc<Pod>,
        node: &Node,
        state: &mut State,
        volume: &str,
        directory: &Path,
        token: &Token,
    ) -> Result<(PathBuf, Vec<u8>), String> {
        let (key, path) = ((volume.to_owned(), token.path.clone()), payload_path(&token.path)?);
        if !state.tokens.contains_key(&key) {
            let (directory, path) = (directory.to_owned(), path.clone());
            let stored =
                self.on_files(move |_| Ok(atomic_writer::read(&directory, &path))).await.ok().flatten();
            let adopted = stored.and_then(|stored| Issued::adopt(stored, token, &*node.api.clock));
            state.tokens.extend(adopted.map(|issued| (key.clone(), issued)));
        }
        if state.tokens.get(&key).is_none_or(|issued| issued.renew_at <= node.api.clock.now()) {
            let issued = Issued::request(&node.api, &state.wanted.manifest, token).await?;
            state.tokens.insert(key.clone(), issued);
        }
        Ok((path, state.tokens[&key].token.clone()))
    }

    fn volume_directory(&self, plugin: &str, name: &str) -> PathBuf {
        self.directory.join("volumes").join(plugin).join(name)
    }

    fn marker_directory(&self, name: &str) -> PathBuf {
        self.directory.join("plugins").join(empty_dir::PLUGIN).join(name)
    }
}

fn create_pod_directories(directory: &Path) -> io::Result<()> {
    ["volumes", "plugins"].iter().try_for_each(|part| create_directories(&directory.join(part), 0o750))
}
