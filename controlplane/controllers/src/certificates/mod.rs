//! Controllers that approve, sign and clean up CertificateSigningRequests.
//!
//! # Invariants
//! - Only approved requests are signed.
//! - A request that has its certificate is left alone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/certificates`.

mod approver;
mod cleaner;
mod signer;

use std::sync::Arc;

use keelson_client::{ApiError, Client, Event, Resource, WorkQueue};
use keelson_kinds::csr::CertificateRequest;
use serde_json::{Value, json};

pub(crate) use approver::CsrApproving;
pub(crate) use cleaner::CsrCleaner;
pub(crate) use signer::CsrSigning;

use crate::{Context, data};

const WORKERS: usize = 5;
const GROUP: &str = "certificates.k8s.io";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";

struct CsrQueue {
    client: Client,
    /// By name.
    queue: WorkQueue<Arc<str>>,
}

impl CsrQueue {
    fn new(context: &Context) -> CsrQueue {
        CsrQueue { client: context.client.clone(), queue: WorkQueue::new(Arc::clone(&context.clock)) }
    }

    /// A request, if it is there and has no certificate yet.
    async fn get_unissued(&self, name: &str) -> Result<Option<Value>, ApiError> {
        let request = self.client.find::<Value>(&format!("{REQUESTS}/{name}")).await?;
        Ok(request.filter(|request| request["status"]["certificate"].is_null()))
    }

    fn on_event(&self, event: &Event) {
        if let Event::Applied { new: request, .. } = event {
            self.queue.add(Arc::clone(&request.metadata().name));
        }
    }
}

fn is_watched(resource: &Resource) -> bool {
    resource.is(GROUP, "certificatesigningrequests")
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("{0}")]
    Other(String),
}

/// The condition of a type, if it is there.
fn condition<'a>(request: &'a Value, kind: &str) -> Option<&'a Value> {
    let mut conditions = request["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == kind)
}

fn add_condition(request: &mut Value, condition: Value) {
    if !request["status"]["conditions"].is_array() {
        request["status"]["conditions"] = json!([]);
    }
    request["status"]["conditions"].as_array_mut().expect("it was made one").push(condition);
}

fn parse_csr(request: &Value) -> Result<CertificateRequest, Error> {
    CertificateRequest::read(&data::bytes(&request["spec"]["request"])).map_err(|why| {
        let name = request["metadata"]["name"].as_str().unwrap_or_default();
        Error::Other(format!("unable to parse csr {name:?}: {why}"))
    })
}

fn strings(values: &Value) -> Vec<String> {
    values.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}
