//! The images of a local Docker or Podman, copied into containerd by name.
//!
//! # Invariants
//! - An engine is only read, through its own command line: `image inspect` and `save`.
//! - The calling user's engine is asked before root's, and as that user.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use keelson_kuberuntime::LocalImages;
use tokio::process::Command;

use super::{Images, full_name};
use crate::error::last_lines;
use crate::{Account, process};

/// An engine whose daemon hangs must not hold up the pull.
const INSPECT_TIME: Duration = Duration::from_secs(10);
const SAVE_TIME: Duration = Duration::from_secs(15 * 60);

/// The engines of `--local-image-engines`.
pub(crate) struct Engines {
    pub(crate) images: Images,
    /// Programs with Docker's command line.
    pub(crate) programs: Vec<String>,
    pub(crate) user: Option<Account>,
}

#[async_trait]
impl LocalImages for Engines {
    async fn load(&self, image: &str) -> Result<bool, String> {
        // This also refuses a name that an engine would take for a flag. A saved archive does not keep a registry's digest.
        let Some(name) = full_name(image).ok().filter(|name| !name.contains('@')) else { return Ok(false) };
        let clock = &*self.images.clock;
        for user in self.user.iter().map(Some).chain([None]) {
            for program in &self.programs {
                let inspect =
                    command(program, user).args(["image", "inspect", "--format={{.Id}}", image]).output();
                let answer = process::within(clock, INSPECT_TIME, inspect).await.and_then(Result::ok);
                let Some(answer) = answer.filter(|answer| answer.status.success()) else { continue };
                let id = String::from_utf8_lossy(&answer.stdout);
                let id = format!("sha256:{}", id.trim().trim_start_matches("sha256:"));
                if self.images.id(&name).await != Some(id) {
                    let copy = self.copy(command(program, user), image, &name);
                    let copied = process::within(clock, SAVE_TIME, copy).await;
                    let copied = copied.unwrap_or_else(|| Err("timed out".to_owned()));
                    copied
                        .map_err(|error| format!("cannot copy the image {image} from {program}: {error}"))?;
                    tracing::info!(image, engine = program, "copied an image from a local engine");
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Engines {
    async fn copy(&self, mut engine: Command, image: &str, name: &str) -> Result<(), String> {
        let text = |error: io::Error| error.to_string();
        let (reader, writer) = io::pipe().map_err(text)?;
        let save =
            engine.args(["save", image]).stdout(writer).stderr(Stdio::piped()).spawn().map_err(text)?;
        // The command holds the writing end, and ctr must see the archive's end.
        drop(engine);
        let (imported, saved) =
            tokio::join!(self.images.import(reader.into(), Some(name)), save.wait_with_output());
        let saved = saved.map_err(text)?;
        match imported {
            Err(_) if !saved.status.success() && !saved.stderr.is_empty() => Err(last_lines(&saved.stderr)),
            imported => imported.map(drop),
        }
    }
}

/// An engine's command, as a user or as root.
fn command(program: &str, user: Option<&Account>) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).current_dir("/").kill_on_drop(true);
    if let Some(user) = user.cloned() {
        // The places of a user's contexts, sockets and rootless stores.
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.envs(user.home.iter().map(|home| ("HOME", home)));
        command.env("XDG_RUNTIME_DIR", format!("/run/user/{}", user.uid));
        // SAFETY: `assume` neither allocates nor locks.
        unsafe {
            command.pre_exec(move || user.assume());
        }
    }
    command
}
