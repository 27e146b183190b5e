//! Records Events about objects; one [`EventRecorder`] per component.
//!
//! # Invariants
//! - Best effort: a failure to record never fails the caller.
//! - A repeated Event increments the count of the first.
//! - Events are rate limited per object. From the tenth message with one reason on, they are aggregated into one Event with the
//!   newest message.
//!
//! Source: client-go `tools/record` (`event.go`, `events_cache.go`).

use std::collections::{HashMap, VecDeque};
use std::fmt::Write;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::client::Client;
use crate::clock::Clock;
use crate::discovery::Resource;
use crate::views::{Metadata, View};

/// The burst of Events per object.
const BURST: f64 = 25.0;
/// Then one in five minutes.
const PER_SECOND: f64 = 1.0 / 300.0;
/// The number of distinct messages with one reason at which aggregation starts.
const SIMILAR_MAX: usize = 10;
/// Aggregation ends after this many seconds without an Event.
const SIMILAR_FOR: f64 = 600.0;
/// The caches are cleared at this size.
const CACHE_ENTRIES_MAX: usize = 4096;

pub struct EventRecorder {
    client: Client,
    clock: Arc<dyn Clock>,
    /// The reporting component.
    source: &'static str,
    correlator: Mutex<EventCorrelator>,
}

#[derive(Default)]
struct EventCorrelator {
    /// The path and count of each Event, by its content.
    recorded: HashMap<String, (String, u64)>,
    /// A token bucket per object: tokens left, and the last refill in seconds.
    tokens: HashMap<String, (f64, f64)>,
    /// By object, type and reason.
    similar: HashMap<String, AggregateRecord>,
}

/// Recent messages with one reason.
#[derive(Default)]
struct AggregateRecord {
    messages: VecDeque<String>,
    /// When, in seconds.
    last: f64,
}

#[derive(Clone, Copy, Debug)]
pub enum EventType {
    Normal,
    Warning,
}

impl EventRecorder {
    pub fn new(client: &Client, clock: &Arc<dyn Clock>, source: &'static str) -> EventRecorder {
        EventRecorder {
            client: client.clone(),
            clock: Arc::clone(clock),
            source,
            correlator: Mutex::default(),
        }
    }

    /// Records an Event about an object.
    pub async fn event(&self, about: &impl Regarding, kind: EventType, reason: &str, message: &str) {
        let about = about.reference();
        let object = ["kind", "namespace", "name", "uid"].map(|name| about[name].to_string()).concat();
        let mut key = format!("{object}{kind:?}{reason}");
        let mut message = message.to_owned();
        let (now, seconds) = (self.clock.now(), self.clock.uptime().as_secs_f64());
        let again = {
            let mut correlator = self.correlator.lock();
            if correlator.aggregates(&key, &message, seconds) {
                message = format!("(combined from similar events): {message}");
            } else {
                key.push_str(&message);
            }
            if !correlator.allow(&object, seconds) {
                return;
            }
            correlator.recorded.get_mut(&key).map(|(path, count)| {
                *count += 1;
                (path.clone(), *count)
            })
        };
        if let Some((path, count)) = again {
            let change = json!({ "count": count, "lastTimestamp": now, "message": message });
            match self.client.patch(&path, &change).await {
                // The Event has expired; create a new one.
                Err(error) if error.is_not_found() => {}
                _ => return,
            }
        }
        let namespace = about["namespace"].as_str().filter(|name| !name.is_empty()).unwrap_or("default");
        let (all, name) = (format!("/api/v1/namespaces/{namespace}/events"), self.name(&about));
        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": { "name": name, "namespace": namespace },
            "involvedObject": about,
            "reason": reason,
            "message": message,
            "type": format!("{kind:?}"),
            "source": { "component": self.source },
            "reportingComponent": self.source,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        });
        match self.client.create(&all, &event).await {
            Ok(_) => drop(self.correlator.lock().recorded.insert(key, (format!("{all}/{name}"), 1))),
            Err(error) => tracing::debug!(%error, "cannot create an Event"),
        }
    }

    fn name(&self, about: &Value) -> String {
        let mut random = [0; 8];
        self.clock.random(&mut random);
        let mut name = format!("{}.", about["name"].as_str().unwrap_or_default());
        for byte in random {
            write!(name, "{byte:02x}").expect("writing to a string");
        }
        name
    }
}

