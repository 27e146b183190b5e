//! What outsiders, damaged disks and other members may hand us, tried with inputs that coverage guides.
//!
//! # Invariants
//! - A target says what must hold beyond "it does not panic".
//! - It is a function of the input alone (no clock, no randomness), so an input that failed fails again.
//! - Its seeds are made by the product's own code, not kept as files.
//!
//! Source: etcd's fuzzing audit of 2022 for what is worth a target; libFuzzer for the engine.

pub mod input;
pub mod scratch;
pub mod targets;

use std::path::PathBuf;

/// One thing that is fuzzed.
#[derive(Clone, Copy)]
pub struct Target {
    /// As given on the command line.
    pub name: &'static str,
    /// What must hold for every input.
    pub rule: &'static str,
    /// Inputs to begin with.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Tries one input; panics where the rule does not hold.
    pub run: fn(&[u8]),
    /// Longer inputs find nothing more.
    pub input_bytes_max: usize,
    /// No input may make the code hold more memory than this at any moment.
    pub memory_bytes_max: u64,
}

/// Memory that is plenty for what an input of some kilobytes describes.
pub(crate) const MEMORY_BYTES_MAX: u64 = 64 << 20;

/// All targets, in the order in which they run.
pub static TARGETS: &[Target] = &[
    targets::wal_damage::TARGET,
    targets::wal_records::TARGET,
    targets::peer_messages::TARGET,
    targets::log_commands::TARGET,
    targets::member_snapshot::TARGET,
    targets::database_import::TARGET,
    targets::etcd_log::TARGET,
    targets::transactions::TARGET,
    targets::auth_rules::TARGET,
    targets::requests::TARGET,
    targets::gateway_json::TARGET,
    targets::header_blocks::TARGET,
    targets::http2_frames::TARGET,
    targets::certificates::TARGET,
    targets::handshakes::TARGET,
    targets::tokens::TARGET,
    targets::join_tokens::TARGET,
    targets::settings::TARGET,
    targets::yaml::TARGET,
    targets::proxy_settings::TARGET,
    targets::ctl_lines::TARGET,
    targets::redaction::TARGET,
    targets::patterns::TARGET,
    targets::scheduler_configuration::TARGET,
    targets::pod_events::TARGET,
    targets::post_responses::TARGET,
    targets::schedules::TARGET,
    targets::resource_metrics::TARGET,
    targets::container_logs::TARGET,
];

/// The folder of inputs that once failed. Cargo names the package's folder to its tests; the program itself is run at the root of
/// the clone. Not as it was when this was compiled: clones share their build folder.
fn regressions() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| "tests/fuzz".into(), PathBuf::from)
        .join("regressions")
}

/// The target of this name.
pub fn find(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}

impl Target {
    /// Tries one input and looks at the memory it took.
    ///
    /// # Panics
    /// Where the target's rule does not hold.
    pub fn check(&self, input: &[u8]) {
        let used = allocation_counter::measure(|| (self.run)(input));
        assert!(
            used.bytes_max <= self.memory_bytes_max,
            "{}: {} bytes of input made {} bytes of memory",
            self.name,
            input.len(),
            used.bytes_max
        );
    }

    /// The inputs that once failed.
    pub fn regressions(&self) -> Vec<PathBuf> {
        let folder = regressions().join(self.name);
        let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
        let mut found: Vec<_> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        found.sort();
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_takes_its_seeds() {
        for target in TARGETS {
            let seeds = (target.seeds)();
            assert!(!seeds.is_empty(), "{} has nothing to begin with", target.name);
            for seed in seeds {
                assert!(seed.len() <= target.input_bytes_max, "{}: a seed of {}", target.name, seed.len());
                target.check(&seed);
            }
            target.check(&[]);
        }
    }

    #[test]
    fn what_once_failed_holds() {
        for target in TARGETS {
            for path in target.regressions() {
                eprintln!("{}", path.display());
                target.check(&std::fs::read(&path).expect("a regression can be read"));
            }
        }
    }

    #[test]
    fn every_regression_belongs_to_a_target() {
        let folder = regressions();
        for entry in std::fs::read_dir(folder).expect("the folder of regressions") {
            let name = entry.expect("an entry").file_name();
            let name = name.to_str().expect("a name in ASCII");
            assert!(name == "README.md" || find(name).is_some(), "regressions/{name} belongs to no target");
        }
    }

    #[test]
    fn targets_have_names_of_their_own_and_stand_in_the_document() {
        let document = include_str!("../README.md");
        for (at, target) in TARGETS.iter().enumerate() {
            assert!(
                TARGETS[..at].iter().all(|other| other.name != target.name),
                "{} is there twice",
                target.name
            );
            assert!(document.contains(&format!("| `{}` |", target.name)), "README.md lacks {}", target.name);
        }
    }
}
