//! The files by which the container runtime finds the plug-in: a configuration list, and links to the program.
//!
//! # Invariants
//! - The list is written after the links. The runtime reports its network as ready once the list exists.
//! - A foreign file is never replaced or removed.

use std::path::{Path, PathBuf};
use std::{fs, os};

use serde_json::json;

use super::Settings;
use crate::error::{Context, Error};
use crate::files;
use crate::options::Paths;

pub(crate) const PLUGIN: &str = "keelson-cni";
/// containerd before 2.0 calls this plug-in for every sandbox, whatever the list says.
pub(crate) const LOOPBACK: &str = "loopback";
const FILE: &str = "05-keelson.conflist";

pub(crate) fn install(paths: &Paths, program: &Path, settings: &Settings) -> Result<(), Error> {
    files::create_dir(&paths.cni_bin_dir)?;
    link(&paths.cni_bin_dir.join(PLUGIN), program)?;
    let loopback = paths.cni_bin_dir.join(LOOPBACK);
    if fs::symlink_metadata(&loopback).is_err() {
        // Through the other link, by which it is known as ours after the program has moved.
        link(&loopback, Path::new(PLUGIN))?;
    }
    let mut plugin = serde_json::to_value(settings).context("encode the CNI configuration")?;
    plugin["type"] = PLUGIN.into();
    plugin["capabilities"] = json!({ "portMappings": true, "bandwidth": true });
    // containerd 1.6 knows only `cniVersion`, and nothing later than 1.0.0.
    let list = json!({ "cniVersion": "1.0.0", "cniVersions": ["1.0.0", "1.1.0"], "name": "keelson", "plugins": [plugin] });
    files::create_dir(&paths.cni_conf_dir)?;
    files::replace(&paths.cni_conf_dir.join(FILE), format!("{list:#}\n").as_bytes())
}

/// Removes the list. The links stay, since a foreign network may come without a `loopback`.
pub(crate) fn withdraw(paths: &Paths) -> Result<(), Error> {
    files::remove(&paths.cni_conf_dir.join(FILE))
}

pub(crate) fn remove_links(paths: &Paths) -> Result<(), Error> {
    let loopback = paths.cni_bin_dir.join(LOOPBACK);
    if fs::read_link(&loopback).is_ok_and(|target| target == Path::new(PLUGIN)) {
        files::remove(&loopback)?;
    }
    files::remove(&paths.cni_bin_dir.join(PLUGIN))
}

/// The first CNI configuration that is not ours.
pub(crate) fn foreign(paths: &Paths) -> Option<PathBuf> {
    let is_foreign = |path: &PathBuf| {
        !path.ends_with(FILE)
            && ["conf", "conflist", "json"].iter().any(|end| path.extension() == Some(end.as_ref()))
    };
    fs::read_dir(&paths.cni_conf_dir).ok()?.flatten().map(|entry| entry.path()).filter(is_foreign).min()
}

fn link(path: &Path, target: &Path) -> Result<(), Error> {
    if fs::read_link(path).is_ok_and(|old| old == target) {
        return Ok(());
    }
    let temporary = path.with_extension("tmp");
    files::remove(&temporary)?;
    let made = os::unix::fs::symlink(target, &temporary).and_then(|()| fs::rename(&temporary, path));
    made.context(format!("link {} to {}", path.display(), target.display()))
}
