//! Reads of single objects for the server's own use.
//!
//! # Invariants
//! - Reads are at the latest revision, so that no server finds a deleted account.

use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::server::Server;
use crate::storage_codec;

/// An object of the core group; none if there is none.
///
/// # Errors
/// An unavailable store, a value that cannot be read.
pub(crate) async fn object(
    server: &Server,
    resource: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Object>, StatusError> {
    let served = server.catalog.find("", "v1", resource);
    let Some((served, stored)) = served.and_then(|served| Some((served, served.stored?))) else {
        return Ok(None);
    };
    // A slash would address a different store key.
    if name.is_empty() || name.contains('/') || namespace.contains('/') {
        return Ok(None);
    }
    let found = server.store.get(&stored.key(namespace, name)).await;
    let found = found.map_err(|error| StatusError::internal(&error.to_string()))?.found;
    found.map(|kept| storage_codec::decode(server.catalog.schema(), &kept, served.kind)).transpose()
}

/// A string field of an object's metadata.
pub(crate) fn metadata<'a>(object: &'a Object, name: &str) -> &'a str {
    object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default()
}
