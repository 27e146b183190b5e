//! The record of the keys that may act as a node, which joining writes and authentication reads.
//!
//! It is a ConfigMap in `kube-system`, with an entry for each key under the hexadecimal SHA-256 of its SubjectPublicKeyInfo. A list
//! of revoked serial numbers would not do: nobody knows all the certificates that a node has had signed.

use aws_lc_rs::digest::{SHA256, digest};
pub use keelson_schema::names::{KEY_EXTRA, NODE_USER_PREFIX as USER_PREFIX};

/// The namespace of the records.
pub const NAMESPACE: &str = "kube-system";
/// The beginning of a record's name.
pub const NAME_PREFIX: &str = "keelson-node-keys-";
/// The entry that is `true` once a machine has lost the name. From then on only the listed keys authenticate.
pub const ENFORCED: &str = "enforced";
/// The beginning of the message for a key that is refused.
pub const REVOKED: &str = "the node's certificate is revoked";

/// The name of a node's record. The node's own may be too long for a prefix.
pub fn name(node: &str) -> String {
    let hash = digest(&SHA256, node.as_bytes());
    let number = hash.as_ref()[..16].iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
    format!("{NAME_PREFIX}{number:032x}")
}
