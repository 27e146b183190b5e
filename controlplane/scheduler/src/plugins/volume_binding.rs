//! VolumeBinding: rejects nodes from which a bound volume cannot be reached.
//!
//! Only claims with a volume are here. A pod with another waits (`volumes.rs`).

use keelson_client::views::Node;

use super::node_affinity::NodeSelectorTerms;

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) didn't match PersistentVolume's node affinity";

/// Whether all volumes can be reached from a node.
pub(crate) fn fits(volumes: &[NodeSelectorTerms], node: &Node) -> bool {
    volumes.iter().all(|terms| terms.matches(node))
}
