//! The program while it runs, and a client of its Kubernetes API.
//!
//! # Invariants
//! - No variable that names a kubeconfig is inherited, so that no test touches its user's.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_edge::tls::{ClientTls, PeerConnector, TlsSettings};
use serde_json::Value;
use tokio::runtime::Runtime;

/// Longer than an API that listens takes to say something, on a machine with other work.
const CONNECT_WAIT: Duration = Duration::from_secs(120);

/// A program that serves.
pub(crate) struct Running {
    child: Child,
    log: BufReader<ChildStderr>,
    /// What it said until it was ready.
    pub(crate) said: String,
}

impl Running {
    /// Starts `keelson` in a folder and waits until it serves; `home` is its user's.
    pub(crate) fn start(folder: &Path, home: &Path, arguments: &[&str]) -> Running {
        let mut running = Running::begin(folder, home, arguments);
        running.wait_for("ready to serve client requests");
        running
    }

    /// The same without waiting.
    pub(crate) fn begin(folder: &Path, home: &Path, arguments: &[&str]) -> Running {
        Running::begin_as(Path::new(env!("CARGO_BIN_EXE_keelson")), folder, home, arguments)
    }

    /// The same through a link to the program.
    pub(crate) fn begin_as(program: &Path, folder: &Path, home: &Path, arguments: &[&str]) -> Running {
        let mut command = Command::new(program);
        for (name, _) in
            std::env::vars().filter(|(name, _)| name.starts_with("ETCD") || name == "NOTIFY_SOCKET")
        {
            command.env_remove(name);
        }
        let mut child = command
            .args(arguments)
            .current_dir(folder)
            .env("HOME", home)
            .env_remove("KUBECONFIG")
            .env_remove("SUDO_UID")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("start the program");
        let log = BufReader::new(child.stderr.take().expect("a pipe"));
        Running { child, log, said: String::new() }
    }

    /// Reads the log until it has these words.
    pub(crate) fn wait_for(&mut self, words: &str) {
        while !self.said.contains(words) {
            let length = self.log.read_line(&mut self.said).expect("the log is text");
            assert!(length > 0, "it ended without {words:?}: {}", self.said);
        }
    }

    /// Its process ID.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGTERM.
    pub(crate) fn ask_to_stop(&self) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").arg(pid).status().expect("run kill").success());
    }

    /// Sends SIGHUP.
    pub(crate) fn hang_up(&self) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args(["-HUP", &pid]).status().expect("run kill").success());
    }

    /// Asks it to stop; gives the signal it ended by and what it had printed.
    pub(crate) fn stop(self) -> (Option<i32>, String) {
        self.ask_to_stop();
        self.end()
    }

    /// Waits for its end; gives the same.
    pub(crate) fn end(mut self) -> (Option<i32>, String) {
        let mut rest = Vec::new();
        self.log.read_to_end(&mut rest).expect("the rest of the log");
        let mut printed = String::new();
        self.child.stdout.take().expect("a pipe").read_to_string(&mut printed).expect("output is text");
        (self.child.wait().expect("its end").signal(), printed)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail where it was stopped already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A connection to an API.
pub(crate) struct Api {
    runtime: Runtime,
    sender: SendRequest<Full<Bytes>>,
}

impl Api {
    /// The API that a kubeconfig's current context leads to, as its administrator.
    pub(crate) fn of(kubeconfig: &Path, certificates: &Path) -> Api {
        Api::connect(&server(kubeconfig), certificates, Some(("admin.crt", "admin.key")))
    }

    /// Connects with a certificate and its key, or without.
    pub(crate) fn connect(url: &str, certificates: &Path, own: Option<(&str, &str)>) -> Api {
        let file = |name: &str| -> PathBuf { certificates.join(name) };
        let tls = ClientTls::load(TlsSettings {
            trusted_ca_file: Some(file("ca.crt")),
            cert_file: own.map(|(certificate, _)| file(certificate)),
            key_file: own.map(|(_, key)| file(key)),
            ..TlsSettings::default()
        });
        let connector = PeerConnector::new(Some(tls.expect("the certificates can be used")))
            .with_timeouts(CONNECT_WAIT, CONNECT_WAIT);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let sender = runtime.block_on(async {
            let stream =
                connector.connect(&url.parse().expect("a URL")).await.expect("the API takes connections");
            let (sender, connection) =
                handshake(TokioExecutor::new(), TokioIo::new(stream)).await.expect("it speaks HTTP/2");
            tokio::spawn(connection);
            sender
        });
        Api { runtime, sender }
    }

    /// Sends a request; gives status and object, or the text where there is none.
    pub(crate) fn send(&mut self, method: Method, path: &str, body: &str) -> (u16, Value) {
        let request = Request::builder()
            .method(method)
            .uri(format!("https://localhost{path}"))
            .header("accept", "application/json")
            .header("content-type", "application/json")
            .body(Full::new(Bytes::from(body.to_owned())))
            .expect("a request");
        let sender = &mut self.sender;
        self.runtime.block_on(async {
            let answer = sender.send_request(request).await.expect("an answer");
            let status = answer.status().as_u16();
            let body = answer.into_body().collect().await.expect("a whole answer").to_bytes();
            let text = || Value::from(String::from_utf8_lossy(&body).into_owned());
            (status, serde_json::from_slice(&body).unwrap_or_else(|_| text()))
        })
    }

    pub(crate) fn get(&mut self, path: &str) -> (u16, Value) {
        self.send(Method::GET, path, "")
    }

    /// The names of a list.
    pub(crate) fn names(&mut self, path: &str) -> Vec<String> {
        let (status, list) = self.get(path);
        assert_eq!(status, 200, "{path}: {list}");
        let items = list["items"].as_array().expect("a list").iter();
        items.map(|item| item["metadata"]["name"].as_str().expect("a name").to_owned()).collect()
    }
}

/// A kubeconfig as a tree.
pub(crate) fn tree(kubeconfig: &Path) -> Value {
    let text = std::fs::read_to_string(kubeconfig).unwrap_or_else(|error| panic!("{kubeconfig:?}: {error}"));
    serde_saphyr::from_str(&text).expect("a kubeconfig is YAML")
}

/// Where the current context of a kubeconfig leads.
pub(crate) fn server(kubeconfig: &Path) -> String {
    let tree = tree(kubeconfig);
    let clusters = tree["clusters"].as_array().expect("clusters");
    // Ours have the name of their context.
    let cluster = clusters.iter().find(|cluster| cluster["name"] == tree["current-context"]);
    cluster.expect("a cluster")["cluster"]["server"].as_str().expect("an address").to_owned()
}
