//! API Priority and Fairness.
//!
//! Deliberately absent: extra seats for the watch events of a write, since an event is encoded once for all watchers.
//!
//! ```text
//! request ── schema ── level ── hand of queues ── the shortest ── dispatch ── seats ── response
//!            (user, resource)   (by flow)                         (429 where it takes too long)
//! ```
//!
//! # Invariants
//! - A request belongs to the first matching FlowSchema ([`schema`]), and that to a priority level with its own seats
//!   ([`priority_level`]), so a flow fills at most a few queues of one level ([`queue_set`]).
//! - `system:masters` never waits.
//!
//! Source: k8s.io/apiserver `util/flowcontrol`, KEP-1040.

mod borrow;
mod controller;
mod dropped_requests;
mod metrics;
mod priority_level;
mod queue_set;
mod schema;

pub(crate) use metrics::FlowMetrics;
pub(crate) use priority_level::Seat;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use keelson_schema::Object;
use parking_lot::{Mutex, RwLock};
use sha2::{Digest, Sha256};

use crate::access::Identity;
use crate::access::authorize::Attributes;
use crate::request_head::RequestHead;
use crate::server::Ambient;
use metrics::{SchemaMetrics, WaitingGuard};
use priority_level::{LevelConfig, Limits, PriorityLevel};
use schema::FlowSchema;

/// The name of the mandatory unlimited level and of its FlowSchema.
const EXEMPT: &str = "exempt";
/// The name of the mandatory fallback level and of its FlowSchema.
const CATCH_ALL: &str = "catch-all";
/// Bytes of a list that are worth a seat.
const SEAT_BYTES: u64 = 100_000;
/// Seats of a request at most.
const SEATS_MAX: u64 = 10;

/// The UIDs of the objects that a request matched. Clients get these, which do not reveal the names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Classification {
    /// Of the FlowSchema.
    pub(crate) schema: String,
    /// Of the PriorityLevelConfiguration.
    pub(crate) level: String,
}

/// A request rejected with 429.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Throttled {
    pub(crate) class: Classification,
    /// After how many seconds to try again.
    pub(crate) retry_after: u64,
}

pub(crate) struct FlowControl {
    ambient: Arc<dyn Ambient>,
    /// Seats of all levels.
    total: usize,
    rules: RwLock<Arc<Rules>>,
    /// Bytes of the last list of a kind.
    lists: Mutex<HashMap<String, u64>>,
    metrics: FlowMetrics,
}

/// The current configuration.
struct Rules {
    /// In the order in which they are tried.
    schemas: Vec<(FlowSchema, Arc<SchemaMetrics>)>,
    levels: HashMap<String, Arc<PriorityLevel>>,
}

impl FlowControl {
    /// Starts with the two mandatory levels.
    pub(crate) fn new(total: usize, ambient: Arc<dyn Ambient>, numbers: FlowMetrics) -> FlowControl {
        let rules = RwLock::new(Arc::new(Rules { schemas: Vec::new(), levels: HashMap::new() }));
        let flows = FlowControl { ambient, total, rules, lists: Mutex::default(), metrics: numbers };
        flows.apply_config(&[], &[]);
        flows
    }

    /// Classifies a request and waits for its seats, at most for `wait_max`.
    pub(crate) async fn enter(
        &self,
        caller: &Identity,
        asked: &RequestHead,
        wait_max: Duration,
    ) -> Result<(Classification, Seat), Throttled> {
        let attributes = Attributes::of(&asked.info, &asked.path);
        let (class, level, flow, counts) = {
            let rules = Arc::clone(&self.rules.read());
            let found = rules.schemas.iter().find(|(schema, _)| schema.matches(caller, &attributes));
            let (schema, counts) = found.or(rules.schemas.last()).expect("there is always what catches all");
            let level = Arc::clone(&rules.levels[&schema.level]);
            let class = Classification { schema: schema.uid.clone(), level: level.uid.clone() };
            let flow = flow_id(&schema.name, schema.flow_distinguisher(caller, &attributes));
            (class, level, flow, Arc::clone(counts))
        };
        let seats = self.seats(asked, level.seats_max());
        let waits = WaitingGuard::new(counts, self.ambient.uptime());
        match level.enter(&self.ambient, flow, seats, wait_max).await {
            Ok(mut seat) => {
                seat.executing = Some(waits.dispatch(self.ambient.uptime(), seats));
                Ok((class, seat))
            }
            Err(reason) => {
                let now = self.ambient.uptime();
                waits.reject(now, reason);
                Err(Throttled { class, retry_after: level.dropped(now) })
            }
        }
    }

