//! Pod validation options: an update may keep violations that predate a rule.
//!
//! # Invariants
//! - No check is relaxed on create.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/util.go` (`GetValidationOptionsFromPodSpecAndMeta`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::selectors;
use super::{annotations, each_container, resources, scheduling, security};
use crate::quota::Quantity;

/// Each flag relaxes a check that the old pod fails.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PodOptions {
    pub(crate) selector_values: bool,
    pub(crate) node_values: bool,
    pub(crate) spread_selectors: bool,
    pub(crate) spread_keys: bool,
    pub(crate) token_paths: bool,
    pub(crate) sysctls: bool,
    pub(crate) huge_pages: bool,
    pub(crate) image_references: bool,
    pub(crate) cap_sys_admin: bool,
    pub(crate) init_container_resize_restart: bool,
    pub(crate) volume_devices: bool,
    pub(crate) host_network: bool,
    pub(crate) toleration_comparisons: bool,
    pub(crate) deletion_cost: bool,
}

impl PodOptions {
    /// Derives the options from the old pod or template.
    pub(crate) fn from_old(metadata: &FieldRef, spec: &FieldRef) -> PodOptions {
        let found = |rule: &dyn Fn(&mut ErrorList)| {
            let mut errors = ErrorList::default();
            rule(&mut errors);
            errors.len() > 0
        };
        let affinity = spec.get("affinity");
        let constraints = spec.get("topologySpreadConstraints");
        let user_namespace = spec.get("hostUsers").flag_if_set() == Some(false);
        let node = affinity.get("nodeAffinity");
        let required = node.get("requiredDuringSchedulingIgnoredDuringExecution");
        let mut options = PodOptions {
            selector_values: found(&|out| scheduling::term_selectors(out, &affinity)),
            node_values: selectors::has_invalid_values(&required.get("nodeSelectorTerms")),
            spread_selectors: found(&|out| {
                let selectors = constraints.items().map(|constraint| constraint.get("labelSelector").value);
                for selector in selectors {
                    selectors::label_selector(out, &constraints.named("", selector), false);
                }
            }),
            spread_keys: found(&|out| {
                constraints.items().for_each(|constraint| scheduling::label_keys(out, &constraint));
            }),
            token_paths: found(&|out| token_paths(out, spec)),
            sysctls: found(&|out| security::host_sysctls(out, spec)),
            image_references: spec.get("volumes").items().any(|volume| {
                volume.get("image").is_set() && volume.get("image").get("reference").is_empty()
            }),
            host_network: user_namespace && spec.get("hostNetwork").flag(),
            toleration_comparisons: spec
                .get("tolerations")
                .items()
                .any(|toleration| matches!(toleration.get("operator").str(), "Lt" | "Gt")),
            deletion_cost: !annotations::is_deletion_cost(metadata),
            ..PodOptions::default()
        };
        each_container(spec, |container| {
            options.volume_devices |= user_namespace && !container.get("volumeDevices").is_empty();
            options.cap_sys_admin |= has_sys_admin_without_escalation(&container.get("securityContext"));
            let all = container.get("resources");
            for list in [all.get("limits"), all.get("requests")] {
                options.huge_pages |= list.entries().any(|(name, amount)| {
                    !resources::is_huge_page_multiple(name, Quantity::of(amount.value))
                });
            }
        });
        options.init_container_resize_restart = spec.get("initContainers").items().any(|container| {
            let mut policies =
                container.get("resizePolicy").list().iter().filter_map(|policy| policy.as_object());
            container.get("restartPolicy").str() != "Always"
                && policies.any(|policy| policy.str("restartPolicy") == Some("RestartContainer"))
        });
        options
    }
}

fn has_sys_admin_without_escalation(security: &FieldRef) -> bool {
    security.is_set()
        && !security.get("allowPrivilegeEscalation").flag()
        && security.get("capabilities").get("add").strings().any(|name| name == "CAP_SYS_ADMIN")
}

fn token_paths(out: &mut ErrorList, spec: &FieldRef) {
    for volume in spec.get("volumes").items() {
        for source in volume.get("projected").get("sources").items() {
            out.local_non_reserved_path(&source.get("serviceAccountToken").get("path"));
        }
    }
}
