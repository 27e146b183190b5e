//! The kubelet's labels and annotations of sandboxes and containers.
//!
//! crictl, the runtime's statistics and the agent's own recovery find pods by them.
//!
//! Source: k8s.io/kubelet `pkg/types/labels.go`; kubernetes `pkg/kubelet/kuberuntime/labels.go`.

/// Label of sandboxes and containers: the name of the pod.
pub const POD_NAME: &str = "io.kubernetes.pod.name";
/// Label of sandboxes and containers: the namespace of the pod.
pub const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
/// Label of sandboxes and containers: the UID of the pod.
pub const POD_UID: &str = "io.kubernetes.pod.uid";
/// Label of containers: the name in the pod's spec.
pub const CONTAINER_NAME: &str = "io.kubernetes.container.name";

/// Annotation of containers: the hash of name and image, hexadecimal.
pub const CONTAINER_HASH: &str = "io.kubernetes.container.hash";
/// Annotation of containers: the restart count, decimal.
pub const RESTART_COUNT: &str = "io.kubernetes.container.restartCount";
/// Annotation of containers: `terminationMessagePath`.
pub const TERMINATION_MESSAGE_PATH: &str = "io.kubernetes.container.terminationMessagePath";
/// Annotation of containers: `terminationMessagePolicy`.
pub const TERMINATION_MESSAGE_POLICY: &str = "io.kubernetes.container.terminationMessagePolicy";
/// Annotation of containers: `lifecycle.preStop` as JSON.
pub const PRE_STOP_HANDLER: &str = "io.kubernetes.container.preStopHandler";
/// Annotation of containers: `ports` as JSON.
pub const CONTAINER_PORTS: &str = "io.kubernetes.container.ports";
/// Annotation of containers: the pod's `terminationGracePeriodSeconds`.
pub const TERMINATION_GRACE_PERIOD: &str = "io.kubernetes.pod.terminationGracePeriod";
/// Annotation of containers: the pod's `deletionGracePeriodSeconds`.
pub const DELETION_GRACE_PERIOD: &str = "io.kubernetes.pod.deletionGracePeriod";
