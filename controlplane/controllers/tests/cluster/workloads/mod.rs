//! Controllers that make pods, in a cluster where pods run.

mod daemonsets;
mod deployments;
mod imported;
mod leaders;
mod replicasets;
mod stage;
mod statefulsets;
