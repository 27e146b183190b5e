//! The settings of encryption at rest, audit, and limits on requests in flight.
//!
//! Source: kube-apiserver 1.37, `options/encryptionconfig`.

use std::path::PathBuf;

use super::auditing::{self, Auditing};
use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protection {
    pub encryption: Option<Encryption>,
    pub audit: Option<Auditing>,
    pub requests: InflightLimits,
}

/// `--encryption-provider-config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encryption {
    /// An EncryptionConfiguration.
    pub file: PathBuf,
    /// Whether the file is reloaded when it changes.
    pub reload: bool,
}

/// Limits on requests in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InflightLimits {
    /// `--max-requests-inflight`.
    pub reads_max: usize,
    /// `--max-mutating-requests-inflight`.
    pub writes_max: usize,
    /// `--enable-priority-and-fairness`.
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

fn requests(given: &Given) -> Result<InflightLimits, ConfigError> {
    let read = Reader(given);
    let count = |name| usize::try_from(read.unsigned(name)).unwrap_or(usize::MAX);
    let (reads_max, writes_max) = (count("max-requests-inflight"), count("max-mutating-requests-inflight"));
    let fair = read.switch("enable-priority-and-fairness");
    if fair && reads_max == 0 && writes_max == 0 {
        return Err(ConfigError::contradiction(
            "--max-requests-inflight and --max-mutating-requests-inflight are 0; with priority and fairness they must add up to \
             something positive",
            "raise one of them, or give --enable-priority-and-fairness=false for no limit",
        ));
    }
    Ok(InflightLimits { reads_max, writes_max, fair })
}
