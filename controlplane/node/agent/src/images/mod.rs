//! Images that reach the agent's containerd without a registry: archives, local engines' images, and the sandbox image.
//!
//! # Invariants
//! - `ctr` reads the archives. An image ends up under the full name that a pod's short one stands for.
//! - An import is over when the runtime's CRI knows the image, and its files are on disk.

pub(crate) mod commands;
pub(crate) mod engines;
pub(crate) mod pause;
mod repair;

use std::io::{self, Cursor, Read};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use keelson_client::Clock;
use keelson_cri::{Client, v1};
use keelson_kuberuntime::Unsynced;
use keelson_podconfig::{ImageReference, with_default_tag};
use tokio::process::Command;

use crate::error::last_lines;
use crate::{Error, Installation, files, machine, process};

/// The containerd namespace of CRI.
const NAMESPACE: &str = "k8s.io";
/// ctr names an image that has no repository `import-DATE`.
const NAMELESS: &str = "import-2";
/// CRI learns of an import by an event.
const NOTICE_TIME: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The image store of an agent's own containerd.
#[derive(Clone)]
pub(crate) struct Images {
    installation: Installation,
    client: Client,
    clock: Arc<dyn Clock>,
}

/// The name under which CRI looks for an image.
fn full_name(image: &str) -> Result<String, String> {
    let parsed = with_default_tag(image).and_then(|image| ImageReference::parse(&image));
    parsed.map(|reference| reference.to_string()).map_err(|error| error.to_string())
}

impl Images {
    pub(crate) fn new(installation: Installation, clock: Arc<dyn Clock>) -> Images {
        Images { client: Client::new(installation.socket()), installation, clock }
    }

    /// Imports the sandbox image if it is absent.
    pub(crate) async fn ensure_pause(&self) -> Result<(), Error> {
        if self.id(pause::NAME).await.is_some() {
            return Ok(());
        }
        let architecture = machine::architecture();
        let archive = pause::archive(architecture).ok_or_else(|| {
            Error::new(
                format!("there is no built-in sandbox image for {architecture}, only for amd64 and arm64"),
                format!("load one with keelson image load FILE --name={}", pause::NAME),
            )
        })?;
        self.import_stream(Box::new(Cursor::new(archive)), None).await.map(drop).map_err(|problem| {
            let log = self.installation.containerd_file("containerd.log");
            let remedy =
                format!("--root-dir needs a file system for overlays; containerd's log is {}", log.display());
            Error::new(format!("cannot load the sandbox image: {problem}"), remedy)
        })
    }

    /// The ID of the image of a name; none if it is absent.
    async fn id(&self, name: &str) -> Option<String> {
        let image = Some(v1::ImageSpec { image: name.to_owned(), ..v1::ImageSpec::default() });
        let status = self.client.image_status(v1::ImageStatusRequest { image, verbose: false }).await;
        Some(status.ok()?.image?.id)
    }

    async fn import_stream(
        &self,
        archive: Box<dyn Read + Send>,
        name: Option<&str>,
    ) -> Result<Vec<String>, String> {
        let (reader, mut writer) = io::pipe().map_err(|error| error.to_string())?;
        let copy = tokio::task::spawn_blocking(move || io::copy(&mut decompressed(archive)?, &mut writer));
        let imported = self.import(reader.into(), name).await;
        match copy.await.map_err(|error| error.to_string())? {
            // ctr stops reading at an error and at the archive's end mark.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.to_string()),
            _ => imported,
        }
    }