    /// How many seats a request takes: more than one for a list that was long the last time.
    fn seats(&self, asked: &RequestHead, most: usize) -> usize {
        let Some(list) = list_key(asked) else { return 1 };
        let bytes = self.lists.lock().get(&list).copied().unwrap_or_default();
        let seats = bytes.div_ceil(SEAT_BYTES).clamp(1, SEATS_MAX);
        usize::try_from(seats).unwrap_or(1).min(most.max(1))
    }

    /// Records a list's size, for the seat estimate of the next one.
    pub(crate) fn record_list_size(&self, list: String, bytes: u64) {
        self.lists.lock().insert(list, bytes);
    }

    /// Applies the cluster's configuration; existing levels keep their requests.
    fn apply_config(&self, levels: &[Object], schemas: &[Object]) {
        let mut settings: Vec<(String, String, LevelConfig)> =
            levels.iter().filter_map(LevelConfig::of).collect();
        for (name, setting) in [(EXEMPT, LevelConfig::exempt()), (CATCH_ALL, LevelConfig::catch_all())] {
            if !settings.iter().any(|(known, _, _)| known == name) {
                settings.push((name.to_owned(), String::new(), setting));
            }
        }
        let held = Arc::clone(&self.rules.read());
        let shares: f64 = settings.iter().map(|(_, _, setting)| setting.shares).sum();
        let now = self.ambient.uptime();
        let levels: HashMap<String, Arc<PriorityLevel>> = settings
            .into_iter()
            .map(|(name, uid, setting)| {
                let limits = Limits::of(&setting, shares, self.total);
                let known = held.levels.get(&name).filter(|level| level.uid == uid);
                let level = known.cloned().unwrap_or_else(|| Arc::new(PriorityLevel::new(uid, now)));
                level.set(now, setting, limits);
                self.metrics.limits(&name, limits);
                (name, level)
            })
            .collect();
        let mut schemas: Vec<FlowSchema> = schemas.iter().map(FlowSchema::of).collect();
        for own in [FlowSchema::exempt(), FlowSchema::catch_all()] {
            if !schemas.iter().any(|schema| schema.name == own.name) {
                schemas.push(own);
            }
        }
        schemas.retain(|schema| levels.contains_key(&schema.level));
        schemas.sort_by(|one, other| (one.precedence, &one.name).cmp(&(other.precedence, &other.name)));
        let counted = |schema: FlowSchema| {
            let counts = self.metrics.of(&schema.name, &schema.level);
            (schema, counts)
        };
        let schemas = schemas.into_iter().map(counted).collect();
        *self.rules.write() = Arc::new(Rules { schemas, levels });
        self.update_borrowing();
    }

    /// Lends seats that nobody needs in one level to others.
    fn update_borrowing(&self) {
        let rules = Arc::clone(&self.rules.read());
        let levels: Vec<(&String, &Arc<PriorityLevel>)> = rules.levels.iter().collect();
        let now = self.ambient.uptime();
        let needs: Vec<borrow::Need> = levels.iter().map(|(_, level)| level.need(now)).collect();
        for ((name, level), seats) in levels.iter().zip(borrow::share(&needs)) {
            level.limit(now, seats);
            self.metrics.limit(name, seats);
        }
    }
}

/// The key under which a list's size is recorded; `None` if the request lists nothing.
pub(crate) fn list_key(asked: &RequestHead) -> Option<String> {
    let info = &asked.info;
    let is_list = matches!(info.verb.as_str(), "list" | "watch") && info.name.is_empty();
    let begins = info.verb == "list"
        || asked.query().flag("sendInitialEvents") == Some(true)
        || matches!(asked.query().first("resourceVersion"), None | Some("" | "0"));
    (is_list && begins).then(|| {
        let pages = asked.query().first("limit").is_some_and(|limit| !matches!(limit, "" | "0"));
        format!("{}.{} {} {pages}", info.resource, info.group, info.namespace.is_empty())
    })
}

/// A flow's hash, for shuffle sharding.
fn flow_id(schema: &str, distinguisher: &str) -> u64 {
    let sum = Sha256::new().chain_update(schema).chain_update([0]).chain_update(distinguisher).finalize();
    u64::from_le_bytes(*sum.first_chunk().expect("a sum has 32 bytes"))
}

impl fmt::Debug for FlowControl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Flows").field("total", &self.total).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[path = "flowcontrol_test.rs"]
mod tests;
