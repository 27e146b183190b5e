//! Secrets and ConfigMaps that a pod needs before it can start.
//!
//! # Invariants
//! - They are read as the node, once for each start.
//! - A pod that needs none costs no request.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_pods.go` (`makeEnvironmentVariables`),
//! `pkg/volume/{secret,configmap,projected}`.

use std::time::Duration;

use keelson_client::Client;
use serde_json::Value;

use crate::core::manifest::{Manifest, Reference};
use crate::runtime::{Action, Report, StartError};

/// The time until a missing object is looked for again.
const ABSENT: Duration = Duration::from_secs(10);
/// The same after another failure: the node authorizer may learn of the pod a moment later.
const FAILED: Duration = Duration::from_secs(1);
/// Each namespace has it, each pod mounts it, and nobody reads it on a simulated node.
const ROOT_CA: &str = "kube-root-ca.crt";

/// A kind's spelling in API paths, in messages about objects, and in messages about keys.
type Kind = [&'static str; 3];
const SECRET: Kind = ["secrets", "secret", "Secret"];
const CONFIG_MAP: Kind = ["configmaps", "configmap", "ConfigMap"];

/// The report of an action that cannot be done yet, since an object is missing that the pod refers to.
pub(super) async fn unmet(client: &Client, pod: &Manifest, action: &Action) -> Option<Report> {
    match action {
        Action::RunPodSandbox => {
            for volume in &pod.spec.volumes {
                let sources = volume.projected.iter().flat_map(|projected| &projected.sources);
                let sources = sources.map(|source| (&source.secret, &source.config_map));
                let sources = sources.chain([(&volume.secret, &volume.config_map)]).collect();
                if let Some((message, again)) = first_missing(client, pod, sources).await {
                    let name = &volume.name;
                    let message = format!("MountVolume.SetUp failed for volume \"{name}\" : {message}");
                    return Some(Report::SandboxFailed { reason: "FailedMount", message, again });
                }
            }
            None
        }
        Action::StartContainer { at, .. } => {
            let spec = pod.container(*at)?;
            let whole = spec.env_from.iter().map(|source| (&source.secret_ref, &source.config_map_ref));
            let keys = spec.env.iter().filter_map(|variable| variable.value_from.as_ref());
            let keys = keys.map(|source| (&source.secret_key_ref, &source.config_map_key_ref));
            let (message, again) = first_missing(client, pod, whole.chain(keys).collect()).await?;
            let reason = StartError::CreateContainerConfigError;
            Some(Report::StartFailed { at: *at, reason, message, again, exited: None })
        }
        _ => None,
    }
}

/// A Secret or a ConfigMap.
type Source<'a> = (&'a Option<Reference>, &'a Option<Reference>);

/// The message about the first missing object, and the time until the next attempt.
async fn first_missing(
    client: &Client,
    pod: &Manifest,
    sources: Vec<Source<'_>>,
) -> Option<(String, Duration)> {
    for (secret, map) in sources {
        for (kind, reference) in [(SECRET, secret), (CONFIG_MAP, map)] {
            let Some(reference) = reference else { continue };
            if let Some(missing) = missing(client, pod, kind, reference).await {
                return Some(missing);
            }
        }
    }
    None
}

/// The same for one object; none if it is there.
async fn missing(
    client: &Client,
    pod: &Manifest,
    [plural, kind, title]: Kind,
    reference: &Reference,
) -> Option<(String, Duration)> {
    let Reference { name, key, optional } = reference;
    if *optional || name == ROOT_CA {
        return None;
    }
    let namespace = &pod.metadata.namespace;
    match client.find::<Value>(&format!("/api/v1/namespaces/{namespace}/{plural}/{name}")).await {
        Ok(None) => Some((format!("{kind} \"{name}\" not found"), ABSENT)),
        Ok(Some(object)) => {
            let has_key = ["data", "binaryData"].iter().any(|data| !object[data][key].is_null());
            let message = || format!("couldn't find key {key} in {title} {namespace}/{name}");
            (!key.is_empty() && !has_key).then(|| (message(), ABSENT))
        }
        Err(error) => Some((error.message, FAILED)),
    }
}
