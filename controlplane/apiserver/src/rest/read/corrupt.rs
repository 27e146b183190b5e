//! The errors of get and list for corrupt stored objects.
//!
//! # Invariants
//! - A list names every corrupt object, so that an operator need not find them one by one. Writes report less, as upstream's do.
//!
//! Source: k8s.io/apiserver `storage/errors.go`, `storage/etcd3/corrupt_obj_deleter.go`, `registry/generic/registry/store.go`.

use crate::StatusError;
use crate::rest::from_store_error;
use crate::status_error::{Qualified, StatusCause, StatusDetails};
use crate::store::{StoreError, UNREADABLE_MAX, Unreadable};

/// The prefix of all keys, which upstream reports only for lists.
const ROOT: &str = "/registry";

pub(in crate::rest) fn get_error(error: &StoreError) -> StatusError {
    match error {
        StoreError::Unreadable(found) if !found.is_empty() => {
            let key = found[0].key.strip_prefix(ROOT).unwrap_or(&found[0].key);
            StatusError::internal(&corrupt_message(key, &found[0]))
        }
        other => from_store_error(other),
    }
}

pub(in crate::rest) fn list_error(error: &StoreError, resource: Qualified<'_>) -> StatusError {
    let found = match error {
        StoreError::Unreadable(found) if !found.is_empty() => found,
        other => return from_store_error(other),
    };
    let cause = |fault: &Unreadable| StatusCause {
        reason: "UnexpectedServerResponse",
        message: corrupt_message(&fault.key, fault),
        field: fault.key.clone(),
    };
    let mut causes: Vec<_> = found.iter().map(cause).collect();
    let mut message =
        format!("failed to read one or more {resource} from the storage: {}", causes[0].message);
    if found.len() > 1 {
        message.push_str(&format!(" (and {} more)", found.len() - 1));
    }
    if found.len() >= UNREADABLE_MAX {
        let message = "too many errors, the list is truncated".to_owned();
        causes.push(StatusCause { reason: "FieldValueTooMany", message, ..StatusCause::default() });
    }
    let details = StatusDetails {
        name: "list".to_owned(),
        group: resource.group.to_owned(),
        kind: resource.name.to_owned(),
        causes,
        ..StatusDetails::default()
    };
    StatusError {
        code: 500,
        reason: "StorageReadError",
        message,
        details: Some(Box::new(details)),
        ..StatusError::default()
    }
}

fn corrupt_message(key: &str, error: &Unreadable) -> String {
    format!(
        "StorageError: corrupt object, Code: 7, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: {error}"
    )
}
