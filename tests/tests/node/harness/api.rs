//! A blocking client of the API server, for the many looks that would each cost a start of kubectl.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use http::{Request, Response};
use keelson_client::{Api as _, Body, Https};
use keelson_kubeconfig::Connection;
use keelson_tests::clock::now;
use serde_json::Value;
use tokio::task::JoinHandle;

use super::{RUNTIME, WAIT, block_on, until};

/// The administrator's client.
pub(crate) struct Api(Https);

/// A watch that collects its events until it is dropped or the server ends.
pub(crate) struct Watch {
    seen: Arc<Mutex<Vec<(Instant, Value)>>>,
    task: JoinHandle<()>,
}

impl Api {
    pub(crate) fn new(server: &str, certificates: &Path) -> Api {
        let read = |name| std::fs::read(certificates.join(name)).expect("a certificate");
        let connection = Connection {
            server: server.to_owned(),
            ca: read("ca.crt"),
            server_name: None,
            certificate: Some((read("admin.crt"), read("admin.key"))),
            token: None,
        };
        Api(Https::new(connection).expect("a client"))
    }

    async fn open(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Response<Body>, String> {
        let kind =
            if method == "PATCH" { "application/strategic-merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(path).header("content-type", kind);
        let body = body.map_or_else(Bytes::new, |body| body.to_string().into());
        let response = tokio::time::timeout(WAIT, self.0.round_trip(request.body(body).expect("a request")));
        response.await.map_err(|_| "no response".to_owned())?.map_err(|error| error.message)
    }

    /// One request. The error of a refusal begins with its status code; a body that is not JSON becomes a string.
    pub(crate) fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, String> {
        self.send_within(WAIT, method, path, body)
    }

    /// The same with another time limit, after which the outcome is open.
    pub(crate) fn send_within(
        &self,
        wait: Duration,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, String> {
        let exchange = async {
            let (head, body) = self.open(method, path, body).await?.into_parts();
            let body = body.into_bytes().await;
            let text = String::from_utf8_lossy(&body);
            if !head.status.is_success() {
                return Err(format!("{}: {text}", head.status.as_u16()));
            }
            Ok(serde_json::from_str(&text).unwrap_or_else(|_| text.into()))
        };
        block_on(async { tokio::time::timeout(wait, exchange).await })
            .unwrap_or_else(|_| Err("no response".to_owned()))
    }

    #[track_caller]
    fn must(&self, method: &str, path: &str, body: Option<&Value>) -> Value {
        match self.send(method, path, body) {
            Ok(object) => object,
            Err(error) => panic!("{method} {path}: {error}"),
        }
    }

    /// An object, unless it does not exist. A server that is away is waited for.
    #[track_caller]
    pub(crate) fn find(&self, path: &str) -> Option<Value> {
        until(path, || match self.send("GET", path, None) {
            Err(error) if error.starts_with("404") => Ok(None),
            other => other.map(Some),
        })
    }

    #[track_caller]
    pub(crate) fn get(&self, path: &str) -> Value {
        let Some(object) = self.find(path) else { panic!("{path} does not exist") };
        object
    }

    #[track_caller]
    pub(crate) fn create(&self, path: &str, object: &Value) -> Value {
        self.must("POST", path, Some(object))
    }

    /// A strategic merge patch.
    #[track_caller]
    pub(crate) fn patch(&self, path: &str, patch: &Value) -> Value {
        self.must("PATCH", path, Some(patch))
    }

    #[track_caller]
    pub(crate) fn delete(&self, path: &str) {
        self.must("DELETE", path, None);
    }

    /// Watches a collection; its present objects come first.
    pub(crate) fn watch(&self, path: &str) -> Watch {
        let path = format!("{path}{}watch=true", if path.contains('?') { '&' } else { '?' });
        let response = block_on(self.open("GET", &path, None)).expect("a watch");
        assert!(response.status().is_success(), "{path}: {}", response.status());
        let Body::Stream(mut pieces) = response.into_body() else { panic!("{path} is not a stream") };
        let seen = Arc::<Mutex<Vec<_>>>::default();
        let into = Arc::clone(&seen);
        let task = RUNTIME.spawn(async move {
            let mut rest = Vec::new();
            while let Some(piece) = pieces.next().await {
                rest.extend_from_slice(&piece);
                while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                    let event = serde_json::from_slice(&rest[..end]).expect("an event");
                    into.lock().unwrap().push((now(), event));
                    rest.drain(..=end);
                }
            }
        });
        Watch { seen, task }
    }
}

impl Watch {
    /// The events so far, `{type, object}`, each with the moment of its arrival.
    pub(crate) fn seen(&self) -> Vec<(Instant, Value)> {
        self.look(<[_]>::to_vec)
    }

    /// The same without a copy.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&[(Instant, Value)]) -> T) -> T {
        look(&self.seen.lock().unwrap())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}
