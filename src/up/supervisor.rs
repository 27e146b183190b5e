//! The server's end of the socket to its root child, which runs the node agent.
//!
//! # Invariants
//! - The child ends when this process does, however it ends; and when the child ends, this process stops.

use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use keelson_agent::{NodeCredentials, PREPARED};
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::sync::watch;

use super::Failure;
use crate::config::ConfigError;
use crate::lifecycle;

struct Supervisor {
    socket: UnixStream,
    /// Until a thread waits for it.
    child: Mutex<Option<Child>>,
    has_ended: watch::Sender<bool>,
}

static SUPERVISOR: OnceLock<Supervisor> = OnceLock::new();

/// Starts the child with the agent's flags, and waits until it has its locks and containerd's programs.
pub(super) fn start(arguments: &[String]) -> Result<(), Failure> {
    let spawn = || {
        let (ours, theirs) = UnixStream::pair()?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["agent", "supervise"])
            .args(arguments)
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null());
        // Ctrl-C is the server's, which then ends the child in order. The server alone reports to systemd.
        Ok((ours, command.process_group(0).env_remove("NOTIFY_SOCKET").spawn()?))
    };
    let (mut socket, mut child) = spawn().map_err(|error: io::Error| {
        let problem = format!("cannot start the node agent's supervisor: {error}");
        ConfigError::contradiction(problem, "check the limits of processes and open files")
    })?;
    if socket.read_exact(&mut [0; PREPARED.len()]).is_err() {
        drop(child.wait());
        return Err(Failure::Reported);
    }
    SUPERVISOR.get_or_init(|| Supervisor {
        socket,
        child: Mutex::new(Some(child)),
        has_ended: watch::Sender::new(false),
    });
    Ok(())
}

/// Hands credentials to the agent; the first ones start it.
pub(crate) fn send(credentials: &NodeCredentials) -> io::Result<()> {
    let Some(supervisor) = SUPERVISOR.get() else { return Ok(()) };
    if let Some(mut child) = supervisor.child.lock().take() {
        std::thread::Builder::new().name("supervisor".to_owned()).spawn(move || {
            let status = child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
            supervisor.has_ended.send_replace(true);
            if !lifecycle::is_stop_requested() {
                tracing::warn!(status, "the node was stopped, as by keelson down; stopping the server too");
                let _ = rustix::process::kill_process(rustix::process::getpid(), Signal::TERM);
            }
        })?;
    }
    let mut line = serde_json::to_vec(credentials)?;
    line.push(b'\n');
    (&supervisor.socket).write_all(&line)
}

/// Ends the agent and the supervisor, if there are any. Containers keep running.
pub(crate) async fn stop() {
    let Some(supervisor) = SUPERVISOR.get() else { return };
    drop(supervisor.socket.shutdown(Shutdown::Write));
    let mut has_ended = supervisor.has_ended.subscribe();
    // The supervisor bounds the wait, which at a shutdown of the machine includes the pods' grace periods.
    drop(has_ended.wait_for(|has_ended| *has_ended).await);
}
