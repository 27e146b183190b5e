//! The fields of a pod that its state machine reads.
//!
//! # Invariants
//! - A simulated node decodes it for each sync, so an idle pod costs no memory for it.
//!
//! Source: k8s.io/api `core/v1`; k8s.io/kubernetes `pkg/api/v1/pod/util.go`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use keelson_client::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Manifest {
    pub metadata: Metadata,
    pub spec: PodSpec,
    /// The spec in the API asks for other resources than these, and the node does not resize pods.
    #[serde(skip)]
    pub is_resize_refused: bool,
    /// The node's runtime cannot make mounts recursively read-only.
    #[serde(skip)]
    pub lacks_recursive_read_only: bool,
}

/// Metadata, as far as an agent needs it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub generation: i64,
    /// Set while the pod is terminating.
    pub deletion_timestamp: Option<Timestamp>,
    pub deletion_grace_period_seconds: Option<u64>,
    /// Annotations; the simulated runtime has some of its own.
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSpec {
    /// Run before the others, one after the other; sidecars go on beside them.
    pub init_containers: Vec<ContainerSpec>,
    pub containers: Vec<ContainerSpec>,
    /// Debug containers. They never restart and do not affect the pod's phase or readiness.
    pub ephemeral_containers: Vec<ContainerSpec>,
    /// `Always`, `OnFailure` or `Never`.
    pub restart_policy: RestartPolicy,
    /// The pod has the addresses of its node.
    pub host_network: bool,
    pub volumes: Vec<Volume>,
    /// Conditions of others that must hold before the pod is ready.
    pub readiness_gates: Vec<ReadinessGate>,
    /// Seconds that containers have to stop.
    pub termination_grace_period_seconds: Option<u64>,
    /// Seconds that the pod may be active on its node.
    pub active_deadline_seconds: Option<u64>,
    /// The operating system that it is for.
    pub os: Option<Os>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Os {
    /// `linux` or `windows`.
    pub name: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerSpec {
    /// Unique in the pod.
    pub name: String,
    /// The image, as the user wrote it.
    pub image: String,
    /// `Always`, `IfNotPresent` or `Never`.
    pub image_pull_policy: String,
    /// Its own policy, in the place of the pod's.
    pub restart_policy: Option<RestartPolicy>,
    /// Exceptions by exit code.
    pub restart_policy_rules: Vec<RestartRule>,
    /// In the place of the image's entrypoint.
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub env: Vec<EnvVar>,
    pub env_from: Vec<EnvFromSource>,
    /// Until this succeeds the container counts as not started.
    pub startup_probe: Option<Probe>,
    /// Until this succeeds the container is not ready.
    pub readiness_probe: Option<Probe>,
    /// When this fails the container is stopped.
    pub liveness_probe: Option<Probe>,
    pub lifecycle: Lifecycle,
    pub volume_mounts: Vec<VolumeMount>,
    /// `requests` and `limits`, as written.
    pub resources: Value,
}

/// The hooks of a container, as far as they affect the order of stops.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Lifecycle {
    pub pre_stop: Option<IgnoredAny>,
}

/// A variable, as far as its value comes from elsewhere.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EnvVar {
    pub value_from: Option<EnvVarSource>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EnvVarSource {
    /// A key of a Secret.
    pub secret_key_ref: Option<Reference>,
    /// A key of a ConfigMap.
    pub config_map_key_ref: Option<Reference>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EnvFromSource {
    /// A Secret.
    pub secret_ref: Option<Reference>,
    /// A ConfigMap.
    pub config_map_ref: Option<Reference>,
}

/// A Secret or a ConfigMap of the pod's namespace.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Reference {
    #[serde(alias = "secretName")]
    pub name: String,
    /// The key that is meant; empty for all of it.
    pub key: String,
    /// Whether the pod starts without it.
    pub optional: bool,
}

/// A volume, as far as it needs other objects.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Volume {
    /// Its name in the pod.
    pub name: String,
    /// A Secret.
    pub secret: Option<Reference>,
    /// A ConfigMap.
    pub config_map: Option<Reference>,
    /// Several objects.
    pub projected: Option<Projected>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Projected {
    pub sources: Vec<Projection>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Projection {
    /// A Secret.
    pub secret: Option<Reference>,
    /// A ConfigMap.
    pub config_map: Option<Reference>,
}

/// When a container that has ended starts again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum RestartPolicy {
    #[default]
    Always,
    /// Unless it exits with 0.
    OnFailure,
    Never,
}

/// An exception from a container's restart policy.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RestartRule {
    /// `Restart`, or `RestartAllContainers`, which is taken as the same for this container.
    pub action: String,
    /// For which exit codes.
    pub exit_codes: Option<ExitCodes>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ExitCodes {
    /// `In` or `NotIn`.
    pub operator: String,
    pub values: Vec<i32>,
}

/// When a probe begins, and what it takes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Probe {
    /// Seconds after the start of the container.
    pub initial_delay_seconds: u32,
    /// Seconds between attempts.
    pub period_seconds: u32,
    /// Successes in a row that it takes; 0 means 1.
    pub success_threshold: u32,
    /// Seconds that the container has to stop after a failure, in the place of the pod's.
    pub termination_grace_period_seconds: Option<u64>,
}

