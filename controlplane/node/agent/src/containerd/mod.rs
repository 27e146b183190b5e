//! The agent's own containerd: started or adopted, and started again when it ends.
//!
//! # Invariants
//! - It runs in a session and a cgroup of its own, and outlives the agent and its service.
//! - One that runs with this configuration, program and environment is adopted; another is replaced. Containers notice neither.

mod cni_cache;
mod config;
mod log;
pub(crate) mod programs;
mod shims;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Clock;
use keelson_cri::{Client, v1};
use rustix::process::Pid;
use tokio::process::Command;

use crate::error::last_lines;
use crate::images::pause::sha256;
use crate::process::{self, Process, RestartDelay};
use crate::{Error, Installation, files, machine};

/// containerd loads every container's state before it answers.
const START_TIME: Duration = Duration::from_secs(120);
const STOP_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The variables that containerd gets: those for reaching registries.
const INHERITED: &[&str] = &["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];

/// A containerd that has answered.
pub(crate) struct Containerd {
    installation: Installation,
    clock: Arc<dyn Clock>,
    process: Process,
}

impl Containerd {
    /// Adopts, replaces or starts it, and waits until it is ready.
    pub(crate) async fn start(
        installation: &Installation,
        clock: Arc<dyn Clock>,
    ) -> Result<Containerd, Error> {
        let process = ensure(installation, &*clock).await?;
        Ok(Containerd { installation: installation.clone(), clock, process })
    }

    /// Starts it again whenever it ends, and bounds its log; never returns.
    pub(crate) async fn supervise(mut self) {
        let mut delay = RestartDelay::default();
        loop {
            let since = self.clock.uptime();
            while process::within(&*self.clock, LOG_CHECK_INTERVAL, self.process.ended()).await.is_none() {
                let path = self.installation.containerd_file("containerd.log");
                drop(tokio::task::spawn_blocking(move || log::rotate(&path)).await);
            }
            let wait = delay.after(self.clock.uptime().saturating_sub(since));
            tracing::warn!(delay = ?wait, "containerd has ended; restarting it, containers keep running");
            self.clock.sleep(wait).await;
            match ensure(&self.installation, &*self.clock).await {
                Ok(process) => self.process = process,
                Err(error) => tracing::error!(%error, remedy = error.remedy(), "cannot restart containerd"),
            }
        }
    }
}

/// The running containerd of an installation: one process, or none.
pub(crate) fn running(installation: &Installation) -> Vec<Process> {
    Process::find("containerd", "--config", &installation.containerd_file("config.toml"))
}

/// Stops it; containers keep running.
pub(crate) async fn stop(installation: &Installation, clock: &dyn Clock) {
    for process in running(installation) {
        process.stop(clock, STOP_TIME).await;
    }
}

async fn ensure(installation: &Installation, clock: &dyn Clock) -> Result<Process, Error> {
    let abilities = config::Abilities {
        apparmor: machine::has_apparmor(),
        lowers_oom_score: machine::lowers_oom_score(),
    };
    let programs = &installation.programs;
    // The version is part of the file, so that a new program replaces the running one too.
    let mut text =
        format!("{}\n# {}\n", config::render(installation, abilities), programs.version.escape_debug());
    let environment = environment();
    if !environment.is_empty() {
        // A hash, since a proxy's URL may have a password.
        text += &format!("# environment {}\n", sha256(format!("{environment:?}").as_bytes()));
    }
    let path = installation.containerd_file("config.toml");
    if !fs::read_to_string(&path).is_ok_and(|old| old == text) {
        stop(installation, clock).await;
    }
    // Open until containerd has connected to the shims.
    let _sockets = shims::repair_addresses(installation);
    let process = match running(installation).into_iter().next() {
        Some(adopted) => {
            tracing::info!(pid = %adopted.pid, "adopting the running containerd");
            adopted
        }
        None => {
            let network = installation.network_paths();
            for folder in
                [&installation.containerd_file("certs.d"), &network.cni_conf_dir, &network.cni_bin_dir]
            {
                files::create_folder(folder)?;
            }
            files::replace(&path, text.as_bytes())?;
            cni_cache::remove_torn(installation);
            let started = spawn(installation).map_err(Error::io("start containerd in", &programs.folder))?;
            tracing::info!(pid = %started.pid, version = programs.version, "started containerd");
            started
        }
    };
    if let Err(error) = shelter(installation, &process) {
        tracing::warn!(%error, remedy = "give its unit KillMode=process", "containerd stays in the agent's cgroup");
    }
    let log = installation.containerd_file("containerd.log");
    let client = Client::new(installation.socket());
    let problem = tokio::select! {
        ready = process::within(clock, START_TIME, ready(&client, clock)) => match ready {
            Some(()) => None,
            None => Some(format!("containerd is not ready after {} s", START_TIME.as_secs())),
        },
        () = process.ended() => Some("containerd has ended at its start".to_owned()),
    };
    let Some(problem) = problem else { return Ok(process) };
    process.stop(clock, STOP_TIME).await;
    let said = last_lines(&fs::read(&log).unwrap_or_default());
    Err(Error::new(format!("{problem}: {said}"), format!("its log is {}", log.display())))
}

fn environment() -> BTreeMap<OsString, OsString> {
    std::env::vars_os()
        .filter(|(name, _)| INHERITED.iter().any(|inherited| name.eq_ignore_ascii_case(inherited)))
        .collect()
}

/// Moves the containerd of a root directory, with its shims, out of the service in which an earlier release has started it.
///
/// # Errors
/// The directory cannot be read, or the kernel refuses.
pub fn shelter_running(root_dir: &Path) -> Result<(), Error> {
    let Some(installation) = Installation::read(root_dir)? else { return Ok(()) };
    let moved = running(&installation).iter().try_for_each(|process| shelter(&installation, process));
    moved.map_err(Error::io("move the containerd of", root_dir))
}

/// Moves containerd and its shims into their cgroup.
fn shelter(installation: &Installation, containerd: &Process) -> io::Result<()> {
    let cgroups = installation.cgroups()?;
    cgroups.shelter(containerd.pid.as_raw_nonzero().get())?;
    // A shim may end meanwhile.
    installation.shims().iter().for_each(|shim| drop(cgroups.shelter(shim.pid.as_raw_nonzero().get())));
    Ok(())
}

fn spawn(installation: &Installation) -> io::Result<Process> {
    let log = log::open(&installation.containerd_file("containerd.log"))?;
    let mut command = Command::new(installation.programs.folder.join("containerd"));
    command.arg("--config").arg(installation.containerd_file("config.toml")).current_dir("/").env_clear();
    command.envs(environment());
    command.env("PATH", installation.programs.search_path());
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    // SAFETY: the closure makes one system call, and neither allocates nor locks.
    unsafe {
        command.pre_exec(|| rustix::process::setsid().map(drop).map_err(io::Error::from));
    }
    let mut child = command.spawn()?;
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let process = pid.and_then(Process::open);
    // The task reaps it.
    tokio::spawn(async move { child.wait().await });
    process.ok_or_else(|| io::Error::other("no pidfd: Linux 5.3 or later is needed"))
}

/// Whether a runtime answers and has the condition `RuntimeReady`; the error is its answer.
pub(crate) async fn check_ready(client: &Client) -> Result<(), String> {
    let answer = client.status(v1::StatusRequest::default()).await;
    let conditions =
        answer.map_err(|status| keelson_cri::error_text(&status))?.status.unwrap_or_default().conditions;
    match conditions.into_iter().find(|condition| condition.r#type == "RuntimeReady") {
        Some(condition) if condition.status => Ok(()),
        condition => Err(format!("RuntimeReady is false: {}", condition.unwrap_or_default().message)),
    }
}

async fn ready(client: &Client, clock: &dyn Clock) {
    while check_ready(client).await.is_err() {
        clock.sleep(POLL_INTERVAL).await;
    }
}
