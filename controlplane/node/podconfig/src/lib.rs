//! Sandbox and container configurations of a pod.
