//! The table of all controllers ([`REGISTRY`]), and their selection by name.
//!
//! # Invariants
//! - Names, aliases, service accounts and defaults are upstream's. `local-path-provisioner` has no counterpart there.
//!
//! Source: k8s.io/kubernetes `cmd/kube-controller-manager` (`names`, `app`), k8s.io/controller-manager `app/helper.go`.

use std::sync::Arc;

use keelson_client::Controller;
use keelson_client::views::{ReplicaSet, ReplicationController};

use crate::Context;
use crate::bootstrap::{BootstrapSigner, TokenCleaner};
use crate::certificates::{CsrApproving, CsrCleaner, CsrSigning};
use crate::clusterrole_aggregation::ClusterRoleAggregation;
use crate::cronjob::CronJobController;
use crate::daemon::DaemonSetController;
use crate::deployment::DeploymentController;
use crate::disruption::Disruption;
use crate::endpoint::EndpointsController;
use crate::endpointslice::EndpointSliceController;
use crate::endpointslicemirroring::EndpointSliceMirroringController;
use crate::garbage_collector::GarbageCollector;
use crate::job::JobController;
use crate::namespace::NamespaceController;
use crate::nodeipam::NodeIpam;
use crate::nodelifecycle::NodeLifecycle;
use crate::per_namespace::{root_ca_certificate_publisher, serviceaccount};
use crate::podautoscaler::HorizontalController;
use crate::podgc::PodGc;
use crate::replicaset::ReplicaSetController;
use crate::resource_quota::ResourceQuotaController;
use crate::service_cidr::ServiceCidrController;
use crate::serviceaccount::{LegacyTokenCleaner, TokensController};
use crate::statefulset::StatefulSetController;
use crate::tainteviction::TaintEviction;
use crate::ttl::Ttl;
use crate::ttl_after_finished::TtlAfterFinished;
use crate::volume::{
    AttachDetach, EphemeralVolume, Expander, LocalPathProvisioner, PersistentVolumeBinder, PvProtection,
    PvcProtection, VacProtection, local_path,
};

/// A controller.
pub struct Registration {
    /// As kube-controller-manager calls it.
    pub name: &'static str,
    /// Its legacy name; empty if it has none.
    pub alias: &'static str,
    /// Whether it runs without being named.
    pub by_default: bool,
    /// Whether it stops while a kube-controller-manager runs, since two instances would undo each other's work. The others
    /// continue, since that one may lack the keys or flags that they need.
    pub(crate) yields_to_upstream: bool,
    /// Whether it depends on discovery, and restarts when that changes.
    pub(crate) is_dynamic: bool,
    /// Its service account; empty if it acts as kube-controller-manager itself.
    pub(crate) account: &'static str,
    pub(crate) new: fn(&Context) -> Arc<dyn Controller>,
}

const fn entry(
    name: &'static str,
    alias: &'static str,
    by_default: bool,
    account: &'static str,
    new: fn(&Context) -> Arc<dyn Controller>,
) -> Registration {
    Registration { name, alias, by_default, yields_to_upstream: false, is_dynamic: false, account, new }
}

const fn dynamic(
    name: &'static str,
    alias: &'static str,
    account: &'static str,
    new: fn(&Context) -> Arc<dyn Controller>,
) -> Registration {
    Registration { is_dynamic: true, ..entry(name, alias, true, account, new) }
}

const fn yielding(
    name: &'static str,
    alias: &'static str,
    account: &'static str,
    new: fn(&Context) -> Arc<dyn Controller>,
) -> Registration {
    Registration { yields_to_upstream: true, ..entry(name, alias, true, account, new) }
}

