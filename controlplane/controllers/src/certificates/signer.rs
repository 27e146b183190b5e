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

use super::{Error, REQUESTS, Requests, WORKERS, asked, condition, note, texts};
use crate::authority::{Authority, Wanted};
use crate::{Context, data};

const LIFETIME_MIN: u64 = 600;
const LIFETIME_MAX: u64 = 365 * 24 * 3600;

pub(crate) struct CsrSigning {
    requests: Requests,
    clock: Arc<dyn Clock>,
    authority: Arc<dyn Authority>,
}

impl CsrSigning {
    pub(crate) fn new(context: &Context) -> CsrSigning {
        CsrSigning {
            requests: Requests::new(context),
            clock: Arc::clone(&context.clock),
            authority: Arc::clone(&context.authority),
        }
    }

    async fn sign(&self, name: Arc<str>) -> Result<(), Error> {
        let Some(mut request) = self.requests.open(&name).await? else { return Ok(()) };
        let is_approved =
            condition(&request, "Approved").is_some() && condition(&request, "Denied").is_none();
        let has_failed = condition(&request, "Failed").is_some_and(|failed| failed["status"] != "False");
        let spec = &request["spec"];
        let (signer, usages) = (spec["signerName"].as_str().unwrap_or_default(), texts(&spec["usages"]));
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
        let asked = asked(&request)?;
        let fault = match signer {
            "kubernetes.io/kubelet-serving" => asked.fault_of_server(&usages).map(str::to_owned),
            "kubernetes.io/kube-apiserver-client-kubelet" => {
                asked.fault_of_client(&usages).map(str::to_owned)
            }
            "kubernetes.io/kube-apiserver-client" => fault_of_usages(&usages),
            _ => None,
        };
        let status = format!("{REQUESTS}/{name}/status");
        if let Some(fault) = fault {
            let failed = json!({
                "type": "Failed",
                "status": "True",
                "reason": "SignerValidationFailure",
                "message": fault,
                "lastUpdateTime": self.clock.now(),
            });
            note(&mut request, failed);
            self.requests.client.update(&status, &request).await?;
            return Ok(());
        }
        let seconds = spec["expirationSeconds"].as_u64();
        let seconds = seconds.map_or(LIFETIME_MAX, |seconds| seconds.clamp(LIFETIME_MIN, LIFETIME_MAX));
        let wanted = Wanted { request: &asked.der, usages: &usages, lifetime: Duration::from_secs(seconds) };
        let certificate = self.authority.certificate(&wanted);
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
fn fault_of_usages(usages: &[String]) -> Option<String> {
    let allowed = ["digital signature", "key encipherment", "client auth"];
    if let Some(other) = usages.iter().find(|usage| !allowed.contains(&usage.as_str())) {
        return Some(format!("invalid usage for client certificate: {other}"));
    }
    let is_client = usages.iter().any(|usage| usage == "client auth");
    (!is_client).then(|| "missing required usage for client certificate: client auth".to_owned())
}
