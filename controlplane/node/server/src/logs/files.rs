//! The names of a log's rotated files.
//!
//! # Invariants
//! - Stamps sort in the order of rotation.

use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use keelson_client::Timestamp;

/// The suffix of a compressed file.
pub(super) const COMPRESSED: &str = ".gz";
/// The suffix of a file that is being compressed.
pub(super) const TEMPORARY: &str = ".tmp";

/// The files whose names are that of `log`, a dot and a suffix; each with that suffix.
pub(super) fn siblings(log: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let (Some(directory), Some(name)) = (log.parent(), log.file_name()) else { return Ok(Vec::new()) };
    let prefix = format!("{}.", name.display());
    let mut found = Vec::new();
    for entry in unless_absent(fs::read_dir(directory))?.into_iter().flatten() {
        let entry = entry?;
        if let Some(suffix) = entry.file_name().to_str().and_then(|name| name.strip_prefix(&prefix)) {
            found.push((suffix.to_owned(), entry.path()));
        }
    }
    Ok(found)
}

/// The stamps of the rotated files, oldest first.
pub(super) fn stamps(log: &Path) -> io::Result<Vec<String>> {
    let stamp = |(suffix, _): (String, PathBuf)| suffix.trim_end_matches(COMPRESSED).to_owned();
    let mut stamps: Vec<_> =
        siblings(log)?.into_iter().map(stamp).filter(|stamp| time_of(stamp).is_some()).collect();
    stamps.sort();
    stamps.dedup();
    Ok(stamps)
}

/// The path of the file rotated at `stamp`, with a further suffix or an empty one.
pub(super) fn rotated(log: &Path, stamp: &str, suffix: &str) -> PathBuf {
    let mut path = OsString::from(log);
    path.push(format!(".{stamp}{suffix}"));
    path.into()
}

/// A time as `20260102-030405`.
pub(super) fn stamp_of(time: Timestamp) -> String {
    time.to_string().replace(['-', ':', 'Z'], "").replace('T', "-")
}

/// The time in a stamp.
pub(super) fn time_of(stamp: &str) -> Option<Timestamp> {
    let (day, time) =
        stamp.split_once('-').filter(|(day, time)| stamp.is_ascii() && (day.len(), time.len()) == (8, 6))?;
    Timestamp::parse(&format!(
        "{}-{}-{}T{}:{}:{}Z",
        &day[..4],
        &day[4..6],
        &day[6..],
        &time[..2],
        &time[2..4],
        &time[4..]
    ))
}

/// Removes a file, if it exists.
pub(super) fn remove(file: &Path) -> io::Result<()> {
    unless_absent(fs::remove_file(file)).map(drop)
}

/// None in place of the error for a missing file.
pub(super) fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
