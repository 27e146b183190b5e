//! Objects by their names, read for the server's own use.
//!
//! # Invariants
//! - What is read is the newest there is, since an account that was deleted must not be found anywhere.

use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::kept;
use crate::server::Server;

/// An object of the core group; none if there is none.
///
/// # Errors
/// A store that does not answer, a value that cannot be read.
pub(crate) async fn object(
    server: &Server,
    resource: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Object>, Refusal> {
    let served = server.catalog.find("", "v1", resource);
    let Some((served, stored)) = served.and_then(|served| Some((served, served.stored?))) else {
        return Ok(None);
    };
    // A name with a slash would be a place of its own.
    if name.is_empty() || name.contains('/') || namespace.contains('/') {
        return Ok(None);
    }
    let found = server.store.get(&stored.key(namespace, name)).await;
    let found = found.map_err(|error| Refusal::internal(&error.to_string()))?.found;
    found.map(|kept| kept::open(server.catalog.schema(), &kept, served.kind)).transpose()
}

/// A text of an object's metadata.
pub(crate) fn metadata<'a>(object: &'a Object, name: &str) -> &'a str {
    object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default()
}
