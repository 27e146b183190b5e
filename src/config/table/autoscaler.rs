//! Settings of the horizontal pod autoscaler, under kube-controller-manager's names.
//!
//! Source: kube-controller-manager 1.37.

use crate::config::setting::{Group, Kind, Setting};

/// The group "Horizontal pod autoscaler".
pub const GROUP: Group = Group {
    title: "Horizontal pod autoscaler",
    settings: &[
        Setting::new(
            "horizontal-pod-autoscaler-sync-period",
            Kind::Duration,
            "15s",
            "Time between two syncs of a HorizontalPodAutoscaler.",
        ),
        Setting::new(
            "horizontal-pod-autoscaler-downscale-stabilization",
            Kind::Duration,
            "5m",
            "Time for which a higher recommendation prevents scaling down, unless spec.behavior sets another.",
        ),
        Setting::new(
            "horizontal-pod-autoscaler-tolerance",
            Kind::Text,
            "0.1",
            "Relative deviation of a metric from its target that causes no scaling, unless spec.behavior sets another.",
        ),
        Setting::new(
            "horizontal-pod-autoscaler-cpu-initialization-period",
            Kind::Duration,
            "5m",
            "Time after a pod's start in which its CPU samples count only if it was ready throughout their window.",
        ),
        Setting::new(
            "horizontal-pod-autoscaler-initial-readiness-delay",
            Kind::Duration,
            "30s",
            "Time after a pod's start in which a change of its readiness does not mean that it has been ready.",
        ),
        Setting::new(
            "concurrent-horizontal-pod-autoscaler-syncs",
            Kind::Unsigned,
            "5",
            "Number of HorizontalPodAutoscalers that are synced at once.",
        ),
    ],
};
