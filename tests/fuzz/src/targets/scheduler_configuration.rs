//! The scheduler's configuration file.
//!
//! Holds: a file is refused with a remedy, or has distinct profiles that a scheduler starts with.

use std::collections::BTreeSet;

use keelson_scheduler::{Configuration, Core};

use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "scheduler-configuration",
    rule: "a KubeSchedulerConfiguration is refused with a remedy, or has profiles that a scheduler starts with",
    seeds,
    run,
    input_bytes_max: 1024,
    // Aliases expand as in the target `yaml`, and the tree of values comes on top.
    memory_bytes_max: 8 * MEMORY_BYTES_MAX,
};

const CASES: &str = include_str!("../../../fixtures/kubernetes/scheduler-configurations.txt");
const HEAD: &str = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration";

fn seeds() -> Vec<Vec<u8>> {
    let files = CASES.split("\n=== ").skip(1).filter_map(|case| case.split_once('\n'));
    files.map(|(_, file)| file.replace("<HEAD>", HEAD).into_bytes()).collect()
}

fn run(bytes: &[u8]) {
    let configuration = match Configuration::parse(bytes) {
        Ok(configuration) => configuration,
        Err(error) => return assert!(!error.problem.is_empty() && !error.remedy.is_empty(), "{error:?}"),
    };
    let names: BTreeSet<_> = configuration.profiles.iter().map(|profile| &profile.scheduler_name).collect();
    assert!(!names.is_empty() && names.len() == configuration.profiles.len());
    assert!(configuration.pod_initial_backoff <= configuration.pod_max_backoff);
    for profile in &configuration.profiles {
        assert_eq!(profile.filters.iter().collect::<BTreeSet<_>>().len(), profile.filters.len());
        assert!(profile.scores.iter().all(|(_, weight)| *weight > 0));
    }
    drop(Core::configured(&configuration));
}
