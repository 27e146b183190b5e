//! A real kube-apiserver on a real etcd, for suites that hold Keelson's API server beside it.
//!
//! A child process starts both with certificates of their own; they end with it, and it ends with this one.
//!
//! # Invariants
//! - Ready when `start` returns.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::cluster::free_port;
use crate::control_plane::Access;
use crate::peers::Program;

/// The client port and the peer port of the store, and that of the API server; `kube-peer` looks for them in a row.
const PORTS: usize = 3;

/// The two servers.
pub struct RealApiServer {
    process: Child,
    folder: PathBuf,
    server: String,
    etcd: String,
}

impl RealApiServer {
    /// Starts them; `flags` are more flags of the API server.
    ///
    /// # Panics
    /// If they do not become ready, or are missing.
    pub fn start(flags: &[&str]) -> Self {
        let (etcd, apiserver) = (Program::Etcd.require(), Program::KubeApiserver.require());
        let mut process = Command::new(Program::KubePeer.require())
            .arg("-etcd")
            .arg(etcd)
            .arg("-apiserver")
            .arg(apiserver)
            .arg(format!("-port={}", free_row()))
            .arg("serve")
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("kube-peer starts");
        // It gives up by itself, with the ends of the logs on stderr, so this read ends in any case.
        let mut line = String::new();
        let mut output = BufReader::new(process.stdout.take().expect("a pipe"));
        output.read_line(&mut line).expect("a line of kube-peer");
        let places: Value = serde_json::from_str(&line).expect("kube-peer says where the servers are");
        let place = |name: &str| places[name].as_str().expect("a place").to_owned();
        Self { process, folder: place("folder").into(), server: place("server"), etcd: place("etcd") }
    }

    /// The URL of the API server.
    pub fn url(&self) -> &str {
        &self.server
    }

    /// How its administrator reaches it.
    pub fn access(&self) -> Access {
        Access {
            server: self.server.clone(),
            authority: self.file("ca.crt"),
            certificate: self.file("admin.crt"),
            key: self.file("admin.key"),
        }
    }

    /// The URL of the store that it keeps its objects in.
    pub fn etcd_url(&self) -> &str {
        &self.etcd
    }

    /// A file of its folder: `ca.crt`, `kube-apiserver.log`, and of the users `admin`, who may everything, and `nobody`,
    /// who may nothing, `.crt`, `.key` and `.kubeconfig`.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The folder of all that, which goes with the servers.
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for RealApiServer {
    fn drop(&mut self) {
        // It ends when its input does, and takes the servers and their folder along.
        drop(self.process.stdin.take());
        let _ = self.process.wait();
    }
}

/// The first of as many ports in a row as the servers take.
fn free_row() -> u16 {
    let mut row = vec![free_port()];
    while row.len() < PORTS {
        let next = free_port();
        if row.last().is_some_and(|last| last + 1 != next) {
            row.clear();
        }
        row.push(next);
    }
    row[0]
}
