//! An API server with its store, as real processes.
//!
//! # Invariants
//! - Each start has an empty folder on the same disk.
//! - Both sides serve TLS and know their administrator by a certificate.
//! - The processes end when this is dropped.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::json;

use super::client::{self, JSON, Prepared};
use crate::client::{CallError, Connection};
use crate::clock::{Clock, pause};
use crate::compare::page::OURS;
use crate::compare::servers::{Program, StartError, pinned};
use crate::target::Target;
use crate::transport::{Endpoint, TlsFiles};

/// Running processes, a store and an API server among them.
pub(super) struct Servers {
    root: Child,
    endpoint: Endpoint,
    place: Place,
    directory: PathBuf,
    /// From the start of the first process to the first list of namespaces.
    pub(super) ready_after: Duration,
}

/// Where an API server is, and the files of its administrator.
#[derive(Default)]
struct Place {
    url: String,
    files: TlsFiles,
}

impl Servers {
    /// Starts them with all their data below `directory`.
    ///
    /// Ours is one process. Any other program starts what belongs together, tells about it in a line of JSON (`server`,
    /// `folder`) and takes it along when it ends: `tests/peers/kubernetes/peer`.
    pub(super) async fn start(
        program: &Program,
        directory: &Path,
        cores: Option<&str>,
    ) -> Result<Self, StartError> {
        let clock = Clock::start();
        let mut command = pinned(program, cores);
        command.env("TMPDIR", directory).env("HOME", directory).current_dir(directory).stdin(Stdio::piped());
        let (root, place) =
            if program.name == OURS { ours(command, directory)? } else { theirs(command, program)? };
        let mut servers = Servers {
            root,
            endpoint: Endpoint::plain(""),
            place: Place::default(),
            directory: directory.to_owned(),
            ready_after: Duration::ZERO,
        };
        servers.endpoint = answering(&place, &program.name, clock).await?;
        servers.ready_after = clock.elapsed();
        servers.place = place;
        Ok(servers)
    }

    /// Where clients without a certificate connect: the URL, and whom to trust.
    pub(super) fn front(&self) -> (&str, TlsFiles) {
        (&self.place.url, TlsFiles { ca: self.place.files.ca.clone(), ..TlsFiles::default() })
    }

    /// A kubeconfig of the administrator.
    pub(super) fn kubeconfig(&self) -> String {
        let Place { url, files } = &self.place;
        let file = |path: &Option<PathBuf>| path.as_deref().unwrap_or(Path::new("")).display().to_string();
        let user = json!({ "client-certificate": file(&files.cert), "client-key": file(&files.key) });
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "here",
            "contexts": [{ "name": "here", "context": { "cluster": "here", "user": "admin" } }],
            "clusters": [{ "name": "here", "cluster": { "server": url, "certificate-authority": file(&files.ca) } }],
            "users": [{ "name": "admin", "user": user }],
        });
        config.to_string()
    }

    /// What a workload needs to know.
    pub(super) fn target(&self) -> Target {
        let children = children(self.root.id());
        Target {
            endpoints: vec![self.endpoint.clone()],
            // A program that only starts others is no server.
            pids: if children.is_empty() { vec![self.root.id()] } else { children },
            directories: vec![self.directory.clone()],
        }
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        // What started others ends with its input, and takes them along; ours is killed.
        if children(self.root.id()).is_empty() {
            let _ = self.root.kill();
        }
        drop(self.root.stdin.take());
        let _ = self.root.wait();
    }
}

fn ours(mut command: Command, directory: &Path) -> Result<(Child, Place), StartError> {
    let io = |action: &str| {
        let action = action.to_owned();
        move |source| StartError::Io { action, source }
    };
    let port = TcpListener::bind(("127.0.0.1", 0))
        .and_then(|listener| listener.local_addr())
        .map_err(io("find a free port"))?
        .port();
    let log = std::fs::File::create(directory.join("log")).map_err(io("create a log"))?;
    command
        .args(["--no-kubeconfig", "--data-dir=data", &format!("--secure-port={port}")])
        .stdout(Stdio::null())
        .stderr(log);
    let file = |name: &str| Some(directory.join("data/certificates").join(name));
    let files = TlsFiles { ca: file("ca.crt"), cert: file("admin.crt"), key: file("admin.key") };
    let child = command.spawn().map_err(io("start keelson"))?;
    Ok((child, Place { url: format!("https://127.0.0.1:{port}"), files }))
}

fn theirs(mut command: Command, program: &Program) -> Result<(Child, Place), StartError> {
    let failed = |source| StartError::Io { action: format!("start {}", program.name), source };
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(failed)?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().expect("a pipe")).read_line(&mut line).map_err(failed)?;
    let told: serde_json::Value = serde_json::from_str(&line)
        .map_err(|_| StartError::Ended { name: program.name.clone(), log: line.clone() })?;
    let text = |name: &str| told[name].as_str().unwrap_or_default().to_owned();
    let folder = PathBuf::from(text("folder"));
    let file = |name: &str| Some(folder.join(name));
    let files = TlsFiles { ca: file("ca.crt"), cert: file("admin.crt"), key: file("admin.key") };
    Ok((child, Place { url: text("server"), files }))
}

/// Waits for the first list of namespaces, which is what a user asks for.
async fn answering(place: &Place, name: &str, clock: Clock) -> Result<Endpoint, StartError> {
    const READY_WITHIN: Duration = Duration::from_secs(60);
    while clock.elapsed() < READY_WITHIN {
        // Ours makes its certificates while it starts: until then there is nothing to connect with.
        if let Ok(endpoint) = Endpoint::parse(&place.url, &place.files)
            && list(&endpoint).await.is_ok()
        {
            return Ok(endpoint);
        }
        pause(Duration::from_millis(2)).await;
    }
    let log = format!("no answer at {}", place.url);
    Err(StartError::NotReady { name: name.to_owned(), seconds: READY_WITHIN.as_secs(), log })
}

async fn list(endpoint: &Endpoint) -> Result<u64, CallError> {
    let mut connection = Connection::open(endpoint).await?;
    let namespaces = Prepared::get(&connection, "/api/v1/namespaces/default", JSON);
    client::call_and_drop(&mut connection, &namespaces).await
}

/// The processes that a process has started.
fn children(parent: u32) -> Vec<u32> {
    let Ok(tasks) = std::fs::read_dir(format!("/proc/{parent}/task")) else { return Vec::new() };
    let of_task = |task: std::fs::DirEntry| {
        let text = std::fs::read_to_string(task.path().join("children")).unwrap_or_default();
        text.split_whitespace().filter_map(|pid| pid.parse().ok()).collect::<Vec<u32>>()
    };
    tasks.flatten().flat_map(of_task).collect()
}
