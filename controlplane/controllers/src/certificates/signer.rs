//! Signs approved CertificateSigningRequests for the four built-in signers.
//!
//! # Invariants
//! - A request that fails its signer's validation is marked `Failed`, with upstream's reason.
//! - No certificate lives longer than a year.
//!
//! Source: k8s.io/kubernetes `pkg/controller/certificates/signer/signer.go`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::{Clock, Controller, Event, Resource};
use serde_json::json;

use super::{CsrQueue, Error, REQUESTS, WORKERS, add_condition, condition, parse_csr, strings};
use crate::signing::{ClusterSigner, SigningRequest};
use crate::{Context, data};

const LIFETIME_MIN: u64 = 600;
const LIFETIME_MAX: u64 = 365 * 24 * 3600;

pub(crate) struct CsrSigning {
    requests: CsrQueue,
    clock: Arc<dyn Clock>,
    signer: Arc<dyn ClusterSigner>,
}

impl CsrSigning {
    pub(crate) fn new(context: &Context) -> CsrSigning {
        CsrSigning {
            requests: CsrQueue::new(context),
            clock: Arc::clone(&context.clock),
            signer: Arc::clone(&context.signer),
        }
    }

    async fn sign(&self, name: Arc<str>) -> Result<(), Error> {
        let Some(mut request) = self.requests.get_unissued(&name).await? else { return Ok(()) };
        let is_approved =
            condition(&request, "Approved").is_some() && condition(&request, "Denied").is_none();
        let has_failed = condition(&request, "Failed").is_some_and(|failed| failed["status"] != "False");
        let spec = &request["spec"];
        let (signer, usages) = (spec["signerName"].as_str().unwrap_or_default(), strings(&spec["usages"]));
        let is_ours = matches!(
            signer,
            "kubernetes.io/kubelet-serving"
                | "kubernetes.io/kube-apiserver-client-kubelet"
                | "kubernetes.io/kube-apiserver-client"
                | "kubernetes.io/legacy-unknown"
        );
        if !is_approved || has_failed || !is_ours {
            return Ok(());
        }
        let parsed = parse_csr(&request)?;
        let violation = match signer {
            "kubernetes.io/kubelet-serving" => parsed.kubelet_serving_error(&usages).map(str::to_owned),
            "kubernetes.io/kube-apiserver-client-kubelet" => {
                parsed.kubelet_client_error(&usages).map(str::to_owned)
            }
            "kubernetes.io/kube-apiserver-client" => validate_client_usages(&usages),
            _ => None,
        };
        let status = format!("{REQUESTS}/{name}/status");
        if let Some(violation) = violation {
            let failed = json!({
                "type": "Failed",
                "status": "True",
                "reason": "SignerValidationFailure",
                "message": violation,
                "lastUpdateTime": self.clock.now(),
            });
            add_condition(&mut request, failed);
            self.requests.client.update(&status, &request).await?;
            return Ok(());
        }
        let seconds = spec["expirationSeconds"].as_u64();
        let seconds = seconds.map_or(LIFETIME_MAX, |seconds| seconds.clamp(LIFETIME_MIN, LIFETIME_MAX));
        let wanted =
            SigningRequest { request: &parsed, usages: &usages, lifetime: Duration::from_secs(seconds) };
        let certificate = self.signer.sign_certificate(&wanted);
        let certificate =
            certificate.map_err(|why| Error::Other(format!("error auto signing csr: {why}")))?;
        request["status"]["certificate"] = data::value(certificate.as_bytes());
        self.requests.client.update(&status, &request).await?;
        Ok(())
    }
}

impl Controller for CsrSigning {
    fn watches(&self, resource: &Resource) -> bool {
        super::is_watched(resource)
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        self.requests.on_event(event);
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.requests.queue.run(WORKERS, |name| self.sign(name)))
    }
}

/// The error message, if the usages do not fit a client certificate.
fn validate_client_usages(usages: &[String]) -> Option<String> {
    let allowed = ["digital signature", "key encipherment", "client auth"];
    if let Some(other) = usages.iter().find(|usage| !allowed.contains(&usage.as_str())) {
        return Some(format!("invalid usage for client certificate: {other}"));
    }
    let is_client = usages.iter().any(|usage| usage == "client auth");
    (!is_client).then(|| "missing required usage for client certificate: client auth".to_owned())
}
