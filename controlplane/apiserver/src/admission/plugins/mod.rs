//! The admission plugins: their names, their order, and which are enabled by default.
//!
//! # Invariants
//! - The order is upstream's, since the client gets the first rejection, and later plugins see earlier mutations.
//!
//! Source: k8s.io/kubernetes `pkg/kubeapiserver/options/plugins.go` (`AllOrderedPlugins`).

mod always;
mod always_pull_images;
mod anti_affinity;
mod certificates;
mod claim_resize;
mod default_class;
mod default_toleration_seconds;
mod deny_external_ips;
mod event_rate_limit;
mod extended_resources;
mod image_policy;
mod limit_ranger;
mod namespace_lifecycle;
mod namespaces;
mod node_restriction;
mod node_selector;
mod owner_references;
mod pod_resize;
mod pod_resources;
mod pod_security;
mod priority;
mod resource_quota;
mod runtime_class;
mod service_account;
mod storage_in_use;
mod taint_nodes;
mod toleration_restriction;
mod tolerations;
mod topology_labels;

/// The plugins' configuration types.
pub(super) mod settings {
    pub use super::event_rate_limit::{Limit as EventLimit, Scope as EventScope};
    pub use super::image_policy::ImagePolicy;
    pub use super::pod_security::{
        Level as PodSecurityLevel, PodSecuritySettings, Policy, Target as PodSecurityTarget,
        Version as PodSecurityVersion,
    };
    pub use super::resource_quota::Limited;
    pub use super::toleration_restriction::TolerationSettings;
}

use super::Plugin;
use super::settings::Settings;
use super::{policies, webhooks};

/// A plugin that can be turned on.
pub(super) struct Entry {
    /// The name in flags.
    pub(super) name: &'static str,
    /// Whether it is enabled by default.
    pub(super) is_default: bool,
    pub(super) make: fn(&Settings) -> Box<dyn Plugin>,
}

const fn default_on(name: &'static str, make: fn(&Settings) -> Box<dyn Plugin>) -> Entry {
    Entry { name, is_default: true, make }
}

const fn default_off(name: &'static str, make: fn(&Settings) -> Box<dyn Plugin>) -> Entry {
    Entry { name, is_default: false, make }
}

/// All plugins, in the order in which they run.
pub(super) const ALL: &[Entry] = &[
    default_off("AlwaysAdmit", |_| Box::new(always::Admit)),
    default_off("NamespaceAutoProvision", |_| Box::new(namespaces::AutoProvision)),
    default_on("NamespaceLifecycle", |_| Box::new(namespace_lifecycle::NamespaceLifecycle)),
    default_off("NamespaceExists", |_| Box::new(namespaces::Exists)),
    default_off("LimitPodHardAntiAffinityTopology", |_| Box::new(anti_affinity::AntiAffinity)),
    default_on("LimitRanger", |_| Box::new(limit_ranger::LimitRanger)),
    default_on("ServiceAccount", |_| Box::new(service_account::ServiceAccount)),
    default_off("NodeRestriction", |_| Box::new(node_restriction::NodeRestriction)),
    default_on("TaintNodesByCondition", |_| Box::new(taint_nodes::TaintNodes)),
    default_off("AlwaysPullImages", |_| Box::new(always_pull_images::AlwaysPullImages)),
    default_off("ImagePolicyWebhook", |settings| {
        Box::new(image_policy::ImagePolicyWebhook::new(settings.image_policy.clone().unwrap_or_default()))
    }),
    default_on("PodSecurity", |settings| Box::new(pod_security::PodSecurity(settings.pod_security.clone()))),
    default_off("PodNodeSelector", |settings| {
        Box::new(node_selector::NodeSelector(settings.node_selectors.clone()))
    }),
    default_on("Priority", |_| Box::new(priority::Priority)),
    default_on("DefaultTolerationSeconds", |settings| {
        Box::new(default_toleration_seconds::DefaultTolerationSeconds {
            not_ready: settings.not_ready_seconds,
            unreachable: settings.unreachable_seconds,
        })
    }),
    default_off("PodTolerationRestriction", |settings| {
        Box::new(toleration_restriction::TolerationRestriction(settings.tolerations.clone()))
    }),
    default_off("EventRateLimit", |settings| {
        Box::new(event_rate_limit::EventRateLimit::new(&settings.event_limits))
    }),
    default_off("ExtendedResourceToleration", |_| Box::new(extended_resources::ExtendedResources)),
    default_on("DefaultStorageClass", |_| Box::new(default_class::STORAGE)),
    default_on("StorageObjectInUseProtection", |_| Box::new(storage_in_use::StorageInUse)),
    // PodGroups are behind a disabled feature gate, so this does nothing.
    default_on("PodGroupProtection", |_| Box::new(always::Admit)),
    default_off("OwnerReferencesPermissionEnforcement", |_| Box::new(owner_references::OwnerReferences)),
    default_on("PersistentVolumeClaimResize", |_| Box::new(claim_resize::ClaimResize)),
    default_on("RuntimeClass", |_| Box::new(runtime_class::RuntimeClass)),
    default_on("CertificateApproval", |_| Box::new(certificates::Approval)),
    default_on("CertificateSigning", |_| Box::new(certificates::Signing)),
    default_on("ClusterTrustBundleAttest", |_| Box::new(certificates::Attest)),
    default_on("CertificateSubjectRestriction", |_| Box::new(certificates::SubjectRestriction)),
    default_on("DefaultIngressClass", |_| Box::new(default_class::INGRESS)),
    default_off("DenyServiceExternalIPs", |_| Box::new(deny_external_ips::DenyExternalIps)),
    default_on("PodTopologyLabels", |_| Box::new(topology_labels::TopologyLabels)),
    default_on("NodeDeclaredFeatureValidator", |_| Box::new(pod_resize::DeclaredFeatures)),
    default_on("PodResizeValidator", |_| Box::new(pod_resize::PodResize)),
    // New plugins go above this line: the following must run last.
    default_on("MutatingAdmissionPolicy", |_| Box::<policies::Mutating>::default()),
    default_on("MutatingAdmissionWebhook", |_| Box::<webhooks::Mutating>::default()),
    default_on("ValidatingAdmissionPolicy", |_| Box::<policies::Validating>::default()),
    default_on("ValidatingAdmissionWebhook", |_| Box::<webhooks::Validating>::default()),
    default_on("ResourceQuota", |settings| {
        Box::new(resource_quota::ResourceQuota::new(settings.limited.clone()))
    }),
    default_off("AlwaysDeny", |_| Box::new(always::Deny)),
];
