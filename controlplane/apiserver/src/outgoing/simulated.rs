//! The check for simulated nodes before a connection.
//!
//! # Invariants
//! - The server never connects to a simulated node or its pods, since their addresses may belong to unrelated hosts.

use keelson_schema::Object;

use super::WebhookClient;
use crate::StatusError;
use crate::catalog::Kind;
use crate::storage_codec;

const NODE: Kind = Kind { group: "", version: "v1", kind: "Node" };

/// Recognizes a simulated node by its name, and by its object if it still has one.
pub type IsSimulated = fn(&str, Option<&Object>) -> bool;

/// The check of a cluster without simulated nodes.
pub(crate) fn never(_: &str, _: Option<&Object>) -> bool {
    false
}

/// The error for a connection to a simulated node or its pods.
pub(crate) fn reason(node: &str) -> String {
    let node = keelson_schema::go::quoted(node);
    format!("node {node} is simulated: its pods are played, not run, and nothing can connect to them")
}

impl WebhookClient {
    /// Whether the pods of a node can be reached.
    ///
    /// # Errors
    /// The node is simulated, or cannot be read.
    pub(crate) async fn check_node(&self, name: &str) -> Result<(), String> {
        let found = self.store.get(&format!("/registry/minions/{name}")).await;
        let found = found.map_err(|error| error.to_string())?.found;
        let node = found.map(|found| storage_codec::decode(self.schema, &found, NODE)).transpose();
        let node = node.map_err(|refusal: StatusError| refusal.message)?;
        if (self.is_simulated)(name, node.as_ref()) { Err(reason(name)) } else { Ok(()) }
    }
}
