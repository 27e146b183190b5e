//! `keelson image load`, `list` and `remove`.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use keelson_client::Clock;
use keelson_cri::{Status, labels, v1};
use serde::Serialize;

use super::{Images, full_name, pause};
use crate::error::need_root;
use crate::{Error, Installation, containerd};

/// An image of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedImage {
    /// The digest of its configuration.
    pub id: String,
    /// Its tags, or without any its digests.
    pub names: Vec<String>,
    /// Its size as it was pulled or loaded.
    pub size_bytes: u64,
    /// The pods that have a container of it, as `namespace/name`.
    pub pods: Vec<String>,
}

fn open(root_dir: &Path, verb: &str, clock: Arc<dyn Clock>) -> Result<Images, Error> {
    need_root(&format!("keelson image {verb}"))?;
    let running = Installation::read(root_dir)?.filter(|found| !containerd::running(found).is_empty());
    let installation = running.ok_or_else(|| {
        Error::new(
            format!("no containerd of Keelson is running in {}", root_dir.display()),
            "start the node with sudo keelson up, or give its --root-dir; for another containerd, use \
             ctr -n k8s.io images",
        )
    })?;
    Ok(Images::new(installation, clock))
}

/// `keelson image load`: imports an OCI or `docker save` archive, plain or gzip, from a file or (`-`) stdin; the images' names.
/// `name` is a further name for the archive's one image.
///
/// # Errors
/// No containerd runs in `root_dir`, or the archive cannot be imported.
pub async fn load_images(
    root_dir: &Path,
    file: &Path,
    name: Option<&str>,
    clock: Arc<dyn Clock>,
) -> Result<Vec<String>, Error> {
    let name = name.map(full_name).transpose();
    let name =
        name.map_err(|problem| Error::new(format!("--name: {problem}"), "give a name such as app:1.0"))?;
    let archive: Box<dyn Read + Send> = if file != Path::new("-") {
        Box::new(File::open(file).map_err(Error::io("open", file))?)
    } else if io::stdin().is_terminal() {
        return Err(Error::new(
            "stdin is a terminal",
            "pipe an archive in: docker save app:1.0 | keelson image load -",
        ));
    } else {
        Box::new(io::stdin())
    };
    let imported = open(root_dir, "load", clock)?.import_stream(archive, name.as_deref()).await;
    imported.map_err(|problem| {
        Error::new(
            format!("cannot load {}: {problem}", file.display()),
            "give an archive of docker save or podman save, or an OCI layout as a tar file; gzip is accepted",
        )
    })
}

/// `keelson image list`: the images in the order of their names.
///
/// # Errors
/// No containerd answers in `root_dir`.
pub async fn list_images(root_dir: &Path, clock: Arc<dyn Clock>) -> Result<Vec<ListedImage>, Error> {
    open(root_dir, "list", clock)?.list().await
}

/// `keelson image remove`: removes a name, and with its last name or by its ID the image. The sandbox image is made anew.
///
/// # Errors
/// There is no such image, or a pod has a container of it.
pub async fn remove_image(root_dir: &Path, name: &str, clock: Arc<dyn Clock>) -> Result<(), Error> {
    let images = open(root_dir, "remove", clock)?;
    let id = images.id(name).await;
    let found = images.list().await?.into_iter().find(|image| Some(&image.id) == id.as_ref());
    let image = found.ok_or_else(|| {
        Error::new(format!("there is no image {name}"), "keelson image list shows the images")
    })?;
    if let Some(tag) = full_name(name).ok().filter(|tag| image.names.len() > 1 && image.names.contains(tag)) {
        return images
            .ctr(&["images", "rm", &tag], Stdio::null())
            .await
            .map(drop)
            .map_err(|said| images.failed(&said));
    }
    // Its files would stay, and the next load or pull would use them again.
    if !image.pods.is_empty() {
        return Err(Error::new(
            format!("{name} is in use by {}", image.pods.join(", ")),
            "delete those pods first",
        ));
    }
    let spec = v1::ImageSpec { image: image.id, ..v1::ImageSpec::default() };
    let removed = images.client.remove_image(v1::RemoveImageRequest { image: Some(spec) }).await;
    removed.map_err(|status| images.failed(status.message()))?;
    if image.names.iter().any(|name| name == pause::NAME) { images.ensure_pause().await } else { Ok(()) }
}

impl Images {
    async fn list(&self) -> Result<Vec<ListedImage>, Error> {
        let failed = |status: Status| self.failed(status.message());
        let images = self.client.list_images(v1::ListImagesRequest::default()).await.map_err(failed)?.images;
        let containers = self
            .client
            .list_containers(v1::ListContainersRequest::default())
            .await
            .map_err(failed)?
            .containers;
        let describe = |image: v1::Image| {
            let own = containers
                .iter()
                .filter(|container| container.image_ref == image.id || container.image_id == image.id);
            let pod = |all: &v1::Container| {
                Some(format!(
                    "{}/{}",
                    all.labels.get(labels::POD_NAMESPACE)?,
                    all.labels.get(labels::POD_NAME)?
                ))
            };
            let pods: std::collections::BTreeSet<String> = own.filter_map(pod).collect();
            let mut names = if image.repo_tags.is_empty() { image.repo_digests } else { image.repo_tags };
            names.sort();
            ListedImage { id: image.id, names, size_bytes: image.size, pods: pods.into_iter().collect() }
        };
        let mut listed: Vec<ListedImage> = images.into_iter().map(describe).collect();
        listed.sort_by(|one, other| one.names.cmp(&other.names));
        Ok(listed)
    }

    fn failed(&self, said: &str) -> Error {
        let log = self.installation.containerd_file("containerd.log");
        Error::new(format!("containerd has failed: {said}"), format!("its log is {}", log.display()))
    }
}
