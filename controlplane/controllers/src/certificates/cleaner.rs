//! Deletes old CertificateSigningRequests, once an hour.
//!
//! Issued, denied and failed requests stay for an hour, pending ones for a day.
//!
//! Source: k8s.io/kubernetes `pkg/controller/certificates/cleaner/cleaner.go`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Client, Clock, Controller, DeleteOptions, Event, Resource, Timestamp};
use keelson_kinds::csr::certificate_not_after;
use serde_json::Value;

use super::REQUESTS;
use crate::{Context, data};

const POLL_INTERVAL: Duration = Duration::from_secs(3600);
const DECIDED_TTL: Duration = Duration::from_secs(3600);
const PENDING_TTL: Duration = Duration::from_secs(24 * 3600);

pub(crate) struct CsrCleaner {
    client: Client,
    clock: Arc<dyn Clock>,
}

impl CsrCleaner {
    pub(crate) fn new(context: &Context) -> CsrCleaner {
        CsrCleaner { client: context.client.clone(), clock: Arc::clone(&context.clock) }
    }

    async fn clean(&self) -> Result<(), ApiError> {
        let now = self.clock.now();
        for request in self.client.list::<Value>(REQUESTS).await? {
            if !is_expired(&request, now) {
                continue;
            }
            let name = request["metadata"]["name"].as_str().unwrap_or_default();
            let done = self.client.delete(&format!("{REQUESTS}/{name}"), &DeleteOptions::default()).await;
            if let Err(error) = done {
                tracing::warn!(name, %error, "cannot delete expired CertificateSigningRequest");
            }
        }
        Ok(())
    }
}

fn is_expired(request: &Value, now: Timestamp) -> bool {
    let is_older = |time: &Value, than: Duration| {
        time.as_str().and_then(Timestamp::parse).is_some_and(|since| now.since(since) > than)
    };
    let certificate = &request["status"]["certificate"];
    let conditions = request["status"]["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
    if conditions.is_empty() {
        return is_older(&request["metadata"]["creationTimestamp"], PENDING_TTL);
    }
    let end = || certificate_not_after(&data::bytes(certificate));
    conditions.iter().any(|condition| {
        let since = &condition["lastUpdateTime"];
        match condition["type"].as_str() {
            Some("Denied" | "Failed") => is_older(since, DECIDED_TTL),
            Some("Approved") if !certificate.is_null() => {
                is_older(since, DECIDED_TTL) || end().is_some_and(|end| now.seconds() > end)
            }
            Some("Approved") => is_older(since, PENDING_TTL),
            _ => false,
        }
    })
}

impl Controller for CsrCleaner {
    fn watches(&self, _: &Resource) -> bool {
        false
    }

    fn on_event(&self, _: &Resource, _: &Event) {}

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            loop {
                if let Err(error) = self.clean().await {
                    tracing::warn!(%error, "cannot list CertificateSigningRequests");
                }
                self.clock.sleep(POLL_INTERVAL).await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_was_decided_goes_after_an_hour_and_what_was_not_after_a_day() {
        let now = Timestamp::parse("2026-01-02T12:00:00Z").unwrap();
        let check = |kind: &str, certificate: Value, since: &str| {
            let conditions = match kind {
                "" => json!([]),
                kind => json!([{ "type": kind, "lastUpdateTime": since }]),
            };
            let status = json!({ "certificate": certificate, "conditions": conditions });
            is_expired(&json!({ "metadata": { "creationTimestamp": since }, "status": status }), now)
        };
        let (recent, hours, days) = ("2026-01-02T11:30:00Z", "2026-01-02T10:00:00Z", "2026-01-01T11:00:00Z");
        for kind in ["Denied", "Failed"] {
            assert!(!check(kind, Value::Null, recent) && check(kind, Value::Null, hours));
        }
        assert!(!check("Approved", "x".into(), recent) && check("Approved", "x".into(), hours));
        assert!(!check("Approved", Value::Null, hours) && check("Approved", Value::Null, days));
        assert!(!check("", Value::Null, hours) && check("", Value::Null, days));
    }
}
