//! A kubelet may request certificates only for itself and for the pods on its node.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction` (`admitCSR`, `admitPodCertificateRequest`).

use std::sync::Arc;

use keelson_kinds::csr::CertificateRequest;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::{NodeRequest, USER_PREFIX};
use crate::StatusError;
use crate::access::authorize::Attributes;
use crate::admission::Operation;
use crate::admission::plugins::service_account::is_mirror;
use crate::admission::tree::{structs, text};
use crate::status_error::Qualified;

/// The signers of kubelet certificates.
const SIGNERS: [&str; 2] = ["kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"];

impl NodeRequest<'_, '_> {
    pub(super) fn certificate(&self) -> Result<(), StatusError> {
        let Some(asked) = self.object.filter(|_| self.is(Operation::Create)) else { return Ok(()) };
        if !SIGNERS.contains(&text(asked, &["spec", "signerName"])) {
            return Ok(());
        }
        let pem = match asked.at(&["spec", "request"]) {
            Some(Value::Bytes(pem)) => pem.as_ref(),
            _ => &[],
        };
        match CertificateRequest::read(pem) {
            Err(why) => self.forbid(&format!("unable to parse csr: {why}")),
            Ok(request) if request.common_name.strip_prefix(USER_PREFIX) != Some(self.node) => {
                self.forbid(&format!("can only create a node CSR with CN={USER_PREFIX}{}", self.node))
            }
            Ok(_) => Ok(()),
        }
    }

    pub(super) async fn pod_certificate(&self) -> Result<(), StatusError> {
        let Some(asked) = self.object.filter(|_| self.is(Operation::Create)) else {
            let operation = if self.is(Operation::Delete) { "DELETE" } else { "UPDATE" };
            return self.forbid(&format!("unexpected operation {operation}"));
        };
        let said = |field| text(asked, &["spec", field]);
        let (node, namespace) = (said("nodeName"), self.attributes.namespace());
        if node != self.node {
            return self.forbid(&format!(
                "PodCertificateRequest.Spec.NodeName={}, which is not the requesting node {}",
                quoted(node),
                quoted(self.node)
            ));
        }
        let called = quoted(&format!("{namespace}/{}", said("podName")));
        let found = self.named("nodes", "", node, &format!("node {}", quoted(node))).await?;
        let uid = |object: &Object| text(object, &["metadata", "uid"]).to_owned();
        if uid(&found) != said("nodeUID") {
            let (said, held) = (quoted(said("nodeUID")), quoted(&uid(&found)));
            return Err(StatusError::unclassified(format!(
                "PodCertificateRequest for pod {called} names node UID {said}, inconsistent with the running node ({held})"
            )));
        }
        let pod = self.named("pods", namespace, said("podName"), &format!("pod {called}")).await?;
        if uid(&pod) != said("podUID") {
            let (said, held) = (quoted(said("podUID")), quoted(&uid(&pod)));
            return Err(StatusError::unclassified(format!(
                "PodCertificateRequest for pod {called} contains pod UID ({said}) which differs from running pod {held}"
            )));
        }
        if text(&pod, &["spec", "nodeName"]) != node {
            let node = quoted(node);
            return self.forbid(&format!(
                "pod {called} is not running on node {node} named in the PodCertificateRequest"
            ));
        }
        if is_mirror(&pod) {
            return self.forbid(&format!("pod {called} is a mirror pod"));
        }
        self.account(asked, &pod, &called).await?;
        self.signer(&pod, said("signerName"), said("serviceAccountName"), &called).await
    }

    /// The request names the account of the pod.
    async fn account(&self, asked: &Object, pod: &Object, called: &str) -> Result<(), StatusError> {
        let said = text(asked, &["spec", "serviceAccountName"]);
        let held = text(pod, &["spec", "serviceAccountName"]);
        if said != held {
            let (said, held) = (quoted(said), quoted(held));
            return self.forbid(&format!(
                "PodCertificateRequest for pod {called} contains serviceAccountName ({said}) that differs from running pod ({held})"
            ));
        }
        let namespace = self.attributes.namespace();
        let what = format!("service account {}", quoted(&format!("{namespace}/{said}")));
        let account = self.named("serviceaccounts", namespace, said, &what).await?;
        let (said, held) =
            (text(asked, &["spec", "serviceAccountUID"]), text(&account, &["metadata", "uid"]));
        if said == held {
            return Ok(());
        }
        let (said, held) = (quoted(said), quoted(held));
        Err(StatusError::unclassified(format!(
            "PodCertificateRequest for pod {called} names service account UID {said}, which differs from the running service account ({held})"
        )))
    }

    /// The pod must mount a certificate of this signer, unless an authorizer allows the request.
    async fn signer(
        &self,
        pod: &Object,
        signer: &str,
        account: &str,
        called: &str,
    ) -> Result<(), StatusError> {
        let volumes = structs(pod, &["spec", "volumes"]);
        let mut sources = volumes.flat_map(|volume| structs(volume, &["projected", "sources"]));
        if sources.any(|source| {
            source.get("podCertificate").is_some()
                && text(source, &["podCertificate", "signerName"]) == signer
        }) {
            return Ok(());
        }
        let resource = signer.replace('/', ":");
        let verb = "request-serviceaccounts-podcertificate-signer";
        let mut asked = Attributes::for_resource(verb, self.attributes.resource().group, &resource, account);
        self.attributes.namespace().clone_into(&mut asked.namespace);
        if self.attributes.is_authorized(&asked).await {
            return Ok(());
        }
        let signer = quoted(signer);
        self.forbid(&format!(
            "pod {called} does not mount a podCertificate projected volume for signer {signer}"
        ))
    }

    /// An object that a request names.
    async fn named(
        &self,
        resource: &str,
        namespace: &str,
        name: &str,
        what: &str,
    ) -> Result<Arc<Object>, StatusError> {
        let resource = Qualified { group: "", name: resource };
        let found = self.attributes.get(resource, namespace, name).await?;
        found.map(|held| held.object).ok_or_else(|| {
            let missing = StatusError::not_found(resource, name);
            let message =
                format!("while retrieving {what} named in the PodCertificateRequest: {}", missing.message);
            StatusError { message, ..missing }
        })
    }
}
