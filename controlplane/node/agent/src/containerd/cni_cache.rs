//! containerd's cache of CNI results. It is not synced, and a torn file keeps its sandbox from ever being stopped.
//!
//! # Invariants
//! - The folder is that of all runtimes, so only the files of our own sandboxes are touched.

use std::fs;

use serde::de::IgnoredAny;

use crate::Installation;

/// Its files are named `NETWORK-SANDBOX-INTERFACE`.
const FOLDER: &str = "/var/lib/cni/results";

/// Removes the files that a power cut or a full disk has cut short. containerd must not be running.
pub(super) fn remove_torn(installation: &Installation) {
    let sandboxes = installation.containerd_file("root/io.containerd.grpc.v1.cri/sandboxes");
    for entry in fs::read_dir(FOLDER).into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let is_ours =
            name.to_string_lossy().split('-').any(|id| id.len() == 64 && sandboxes.join(id).is_dir());
        if is_ours && fs::read(&path).is_ok_and(|text| serde_json::from_slice::<IgnoredAny>(&text).is_err()) {
            match fs::remove_file(&path) {
                Ok(()) => tracing::info!(path = %path.display(), "removed a torn CNI result"),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot remove a torn CNI result")
                }
            }
        }
    }
}
