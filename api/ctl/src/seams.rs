//! Entry points to the text parsers, for the fuzz targets (`tests/fuzz`).

use std::time::Duration;

use keelson_proto::etcdserverpb as pb;

use crate::commands::txn_text;
use crate::failure::Failure;
use crate::go;

/// A comparison of a transaction.
///
/// # Errors
/// What is wrong with the line.
pub fn comparison(line: &str) -> Result<pb::Compare, Failure> {
    txn_text::comparison(line)
}

/// A request of a transaction.
///
/// # Errors
/// What is wrong with the line.
pub fn operation(line: &str) -> Result<pb::RequestOp, Failure> {
    txn_text::operation(line)
}

/// The words of a line.
///
/// # Errors
/// An escape there is not.
pub fn words(line: &str) -> Result<Vec<String>, Failure> {
    txn_text::words(line)
}

/// A quoted text.
pub fn quote(bytes: &[u8]) -> String {
    go::quote(bytes)
}

/// What a quoted text at the beginning says, and what follows it.
pub fn unquote_prefix(text: &str) -> Option<(Vec<u8>, &str)> {
    go::unquote_prefix(text)
}

/// A period.
pub fn parse_duration(text: &str) -> Option<Duration> {
    go::parse_duration(text)
}
