//! The refusal of the certificates of removed nodes, by the records of [`keelson_kinds::node_keys`].
//!
//! # Invariants
//! - Each request reads the newest record, so a removed node cannot register or renew once more.
//! - A connection that was let in with a key is closed within seconds of the key's revocation.
//! - A store that cannot be read lets nobody in, and closes nothing.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use http::Extensions;
use keelson_edge::listener::Hangup;
use keelson_edge::tls::PeerIdentity;
use keelson_kinds::node_keys::{self, ENFORCED, KEY_EXTRA, NAME_PREFIX, NAMESPACE, REVOKED, USER_PREFIX};
use keelson_schema::{Object, Value};
use parking_lot::Mutex;

use super::Identity;
use super::authenticate::lookup;
use crate::StatusError;
use crate::server::Server;
use crate::store::{Keys, Range};

const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// The open connections of nodes.
#[derive(Default)]
pub(crate) struct NodeConnections(Mutex<Vec<NodeConnection>>);

struct NodeConnection {
    certificate: Arc<PeerIdentity>,
    /// The name of the node's record.
    record: String,
    /// The revision of the record that the last sweep has accepted it by.
    checked: u64,
    hangup: Weak<Hangup>,
}

impl Server {
    /// Checks the key of a node's certificate. A node with a record gets it into its `extra`, from where it reaches the requests for
    /// its next certificates.
    ///
    /// # Errors
    /// The key is revoked, or the store is unavailable.
    pub(super) async fn check_node_key(
        &self,
        who: &mut Identity,
        extensions: &Extensions,
    ) -> Result<(), StatusError> {
        let certificate = extensions.get::<Arc<PeerIdentity>>().filter(|own| own.common_name == who.user);
        let Some((node, certificate)) = who.user.strip_prefix(USER_PREFIX).zip(certificate) else {
            return Ok(());
        };
        let name = node_keys::name(node);
        if let Some(record) = self.node_record(&name).await? {
            if refuses(&record, &certificate.key_fingerprint) {
                return Err(StatusError::unauthorized(&format!(
                    "{REVOKED}: {node} was removed or replaced (ConfigMap {NAMESPACE}/{name}); run keelson join with a new token"
                )));
            }
            who.extra.insert(KEY_EXTRA.to_owned(), vec![certificate.key_fingerprint.clone()]);
        }
        if let Some(hangup) = extensions.get::<Arc<Hangup>>().filter(|hangup| hangup.claim()) {
            self.access.node_connections.0.lock().push(NodeConnection {
                certificate: Arc::clone(certificate),
                record: name,
                checked: 0,
                hangup: Arc::downgrade(hangup),
            });
        }
        Ok(())
    }

    /// Whether a user that another port has authenticated is a node with a revoked key.
    ///
    /// # Errors
    /// The store is unavailable.
    pub(super) async fn is_revoked_node(&self, who: &Identity) -> Result<bool, StatusError> {
        let key = who.extra.get(KEY_EXTRA).and_then(|keys| keys.first());
        let Some((node, key)) = who.user.strip_prefix(USER_PREFIX).zip(key) else { return Ok(false) };
        Ok(self.node_record(&node_keys::name(node)).await?.is_some_and(|record| refuses(&record, key)))
    }

    /// Closes the connections of revoked keys; never returns.
    pub async fn disconnect_removed_nodes(&self) {
        let mut open = Vec::new();
        loop {
            self.ambient.sleep(SWEEP_INTERVAL).await;
            open.append(&mut self.access.node_connections.0.lock());
            open.retain(|connection| connection.hangup.strong_count() > 0);
            if !open.is_empty()
                && let Err(error) = self.sweep(&mut open).await
            {
                tracing::debug!(error = error.message, "cannot read the keys of the nodes");
            }
        }
    }

    /// One list of the records; only those that have changed are decoded.
    async fn sweep(&self, open: &mut [NodeConnection]) -> Result<(), StatusError> {
        let served = self.catalog.find("", "v1", "configmaps");
        let Some(stored) = served.and_then(|served| served.stored) else { return Ok(()) };
        let listed = self.store.list(Range::of(Keys::Prefix(stored.key(NAMESPACE, NAME_PREFIX)))).await;
        let records = listed.map_err(|error| StatusError::internal(&error.to_string()))?.found.items;
        let revisions: HashMap<&[u8], u64> =
            records.iter().map(|record| (&*record.key, record.revision)).collect();
        for connection in open {
            let revision = revisions.get(stored.key(NAMESPACE, &connection.record).as_bytes()).copied();
            let Some(revision) = revision.filter(|revision| *revision != connection.checked) else {
                continue;
            };
            let record = self.node_record(&connection.record).await?;
            connection.checked = revision;
            if record.is_some_and(|record| refuses(&record, &connection.certificate.key_fingerprint))
                && let Some(hangup) = connection.hangup.upgrade()
            {
                tracing::info!(
                    user = connection.certificate.common_name,
                    "closing a connection of a removed node"
                );
                hangup.hang_up();
            }
        }
        Ok(())
    }

    async fn node_record(&self, name: &str) -> Result<Option<Object>, StatusError> {
        lookup::object(self, "configmaps", NAMESPACE, name).await
    }
}

fn refuses(record: &Object, key: &str) -> bool {
    record.at(&["data", ENFORCED]).and_then(Value::as_str) == Some("true")
        && record.at(&["data", key]).is_none()
}