    /// Imports a plain archive; the names of its images. With `name`, a full one, the archive must hold one image.
    async fn import(&self, archive: Stdio, name: Option<&str>) -> Result<Vec<String>, String> {
        let mut arguments = vec!["images", "import", "--digests", "--skip-digest-for-named"];
        // containerd 2 would use its transfer service, whose output names no image.
        arguments.extend((self.installation.programs.release() >= (2, 0)).then_some("--local"));
        arguments.extend(["--snapshotter", &self.installation.snapshotter, "-"]);
        let marks = self.installation.unsynced_dir();
        files::create_folder(&marks).map_err(|error| error.to_string())?;
        let unsynced = Unsynced::begin(&marks, &*self.clock).await.map_err(|error| error.to_string())?;
        let output = self.ctr(&arguments, archive).await;
        unsynced.sync().await.map_err(|error| format!("cannot sync its files: {error}"))?;
        let output = output?;
        let imported = unpacked(&output);
        let outcome = self.name(&imported, name).await;
        for (nameless, _) in imported.iter().filter(|(found, _)| found.starts_with(NAMELESS)) {
            self.ctr(&["images", "rm", nameless], Stdio::null()).await?;
        }
        let names = outcome?;
        for name in &names {
            let known = async {
                while self.id(name).await.is_none() {
                    self.clock.sleep(POLL_INTERVAL).await;
                }
            };
            let known = process::within(&*self.clock, NOTICE_TIME, known).await;
            known.ok_or_else(|| format!("containerd has imported {name}, but does not offer it to pods"))?;
        }
        Ok(names)
    }

    /// Gives imported images their full names, and `given` too.
    async fn name(&self, imported: &[(&str, &str)], given: Option<&str>) -> Result<Vec<String>, String> {
        let Some((first, digest)) = imported.first() else {
            return Err(format!("it has no image for linux/{}", machine::architecture()));
        };
        if given.is_some() && imported.iter().any(|(_, other)| other != digest) {
            return Err("it has several images, and one name cannot be given to all".to_owned());
        }
        let mut names: Vec<String> = Vec::new();
        let named = imported.iter().filter(|(found, _)| !found.starts_with(NAMELESS));
        let named = named.filter_map(|(found, _)| Some((*found, full_name(found).ok()?)));
        for (found, full) in named.chain(given.map(|given| (*first, given.to_owned()))) {
            if names.contains(&full) {
                continue;
            }
            if found != full {
                self.ctr(&["images", "tag", "--force", found, &full], Stdio::null()).await?;
            }
            names.push(full);
        }
        if names.is_empty() {
            return Err("its image has no name: give one with --name".to_owned());
        }
        Ok(names)
    }

    /// The output of `ctr`.
    async fn ctr(&self, arguments: &[&str], input: Stdio) -> Result<String, String> {
        let mut command = Command::new(self.installation.programs.folder.join("ctr"));
        command.arg("--address").arg(self.installation.socket()).args(["--namespace", NAMESPACE]);
        command.args(arguments).env_clear().stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.kill_on_drop(true).spawn();
        // The command holds the reading end of a pipe, whose writer must see ctr's end.
        drop(command);
        let ran = async { child?.wait_with_output().await };
        let ran = ran.await.map_err(|error| format!("cannot run ctr: {error}"))?;
        if !ran.status.success() {
            let said = last_lines(&ran.stderr);
            return Err(said.rsplit("ctr: ").next().unwrap_or_default().to_owned());
        }
        Ok(String::from_utf8_lossy(&ran.stdout).into_owned())
    }
}

/// The names and digests in ctr's lines `unpacking NAME (DIGEST)...done`.
fn unpacked(output: &str) -> Vec<(&str, &str)> {
    let lines = output.lines().filter_map(|line| line.strip_prefix("unpacking ")?.split_once(" ("));
    lines.filter_map(|(name, rest)| Some((name, rest.split_once(')')?.0))).collect()
}

/// An archive without its compression, if it has one.
fn decompressed(mut archive: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
    let mut start = Vec::new();
    archive.by_ref().take(4).read_to_end(&mut start)?;
    let unsupported =
        |format| Err(io::Error::other(format!("it is compressed with {format}: decompress it first")));
    let whole = Cursor::new(start.clone()).chain(archive);
    match start.as_slice() {
        [] => Err(io::Error::other("it is empty")),
        [0x1f, 0x8b, ..] => Ok(Box::new(MultiGzDecoder::new(whole))),
        [0x28, 0xb5, 0x2f, 0xfd] => unsupported("zstd"),
        [0xfd, b'7', b'z', b'X'] => unsupported("xz"),
        [b'B', b'Z', b'h', _] => unsupported("bzip2"),
        _ => Ok(Box::new(whole)),
    }
}