/// The involved object of an Event.
pub trait Regarding {
    /// The `ObjectReference` that names it.
    fn reference(&self) -> Value;
}

impl<T: View> Regarding for T {
    fn reference(&self) -> Value {
        let mut reference = (&Resource::of::<T>(), self.metadata()).reference();
        reference["resourceVersion"] = self.metadata().resource_version.to_string().into();
        reference
    }
}

/// An object as it was read.
impl Regarding for Value {
    fn reference(&self) -> Value {
        let mut reference = json!({ "apiVersion": self["apiVersion"], "kind": self["kind"] });
        for name in ["namespace", "name", "uid", "resourceVersion"] {
            if !self["metadata"][name].is_null() {
                reference[name] = self["metadata"][name].clone();
            }
        }
        reference
    }
}

/// An object of any kind.
impl Regarding for (&Resource, &Metadata) {
    fn reference(&self) -> Value {
        let (resource, Metadata { name, namespace, uid, .. }) = self;
        json!({
            "apiVersion": resource.api_version(),
            "kind": resource.kind,
            "namespace": namespace,
            "name": name,
            "uid": uid,
        })
    }
}

impl EventCorrelator {
    /// Whether a message is aggregated with others of its reason.
    fn aggregates(&mut self, reason: &str, message: &str, now: f64) -> bool {
        if self.similar.len() >= CACHE_ENTRIES_MAX {
            self.similar.clear();
        }
        let AggregateRecord { messages, last } = self.similar.entry(reason.to_owned()).or_default();
        if now - *last > SIMILAR_FOR {
            messages.clear();
        }
        *last = now;
        if !messages.iter().any(|held| held == message) {
            messages.push_back(message.to_owned());
        }
        let is_full = messages.len() >= SIMILAR_MAX;
        if is_full {
            messages.pop_front();
        }
        is_full
    }

    /// Takes a token from the object's bucket, if there is one.
    fn allow(&mut self, object: &str, now: f64) -> bool {
        if self.recorded.len() >= CACHE_ENTRIES_MAX || self.tokens.len() >= CACHE_ENTRIES_MAX {
            *self = EventCorrelator::default();
        }
        let (left, since) = self.tokens.entry(object.to_owned()).or_insert((BURST, now));
        *left = (*left + (now - *since) * PER_SECOND).min(BURST);
        *since = now;
        let may = *left >= 1.0;
        if may {
            *left -= 1.0;
        }
        may
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_rate_limited_per_object() {
        let mut correlator = EventCorrelator::default();
        let said =
            |correlator: &mut EventCorrelator, now| (0..100).filter(|_| correlator.allow("a", now)).count();
        assert_eq!(said(&mut correlator, 0.0), 25);
        assert!(correlator.allow("b", 0.0));
        assert_eq!(
            (said(&mut correlator, 299.0), said(&mut correlator, 301.0), said(&mut correlator, 1e9)),
            (0, 1, 25)
        );
    }

    #[test]
    fn from_the_tenth_text_with_one_reason_on_they_share_an_event() {
        let mut correlator = EventCorrelator::default();
        let combined = |correlator: &mut EventCorrelator, texts: std::ops::Range<u32>, now| -> Vec<bool> {
            texts.map(|text| correlator.aggregates("a", &text.to_string(), now)).collect()
        };
        assert_eq!(combined(&mut correlator, 0..9, 0.0), [false; 9]);
        assert_eq!(combined(&mut correlator, 8..12, 600.0), [false, true, true, true]);
        assert!(!correlator.aggregates("b", "12", 600.0));
        assert_eq!(combined(&mut correlator, 12..13, 1201.0), [false]);
    }
}
