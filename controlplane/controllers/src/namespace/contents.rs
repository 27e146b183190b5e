//! Deletes the content of a namespace, and reports what remains.
//!
//! # Invariants
//! - A failure with one resource does not stop the others.
//! - The texts are upstream's.
//!
//! Source: k8s.io/kubernetes `pkg/controller/namespace/deletion/namespaced_resources_deleter.go`.

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_client::discovery::Discovered;
use keelson_client::views::{Metadata, Pod};
use keelson_client::{ApiError, Client, DeleteOptions, Resource, Timestamp};
use serde_json::Value;

const BACKGROUND: DeleteOptions =
    DeleteOptions { policy: "Background", uid: None, resource_version: None, grace_seconds: None };

pub(super) struct Contents<'a> {
    client: &'a Client,
    resources: Vec<Resource>,
    name: String,
    /// How long the namespace has been terminating.
    age: Duration,
    pub(super) found: Found,
}

/// The content left after a deletion pass.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// How many objects are left, by resource.
    pub(super) left: BTreeMap<String, usize>,
    /// How many wait for each finalizer.
    pub(super) finalizers: BTreeMap<String, usize>,
    /// Group versions of unavailable extension servers, which may still have content.
    pub(super) unknown: Vec<String>,
    /// What could not be deleted or read.
    pub(super) errors: Vec<String>,
}

impl Found {
    pub(super) fn is_something(&self) -> bool {
        !self.left.is_empty() || !self.errors.is_empty() || !self.unknown.is_empty()
    }
}

impl<'a> Contents<'a> {
    pub(super) fn new(
        client: &'a Client,
        Discovered { resources, unknown }: Discovered,
        namespace: &Value,
        now: Timestamp,
    ) -> Contents<'a> {
        let metadata = &namespace["metadata"];
        let since = metadata["deletionTimestamp"].as_str().and_then(Timestamp::parse);
        Contents {
            client,
            resources,
            name: metadata["name"].as_str().unwrap_or_default().to_owned(),
            age: since.map(|since| now.since(since)).unwrap_or_default(),
            found: Found { unknown, ..Found::default() },
        }
    }

    /// Deletes all content; other resources only once the pods are gone.
    pub(super) async fn delete(&mut self) {
        let own =
            |resource: &&Resource| resource.namespaced && resource.preferred && resource.takes("delete");
        let resources = std::mem::take(&mut self.resources);
        let (pods, rest): (Vec<_>, Vec<_>) =
            resources.iter().filter(own).partition(|resource| resource.is("", "pods"));
        for resource in pods {
            if let Err(error) = self.empty(resource).await {
                let name = &self.name;
                self.found.errors.push(format!("failed to delete pods for namespace: {name}, err: {error}"));
            }
        }
        if !self.found.left.is_empty() {
            return;
        }
        for resource in rest {
            if let Err(error) = self.empty(resource).await {
                self.found.errors.push(error);
            }
        }
    }

    async fn empty(&mut self, resource: &Resource) -> Result<(), String> {
        let said = |error: ApiError| error.message;
        let path = resource.path(&self.name, "");
        if self.list(resource).await.map_err(said)?.is_empty() {
            return Ok(());
        }
        if resource.takes("deletecollection") {
            self.client.delete(&path, &BACKGROUND).await.map_err(said)?;
        } else {
            for object in self.list(resource).await.map_err(said)? {
                match self.client.delete(&resource.path(&self.name, &object.name), &BACKGROUND).await {
                    Err(error) if !error.is_not_found() => return Err(error.message),
                    _ => {}
                }
            }
        }
        let left = self.list(resource).await.map_err(said)?;
        if left.is_empty() {
            return Ok(());
        }
        self.found.left.insert(format!("{}.{}", resource.name, resource.group), left.len());
        let finalizers: Vec<&str> =
            left.iter().flat_map(|object| object.finalizers.iter()).map(|held| &**held).collect();
        for finalizer in &finalizers {
            *self.found.finalizers.entry((*finalizer).to_owned()).or_default() += 1;
        }
        if !finalizers.is_empty() || (resource.is("", "pods") && self.has_time(&path).await.map_err(said)?) {
            return Ok(());
        }
        let Resource { group, version, name, .. } = resource;
        Err(format!(
            "unexpected items still remain in namespace: {} for gvr: {group}/{version}, Resource={name}",
            self.name
        ))
    }

    async fn list(&self, resource: &Resource) -> Result<Vec<Metadata>, ApiError> {
        if !resource.takes("list") {
            return Ok(Vec::new());
        }
        self.client.list_metadata(&resource.path(&self.name, "")).await
    }

    /// Whether some pod's termination grace period is still running.
    async fn has_time(&self, pods: &str) -> Result<bool, ApiError> {
        let pods: Vec<Pod> = self.client.list(pods).await?;
        let runs = pods.iter().filter(|pod| !pod.has_ended());
        let grace = runs.filter_map(|pod| pod.spec.termination_grace_period_seconds).max();
        Ok(self.age < Duration::from_secs(grace.unwrap_or_default()))
    }
}
