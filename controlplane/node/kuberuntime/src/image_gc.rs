//! The garbage collection of images.
//!
//! # Invariants
//! - These images stay: pinned ones, the sandbox image, those of any container, those that a live pod names, and those used or
//!   first seen in the last 2 minutes.
//! - The least recently used go first.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/images/image_gc_manager.go`.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use keelson_cri::{Status, v1};
use keelson_node::runtime::Image;
use serde_json::Value;

use crate::files::blocking;
use crate::manager::Manager;
use crate::pod::{VolumeState, container_specs, field};

/// The period of image garbage collection.
const PERIOD: Duration = Duration::from_secs(300);
/// The least time for which an image is unused before it is removed.
const AGE_MIN: Duration = Duration::from_secs(120);
/// The longest wait for the list of images while pulls wait for their records.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The thresholds of image garbage collection, in percent of the image file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageGc {
    /// The usage at which images are removed; 100 switches collection off.
    pub high_percent: u8,
    /// The usage down to which they are removed.
    pub low_percent: u8,
}

impl Default for ImageGc {
    fn default() -> ImageGc {
        ImageGc { high_percent: 85, low_percent: 80 }
    }
}

impl ImageGc {
    /// The bytes to free on a file system; 0 below the high threshold.
    fn excess(self, capacity: u64, available: u64) -> u64 {
        let used = capacity.saturating_sub(available);
        let share = |percent: u8| capacity / 100 * u64::from(percent);
        let is_full = self.high_percent < 100 && used >= share(self.high_percent);
        if is_full { used.saturating_sub(share(self.low_percent)) } else { 0 }
    }
}

impl Manager {
    pub(crate) async fn collect_images(self: Arc<Self>) {
        loop {
            self.clock.sleep(PERIOD).await;
            if let Err(error) = self.free_space().await {
                tracing::warn!(%error, "cannot collect images");
            }
            let list = async { self.within(LIST_TIMEOUT, self.list_images()).await.ok() };
            if let Err(error) = self.images.records.prune(list).await {
                tracing::warn!(%error, "cannot update the record of image pulls");
            }
        }
    }

    async fn free_space(&self) -> Result<(), Status> {
        let excess = self.excess().await?;
        let freed = self.remove_images(excess).await?;
        if freed < excess {
            tracing::warn!(
                excess,
                freed,
                "the image file system is above its threshold, and all other images are in use"
            );
        }
        Ok(())
    }

    /// Notes which images are in use, and removes others until `excess` bytes are freed; gives the freed bytes.
    pub(crate) async fn remove_images(&self, excess: u64) -> Result<u64, Status> {
        let (mut images, containers) = (self.list_images().await?, self.containers(None).await?);
        let used: HashSet<&str> = containers
            .iter()
            .flat_map(|one| {
                [&one.image_ref, &one.image_id].into_iter().chain(one.image.as_ref().map(|spec| &spec.image))
            })
            .map(String::as_str)
            .collect();
        let now = self.clock.uptime();
        {
            let mut last_used = self.images.last_used.lock();
            last_used.retain(|id, at| {
                now.saturating_sub(*at) < AGE_MIN || images.iter().any(|image| image.id == *id)
            });
            for image in &images {
                let at = last_used.entry(image.id.clone()).or_insert(now);
                if image.pinned || names(image).any(|name| used.contains(name)) {
                    *at = now;
                }
            }
            images.sort_by_key(|image| last_used.get(&image.id).copied());
        }
        if excess == 0 {
            return Ok(0);
        }
        let sandbox_image = self.sandbox_image().await?;
        let mut freed = 0;
        for image in &images {
            // Read anew for each image: pods come while others are removed.
            let wanted = self.wanted_images();
            let last_used = self.images.last_used.lock().get(&image.id).copied();
            if freed >= excess
                || last_used.is_none_or(|at| now.saturating_sub(at) < AGE_MIN)
                || names(image).any(|name| wanted.contains(name) || sandbox_image.as_deref() == Some(name))
            {
                continue;
            }
            let spec = v1::ImageSpec { image: image.id.clone(), ..Default::default() };
            match self.cri.remove_image(v1::RemoveImageRequest { image: Some(spec) }).await {
                Ok(_) => {
                    tracing::info!(id = image.id, tags = ?image.repo_tags, bytes = image.size, "removed an unused image");
                    freed += image.size;
                }
                Err(error) => tracing::warn!(id = image.id, %error, "cannot remove an unused image"),
            }
        }
        Ok(freed)
    }

    async fn list_images(&self) -> Result<Vec<v1::Image>, Status> {
        Ok(self.cri.list_images(v1::ListImagesRequest::default()).await?.images)
    }

    async fn excess(&self) -> Result<u64, Status> {
        let info = self.cri.image_fs_info(v1::ImageFsInfoRequest {}).await?;
        let Some(id) = info.image_filesystems.into_iter().find_map(|usage| usage.fs_id) else { return Ok(0) };
        let space =
            blocking(move || rustix::fs::statvfs(id.mountpoint.as_str()).map_err(io::Error::from)).await?;
        Ok(self.options.image_gc.excess(space.f_blocks * space.f_frsize, space.f_bavail * space.f_frsize))
    }

    /// The full name of the sandbox image in containerd's configuration: version 1.6 does not mark it as pinned.
    async fn sandbox_image(&self) -> Result<Option<String>, Status> {
        let info = self.cri.status(v1::StatusRequest { verbose: true }).await?.info;
        let config: Option<Value> = info.get("config").and_then(|config| serde_json::from_str(config).ok());
        Ok(config.and_then(|config| config["sandboxImage"].as_str().map(Image::full_name)))
    }

    /// The full names of the images of pods that may still start a container.
    fn wanted_images(&self) -> HashSet<String> {
        let mut wanted = HashSet::new();
        for pod in self.all_pods().iter().filter(|pod| pod.state.lock().volumes != VolumeState::Released) {
            let object = pod.object();
            let volumes = object["spec"]["volumes"].as_array().into_iter().flatten();
            let volumes = volumes.filter_map(|volume| volume["image"]["reference"].as_str());
            wanted.extend(
                container_specs(&object)
                    .map(|spec| field(spec, "image"))
                    .chain(volumes)
                    .map(Image::full_name),
            );
        }
        wanted
    }
}

fn names(image: &v1::Image) -> impl Iterator<Item = &str> {
    [&image.id].into_iter().chain(&image.repo_tags).chain(&image.repo_digests).map(String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_freed_from_the_high_threshold_down_to_the_low() {
        let excess = |available| ImageGc::default().excess(1000, available);
        assert_eq!([151, 150, 100, 0].map(excess), [0, 50, 100, 200]);
        assert_eq!(ImageGc { high_percent: 100, low_percent: 80 }.excess(1000, 0), 0);
    }
}
