//! A watch whose objects are decoded, for work that waits for a state.
//!
//! # Invariants
//! - A state that is not reached in time is an error.

use std::time::Duration;

use bytes::BytesMut;
use serde_json::Value;

use super::client::{self, Answer, JSON, Prepared};
use crate::client::{CallError, Connection};

/// Nodes are there after a second or two, and the pods or definitions of the largest rows after a minute or two.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The objects at a path, as they are and as they change.
pub(super) struct Watch {
    path: &'static str,
    answer: Answer,
    unread: BytesMut,
}

impl Watch {
    /// Begins after a resource version; if that is empty, with the objects that exist.
    pub(super) async fn open(
        connection: &mut Connection,
        path: &'static str,
        version: &str,
    ) -> Result<Watch, CallError> {
        let seconds = TIMEOUT.as_secs();
        let request = Prepared::get(
            connection,
            &format!("{path}?watch=true&timeoutSeconds={seconds}&resourceVersion={version}"),
            JSON,
        );
        Ok(Watch { path, answer: client::open(connection, &request).await?, unread: BytesMut::new() })
    }

    /// The next object that is told of.
    pub(super) async fn next(&mut self) -> Result<Value, CallError> {
        let failed = |reason: String| CallError::Answer { path: self.path, reason };
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line = self.unread.split_to(end + 1);
                let mut event: Value =
                    serde_json::from_slice(&line).map_err(|error| failed(error.to_string()))?;
                return Ok(event["object"].take());
            }
            let piece = self.answer.piece().await?;
            let waited = || failed(format!("it was not so within {} s", TIMEOUT.as_secs()));
            self.unread.extend_from_slice(&piece.ok_or_else(waited)?);
        }
    }
}

/// Whether a condition of an object is true.
pub(super) fn has_condition(object: &Value, name: &str) -> bool {
    let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|known| known["type"] == name && known["status"] == "True")
}
