//! The keys that may act as a node: the writing side of [`keelson_kinds::node_keys`].
//!
//! | entry of the ConfigMap | content |
//! |---|---|
//! | `node` | the node's name, for people |
//! | `enforced` | `true` once a machine has lost the name |
//! | `server` | `true` if the keys are those of a server's own node |
//! | the hash of a key | the time of its request |
//!
//! # Invariants
//! - A key enters by a join, or by the request of a listed key. So nothing that a removed machine has asked for is ever listed.
//! - The list binds only after a removal or a replacement. Until then a renewal that it lacks, as after a restore, locks nobody out.
//! - It is written under its resource version.

use std::collections::BTreeMap;

use keelson_client::{ApiError, Client, Timestamp};
use keelson_kinds::node_keys::{self, ENFORCED, NAMESPACE, REVOKED};
use serde_json::{Value, json};

use crate::Pin;

/// The newest keys that stay listed. A node uses one, and two during a renewal.
const KEYS_MAX: usize = 8;
const SERVER: &str = "server";
/// The label of all records.
const LABEL: &str = "keelson.dev/node-keys";

/// The record of one name.
#[derive(Debug)]
pub(crate) struct NodeKeys {
    node: String,
    is_enforced: bool,
    is_of_server: bool,
    /// The time of each key's request, by the key's hash.
    keys: BTreeMap<String, Timestamp>,
    /// The ConfigMap, if there is one.
    stored: Option<Value>,
}

impl NodeKeys {
    pub(crate) async fn read(client: &Client, node: &str) -> Result<NodeKeys, ApiError> {
        let stored = client.find::<Value>(&path(node)).await?;
        let data = stored.as_ref().map_or(&Value::Null, |stored| &stored["data"]);
        let entries = data.as_object().into_iter().flatten();
        Ok(NodeKeys {
            node: node.to_owned(),
            is_enforced: data[ENFORCED] == "true",
            is_of_server: data[SERVER] == "true",
            keys: entries
                .filter_map(|(key, time)| Some((key.clone(), Timestamp::parse(time.as_str()?)?)))
                .collect(),
            stored,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn has(&self, key: Pin) -> bool {
        self.keys.contains_key(&key.hex())
    }

    /// Takes the name from every key, listed or not.
    pub(crate) fn revoke(&mut self) {
        self.is_enforced = true;
        self.is_of_server = false;
        self.keys.clear();
    }

    /// Gives the name to a machine that joins, and takes it from any other.
    pub(crate) fn admit(&mut self, key: Pin, now: Timestamp) {
        if !self.has(key) && !self.is_empty() {
            self.revoke();
        }
        self.keys.entry(key.hex()).or_insert(now);
    }

    /// Lists a key that was asked for `at` a time, if the `requester` is a listed key.
    pub(crate) fn renew(&mut self, requester: &str, key: Pin, at: Timestamp) {
        if self.keys.contains_key(requester) {
            self.keys.entry(key.hex()).or_insert(at);
            self.trim(requester);
        }
    }

    fn trim(&mut self, kept: &str) {
        let oldest = self.keys.iter().filter(|(key, _)| *key != kept).min_by_key(|(_, at)| **at);
        if let Some(oldest) = oldest.filter(|_| self.keys.len() > KEYS_MAX).map(|(key, _)| key.clone()) {
            self.keys.remove(&oldest);
        }
    }

    /// Stores a change. It fails with 409 if there was another since the read.
    pub(crate) async fn write(self, client: &Client) -> Result<(), ApiError> {
        let mut data = json!(self.keys);
        data["node"] = self.node.as_str().into();
        data[ENFORCED] = self.is_enforced.to_string().into();
        data[SERVER] = self.is_of_server.to_string().into();
        match self.stored {
            Some(stored) if stored["data"] == data => Ok(()),
            Some(mut stored) => {
                stored["data"] = data;
                client.update(&path(&self.node), &stored).await.map(drop)
            }
            None if self.keys.is_empty() && !self.is_enforced => Ok(()),
            None => {
                let metadata = json!({ "name": node_keys::name(&self.node), "labels": { LABEL: "" } });
                let new =
                    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data });
                client.create(&collection(), &new).await.map(drop)
            }
        }
    }
}

/// Revokes all keys of a name. It has no precondition, so a node cannot hold it off by renewing without a pause.
pub(crate) async fn revoke(client: &Client, node: &str) -> Result<(), ApiError> {
    let mut record = NodeKeys::read(client, node).await?;
    if let Some(stored) = &mut record.stored {
        stored["metadata"]["resourceVersion"] = Value::Null;
    }
    record.revoke();
    record.write(client).await
}

/// Lists the key that a server has issued for its own node, if the name has a record, and takes the name from any worker.
///
/// # Errors
/// A request fails.
pub async fn admit_server_node(
    client: &Client,
    node: &str,
    key: Pin,
    now: Timestamp,
) -> Result<(), ApiError> {
    let mut record = NodeKeys::read(client, node).await?;
    if record.stored.is_none() {
        return Ok(());
    }
    if !record.is_of_server {
        record.revoke();
        record.is_of_server = true;
    }
    record.keys.insert(key.hex(), now);
    record.trim(&key.hex());
    record.write(client).await
}

/// Whether a request has failed because its node was removed.
pub(crate) fn is_revoked(error: &ApiError) -> bool {
    error.code == 401 && error.message.starts_with(REVOKED)
}

fn collection() -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/configmaps")
}

fn path(node: &str) -> String {
    format!("{}/{}", collection(), node_keys::name(node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_renewals_in_any_order_keep_the_requester_and_the_newest_key() {
        let key = |number: u8| Pin([number; 32]);
        let mut record = NodeKeys {
            node: "a".into(),
            is_enforced: false,
            is_of_server: false,
            keys: BTreeMap::new(),
            stored: None,
        };
        record.admit(key(0), Timestamp::from_seconds(0));
        for number in (1..50).chain((1..50).rev()) {
            record.renew(&key(0).hex(), key(number), Timestamp::from_seconds(number.into()));
        }
        assert!(record.has(key(0)) && record.has(key(49)) && !record.is_enforced);
        assert_eq!(record.keys.len(), KEYS_MAX);

        record.admit(key(100), Timestamp::from_seconds(100));
        record.renew(&key(0).hex(), key(101), Timestamp::from_seconds(101));
        assert!(record.is_enforced && record.keys.keys().eq([&key(100).hex()]));
    }
}
