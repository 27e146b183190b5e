//! Cleans up, once a day, auto-generated service account tokens (from before 1.24) that were unused for a year.
//!
//! # Invariants
//! - A token is first marked invalid, which the API server reverts if it is used after all, and deleted a year later.
//! - Tokens that are mounted by a pod or were created manually stay.
//!
//! Source: k8s.io/kubernetes `pkg/controller/serviceaccount/legacy_serviceaccount_token_cleaner.go`, `pkg/api/v1/pod`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Client, Clock, Controller, DeleteOptions, Event, Resource, Timestamp};
use serde_json::{Value, json};

use super::TYPE;
use crate::Context;

const DAY: i64 = 24 * 3600;
const SYNC_INTERVAL: Duration = Duration::from_secs(DAY as u64);
const UNUSED_FOR: i64 = 365 * DAY;
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
/// The ConfigMap with the date on which usage tracking began.
const TRACKED: &str =
    "/api/v1/namespaces/kube-system/configmaps/kube-apiserver-legacy-service-account-token-tracking";

pub(crate) struct LegacyTokenCleaner {
    /// Reads; the account below has the right to write alone.
    reader: Client,
    client: Client,
    clock: Arc<dyn Clock>,
}

impl LegacyTokenCleaner {
    pub(crate) fn new(context: &Context) -> LegacyTokenCleaner {
        LegacyTokenCleaner {
            reader: context.reader.clone(),
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
        }
    }

    async fn clean(&self) -> Result<(), ApiError> {
        let now = self.clock.now().seconds();
        let tracked = self.client.find::<Value>(TRACKED).await?;
        let tracked = tracked.as_ref().and_then(|map| day(&map["data"]["since"]));
        // It may have begun at the end of that day.
        if tracked.is_none_or(|since| now < since + DAY + UNUSED_FOR) {
            return Ok(());
        }
        let secrets =
            self.reader.list::<Value>(&format!("/api/v1/secrets?fieldSelector=type%3D{TYPE}")).await?;
        let mut mounted = HashMap::new();
        for secret in secrets.iter().filter(|secret| is_unused(secret, now)) {
            let metadata = &secret["metadata"];
            let [namespace, name] =
                ["namespace", "name"].map(|name| metadata[name].as_str().unwrap_or_default());
            if !self.is_auto_generated(secret, namespace, name).await? {
                continue;
            }
            if !mounted.contains_key(namespace) {
                let pods = self.reader.list::<Value>(&format!("/api/v1/namespaces/{namespace}/pods")).await?;
                let mut names = HashSet::new();
                pods.iter().for_each(|pod| secrets_of(&pod["spec"], &mut names));
                mounted.insert(namespace, names);
            }
            if !mounted[namespace].contains(name) {
                self.invalidate_or_delete(
                    metadata,
                    &format!("/api/v1/namespaces/{namespace}/secrets/{name}"),
                    now,
                )
                .await;
            }
        }
        Ok(())
    }

    /// Whether the Secret's service account references it.
    async fn is_auto_generated(&self, secret: &Value, namespace: &str, name: &str) -> Result<bool, ApiError> {
        let value_of = |what: &str| {
            let annotation = format!("kubernetes.io/service-account.{what}");
            secret["metadata"]["annotations"][annotation].as_str().unwrap_or_default().to_owned()
        };
        let (account, uid) = (value_of("name"), value_of("uid"));
        if account.is_empty() {
            return Ok(false);
        }
        let account = self
            .reader
            .find::<Value>(&format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}"))
            .await?;
        Ok(account.is_some_and(|account| {
            let mut named = account["secrets"].as_array().into_iter().flatten();
            (uid.is_empty() || account["metadata"]["uid"] == uid)
                && named.any(|secret| secret["name"] == name)
        }))
    }

    /// Marks a token, or deletes one that was marked long ago.
    async fn invalidate_or_delete(&self, metadata: &Value, path: &str, now: i64) {
        let done = match day(&metadata["labels"][INVALID_SINCE]) {
            None => {
                let today = self.clock.now().to_string()[..10].to_owned();
                self.client
                    .patch_metadata(
                        path,
                        json!({ "uid": metadata["uid"], "labels": { INVALID_SINCE: today } }),
                    )
                    .await
            }
            Some(since) if since >= today(now - UNUSED_FOR) => Ok(()),
            Some(_) => {
                let resource_version =
                    metadata["resourceVersion"].as_str().and_then(|text| text.parse().ok());
                self.client
                    .delete(path, &DeleteOptions { resource_version, ..DeleteOptions::default() })
                    .await
            }
        };
        if let Err(error) = done {
            tracing::warn!(path, %error, "cannot invalidate or delete unused legacy service account token");
        }
    }
}

