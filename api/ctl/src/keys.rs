//! The few calls on keys that the program makes for itself: reading, writing and following some.
//!
//! # Invariants
//! - The same retries, limits and explanations as those of the commands.

use keelson_proto::etcdserverpb as pb;

use crate::commands::range;
use crate::commands::watcher::{Spec, Watcher};
use crate::failure::{ERROR, Failure};
use crate::net::client::{Client, Repeat};

impl Client {
    /// What is under a key, or with `prefix` under all that begin so; as of the quorum.
    ///
    /// # Errors
    /// Explained.
    pub async fn get(&self, key: &str, prefix: bool) -> Result<pb::RangeResponse, Failure> {
        let (key, range_end) =
            if prefix { range::prefix(key) } else { (key.to_owned().into(), bytes::Bytes::new()) };
        let request = pb::RangeRequest { key, range_end, ..Default::default() };
        let settings = self.settings.clone();
        self.call(Repeat::Yes, request, move |channel, request| {
            let mut kv = Self::kv(channel, &settings);
            async move { kv.range(request).await }
        })
        .await
    }

    /// Writes a key.
    ///
    /// # Errors
    /// Explained. The key may have been written all the same.
    pub async fn put(&self, key: &str, value: &str) -> Result<pb::PutResponse, Failure> {
        let request = pb::PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Default::default()
        };
        let settings = self.settings.clone();
        self.call(Repeat::No, request, move |channel, request| {
            let mut kv = Self::kv(channel, &settings);
            async move { kv.put(request).await }
        })
        .await
    }

    /// Follows all keys that begin so, from a revision on.
    pub fn follow(&self, prefix: &str, revision: i64) -> Follow {
        Follow(Watcher::new(self, Spec::prefix(prefix, revision)))
    }
}

/// Keys being followed.
pub struct Follow(Watcher);

impl Follow {
    /// The next changes.
    ///
    /// # Errors
    /// The server has ended this; explained.
    pub async fn next(&mut self) -> Result<Vec<keelson_proto::mvccpb::Event>, Failure> {
        let answer = self.0.next().await?;
        if answer.canceled {
            return Err(Failure::new(ERROR, format!("the server ended the watch: {}", answer.cancel_reason)));
        }
        Ok(answer.events)
    }
}
