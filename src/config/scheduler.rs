//! The scheduler's configuration file.
//!
//! It is read when a scheduler starts, not with the other settings: commands that only inspect a server do not depend on it.

use std::path::{Path, PathBuf};

use keelson_controlplane::components::ConfigurationFile;

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

/// `--scheduler-config`, if a scheduler runs.
pub(super) fn path(given: &Given, remarks: &mut Vec<String>) -> Option<PathBuf> {
    let read = Reader(given);
    let path = read.path("scheduler-config")?;
    if read.switch("disable-scheduler") {
        remarks.push("--scheduler-config has no effect: --disable-scheduler is set".to_owned());
        return None;
    }
    Some(path)
}

/// Reads a KubeSchedulerConfiguration, and logs its warnings.
///
/// # Errors
/// The file is unreadable or invalid, or asks for something that is not supported.
pub(crate) fn read_file(path: &Path) -> Result<ConfigurationFile, ConfigError> {
    let shown = path.display();
    let bytes = std::fs::read(path).map_err(|error| {
        ConfigError::contradiction(
            format!("cannot read {shown}: {error}"),
            "check the path and the permissions",
        )
    })?;
    let file = ConfigurationFile::parse(&bytes)
        .map_err(|error| ConfigError::contradiction(format!("{shown}: {}", error.fault()), error.remedy))?;
    for warning in &file.warnings {
        tracing::warn!(file = %shown, "{warning}");
    }
    Ok(file)
}
