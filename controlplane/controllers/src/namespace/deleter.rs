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

const BACKGROUND: DeleteOptions = DeleteOptions {
    propagation_policy: "Background",
    uid: None,
    resource_version: None,
    grace_period_seconds: None,
};

pub(super) struct ResourcesDeleter<'a> {
    client: &'a Client,
    resources: Vec<Resource>,
    name: String,
    /// How long the namespace has been terminating.
    age: Duration,
    pub(super) remaining: Remaining,
}

/// The content left after a deletion pass.
#[derive(Debug, Default)]
pub(super) struct Remaining {
    /// How many objects are left, by resource.
    pub(super) resources: BTreeMap<String, usize>,
    /// How many wait for each finalizer.
    pub(super) finalizers: BTreeMap<String, usize>,
    /// Group versions of unavailable extension servers, which may still have content.
    pub(super) failed_group_versions: Vec<String>,
    /// What could not be deleted or read.
    pub(super) errors: Vec<String>,
}

impl Remaining {
    pub(super) fn blocks_deletion(&self) -> bool {
        !self.resources.is_empty() || !self.errors.is_empty() || !self.failed_group_versions.is_empty()
    }
}

impl<'a> ResourcesDeleter<'a> {
    pub(super) fn new(
        client: &'a Client,
        Discovered { resources, failed_group_versions: unknown }: Discovered,
        namespace: &Value,
        now: Timestamp,
    ) -> ResourcesDeleter<'a> {
        let metadata = &namespace["metadata"];
        let since = metadata["deletionTimestamp"].as_str().and_then(Timestamp::parse);
        ResourcesDeleter {
            client,
            resources,
            name: metadata["name"].as_str().unwrap_or_default().to_owned(),
            age: since.map(|since| now.since(since)).unwrap_or_default(),
            remaining: Remaining { failed_group_versions: unknown, ..Remaining::default() },
        }
    }

    /// Deletes all content; other resources only once the pods are gone.
    pub(super) async fn delete(&mut self) {
        let own =
            |resource: &&Resource| resource.namespaced && resource.preferred && resource.has_verb("delete");
        let resources = std::mem::take(&mut self.resources);
        let (pods, rest): (Vec<_>, Vec<_>) =
            resources.iter().filter(own).partition(|resource| resource.is("", "pods"));
        for resource in pods {
            if let Err(error) = self.delete_collection(resource).await {
                let name = &self.name;
                self.remaining
                    .errors
                    .push(format!("failed to delete pods for namespace: {name}, err: {error}"));
            }
        }
        if !self.remaining.resources.is_empty() {
            return;
        }
        for resource in rest {
            if let Err(error) = self.delete_collection(resource).await {
                self.remaining.errors.push(error);
            }
        }
    }

    async fn delete_collection(&mut self, resource: &Resource) -> Result<(), String> {
        let to_message = |error: ApiError| error.message;
        let path = resource.path(&self.name, "");
        if self.list(resource).await.map_err(to_message)?.is_empty() {
            return Ok(());
        }
        if resource.has_verb("deletecollection") {
            self.client.delete(&path, &BACKGROUND).await.map_err(to_message)?;
        } else {
            for object in self.list(resource).await.map_err(to_message)? {
                match self.client.delete(&resource.path(&self.name, &object.name), &BACKGROUND).await {
                    Err(error) if !error.is_not_found() => return Err(error.message),
                    _ => {}
                }
            }
        }
        let left = self.list(resource).await.map_err(to_message)?;
        if left.is_empty() {
            return Ok(());
        }
        self.remaining.resources.insert(format!("{}.{}", resource.name, resource.group), left.len());
        let finalizers: Vec<&str> =
            left.iter().flat_map(|object| object.finalizers.iter()).map(|held| &**held).collect();
        for finalizer in &finalizers {
            *self.remaining.finalizers.entry((*finalizer).to_owned()).or_default() += 1;
        }
        if !finalizers.is_empty()
            || (resource.is("", "pods") && self.is_in_grace_period(&path).await.map_err(to_message)?)
        {
            return Ok(());
        }
        let Resource { group, version, name, .. } = resource;
        Err(format!(
            "unexpected items still remain in namespace: {} for gvr: {group}/{version}, Resource={name}",
            self.name
        ))
    }

    async fn list(&self, resource: &Resource) -> Result<Vec<Metadata>, ApiError> {
        if !resource.has_verb("list") {
            return Ok(Vec::new());
        }
        self.client.list_metadata(&resource.path(&self.name, "")).await
    }

    /// Whether some pod's termination grace period is still running.
    async fn is_in_grace_period(&self, pods: &str) -> Result<bool, ApiError> {
        let pods: Vec<Pod> = self.client.list(pods).await?;
        let runs = pods.iter().filter(|pod| !pod.is_terminal());
        let grace = runs.filter_map(|pod| pod.spec.termination_grace_period_seconds).max();
        Ok(self.age < Duration::from_secs(grace.unwrap_or_default()))
    }
}
