//! Starts the program under test, under its own name or through a link.
//!
//! # Invariants
//! - No variable of etcd or its client is inherited.

use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

/// What a run left behind.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// A port that nobody listens on and no other test is given until this process ends: a UDP socket of the same number says so.
/// It lies below those of the suites on real processes, and below those of outgoing connections.
pub(crate) fn free_port() -> u16 {
    static GIVEN: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let free = (10_000..12_000).find(|port| {
        let Ok(mark) = UdpSocket::bind(("127.0.0.1", *port)) else { return false };
        let is_free = TcpListener::bind(("127.0.0.1", *port)).is_ok();
        // A port of somebody else is marked too: it is not looked at again.
        GIVEN.lock().expect("nobody panics here").push(mark);
        is_free
    });
    free.expect("a free port")
}

/// A folder to work in, with links named `etcd`, `etcdctl` and `kube-apiserver` to the program.
pub(crate) struct Program {
    folder: tempfile::TempDir,
}

impl Program {
    pub(crate) fn new() -> Program {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_keelson"), folder.path().join("etcd"))
            .expect("make a link");
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_keelson"), folder.path().join("etcdctl"))
            .expect("make a link");
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_keelson"), folder.path().join("kube-apiserver"))
            .expect("make a link");
        Program { folder }
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs `keelson` with these arguments to its end.
    pub(crate) fn keelson(&self, arguments: &[&str]) -> Outcome {
        self.run(PathBuf::from(env!("CARGO_BIN_EXE_keelson")), arguments, &[])
    }

    /// The same with variables set.
    pub(crate) fn keelson_with(&self, arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
        self.run(PathBuf::from(env!("CARGO_BIN_EXE_keelson")), arguments, variables)
    }

    /// Runs the link named `etcdctl` with these arguments to its end.
    pub(crate) fn etcdctl(&self, arguments: &[&str]) -> Outcome {
        self.run(self.folder.path().join("etcdctl"), arguments, &[])
    }

    /// Runs the link named `kube-apiserver` with these arguments to its end.
    pub(crate) fn kube_apiserver(&self, arguments: &[&str]) -> Outcome {
        self.run(self.folder.path().join("kube-apiserver"), arguments, &[])
    }

    /// Runs the link named `etcd` with these arguments to its end.
    pub(crate) fn etcd(&self, arguments: &[&str]) -> Outcome {
        self.etcd_with(arguments, &[])
    }

    /// The same with variables set.
    pub(crate) fn etcd_with(&self, arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
        self.run(self.folder.path().join("etcd"), arguments, variables)
    }

    fn run(&self, program: PathBuf, arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
        let mut command = Command::new(program);
        for (name, _) in
            std::env::vars().filter(|(name, _)| name.starts_with("ETCD") || name == "NOTIFY_SOCKET")
        {
            command.env_remove(name);
        }
        let output = command
            .args(arguments)
            .envs(variables.iter().copied())
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .output()
            .expect("start the program");
        Outcome {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).expect("output is text"),
            stderr: String::from_utf8(output.stderr).expect("output is text"),
        }
    }
}
