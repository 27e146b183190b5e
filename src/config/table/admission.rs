//! Settings of admission, under kube-apiserver's names.
//!
//! Source: kube-apiserver 1.37 and its help.

use crate::config::setting::{Group, Kind, Setting};

/// The group "Admission".
pub(super) const GROUP: Group = Group {
    title: "Admission",
    settings: &[
        Setting::new(
            "enable-admission-plugins",
            Kind::List,
            "",
            "Admission plugins to enable besides the default ones, e.g. NodeRestriction; their order does not matter.",
        ),
        Setting::new(
            "disable-admission-plugins",
            Kind::List,
            "",
            "Default admission plugins to disable, e.g. ServiceAccount.",
        ),
        Setting::new(
            "admission-control",
            Kind::List,
            "",
            "Deprecated: the only admission plugins to enable; excludes the two flags above.",
        ),
        Setting::new(
            "admission-control-config-file",
            Kind::Path,
            "",
            "Configuration file of admission plugins (AdmissionConfiguration of apiserver.config.k8s.io/v1).",
        ),
        Setting::new(
            "default-not-ready-toleration-seconds",
            Kind::Unsigned,
            "300",
            "Seconds that a pod without its own toleration stays on a node that is not ready.",
        ),
        Setting::new(
            "default-unreachable-toleration-seconds",
            Kind::Unsigned,
            "300",
            "Seconds that a pod without its own toleration stays on an unreachable node.",
        ),
    ],
};
