//! The repair of layers that were being unpacked at a power cut.
//!
//! # Invariants
//! - No image is lost: containerd syncs the archives of layers, and these are unpacked again.
//! - The marks go last, so an interrupted repair is repeated.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_kuberuntime::Unsynced;
use serde_json::Value;

use super::Images;
use crate::files;

/// Room for a step of the clock, as soon after a boot.
const CLOCK_MARGIN: Duration = Duration::from_secs(60);

impl Images {
    /// Unpacks again what an earlier boot has left unsynced. It must run before any pod starts.
    pub(crate) async fn repair(&self) -> Result<(), String> {
        let marks = self.installation.unsynced_dir();
        files::create_folder(&marks).map_err(|error| error.to_string())?;
        if let Some(since) = Unsynced::lost_since(&marks).map_err(|error| error.to_string())? {
            if !self.installation.shims().is_empty() {
                return Err("containers are running on them".to_owned());
            }
            tracing::info!(%since, "the machine went down while images were unpacked; unpacking them again");
            self.remove_layers(since).await?;
            let listed = self.ctr(&["images", "ls"], Stdio::null()).await?;
            let digests: BTreeSet<&str> =
                listed.lines().skip(1).filter_map(|line| line.split_whitespace().nth(2)).collect();
            for digest in digests {
                // An image of another platform has nothing to unpack.
                if let Err(error) =
                    self.snapshots(&["unpack", "--snapshotter", &self.installation.snapshotter, digest]).await
                {
                    tracing::info!(digest, error, "an image was not unpacked");
                }
            }
        }
        Unsynced::settle(&marks).map_err(|error| error.to_string())
    }

    /// Removes the layers that were made since a time, with the snapshots above them.
    async fn remove_layers(&self, since: Timestamp) -> Result<(), String> {
        let listed = self.snapshots(&["ls"]).await?;
        let snapshots: Vec<Snapshot<'_>> = listed.lines().skip(1).filter_map(Snapshot::parse).collect();
        let mut doomed = Vec::new();
        for layer in snapshots.iter().filter(|snapshot| snapshot.is_layer) {
            let info: Value =
                serde_json::from_str(&self.snapshots(&["info", layer.key]).await?).unwrap_or_default();
            if info["Created"]
                .as_str()
                .and_then(Timestamp::parse)
                .is_none_or(|created| created + CLOCK_MARGIN >= since)
            {
                children_first(layer.key, &snapshots, &mut doomed);
            }
        }
        for key in doomed {
            match self.snapshots(&["rm", key]).await {
                Err(error) if !error.ends_with("not found") => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn snapshots(&self, arguments: &[&str]) -> Result<String, String> {
        self.ctr(
            &[&["snapshots", "--snapshotter", &self.installation.snapshotter], arguments].concat(),
            Stdio::null(),
        )
        .await
    }
}

/// A line of `ctr snapshots ls`.
struct Snapshot<'a> {
    key: &'a str,
    parent: Option<&'a str>,
    is_layer: bool,
}

impl Snapshot<'_> {
    /// The parent is empty or a digest, and the key of a layer that was being extracted has a blank and a digest in it.
    fn parse(line: &str) -> Option<Snapshot<'_>> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (key, rest) = words.split_at_checked(if line.starts_with("extract-") { 2 } else { 1 })?;
        let (kind, parent) = rest.split_last()?;
        Some(Snapshot {
            key: line.get(..key.join(" ").len())?,
            parent: parent.first().copied(),
            is_layer: *kind == "Committed",
        })
    }
}

fn children_first<'a>(key: &'a str, all: &[Snapshot<'a>], order: &mut Vec<&'a str>) {
    if !order.contains(&key) {
        all.iter()
            .filter(|child| child.parent == Some(key))
            .for_each(|child| children_first(child.key, all, order));
        order.push(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_go_before_their_parents() {
        let listed = "sha256:a     Committed \nsha256:b sha256:a Committed\nextract-1-x sha256:c  sha256:b Active\n\
                      extract-2-y sha256:a    Active\n0123 sha256:a Active";
        let (snapshots, mut order) =
            (listed.lines().filter_map(Snapshot::parse).collect::<Vec<_>>(), Vec::new());
        children_first("sha256:a", &snapshots, &mut order);
        assert_eq!(order, ["extract-1-x sha256:c", "sha256:b", "0123", "sha256:a"]);
    }
}
