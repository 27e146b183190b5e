//! What protects a cluster: its Secrets at rest, the record of who asked for what, and how much is asked at once.
//!
//! Source: kube-apiserver 1.37, `options/encryptionconfig`.

use std::path::PathBuf;

use super::auditing::{self, Auditing};
use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protection {
    /// What is sealed in the store, if that was said.
    pub encryption: Option<Encryption>,
    /// What is written down of requests, if anything is.
    pub audit: Option<Auditing>,
    /// How much is asked at once.
    pub requests: Requests,
}

/// Who seals what, as a file says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encryption {
    /// An EncryptionConfiguration.
    pub file: PathBuf,
    /// Whether its changes are followed.
    pub reload: bool,
}

/// How many requests are answered at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Requests {
    /// Those that change nothing.
    pub reads_max: usize,
    /// The others.
    pub writes_max: usize,
    /// Whether they have priorities, and wait their turn.
    pub fair: bool,
}

/// Reads the settings.
pub(super) fn read(given: &Given) -> Result<Protection, ConfigError> {
    Ok(Protection {
        encryption: encryption(given)?,
        audit: auditing::read(given)?,
        requests: requests(given)?,
    })
}

fn encryption(given: &Given) -> Result<Option<Encryption>, ConfigError> {
    let read = Reader(given);
    let reload = read.switch("encryption-provider-config-automatic-reload");
    match read.path("encryption-provider-config") {
        None if reload => Err(ConfigError::contradiction(
            "--encryption-provider-config-automatic-reload is set and --encryption-provider-config is not",
            "give --encryption-provider-config",
        )),
        file => Ok(file.map(|file| Encryption { file, reload })),
    }
}

fn requests(given: &Given) -> Result<Requests, ConfigError> {
    let read = Reader(given);
    let count = |name| usize::try_from(read.unsigned(name)).unwrap_or(usize::MAX);
    let (reads_max, writes_max) = (count("max-requests-inflight"), count("max-mutating-requests-inflight"));
    if reads_max == 0 && writes_max == 0 {
        return Err(ConfigError::contradiction(
            "--max-requests-inflight and --max-mutating-requests-inflight are 0, so nothing would be answered",
            "give one of them",
        ));
    }
    Ok(Requests { reads_max, writes_max, fair: read.switch("enable-priority-and-fairness") })
}
