//! The server's view of the agent.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;

/// The pods and the health of the node.
#[async_trait]
pub trait Node: Send + Sync {
    /// The pods bound to this node as the API's JSON, with the newest status that the agent knows.
    async fn pods(&self) -> Vec<Arc<Value>>;

    /// One of the pods.
    async fn pod(&self, namespace: &str, name: &str) -> Option<Arc<Value>> {
        let is_it = |metadata: &Value| metadata["namespace"] == namespace && metadata["name"] == name;
        self.pods().await.into_iter().find(|pod| is_it(&pod["metadata"]))
    }

    /// An API server has named its address, for a node that may have lost it.
    fn api_server_is_at(&self, _address: SocketAddr) {}

    /// The check `syncloop` of `/healthz`.
    ///
    /// # Errors
    /// The reason why the agent does not work.
    fn health(&self) -> Result<(), String> {
        Ok(())
    }
}
