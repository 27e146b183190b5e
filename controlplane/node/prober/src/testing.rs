//! A clock that the test moves, a scripted runtime, and small servers on loopback.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use keelson_client::{Clock, Timestamp};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::{Exec, ExecError, ExecOutput, Kind, Outcome, Prober, Probes};

/// Clock and runtime in one. The command `hang` never ends; all others get `answer`.
struct Machine {
    uptime: watch::Sender<Duration>,
    answer: Result<ExecOutput, ExecError>,
    commands: Mutex<Vec<String>>,
}

impl Clock for Machine {
    fn now(&self) -> Timestamp {
        panic!("the time of day may jump, so probes must not depend on it")
    }

    fn uptime(&self) -> Duration {
        *self.uptime.borrow()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let (mut uptime, end) = (self.uptime.subscribe(), self.uptime() + time);
        Box::pin(async move { drop(uptime.wait_for(|now| *now >= end).await) })
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

#[async_trait]
impl Exec for Machine {
    async fn exec_sync(
        &self,
        _: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, ExecError> {
        self.commands.lock().unwrap().push(format!("{} within {timeout:?}", command.join(" ")));
        if command == ["hang"] { std::future::pending().await } else { self.answer.clone() }
    }
}

pub(crate) struct Rig {
    pub prober: Prober,
    machine: Arc<Machine>,
}

impl Default for Rig {
    fn default() -> Rig {
        Rig::new(Ok(ExecOutput::default()))
    }
}

impl Rig {
    pub(crate) fn new(answer: Result<ExecOutput, ExecError>) -> Rig {
        let machine =
            Arc::new(Machine { uptime: watch::Sender::default(), answer, commands: Mutex::default() });
        Rig { prober: Prober::new(machine.clone(), machine.clone()), machine }
    }

    /// Moves the clock, and lets the other tasks of the test's one thread come to rest.
    pub(crate) async fn advance(&self, seconds: u64) {
        self.machine.uptime.send_modify(|uptime| *uptime += Duration::from_secs(seconds));
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
    }

    pub(crate) fn commands(&self) -> Vec<String> {
        self.machine.commands.lock().unwrap().clone()
    }
}

/// The outcome of a probe of loopback, under a clock that stands still.
pub(crate) async fn outcome(probe: Value) -> Outcome {
    let probes = Probes::decode(&json!({"readinessProbe": probe})).unwrap();
    Rig::default().prober.probe(&probes, Kind::Readiness, "id", "127.0.0.1").await
}

/// A port that refuses connections as long as its socket is held.
pub(crate) fn closed_port() -> (TcpSocket, u16) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();
    (socket, port)
}

pub(crate) fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// A server that answers each path with a text, and then closes the connection.
pub(crate) struct Server {
    pub port: u16,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    pub(crate) async fn http(answer: fn(&str) -> String) -> Server {
        Server::start(answer, None).await
    }

    pub(crate) async fn https(answer: fn(&str) -> String) -> Server {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate =
            rcgen::CertificateParams::new(["other.example".to_owned()]).unwrap().self_signed(&key).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(Arc::new(
            rustls::crypto::aws_lc_rs::default_provider(),
        ))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        );
        Server::start(answer, Some(Arc::new(config.unwrap()).into())).await
    }

    /// Each as its first line and its sorted headers, with `|` between them.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    async fn start(answer: fn(&str) -> String, tls: Option<TlsAcceptor>) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server { port: listener.local_addr().unwrap().port(), requests: Arc::default() };
        let requests = Arc::clone(&server.requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // A client may leave at any time.
                let _ = match &tls {
                    Some(tls) => serve(tls.accept(stream).await.unwrap(), answer, &requests).await,
                    None => serve(stream, answer, &requests).await,
                };
            }
        });
        server
    }
}

async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    answer: fn(&str) -> String,
    requests: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    let mut head = vec![stream.read_u8().await?];
    let text = if head[0] == b'G' {
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        let mut lines: Vec<_> = str::from_utf8(&head).unwrap().trim_end().lines().collect();
        lines[1..].sort_unstable();
        requests.lock().unwrap().push(lines.join("|"));
        answer(lines[0].split(' ').nth(1).unwrap())
    } else {
        response(400, "", "")
    };
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with unread bytes would reset the connection under the answer.
    stream.read_to_end(&mut head).await.map(drop)
}
