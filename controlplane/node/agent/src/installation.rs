//! The folders and programs of an agent with its own containerd.
//!
//! | below the root directory | content |
//! |---|---|
//! | `installation.json` | this record, for the commands that have no flags of the agent |
//! | `bin` | containerd, runc and this program, if they were unpacked or copied |
//! | `containerd` | configuration, log, `certs.d`, and images and snapshots in `root` |
//! | `cni`, `network` | the plug-in's links and configuration; addresses in use |
//! | `pods`, `logs`, `pki` | the kubelet's folders |
//! | `reserve` | disk space for an eviction on a full disk |
//!
//! # Invariants
//! - The record is written before anything that it locates is made, so `keelson down` finds all of it.
//! - Settings that locate running containers cannot change while there are any.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use keelson_cgroups::{Cgroups, Driver};
use serde::{Deserialize, Serialize};

use crate::containerd::programs::Programs;
use crate::process::Process;
use crate::{Error, Options, OwnRuntime, files};

const RECORD: &str = "installation.json";
/// The path of a Unix socket has 107 bytes at most, and containerd's longest is `/containerd.sock.ttrpc`.
const STATE_DIR_BYTES_MAX: usize = 80;
/// File systems that cannot hold the upper layer of an overlay: overlayfs, eCryptfs, NFS.
const WITHOUT_OVERLAY: [i128; 3] = [0x794c_7630, 0xf15f, 0x6969];

/// The places and programs of an agent's own containerd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Installation {
    #[serde(skip)]
    pub(crate) root_dir: PathBuf,
    pub(crate) state_dir: PathBuf,
    pub(crate) cgroup_root: String,
    pub(crate) systemd_cgroup: bool,
    pub(crate) snapshotter: String,
    pub(crate) programs: Programs,
}

impl Installation {
    /// Creates the root and the state directory, or checks that they are the agent's.
    pub(crate) fn claim(options: &Options, own: &OwnRuntime) -> Result<(), Error> {
        if own.state_dir.as_os_str().len() > STATE_DIR_BYTES_MAX {
            return Err(Error::new(
                format!("--state-dir: {} is too long for containerd's sockets", own.state_dir.display()),
                format!("choose a path of {STATE_DIR_BYTES_MAX} bytes at most"),
            ));
        }
        if own.state_dir.starts_with(&options.root_dir) || options.root_dir.starts_with(&own.state_dir) {
            return Err(Error::new(
                "--root-dir and --state-dir lie in each other",
                "choose a --state-dir below /run: its content must not survive a reboot",
            ));
        }
        files::claim(&options.root_dir, "--root-dir")?;
        crate::meter::make_room(&options.root_dir);
        files::claim(&own.state_dir, "--state-dir")
    }

