//! The schema's data files, embedded at build time.
//!
//! # Invariants
//! - Every file of `data/types` is listed; a test compares the list with the folder.

macro_rules! types {
    ($($name:literal),* $(,)?) => {
        /// One text per Go package.
        pub(super) const TYPES: &[&str] = &[$(include_str!(concat!("../../data/types/", $name, ".txt"))),*];
        #[cfg(test)]
        const NAMES: &[&str] = &[$($name),*];
    };
}

types!(
    "admission.v1",
    "admission.v1beta1",
    "admissionregistration.v1",
    "admissionregistration.v1alpha1",
    "admissionregistration.v1beta1",
    "apidiscovery.v2",
    "apidiscovery.v2beta1",
    "apiextensions.v1",
    "apiextensions.v1beta1",
    "apiregistration.v1",
    "apiregistration.v1beta1",
    "apiserverinternal.v1alpha1",
    "apps.v1",
    "apps.v1beta1",
    "apps.v1beta2",
    "authentication.v1",
    "authentication.v1alpha1",
    "authentication.v1beta1",
    "authorization.v1",
    "authorization.v1beta1",
    "autoscaling.v1",
    "autoscaling.v2",
    "autoscaling.v2beta1",
    "autoscaling.v2beta2",
    "batch.v1",
    "batch.v1beta1",
    "certificates.v1",
    "certificates.v1alpha1",
    "certificates.v1beta1",
    "coordination.v1",
    "coordination.v1alpha2",
    "coordination.v1beta1",
    "core.v1",
    "custom_metrics.v1beta1",
    "custom_metrics.v1beta2",
    "discovery.v1",
    "discovery.v1beta1",
    "events.v1",
    "events.v1beta1",
    "extensions.v1beta1",
    "external_metrics.v1beta1",
    "flowcontrol.v1",
    "flowcontrol.v1beta1",
    "flowcontrol.v1beta2",
    "flowcontrol.v1beta3",
    "imagepolicy.v1alpha1",
    "intstr",
    "lifecycle.v1alpha1",
    "meta.v1",
    "meta.v1beta1",
    "metrics.v1",
    "metrics.v1alpha1",
    "metrics.v1beta1",
    "networking.v1",
    "networking.v1beta1",
    "node.v1",
    "node.v1alpha1",
    "node.v1beta1",
    "policy.v1",
    "policy.v1beta1",
    "rbac.v1",
    "rbac.v1alpha1",
    "rbac.v1beta1",
    "resource",
    "resource.v1",
    "resource.v1alpha3",
    "resource.v1beta1",
    "resource.v1beta2",
    "runtime",
    "scheduling.v1",
    "scheduling.v1alpha1",
    "scheduling.v1alpha2",
    "scheduling.v1alpha3",
    "scheduling.v1beta1",
    "storage.v1",
    "storage.v1alpha1",
    "storage.v1beta1",
    "storagemigration.v1",
    "storagemigration.v1beta1",
    "version",
);

/// Objects of custom resources: besides their metadata they may hold any JSON. Upstream has no Go struct for them.
pub(super) const UNSTRUCTURED: &str = "package unstructured -
type Unstructured kind open
  metadata - meta.v1.ObjectMeta omitempty optional
";

/// The resources of all groups and versions.
pub(super) const KINDS: &str = include_str!("../../data/kinds.txt");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_in_the_list() {
        let folder = "data/types";
        let mut found: Vec<String> = std::fs::read_dir(folder)
            .expect("list the data")
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.strip_suffix(".txt").map(str::to_owned))
            .collect();
        found.sort();
        assert_eq!(found, NAMES, "src/table/embedded.rs lists the files of data/types");
    }
}
