//! Signs the ConfigMap `cluster-info` with each bootstrap token, so that joining nodes can trust it.
//!
//! # Invariants
//! - Each token that may sign has its signature there and no other has.
//!
//! Source: k8s.io/kubernetes `pkg/controller/bootstrap/bootstrapsigner.go`; k8s.io/cluster-bootstrap `token/jws`.

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures::future::BoxFuture;
use keelson_client::{ApiError, Client, Clock, Controller, Event, IgnoreNotFound, Resource, WorkQueue};
use serde_json::{Value, json};

use super::{SECRETS, TYPE, expiration, is_token};
use crate::{Context, data};

const MAP: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
/// The prefix of a signature's key; the token id follows.
const SIGNATURE: &str = "jws-kubeconfig-";

pub(crate) struct BootstrapSigner {
    client: Client,
    clock: Arc<dyn Clock>,
    queue: WorkQueue<()>,
}

impl BootstrapSigner {
    pub(crate) fn new(context: &Context) -> BootstrapSigner {
        BootstrapSigner {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self) -> Result<(), ApiError> {
        let Some(mut map) = self.client.find::<Value>(MAP).await? else { return Ok(()) };
        let Some(content) = map["data"]["kubeconfig"].as_str().map(str::to_owned) else { return Ok(()) };
        let held = map["data"].as_object().cloned().unwrap_or_default();
        let mut wanted = held.clone();
        wanted.retain(|name, _| !name.starts_with(SIGNATURE));
        for (id, secret) in self.tokens().await? {
            wanted.insert(format!("{SIGNATURE}{id}"), signature(&content, &id, &secret).into());
        }
        if wanted == held {
            return Ok(());
        }
        map["data"] = Value::Object(wanted);
        self.client.update(MAP, &map).await.ignore_not_found().map(drop)
    }

    /// The tokens that sign, by their ids.
    async fn tokens(&self) -> Result<BTreeMap<String, String>, ApiError> {
        let secrets: Vec<Value> = self.client.list(&format!("{SECRETS}?fieldSelector=type%3D{TYPE}")).await?;
        let now = self.clock.now();
        let ends = secrets.iter().filter_map(expiration).filter(|end| *end > now);
        if let Some(next) = ends.min() {
            self.queue.add_after((), next.since(now));
        }
        let token = |secret: &Value| {
            let value_of = |name: &str| data::text(&secret["data"][name]);
            let (id, key) = (value_of("token-id"), value_of("token-secret"));
            let is_named = secret["metadata"]["name"] == format!("bootstrap-token-{id}") && id.len() == 6;
            let may_sign = value_of("usage-bootstrap-signing") == "true"
                && expiration(secret).is_none_or(|end| end > now);
            (is_named && may_sign && !key.is_empty()).then_some((id, key))
        };
        Ok(secrets.iter().filter_map(token).collect())
    }
}

/// A detached JWS (HS256).
fn signature(content: &str, id: &str, secret: &str) -> String {
    let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let header = encode(json!({ "alg": "HS256", "kid": id }).to_string().as_bytes());
    let signed = format!("{header}.{}", encode(content.as_bytes()));
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    format!("{header}..{}", encode(hmac::sign(&key, signed.as_bytes()).as_ref()))
}

impl Controller for BootstrapSigner {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "secrets") || resource.is("", "configmaps")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let concerns = event.object().is_none_or(|object| {
            let object = object.metadata();
            let is_info = *object.namespace == *"kube-public" && *object.name == *"cluster-info";
            is_token(resource, object) || (resource.is("", "configmaps") && is_info)
        });
        if concerns {
            self.queue.add(());
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |()| self.reconcile()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of `token/jws/jws_test.go`.
    #[test]
    fn a_signature_is_that_of_upstream() {
        let signed = signature(
            "Hello from the other side. I must have called a thousand times.",
            "joshua",
            "my voice is my passcode",
        );
        let wanted = "eyJhbGciOiJIUzI1NiIsImtpZCI6Impvc2h1YSJ9..VShe2taLd-YTrmWuRkcL_8QTNDHYxQIEBsAYYiIj1_8";
        assert_eq!(signed, wanted);
    }
}
