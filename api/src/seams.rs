//! Entry points to private parts of this crate, for the fuzz targets (`tests/fuzz`). Each only forwards its arguments.
//!
//! # Invariants
//! - No product code goes through here, so what is fuzzed is what runs.

use bytes::Bytes;

use crate::auth::Jwt;
use crate::lease::peer_bodies;

/// The JSON gateway's messages.
pub mod gateway {
    pub use crate::gateway::schema::{Pieces, first_message, schema, to_json};
}

/// Reads the bodies members send each other about leases and histories, and writes what was understood again.
///
/// # Panics
/// Where the two differ.
pub fn lease_bodies(body: &Bytes) {
    peer_bodies(body);
    crate::divergence::peer_bodies(body);
}

/// A token of this key.
pub fn sign(jwt: &Jwt, user: &str, auth_revision: u64, now_unix_s: u64) -> Option<String> {
    jwt.sign(user, auth_revision, now_unix_s)
}

/// A signature of this key over anything.
pub fn signature(jwt: &Jwt, message: &[u8]) -> Option<Vec<u8>> {
    jwt.signature(message)
}

/// User and auth revision of a token.
pub fn verify(jwt: &Jwt, token: &str, now_unix_s: u64) -> Option<(String, u64)> {
    jwt.verify(token, now_unix_s)
}