/// All controllers, by name.
#[rustfmt::skip]
pub const REGISTRY: &[Registration] = &[
    entry("bootstrap-signer-controller", "bootstrapsigner", false, "bootstrap-signer",
        |context| Arc::new(BootstrapSigner::new(context))),
    entry("certificatesigningrequest-approving-controller", "csrapproving", true, "certificate-controller",
        |context| Arc::new(CsrApproving::new(context))),
    entry("certificatesigningrequest-cleaner-controller", "csrcleaner", true, "certificate-controller",
        |context| Arc::new(CsrCleaner::new(context))),
    entry("certificatesigningrequest-signing-controller", "csrsigning", true, "certificate-controller",
        |context| Arc::new(CsrSigning::new(context))),
    entry("clusterrole-aggregation-controller", "clusterrole-aggregation", true, "clusterrole-aggregation-controller",
        |context| Arc::new(ClusterRoleAggregation::new(context))),
    yielding("cronjob-controller", "cronjob", "cronjob-controller",
        |context| Arc::new(CronJobController::new(context))),
    yielding("daemonset-controller", "daemonset", "daemon-set-controller",
        |context| Arc::new(DaemonSetController::new(context))),
    yielding("deployment-controller", "deployment", "deployment-controller",
        |context| Arc::new(DeploymentController::new(context))),
    dynamic("disruption-controller", "disruption", "disruption-controller",
        |context| Arc::new(Disruption::new(context))),
    yielding("endpoints-controller", "endpoint", "endpoint-controller",
        |context| Arc::new(EndpointsController::new(context))),
    yielding("endpointslice-controller", "endpointslice", "endpointslice-controller",
        |context| Arc::new(EndpointSliceController::new(context))),
    yielding("endpointslice-mirroring-controller", "endpointslicemirroring", "endpointslicemirroring-controller",
        |context| Arc::new(EndpointSliceMirroringController::new(context))),
    yielding("ephemeral-volume-controller", "ephemeral-volume", "ephemeral-volume-controller",
        |context| Arc::new(EphemeralVolume::new(context))),
    dynamic("garbage-collector-controller", "garbagecollector", "generic-garbage-collector",
        |context| Arc::new(GarbageCollector::new(context))),
    yielding("horizontal-pod-autoscaler-controller", "horizontalpodautoscaling", "horizontal-pod-autoscaler",
        |context| Arc::new(HorizontalController::new(context))),
    yielding("job-controller", "job", "job-controller",
        |context| Arc::new(JobController::new(context))),
    entry("legacy-serviceaccount-token-cleaner-controller", "legacy-service-account-token-cleaner", true,
        "legacy-service-account-token-cleaner", |context| Arc::new(LegacyTokenCleaner::new(context))),
    entry(local_path::NAME, "", true, local_path::NAME,
        |context| Arc::new(LocalPathProvisioner::new(context))),
    dynamic("namespace-controller", "namespace", "namespace-controller",
        |context| Arc::new(NamespaceController::new(context))),
    yielding("node-ipam-controller", "nodeipam", "node-controller",
        |context| Arc::new(NodeIpam::new(context))),
    yielding("node-lifecycle-controller", "nodelifecycle", "node-controller",
        |context| Arc::new(NodeLifecycle::new(context))),
    yielding("persistentvolume-attach-detach-controller", "attachdetach", "attachdetach-controller",
        |context| Arc::new(AttachDetach::new(context))),
    yielding("persistentvolume-binder-controller", "persistentvolume-binder", "persistent-volume-binder",
        |context| Arc::new(PersistentVolumeBinder::new(context))),
    yielding("persistentvolume-expander-controller", "persistentvolume-expander", "expand-controller",
        |context| Arc::new(Expander::new(context))),
    entry("persistentvolume-protection-controller", "pv-protection", true, "pv-protection-controller",
        |context| Arc::new(PvProtection::new(context))),
    entry("persistentvolumeclaim-protection-controller", "pvc-protection", true, "pvc-protection-controller",
        |context| Arc::new(PvcProtection::new(context))),
    entry("pod-garbage-collector-controller", "podgc", true, "pod-garbage-collector",
        |context| Arc::new(PodGc::new(context))),
    yielding("replicaset-controller", "replicaset", "replicaset-controller",
        |context| Arc::new(ReplicaSetController::<ReplicaSet>::new(context))),
    yielding("replicationcontroller-controller", "replicationcontroller", "replication-controller",
        |context| Arc::new(ReplicaSetController::<ReplicationController>::new(context))),
    dynamic("resourcequota-controller", "resourcequota", "resourcequota-controller",
        |context| Arc::new(ResourceQuotaController::new(context))),
    entry("root-ca-certificate-publisher-controller", "root-ca-cert-publisher", true, "root-ca-cert-publisher",
        |context| Arc::new(root_ca_certificate_publisher(context))),
    entry("service-cidr-controller", "", true, "service-cidrs-controller",
        |context| Arc::new(ServiceCidrController::new(context))),
    entry("serviceaccount-controller", "serviceaccount", true, "service-account-controller",
        |context| Arc::new(serviceaccount(context))),
    entry("serviceaccount-token-controller", "serviceaccount-token", true, "",
        |context| Arc::new(TokensController::new(context))),
    yielding("statefulset-controller", "statefulset", "statefulset-controller",
        |context| Arc::new(StatefulSetController::new(context))),
    yielding("taint-eviction-controller", "", "node-controller",
        |context| Arc::new(TaintEviction::new(context))),
    entry("token-cleaner-controller", "tokencleaner", false, "token-cleaner",
        |context| Arc::new(TokenCleaner::new(context))),
    yielding("ttl-controller", "ttl", "ttl-controller",
        |context| Arc::new(Ttl::new(context))),
    entry("ttl-after-finished-controller", "ttl-after-finished", true, "ttl-after-finished-controller",
        |context| Arc::new(TtlAfterFinished::new(context))),
    entry("volumeattributesclass-protection-controller", "", true, "volumeattributesclass-protection-controller",
        |context| Arc::new(VacProtection::new(context))),
];

impl Registration {
    /// Whether a word names it.
    fn is(&self, word: &str) -> bool {
        word == self.name || (word == self.alias && !word.is_empty())
    }

    /// Evaluates `--controllers`: `*` for the default set, `name` to enable, `-name` to disable. The first match wins.
    pub(crate) fn is_enabled(&self, flags: &[String]) -> bool {
        let chosen = flags.iter().find_map(|word| match word.strip_prefix('-') {
            Some(word) if self.is(word) => Some(false),
            None if self.is(word) => Some(true),
            _ => None,
        });
        chosen.unwrap_or_else(|| self.by_default && flags.iter().any(|word| word == "*"))
    }
}

/// The names of all controllers.
pub fn names() -> impl Iterator<Item = &'static str> {
    REGISTRY.iter().map(|known| known.name)
}

/// Whether a controller has this name, or had it.
pub fn is_known(name: &str) -> bool {
    REGISTRY.iter().any(|known| known.is(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_match_wins_and_some_are_disabled_by_default() {
        let runs = |flags: &[&str], name: &str| {
            let flags: Vec<String> = flags.iter().map(|word| (*word).to_owned()).collect();
            REGISTRY.iter().find(|known| known.is(name)).unwrap().is_enabled(&flags)
        };
        let (namespaces, signer) = ("namespace-controller", "bootstrap-signer-controller");
        assert!(runs(&["*"], namespaces) && !runs(&["*"], signer));
        assert!(runs(&["*", "bootstrapsigner"], signer));
        assert!(
            !runs(&["*", "-namespace"], namespaces)
                && !runs(&["-namespace-controller", "namespace"], namespaces)
        );
        assert!(!runs(&[], namespaces) && !runs(&["disruption"], namespaces));
        assert!(is_known("csrsigning") && !is_known("") && !is_known("x"));
    }
}