/// A condition that must hold before a pod is ready.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReadinessGate {
    pub condition_type: String,
}

/// A mount of a volume.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeMount {
    /// The volume.
    pub name: String,
    /// Where it is in the container.
    pub mount_path: String,
    /// Whether nothing can be written there.
    pub read_only: bool,
    /// `Enabled`, `IfPossible` or `Disabled`: whether that holds for mounts below it.
    pub recursive_read_only: Option<String>,
}

impl Manifest {
    /// Init, regular and ephemeral containers. Throughout this crate a container is identified by its index in this order.
    pub fn containers(&self) -> impl DoubleEndedIterator<Item = &ContainerSpec> + Clone {
        let PodSpec { init_containers, containers, ephemeral_containers, .. } = &self.spec;
        init_containers.iter().chain(containers).chain(ephemeral_containers)
    }

    /// The indexes of the regular containers.
    pub fn main(&self) -> Range<usize> {
        let init = self.init_len();
        init..init + self.spec.containers.len()
    }

    /// The field of the spec that lists the container at an index.
    pub fn list(&self, at: usize) -> &'static str {
        let main = self.main();
        if at < main.start {
            "initContainers"
        } else if at < main.end {
            "containers"
        } else {
            "ephemeralContainers"
        }
    }

    pub fn container(&self, at: usize) -> Option<&ContainerSpec> {
        self.containers().nth(at)
    }

    pub fn init_len(&self) -> usize {
        self.spec.init_containers.len()
    }

    /// Whether the container at an index is a restartable init container.
    pub fn is_sidecar(&self, at: usize) -> bool {
        let init = self.spec.init_containers.get(at);
        init.is_some_and(|container| container.restart_policy == Some(RestartPolicy::Always))
    }

    pub fn is_deleting(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// The time that containers have to stop.
    pub fn grace_period(&self) -> Duration {
        let own = self.spec.termination_grace_period_seconds;
        Duration::from_secs(self.metadata.deletion_grace_period_seconds.or(own).unwrap_or(30))
    }

    /// Name, namespace and uid, as the kubelet writes them in messages.
    pub fn full_name(&self) -> String {
        let Metadata { name, namespace, uid, .. } = &self.metadata;
        format!("{name}_{namespace}({uid})")
    }

    /// Whether the container at an index restarts after an exit code, unless the pod is terminating.
    pub fn restarts(&self, at: usize, code: i32) -> bool {
        let Some(container) = self.container(at).filter(|_| at < self.main().end) else { return false };
        if code == 0 && at < self.init_len() && !self.is_sidecar(at) {
            return false;
        }
        let by = |policy: RestartPolicy| match policy {
            RestartPolicy::Always => true,
            RestartPolicy::OnFailure => code != 0,
            RestartPolicy::Never => false,
        };
        match container.restart_policy {
            Some(own) => container.restart_policy_rules.iter().any(|rule| rule.matches(code)) || by(own),
            None => by(self.spec.restart_policy),
        }
    }
}

impl RestartRule {
    fn matches(&self, code: i32) -> bool {
        self.exit_codes.as_ref().is_some_and(|codes| match codes.operator.as_str() {
            "In" => codes.values.contains(&code),
            "NotIn" => !codes.values.contains(&code),
            _ => false,
        })
    }
}
