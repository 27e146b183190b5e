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
mod event_rate_limit;
mod extended_resources;
mod external_addresses;
mod image_policy;
mod limit_ranger;
mod namespace_lifecycle;
mod namespaces;
mod node_restriction;
mod node_selector;
mod owner_references;
mod pod_security;
mod priority;
mod resizes;
mod resource_quota;
mod runtime_class;
mod service_account;
mod storage_in_use;
mod sums;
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
    pub(super) is_usual: bool,
    pub(super) make: fn(&Settings) -> Box<dyn Plugin>,
}

const fn usual(name: &'static str, make: fn(&Settings) -> Box<dyn Plugin>) -> Entry {
    Entry { name, is_usual: true, make }
}

const fn extra(name: &'static str, make: fn(&Settings) -> Box<dyn Plugin>) -> Entry {
    Entry { name, is_usual: false, make }
}

/// All plugins, in the order in which they run.
pub(super) const ALL: &[Entry] = &[
    extra("AlwaysAdmit", |_| Box::new(always::Admit)),
    extra("NamespaceAutoProvision", |_| Box::new(namespaces::AutoProvision)),
    usual("NamespaceLifecycle", |_| Box::new(namespace_lifecycle::NamespaceLifecycle)),
    extra("NamespaceExists", |_| Box::new(namespaces::Exists)),
    extra("LimitPodHardAntiAffinityTopology", |_| Box::new(anti_affinity::AntiAffinity)),
    usual("LimitRanger", |_| Box::new(limit_ranger::LimitRanger)),
    usual("ServiceAccount", |_| Box::new(service_account::ServiceAccount)),
    extra("NodeRestriction", |_| Box::new(node_restriction::NodeRestriction)),
    usual("TaintNodesByCondition", |_| Box::new(taint_nodes::TaintNodes)),
    extra("AlwaysPullImages", |_| Box::new(always_pull_images::AlwaysPullImages)),
    extra("ImagePolicyWebhook", |settings| {
        Box::new(image_policy::ImagePolicyWebhook::new(settings.image_policy.clone().unwrap_or_default()))
    }),
    usual("PodSecurity", |settings| Box::new(pod_security::PodSecurity(settings.pod_security.clone()))),
    extra("PodNodeSelector", |settings| {
        Box::new(node_selector::NodeSelector(settings.node_selectors.clone()))
    }),
    usual("Priority", |_| Box::new(priority::Priority)),
    usual("DefaultTolerationSeconds", |settings| {
        Box::new(default_toleration_seconds::DefaultTolerationSeconds {
            not_ready: settings.not_ready_seconds,
            unreachable: settings.unreachable_seconds,
        })
    }),
    extra("PodTolerationRestriction", |settings| {
        Box::new(toleration_restriction::TolerationRestriction(settings.tolerations.clone()))
    }),
    extra("EventRateLimit", |settings| {
        Box::new(event_rate_limit::EventRateLimit::new(&settings.event_limits))
    }),
    extra("ExtendedResourceToleration", |_| Box::new(extended_resources::ExtendedResources)),
    usual("DefaultStorageClass", |_| Box::new(default_class::STORAGE)),
    usual("StorageObjectInUseProtection", |_| Box::new(storage_in_use::StorageInUse)),
    // PodGroups are behind a disabled feature gate, so this does nothing.
    usual("PodGroupProtection", |_| Box::new(always::Admit)),
    extra("OwnerReferencesPermissionEnforcement", |_| Box::new(owner_references::OwnerReferences)),
    usual("PersistentVolumeClaimResize", |_| Box::new(claim_resize::ClaimResize)),
    usual("RuntimeClass", |_| Box::new(runtime_class::RuntimeClass)),
    usual("CertificateApproval", |_| Box::new(certificates::Approval)),
    usual("CertificateSigning", |_| Box::new(certificates::Signing)),
    usual("ClusterTrustBundleAttest", |_| Box::new(certificates::Attest)),
    usual("CertificateSubjectRestriction", |_| Box::new(certificates::SubjectRestriction)),
    usual("DefaultIngressClass", |_| Box::new(default_class::INGRESS)),
    extra("DenyServiceExternalIPs", |_| Box::new(external_addresses::DenyExternalAddresses)),
    usual("PodTopologyLabels", |_| Box::new(topology_labels::TopologyLabels)),
    usual("NodeDeclaredFeatureValidator", |_| Box::new(resizes::DeclaredFeatures)),
    usual("PodResizeValidator", |_| Box::new(resizes::PodResize)),
    // New plugins go above this line: the following must run last.
    usual("MutatingAdmissionPolicy", |_| Box::<policies::Mutating>::default()),
    usual("MutatingAdmissionWebhook", |_| Box::<webhooks::Mutating>::default()),
    usual("ValidatingAdmissionPolicy", |_| Box::<policies::Validating>::default()),
    usual("ValidatingAdmissionWebhook", |_| Box::<webhooks::Validating>::default()),
    usual("ResourceQuota", |settings| Box::new(resource_quota::ResourceQuota::new(settings.limited.clone()))),
    extra("AlwaysDeny", |_| Box::new(always::Deny)),
];
