//! Sandbox and container configurations of a pod, as the kubelet sends them to a container runtime.
//!
//! # Invariants
//! - Every function is pure: files, API objects and chance come in as arguments, and files to write go out as results.
//! - Equal arguments give equal results. Lists that the kubelet takes from a Go map are sorted here, or keep their written order.
//! - A field that the agent cannot honour is refused by name ([`admit`]).
//!
//! Source: kubernetes `pkg/kubelet`, with the feature gates at their defaults.

mod admission;
mod container;
mod dns;
mod downward;
mod env_file;
mod environment;
mod expansion;
mod hosts;
mod image;
mod keyring;
mod node;
mod pod;
mod qos;
#[cfg(test)]
mod recorded_test;
mod resources;
mod sandbox;
mod security;
mod services;
#[cfg(test)]
mod testing;

use std::collections::BTreeMap;

pub use admission::{Refusal, admit};
pub use container::{Container, ContainerInput, container_config, container_hash};
pub use dns::{ResolvConf, UPSTREAM_RESOLV_CONF};
pub use downward::{downward_item, field_value, resource_value};
pub use environment::{Environment, Needs, Sources, env_needs, environment};
pub use expansion::expand;
pub use hosts::{etc_hosts, etc_hosts_path};
pub use image::{ImageReference, with_default_tag};
pub use keyring::Keyring;
pub use node::{Allocatable, Node};
pub use pod::Pod;
pub use qos::{QosClass, qos_class};
pub use resources::{PodCgroup, cpu_shares, pod_cgroup};
pub use sandbox::{SandboxInput, runtime_handler, sandbox_config};
pub use services::{Service, service_env};

/// The decoded `data` of a Secret or ConfigMap.
pub type Data = BTreeMap<String, Vec<u8>>;

/// The reason why a configuration cannot be made, worded for an event or a container's waiting state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// A warning event on the pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The event's reason.
    pub reason: &'static str,
    /// The event's message.
    pub message: String,
}
