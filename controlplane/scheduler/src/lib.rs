//! Finds nodes for pods, as kube-scheduler does.
//!
//! - [`Core`] decides: events go in, bindings, preemptions and reports come out. It is pure: time is given to it, and it needs no randomness.
//! - [`Scheduler`] watches the API, writes the bindings, and reports why a pod is pending.
//! - [`config`] reads a KubeSchedulerConfiguration; [`why`] explains a pod's state to people.
//!
//! # Invariants
//! - The same cluster gives the same decisions as upstream's scheduler with one thread
//!   (`controlplane/scheduler/tests/upstream`).
//! - A pod that requires an unsupported feature stays pending, and its condition names the feature.
//!
//! **Absent on purpose:** extenders, plugins outside upstream's tree, dynamic resource allocation.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler`.

mod class;
mod columns;
pub mod config;
mod core;
mod events;
mod framework;
mod hash;
mod node_tree;
mod nodes;
mod plugins;
mod prebind;
mod preemption;
mod profile;
mod queue;
mod requests;
mod scheduler;
mod topology;
mod volumes;
pub mod why;

pub use crate::core::{Binding, Core, Preemption, Report};
pub use framework::{Explanation, NodeExplanation, Verdict, Victims};
pub use plugins::Plugin;
pub use profile::{
    Configuration, DefaultPreemptionArgs, InterPodAffinityArgs, NodeResourcesFitArgs, Profile,
    ScoringStrategy, Shape, VolumeBindingArgs,
};
pub use scheduler::*;
pub use volumes::ClaimBinding;
