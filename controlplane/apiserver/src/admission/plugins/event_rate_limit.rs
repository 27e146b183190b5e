//! `EventRateLimit`: token bucket limits on Event writes.
//!
//! # Invariants
//! - The number of buckets is bounded.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/eventratelimit`.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use keelson_schema::Object;
use parking_lot::Mutex;

use crate::StatusError;
use crate::admission::tree::text;
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::field::aggregate;

const DEFAULT_CACHE_SIZE: usize = 4096;

/// The limit's `type`: which events share a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All events.
    Server,
    /// Those of a namespace.
    Namespace,
    /// Those of a user.
    User,
    /// Those of one source about one object.
    SourceAndObject,
}

/// One limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// Which events share a bucket.
    pub scope: Scope,
    /// Events per second.
    pub qps: u32,
    /// Bucket size.
    pub burst: u32,
    /// Maximum number of buckets; 0 for upstream's default.
    pub cache_size: usize,
}

pub(super) struct EventRateLimit(Vec<(Limit, Mutex<Buckets>)>);

impl EventRateLimit {
    pub(super) fn new(limits: &[Limit]) -> EventRateLimit {
        EventRateLimit(limits.iter().map(|limit| (limit.clone(), Mutex::default())).collect())
    }
}

#[async_trait]
impl Plugin for EventRateLimit {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update)
            && attributes.served.kind.kind == "Event"
            && !attributes.dry_run
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        event: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let now = attributes.server.ambient.uptime();
        let reached = self.0.iter().filter_map(|(limit, buckets)| {
            let key = key(limit.scope, attributes, event);
            let takes = buckets.lock().take(&key, limit, now);
            (!takes).then(|| format!("limit reached on type {:?} for key {key}", limit.scope))
        });
        let reached: Vec<String> = reached.collect();
        if reached.is_empty() {
            return Ok(());
        }
        Err(StatusError::too_many_requests(aggregate(&reached), 0))
    }
}

fn key(scope: Scope, attributes: &AdmissionAttributes<'_>, event: &Object) -> String {
    match scope {
        Scope::Server => String::new(),
        Scope::Namespace => attributes.namespace().to_owned(),
        Scope::User => attributes.caller.user.clone(),
        Scope::SourceAndObject => {
            let about = if event.get("regarding").is_some() { "regarding" } else { "involvedObject" };
            let source = if event.get("deprecatedSource").is_some() { "deprecatedSource" } else { "source" };
            let parts = [
                [source, "component"],
                [source, "host"],
                [about, "kind"],
                [about, "namespace"],
                [about, "name"],
                [about, "uid"],
                [about, "apiVersion"],
            ];
            parts.iter().map(|path| text(event, path)).collect()
        }
    }
}

/// The token buckets of one limit, by key.
#[derive(Default)]
struct Buckets {
    by_key: HashMap<String, Bucket>,
    /// A counter of uses, for LRU eviction.
    uses: u64,
}

struct Bucket {
    left: f64,
    at: Duration,
    /// When it was used last, by [`Buckets::uses`].
    used: u64,
}

impl Buckets {
    fn take(&mut self, key: &str, limit: &Limit, now: Duration) -> bool {
        let burst = f64::from(limit.burst);
        let most = if limit.cache_size == 0 { DEFAULT_CACHE_SIZE } else { limit.cache_size };
        if !self.by_key.contains_key(key) && self.by_key.len() >= most {
            let oldest = self.by_key.iter().min_by_key(|(_, bucket)| bucket.used).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| self.by_key.remove(&oldest));
        }
        self.uses += 1;
        let bucket = self.by_key.entry(key.to_owned()).or_insert(Bucket { left: burst, at: now, used: 0 });
        let gained = now.saturating_sub(bucket.at).as_secs_f64() * f64::from(limit.qps);
        *bucket = Bucket { left: (bucket.left + gained).min(burst), at: now, used: self.uses };
        let may = bucket.left >= 1.0;
        if may {
            bucket.left -= 1.0;
        }
        may
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_does_so_much_at_once_and_then_so_much_a_second() {
        let limit = Limit { scope: Scope::User, qps: 2, burst: 3, cache_size: 2 };
        let mut buckets = Buckets::default();
        let mut take = |key: &str, millis| buckets.take(key, &limit, Duration::from_millis(millis));
        assert_eq!([0, 0, 0, 0].map(|at| take("a", at)), [true, true, true, false]);
        assert!(take("b", 0) && !take("a", 400) && take("a", 500));
        // A third key evicts the least recently used one.
        assert!(take("c", 500) && !take("a", 500) && take("b", 500));
    }
}
