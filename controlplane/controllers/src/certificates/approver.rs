//! Approves the CertificateSigningRequests of kubelets.
//!
//! # Invariants
//! - Only kubelet client certificates are approved, and only if a SubjectAccessReview allows the requester.
//!
//! Source: k8s.io/kubernetes `pkg/controller/certificates/approver/sarapprove.go`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Controller, Event, Resource};
use serde_json::{Value, json};

use super::{CsrQueue, Error, GROUP, REQUESTS, WORKERS, add_condition, condition, parse_csr, strings};
use crate::Context;

const SIGNER: &str = "kubernetes.io/kube-apiserver-client-kubelet";

pub(crate) struct CsrApproving {
    requests: CsrQueue,
}

impl CsrApproving {
    pub(crate) fn new(context: &Context) -> CsrApproving {
        CsrApproving { requests: CsrQueue::new(context) }
    }

    async fn approve(&self, name: Arc<str>) -> Result<(), Error> {
        let Some(mut request) = self.requests.get_unissued(&name).await? else { return Ok(()) };
        if condition(&request, "Approved").or(condition(&request, "Denied")).is_some() {
            return Ok(());
        }
        let spec = &request["spec"];
        let parsed = parse_csr(&request)?;
        if spec["signerName"] != SIGNER || parsed.kubelet_client_error(&strings(&spec["usages"])).is_some() {
            return Ok(());
        }
        let is_own = spec["username"] == *parsed.common_name;
        let own =
            ("selfnodeclient", "Auto approving self kubelet client certificate after SubjectAccessReview.");
        let others = ("nodeclient", "Auto approving kubelet client certificate after SubjectAccessReview.");
        let mut tried = Vec::new();
        for (subresource, message) in is_own.then_some(own).into_iter().chain([others]) {
            tried.push(subresource);
            if !self.authorize(&request["spec"], subresource).await? {
                continue;
            }
            add_condition(
                &mut request,
                json!({ "type": "Approved", "status": "True", "reason": "AutoApproved", "message": message }),
            );
            self.requests.client.update(&format!("{REQUESTS}/{name}/approval"), &request).await?;
            return Ok(());
        }
        let tried = tried.join(" ");
        Err(Error::Other(format!(
            "recognized csr {name:?} as [{tried}] but subject access review was not approved"
        )))
    }

    /// Whether the requester is authorized for automatic approval.
    async fn authorize(&self, spec: &Value, subresource: &str) -> Result<bool, ApiError> {
        let mut review = json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SubjectAccessReview",
            "spec": {
                "resourceAttributes": {
                    "group": GROUP, "version": "*", "resource": "certificatesigningrequests", "subresource": subresource,
                    "verb": "create",
                },
            },
        });
        for (from, to) in [("username", "user"), ("uid", "uid"), ("groups", "groups"), ("extra", "extra")] {
            if !spec[from].is_null() {
                review["spec"][to] = spec[from].clone();
            }
        }
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        Ok(self.requests.client.create(path, &review).await?["status"]["allowed"] == true)
    }
}

impl Controller for CsrApproving {
    fn watches(&self, resource: &Resource) -> bool {
        super::is_watched(resource)
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        self.requests.on_event(event);
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.requests.queue.run(WORKERS, |name| self.approve(name)))
    }
}