/// The beginning of a day, in seconds since 1970.
fn day(text: &Value) -> Option<i64> {
    seconds(&format!("{}T00:00:00Z", text.as_str()?))
}

fn seconds(text: &str) -> Option<i64> {
    Timestamp::parse(text).map(Timestamp::seconds)
}

/// The beginning of the day of a time.
const fn today(time: i64) -> i64 {
    time - time.rem_euclid(DAY)
}

/// Whether a token is old enough and was not used for long.
fn is_unused(secret: &Value, now: i64) -> bool {
    let metadata = &secret["metadata"];
    let created = metadata["creationTimestamp"].as_str().and_then(seconds);
    let used = &metadata["labels"][LAST_USED];
    metadata["deletionTimestamp"].is_null()
        && created.is_some_and(|created| created < now - UNUSED_FOR)
        && (used.is_null() || day(used).is_some_and(|used| used < today(now - UNUSED_FOR)))
}

/// The Secrets that a pod names, wherever it does.
fn secrets_of(value: &Value, names: &mut HashSet<String>) {
    let mut add = |name: &Value| names.extend(name.as_str().map(str::to_owned));
    let Some(fields) = value.as_object() else {
        return value.as_array().into_iter().flatten().for_each(|item| secrets_of(item, names));
    };
    for (field, value) in fields {
        match field.as_str() {
            "secretName" => add(value),
            "secret" | "secretRef" | "secretKeyRef" | "nodePublishSecretRef" => {
                add(&value["name"]);
                add(&value["secretName"]);
            }
            "imagePullSecrets" => value.as_array().into_iter().flatten().for_each(|one| add(&one["name"])),
            _ => {}
        }
    }
    fields.values().for_each(|value| secrets_of(value, names));
}

impl Controller for LegacyTokenCleaner {
    fn watches(&self, _: &Resource) -> bool {
        false
    }

    fn on_event(&self, _: &Resource, _: &Event) {}

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            loop {
                if let Err(error) = self.clean().await {
                    tracing::warn!(%error, "cannot clean up legacy service account tokens");
                }
                self.clock.sleep(SYNC_INTERVAL).await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_names_secrets_in_many_places() {
        let spec = json!({
            "imagePullSecrets": [{ "name": "a" }],
            "containers": [{
                "env": [{ "valueFrom": { "secretKeyRef": { "name": "b", "key": "x" } } }],
                "envFrom": [{ "secretRef": { "name": "c" } }],
            }],
            "volumes": [
                { "name": "v", "secret": { "secretName": "d" } },
                { "name": "w", "projected": { "sources": [{ "secret": { "name": "e" } }] } },
                { "name": "x", "configMap": { "name": "no" } },
                { "name": "y", "csi": { "nodePublishSecretRef": { "name": "f" } } },
                { "name": "z", "azureFile": { "secretName": "g" } },
            ],
        });
        let mut names = HashSet::new();
        secrets_of(&spec, &mut names);
        let mut names = Vec::from_iter(names);
        names.sort();
        assert_eq!(names.concat(), "abcdefg");
    }

    #[test]
    fn a_token_is_unused_after_a_year_without_use() {
        let now = seconds("2026-06-01T12:00:00Z").unwrap();
        let check = |created: &str, used: Value| {
            let labels = if used.is_null() { json!({}) } else { json!({ LAST_USED: used }) };
            is_unused(&json!({ "metadata": { "creationTimestamp": created, "labels": labels } }), now)
        };
        assert!(check("2025-01-01T00:00:00Z", Value::Null) && !check("2025-07-01T00:00:00Z", Value::Null));
        assert!(check("2025-01-01T00:00:00Z", "2025-05-31".into()));
        assert!(!check("2025-01-01T00:00:00Z", "2025-06-01".into()));
        assert!(!check("2025-01-01T00:00:00Z", "damaged".into()));
    }
}
