//! The servers of `keelson up --servers` as child processes: `keelson server` for the first, `keelson join` for the others.
//!
//! # Invariants
//! - No child outlives this process, however it ends.
//! - A token reaches its server through a file: a command line can be read by every user.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use keelson_edge::clock;
use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};

use super::layout::Server;
use crate::config::table;
use crate::server::StartError;

/// Long enough to look at the cluster without the server.
const RESTART_DELAY: Duration = Duration::from_secs(10);
/// More than a server's graceful stop takes.
const STOP_TIME: Duration = Duration::from_secs(45);

/// The processes of the servers.
pub(super) struct Children {
    program: PathBuf,
    /// The flags that all servers get.
    flags: Vec<String>,
    slots: Vec<Slot>,
}

struct Slot {
    server: Server,
    state: State,
}

enum State {
    Running(Child),
    /// It has failed, and is started again at this time.
    Waiting(Instant),
    /// It has left the cluster.
    Left,
}

impl Children {
    /// No process yet.
    pub(super) fn new(flags: Vec<String>) -> Result<Children, StartError> {
        let program = std::env::current_exe().map_err(|error| {
            StartError::new("find this program", "check that /proc is mounted").caused_by(error)
        })?;
        Ok(Children { program, flags, slots: Vec::new() })
    }

    /// Starts a server.
    pub(super) fn start(&mut self, server: &Server) -> Result<(), StartError> {
        let state = State::Running(self.spawn(server)?);
        self.slots.push(Slot { server: server.clone(), state });
        Ok(())
    }

    /// The servers that run, each with its process ID.
    pub(super) fn running(&self) -> Vec<(Server, u32)> {
        let running = |slot: &Slot| match &slot.state {
            State::Running(child) => Some((slot.server.clone(), child.id()?)),
            _ => None,
        };
        self.slots.iter().filter_map(running).collect()
    }

    /// Has `issuer` create a token, with which `server` joins at its start.
    pub(super) async fn invite(&self, server: &Server, issuer: &Server) -> Result<(), StartError> {
        let remedy = format!("see {}", issuer.log().display());
        let failed = StartError::new(format!("create a token for {}", server.name), remedy);
        let mut command = self.command();
        command.args(["token", "create", "--server", "--data-dir"]).arg(&issuer.folder).kill_on_drop(true);
        let written = command.output().await.and_then(|output| {
            if !output.status.success() {
                return Err(io::Error::other(last_line(&output.stderr, "error: ")));
            }
            let mut file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(server.token())?;
            file.write_all(&output.stdout)
        });
        written.map_err(|error| failed.caused_by(error))
    }

    /// Notes the servers that have ended; gives the failures among them, which are due for a restart.
    pub(super) fn reap(&mut self) -> Vec<StartError> {
        let mut failures = Vec::new();
        for Slot { server, state } in &mut self.slots {
            let State::Running(child) = state else { continue };
            let Ok(Some(status)) = child.try_wait() else { continue };
            if status.success() {
                tracing::warn!(server = server.name, "this server has left the cluster");
                *state = State::Left;
            } else {
                failures.push(failure(server, status));
                *state = State::Waiting(clock::now() + RESTART_DELAY);
            }
        }
        failures
    }

    /// Restarts the servers that have failed, as a service manager would; false once all have left.
    pub(super) fn keep(&mut self) -> Result<bool, StartError> {
        for error in self.reap() {
            tracing::warn!(%error, delay = ?RESTART_DELAY, "a server has ended; restarting it");
        }
        for index in 0..self.slots.len() {
            let Slot { server, state } = &self.slots[index];
            if matches!(state, State::Waiting(until) if *until <= clock::now()) {
                let child = self.spawn(server)?;
                tracing::warn!(server = server.name, pid = child.id(), "restarted a server");
                self.slots[index].state = State::Running(child);
            }
        }
        Ok(self.slots.iter().any(|slot| !matches!(slot.state, State::Left)))
    }

    /// Stops all servers at once, and kills those that take too long.
    pub(super) async fn stop(self) {
        let stop = |slot: Slot| async move {
            let State::Running(mut child) = slot.state else { return };
            // The PID is still this child's: it has not been reaped. SIGCONT is for one that the user has stopped.
            if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                for signal in [Signal::TERM, Signal::CONT] {
                    let _ = rustix::process::kill_process(pid, signal);
                }
            }
            if clock::within(STOP_TIME, child.wait()).await.is_none() {
                tracing::warn!(server = slot.server.name, "killing a server that has not stopped in time");
                drop(child.kill().await);
            }
        };
        futures::future::join_all(self.slots.into_iter().map(stop)).await;
    }

    fn spawn(&self, server: &Server) -> Result<Child, StartError> {
        let mut command = self.command();
        if server.token().exists() {
            command.arg("join").arg(format!("--token-file={}", server.token().display()));
        } else {
            command.arg("server");
        }
        command.args(&self.flags).args([
            format!("--name={}", server.name),
            format!("--data-dir={}", server.folder.display()),
            format!("--secure-port={}", server.ports.api),
            format!("--peer-port={}", server.ports.peer),
            "--bind-address=127.0.0.1".to_owned(),
            "--advertise-address=127.0.0.1".to_owned(),
        ]);
        let log = OpenOptions::new().append(true).create(true).mode(0o600).open(server.log());
        log.and_then(|log| command.stdout(Stdio::null()).stderr(log).spawn()).map_err(|error| {
            let remedy = "check the free space of --data-dir, and the limits of processes and open files";
            StartError::new(format!("start {}", server.name), remedy).caused_by(error)
        })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        // The settings of the environment are among the flags, and a setting in both places is refused.
        for variable in table::UP.all().map(|setting| setting.variable()) {
            command.env_remove(variable);
        }
        // Ctrl-C is this process's, which then ends the children. It alone reports to systemd.
        command
            .env_remove("ETCD_CONFIG_FILE")
            .env_remove("NOTIFY_SOCKET")
            .process_group(0)
            .stdin(Stdio::null());
        // SAFETY: the closure makes one system call, and neither allocates nor locks.
        unsafe {
            command.pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?));
        }
        command
    }
}

fn failure(server: &Server, status: ExitStatus) -> StartError {
    let log = server.log();
    let (ended, see) = (format!("{} has ended ({status})", server.name), format!("see {}", log.display()));
    if status.code().is_none() {
        return StartError::new(ended, see);
    }
    let line = last_line(&fs::read(log).unwrap_or_default(), "error");
    let fields: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
    let remedy = fields["remedy"].as_str().map_or(see.clone(), |remedy| format!("{remedy}; {see}"));
    StartError::new(ended, remedy).caused_by(fields["error"].as_str().unwrap_or(&line).to_owned())
}

/// The last line of a program's output that has `words`.
fn last_line(output: &[u8], words: &str) -> String {
    let text = String::from_utf8_lossy(output);
    text.lines().rfind(|line| line.contains(words)).unwrap_or("it gave no reason").to_owned()
}