    /// Finds or unpacks the programs and writes the record. The caller has claimed and locked the root directory.
    pub(crate) fn prepare(options: &Options, own: &OwnRuntime) -> Result<Installation, Error> {
        let root_dir = &options.root_dir;
        let kind =
            rustix::fs::statfs(root_dir).map_err(io::Error::from).map_err(Error::io("read", root_dir))?;
        let snapshotter = if WITHOUT_OVERLAY.contains(&kind.f_type.into()) { "native" } else { "overlayfs" };
        let new = Installation {
            root_dir: root_dir.clone(),
            state_dir: own.state_dir.clone(),
            cgroup_root: options.cgroup_root.clone(),
            systemd_cgroup: options.cgroup_driver == Some(Driver::Systemd),
            snapshotter: snapshotter.to_owned(),
            programs: Programs::find(own.bin_dir.as_deref(), &root_dir.join("bin"))?,
        };
        match Installation::read(root_dir) {
            Ok(Some(old)) => old.check_successor(&new)?,
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "replacing the record of the installation"),
        }
        let record = serde_json::to_vec_pretty(&new).map_err(io::Error::from);
        files::replace(&root_dir.join(RECORD), &record.map_err(Error::io("describe", root_dir))?)?;
        Ok(new)
    }

    /// The record in a root directory; none if no agent has run a containerd there.
    pub(crate) fn read(root_dir: &Path) -> Result<Option<Installation>, Error> {
        let path = root_dir.join(RECORD);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(Error::io("read", &path))?,
        };
        // The record names programs that root runs and folders that it removes.
        for step in root_dir.ancestors() {
            files::check_owner(step, step == root_dir, "--root-dir")?;
        }
        let read: Installation = serde_json::from_slice(&text).map_err(|error| {
            let problem = format!("cannot read {}: {error}", path.display());
            Error::new(problem, "start the agent once: it writes the file anew")
        })?;
        Ok(Some(Installation { root_dir: root_dir.to_owned(), ..read }))
    }

    fn check_successor(&self, new: &Installation) -> Result<(), Error> {
        let settings = |of: &Installation| {
            [
                format!("--state-dir={}", of.state_dir.display()),
                format!("--cgroup-root={}", of.cgroup_root),
                format!("--cgroup-driver={}", of.cgroup_driver()),
            ]
        };
        match settings(self).into_iter().zip(settings(new)).find(|(old, new)| old != new) {
            Some((old, new)) if !self.shims().is_empty() => Err(Error::new(
                format!("{new}: containers that were started with {old} are still running"),
                format!("give {old}, or remove them first with keelson down"),
            )),
            _ => Ok(()),
        }
    }

    /// The path of this program for root's later use. A file that a user can replace is copied first.
    pub(crate) fn own_program(&self) -> Result<PathBuf, Error> {
        const RUNNING: &str = "/proc/self/exe";
        let is_safe =
            |path: &PathBuf| path.ancestors().all(|step| files::check_owner(step, step == path, "").is_ok());
        if let Some(path) = fs::read_link(RUNNING).ok().filter(is_safe) {
            return Ok(path);
        }
        let copy = self.root_dir.join("bin/keelson");
        files::create_folder(&self.root_dir.join("bin"))?;
        let write = || {
            let mut source = fs::File::open(RUNNING)?;
            let original = source.metadata()?;
            let stamp = |file: &fs::Metadata| (file.len(), file.mtime(), file.mtime_nsec());
            if fs::metadata(&copy).is_ok_and(|old| stamp(&old) == stamp(&original)) {
                return Ok(());
            }
            let temporary = copy.with_added_extension("new");
            let mut file = fs::File::create(&temporary)?;
            io::copy(&mut source, &mut file)?;
            file.set_permissions(fs::Permissions::from_mode(0o755))?;
            file.set_modified(original.modified()?)?;
            file.sync_all()?;
            fs::rename(&temporary, &copy)
        };
        write().map_err(Error::io("copy this program to", &copy))?;
        Ok(copy)
    }

    pub(crate) fn cgroup_driver(&self) -> Driver {
        if self.systemd_cgroup { Driver::Systemd } else { Driver::Cgroupfs }
    }

    pub(crate) fn cgroups(&self) -> io::Result<Cgroups> {
        let (mount, root) = (crate::agent::CGROUP_MOUNT.into(), self.cgroup_root.clone());
        Cgroups::new(keelson_cgroups::Options { mount, root, driver: self.cgroup_driver() })
    }

    /// The folder of the marks of unsynced images, which is on their file system.
    pub(crate) fn unsynced_dir(&self) -> PathBuf {
        self.containerd_file("root/keelson-unsynced")
    }

    /// containerd's socket.
    pub(crate) fn socket(&self) -> PathBuf {
        self.state_dir.join("containerd.sock")
    }

    /// A file or folder of containerd in the root directory.
    pub(crate) fn containerd_file(&self, name: &str) -> PathBuf {
        self.root_dir.join("containerd").join(name)
    }

    pub(crate) fn network_paths(&self) -> keelson_network::Paths {
        keelson_network::Paths {
            state_dir: self.root_dir.join("network"),
            cni_conf_dir: self.root_dir.join("cni/net.d"),
            cni_bin_dir: self.root_dir.join("cni/bin"),
        }
    }

    /// The folder with a bundle for each of containerd's tasks.
    pub(crate) fn tasks_dir(&self) -> PathBuf {
        self.state_dir.join("containerd/io.containerd.runtime.v2.task/k8s.io")
    }

    /// The shims of this containerd: one for each running pod.
    pub(crate) fn shims(&self) -> Vec<Process> {
        Process::find("containerd-shim", "-address", &self.socket())
    }
}
