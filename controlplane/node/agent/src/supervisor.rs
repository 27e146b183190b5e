//! The root half of `keelson up`: it keeps an agent running for a server that has given up root.
//!
//! The two share a socket. The supervisor writes [`PREPARED`] once it has its lock and containerd's programs; the server writes
//! [`NodeCredentials`], a line each time they are issued. The end of either closes the socket, and ends the other.
//!
//! # Invariants
//! - The server sends contents, never paths or flags: root opens no file of the user.
//! - The agent never outlives the supervisor. containerd and containers outlive both.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use keelson_client::Clock;
use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::agent::SHUTDOWN_MARGIN;
use crate::lock::{self, Lock};
use crate::process::{self, RestartDelay};
use crate::{Error, Installation, Options, RuntimeOptions, files, systemd};

/// The supervisor's one message.
pub const PREPARED: &[u8] = b"prepared\n";

const STOP_TIME: Duration = Duration::from_secs(5);

/// A node's identity in a cluster. Certificates and keys are PEM.
#[derive(Clone, Serialize, Deserialize)]
pub struct NodeCredentials {
    /// The URL of the API server.
    pub server: String,
    /// The CA bundle that verifies the API server.
    pub server_ca: String,
    /// The CA bundle that verifies the node's clients.
    pub client_ca: String,
    /// The node's client certificate and its key.
    pub client: (String, String),
    /// The node's serving certificate and its key.
    pub serving: (String, String),
}

impl NodeCredentials {
    /// The flags that give an agent the files which the supervisor writes below a root directory.
    pub fn flags(root_dir: &Path) -> Vec<String> {
        let flags = ["kubeconfig", "client-ca-file", "tls-cert-file", "tls-private-key-file"];
        let paths = flags.into_iter().zip(NodeCredentials::paths(root_dir));
        paths.map(|(flag, path)| format!("--{flag}={}", path.display())).collect()
    }

    fn paths(root_dir: &Path) -> [PathBuf; 4] {
        ["kubeconfig", "client-ca.crt", "serving.crt", "serving.key"]
            .map(|name| root_dir.join("pki").join(name))
    }

    fn write(&self, root_dir: &Path) -> Result<(), Error> {
        let data = |text: &str| BASE64_STANDARD.encode(text);
        let cluster = json!({ "server": self.server, "certificate-authority-data": data(&self.server_ca) });
        let user = json!({ "client-certificate-data": data(&self.client.0), "client-key-data": data(&self.client.1) });
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "node",
            "contexts": [{ "name": "node", "context": { "cluster": "keelson", "user": "node" } }],
            "clusters": [{ "name": "keelson", "cluster": cluster }],
            "users": [{ "name": "node", "user": user }],
        });
        files::create_folder(&root_dir.join("pki"))?;
        let contents = [&kubeconfig.to_string(), &self.client_ca, &self.serving.0, &self.serving.1];
        let mut files = NodeCredentials::paths(root_dir).into_iter().zip(contents);
        files.try_for_each(|(path, content)| files::replace(&path, content.as_bytes()))
    }
}

/// Runs `keelson agent` with `arguments`, which `options` were read from, until the `server`'s socket closes or `stop` completes.
///
/// # Errors
/// The node cannot be prepared, or its credentials cannot be written. An agent that fails is restarted instead.
pub async fn supervise(
    options: &Options,
    arguments: &[String],
    server: UnixStream,
    clock: &dyn Clock,
    stop: impl Future<Output = ()>,
) -> Result<(), Error> {
    let (_lock, program) = prepare(options, clock).await?;
    let broken = |error: io::Error| {
        Error::new(format!("cannot talk to the server: {error}"), "this command is for keelson up alone")
    };
    server.set_nonblocking(true).map_err(broken)?;
    let mut server = BufReader::new(tokio::net::UnixStream::from_std(server).map_err(broken)?);
    server.write_all(PREPARED).await.map_err(broken)?;
    let has_credentials = tokio::sync::Notify::new();
    let receive = async {
        let mut lines = server.lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let credentials: NodeCredentials =
                serde_json::from_str(&line).map_err(|error| broken(error.into()))?;
            credentials.write(&options.root_dir)?;
            has_credentials.notify_one();
        }
        Ok(())
    };
    let mut agent = None;
    let keep = async {
        has_credentials.notified().await;
        keep_running(&program, arguments, &mut agent, clock).await
    };
    let outcome = tokio::select! {
        biased;
        () = stop => Ok(()),
        received = receive => received,
        failed = keep => Err(failed),
    };
    if let Some(mut agent) = agent
        && let Some(pid) = agent.id().and_then(|id| Pid::from_raw(id.cast_signed()))
    {
        // The PID is still this child's: it has not been reaped.
        let _ = rustix::process::kill_process(pid, Signal::TERM);
        if process::within(clock, STOP_TIME, agent.wait()).await.is_none() {
            if systemd::is_stopping().await {
                process::within(clock, options.shutdown_grace_period + SHUTDOWN_MARGIN, agent.wait()).await;
            }
            process::within(clock, STOP_TIME, agent.kill()).await;
        }
    }
    outcome
}

/// Takes the supervisor's lock and finds the programs; the path is this program's.
async fn prepare(options: &Options, clock: &dyn Clock) -> Result<(Lock, PathBuf), Error> {
    let RuntimeOptions::Own(own) = &options.runtime else {
        return Err(Error::new(
            "--container-runtime-endpoint: keelson up runs a containerd of its own",
            "drop it, or start keelson up --nodes=0 and keelson agent separately",
        ));
    };
    Installation::claim(options, own)?;
    let lock = Lock::acquire(&options.root_dir, lock::SUPERVISOR, clock).await?;
    // The agent takes these two again; a refusal is clearer now than from a child that keeps ending.
    let _root = Lock::acquire(&options.root_dir, lock::AGENT, clock).await?;
    let _state = Lock::acquire(&own.state_dir, lock::AGENT, clock).await?;
    Ok((lock, Installation::prepare(options, own)?.own_program()?))
}

/// Starts the agent again whenever it ends; returns only if it cannot be started at all.
async fn keep_running(
    program: &Path,
    arguments: &[String],
    agent: &mut Option<Child>,
    clock: &dyn Clock,
) -> Error {
    let mut delay = RestartDelay::default();
    let mut command = Command::new(program);
    command.arg("agent").args(arguments).stdin(Stdio::null());
    // SAFETY: the closure makes one system call, and neither allocates nor locks.
    unsafe {
        command.pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?));
    }
    loop {
        let since = clock.uptime();
        let ended = match command.spawn() {
            Ok(child) => agent.insert(child).wait().await,
            Err(error) => return Error::io("start", program)(error),
        };
        let status = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
        let wait = delay.after(clock.uptime().saturating_sub(since));
        tracing::warn!(status, delay = ?wait, "the node agent has ended; restarting it, containers keep running");
        clock.sleep(wait).await;
    }
}
