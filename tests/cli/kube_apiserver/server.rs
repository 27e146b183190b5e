//! The link named `kube-apiserver` on a store of its own, and clients of its port.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_controlplane::certificates;
use keelson_edge::clock;
use keelson_edge::tls::{ClientTls, TlsSettings};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::program::{Program, free_port};
use crate::running::Running;

const READY: &str = "ready to serve client requests";
/// Longer than anything takes that is waited for, on a machine with other work; shorter than the defaults that tests replace.
const PATIENCE: Duration = Duration::from_secs(50);

pub(crate) const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// A store, and a folder with the certificates of a cluster in `pki`.
pub(crate) struct Store {
    _running: Running,
    pub(crate) program: Program,
    pub(crate) port: u16,
}

impl Store {
    pub(crate) fn start() -> Store {
        let (program, port) = (Program::new(), free_port());
        let (client, peer) =
            (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", free_port()));
        let flags = format!(
            "store --unsafe-no-fsync --election-timeout=10000 --listen-client-urls={client} --advertise-client-urls={client} \
             --listen-peer-urls={peer} --initial-advertise-peer-urls={peer}"
        );
        let running =
            Running::start(program.folder(), program.folder(), &flags.split(' ').collect::<Vec<_>>());
        let store = Store { _running: running, program, port };
        store.certificates("pki", &["localhost", "127.0.0.1"]);
        store
    }

    /// Generates a CA, a serving certificate for these names, and an administrator.
    pub(crate) fn certificates(&self, folder: &str, names: &[&str]) {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        certificates::ensure(&self.file(folder), &names, clock::unix_now()).unwrap();
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.program.folder().join(name)
    }

    /// Starts an API server with these flags, which are separated by white space, beside those that it needs.
    pub(crate) fn serve(&self, flags: &str) -> ApiServer {
        let port = free_port();
        let needed = format!(
            "--etcd-servers=http://127.0.0.1:{} --bind-address=127.0.0.1 --secure-port={port} --client-ca-file=pki/ca.crt \
             --tls-cert-file=pki/apiserver.crt --tls-private-key-file=pki/apiserver.key",
            self.port
        );
        self.serve_exactly(&format!("{needed} {flags}"), port)
    }

    /// The same with no other flags; they name `port`.
    pub(crate) fn serve_exactly(&self, flags: &str, port: u16) -> ApiServer {
        let (folder, flags) = (self.program.folder(), flags.split_whitespace().collect::<Vec<_>>());
        let mut running = Running::begin_as(&self.file("kube-apiserver"), folder, folder, &flags);
        running.wait_for(READY);
        let anonymous =
            TlsSettings { trusted_ca_file: Some(self.file("pki/ca.crt")), ..TlsSettings::default() };
        let (cert_file, key_file) = (Some(self.file("pki/admin.crt")), Some(self.file("pki/admin.key")));
        let admin = Client { port, tls: TlsSettings { cert_file, key_file, ..anonymous.clone() } };
        ApiServer { running, admin, anonymous: Client { port, tls: anonymous } }
    }
}

pub(crate) struct ApiServer {
    pub(crate) running: Running,
    pub(crate) admin: Client,
    pub(crate) anonymous: Client,
}

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) port: u16,
    pub(crate) tls: TlsSettings,
}

pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) text: String,
}

impl Answer {
    pub(crate) async fn of(response: http::Response<Incoming>) -> Answer {
        let (parts, body) = response.into_parts();
        let body = soon("the end of a body", body.collect()).await.unwrap().to_bytes();
        Answer {
            status: parts.status.as_u16(),
            headers: parts.headers,
            text: String::from_utf8_lossy(&body).into_owned(),
        }
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }
}

impl Client {
    /// A TLS connection that offers HTTP/2 alone, or HTTP/1.1 alone.
    pub(crate) async fn connect(
        &self,
        is_http2: bool,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + Send + use<>> {
        let tls = ClientTls::load(self.tls.clone()).unwrap();
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        if is_http2 {
            tls.connect("127.0.0.1", stream).await
        } else {
            tls.connect_http1("127.0.0.1", stream).await
        }
    }

    pub(crate) async fn http2(&self) -> http2::SendRequest<Full<Bytes>> {
        let stream = TokioIo::new(self.connect(true).await.unwrap());
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        sender
    }

    /// Sends a request over HTTP/1.1, on a connection of its own.
    pub(crate) async fn send(&self, request: http::request::Builder, body: &str) -> http::Response<Incoming> {
        let stream = TokioIo::new(self.connect(false).await.unwrap());
        let (mut sender, connection) = http1::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let request = request.header("host", "localhost").header("content-type", "application/json");
        let request = request.body(Full::new(Bytes::from(body.to_owned()))).unwrap();
        soon("a response", sender.send_request(request)).await.unwrap()
    }

    /// The same, with the whole answer.
    pub(crate) async fn ask(&self, request: http::request::Builder, body: &str) -> Answer {
        Answer::of(self.send(request, body).await).await
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        self.ask(Request::get(path), "").await
    }

    pub(crate) async fn create(&self, path: &str, object: &Value) -> Answer {
        self.ask(Request::post(path), &object.to_string()).await
    }
}

/// A GET request for HTTP/2.
pub(crate) fn get(path: &str) -> Request<Full<Bytes>> {
    Request::get(format!("https://localhost{path}")).body(Full::default()).unwrap()
}

/// Waits for something that must happen.
pub(crate) async fn soon<F: Future>(what: &str, future: F) -> F::Output {
    clock::within(PATIENCE, future).await.unwrap_or_else(|| panic!("waited in vain for {what}"))
}

/// Waits for a state.
pub(crate) async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    soon(what, async {
        while !is_so().await {
            clock::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}
