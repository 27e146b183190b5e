//! Pod validation options: an update may keep violations that predate a rule.
//!
//! # Invariants
//! - No check is relaxed on create.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/util.go` (`GetValidationOptionsFromPodSpecAndMeta`).

use super::super::amount::Amount;
use super::super::faults::Faults;
use super::super::place::Place;
use super::super::selectors;
use super::{annotations, each_container, resources, scheduling, security};

/// Each flag relaxes a check that the old pod fails.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spared {
    pub(crate) selector_values: bool,
    pub(crate) node_values: bool,
    pub(crate) spread_selectors: bool,
    pub(crate) spread_keys: bool,
    pub(crate) token_paths: bool,
    pub(crate) sysctls: bool,
    pub(crate) huge_pages: bool,
    pub(crate) image_references: bool,
    pub(crate) administrators: bool,
    pub(crate) restarting_initials: bool,
    pub(crate) devices: bool,
    pub(crate) host_network: bool,
    pub(crate) comparisons: bool,
    pub(crate) deletion_cost: bool,
}

impl Spared {
    /// Derives the options from the old pod or template.
    pub(crate) fn by(metadata: &Place, spec: &Place) -> Spared {
        let found = |rule: &dyn Fn(&mut Faults)| {
            let mut faults = Faults::default();
            rule(&mut faults);
            faults.len() > 0
        };
        let affinity = spec.get("affinity");
        let constraints = spec.get("topologySpreadConstraints");
        let user_namespace = spec.get("hostUsers").flag_if_set() == Some(false);
        let node = affinity.get("nodeAffinity");
        let required = node.get("requiredDuringSchedulingIgnoredDuringExecution");
        let mut spared = Spared {
            selector_values: found(&|out| scheduling::term_selectors(out, &affinity)),
            node_values: selectors::has_odd_values(&required.get("nodeSelectorTerms")),
            spread_selectors: found(&|out| {
                let selectors = constraints.items().map(|constraint| constraint.get("labelSelector").value);
                for selector in selectors {
                    selectors::by_labels(out, &constraints.named("", selector), false);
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
            comparisons: spec
                .get("tolerations")
                .items()
                .any(|toleration| matches!(toleration.get("operator").text(), "Lt" | "Gt")),
            deletion_cost: !annotations::is_deletion_cost(metadata),
            ..Spared::default()
        };
        each_container(spec, |container| {
            spared.devices |= user_namespace && !container.get("volumeDevices").is_empty();
            spared.administrators |= is_limited_administrator(&container.get("securityContext"));
            let all = container.get("resources");
            for list in [all.get("limits"), all.get("requests")] {
                spared.huge_pages |= list
                    .entries()
                    .any(|(name, amount)| !resources::fits_pages(name, Amount::of(amount.value)));
            }
        });
        spared.restarting_initials = spec.get("initContainers").items().any(|container| {
            let mut policies =
                container.get("resizePolicy").list().iter().filter_map(|policy| policy.as_object());
            container.get("restartPolicy").text() != "Always"
                && policies.any(|policy| policy.str("restartPolicy") == Some("RestartContainer"))
        });
        spared
    }
}

fn is_limited_administrator(security: &Place) -> bool {
    security.is_set()
        && !security.get("allowPrivilegeEscalation").flag()
        && security.get("capabilities").get("add").texts().any(|name| name == "CAP_SYS_ADMIN")
}

fn token_paths(out: &mut Faults, spec: &Place) {
    for volume in spec.get("volumes").items() {
        for source in volume.get("projected").get("sources").items() {
            out.free_local_path(&source.get("serviceAccountToken").get("path"));
        }
    }
}
