//! A priority level: its configuration, its seats and its waiting requests.
//!
//! # Invariants
//! - A seat is released on drop, also if the client left while waiting.
//! - Requests that can then be dispatched are woken in the same step.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/apf_controller.go`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{self, Either};
use keelson_schema::{Object, Value};
use parking_lot::Mutex;

use super::borrow::{Demand, Need};
use super::dropped_requests::DroppedRequests;
use super::metrics::ExecutingGuard;
use super::queue_set::{Id, QueueSet, QueuingConfig};
use crate::server::Ambient;

/// The spec of a PriorityLevelConfiguration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct LevelConfig {
    /// Without limits.
    is_exempt: bool,
    /// `nominalConcurrencyShares`.
    pub(super) shares: f64,
    /// Percent of its seats that others may have while it does not need them.
    lendable_percent: f64,
    /// Percent of its seats that it may borrow; none for any number.
    borrowing_limit_percent: Option<f64>,
    queuing: QueuingConfig,
}

/// A level's nominal seats, and the bounds for borrowing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) nominal: usize,
    pub(super) min: usize,
    pub(super) max: usize,
}

impl LevelConfig {
    /// Reads a PriorityLevelConfiguration: name, UID and spec.
    pub(super) fn of(object: &Object) -> Option<(String, String, LevelConfig)> {
        let (metadata, spec) = (object.object("metadata")?, object.object("spec")?);
        let is_exempt = spec.str("type") == Some("Exempt");
        let none = Object::new();
        let limits = spec.object(if is_exempt { "exempt" } else { "limited" }).unwrap_or(&none);
        let number = |object: &Object, name: &str| object.get(name).and_then(Value::as_i64);
        let percent = |name: &str| number(limits, name).map(small);
        let queuing = limits.object("limitResponse").and_then(|response| response.object("queuing"));
        let count = |name: &str| {
            let found = queuing.and_then(|queuing| number(queuing, name)).unwrap_or_default();
            usize::try_from(found).unwrap_or_default()
        };
        let deal = QueuingConfig {
            queues: count("queues"),
            hand_size: count("handSize"),
            length_max: count("queueLengthLimit"),
        };
        let setting = LevelConfig {
            is_exempt,
            shares: percent("nominalConcurrencyShares").unwrap_or(if is_exempt { 0.0 } else { 30.0 }),
            lendable_percent: percent("lendablePercent").unwrap_or_default(),
            borrowing_limit_percent: percent("borrowingLimitPercent"),
            queuing: deal,
        };
        let text = |name: &str| metadata.str(name).unwrap_or_default().to_owned();
        Some((text("name"), text("uid"), setting))
    }

    /// The mandatory `exempt` level.
    pub(super) fn exempt() -> LevelConfig {
        LevelConfig {
            is_exempt: true,
            shares: 0.0,
            lendable_percent: 0.0,
            borrowing_limit_percent: None,
            queuing: QueuingConfig::default(),
        }
    }

    /// The mandatory `catch-all` level, which does not queue.
    pub(super) fn catch_all() -> LevelConfig {
        LevelConfig { is_exempt: false, shares: 5.0, ..LevelConfig::exempt() }
    }
}

/// These API fields are 32 bits wide.
fn small(number: i64) -> f64 {
    f64::from(i32::try_from(number).unwrap_or(i32::MAX))
}

impl Limits {
    /// The part that a level has of `total` seats.
    pub(super) fn of(setting: &LevelConfig, shares: f64, total: usize) -> Limits {
        let all = super::borrow::real(total);
        let nominal = if shares > 0.0 { (all * setting.shares / shares).ceil() } else { 0.0 };
        let part = |percent: f64| (nominal * percent / 100.0).round();
        let count = super::borrow::count;
        let max = nominal + setting.borrowing_limit_percent.map_or(all, part);
        Limits {
            nominal: count(nominal),
            min: count(nominal - part(setting.lendable_percent)),
            max: count(max),
        }
    }
}

pub(super) struct PriorityLevel {
    pub(super) uid: String,
    state: Mutex<State>,
}

struct State {
    is_exempt: bool,
    limits: Limits,
    queues: QueueSet,
    /// Wakes queued requests on dispatch.
    waiting: HashMap<Id, oneshot::Sender<()>>,
    demand: Demand,
    drops: DroppedRequests,
    hand: usize,
}

/// Seats of a request, or its place in a queue; given back when it is dropped.
pub(crate) struct Seat {
    level: Arc<PriorityLevel>,
    ambient: Arc<dyn Ambient>,
    id: Id,
    /// Counts the request as executing in the metrics.
    pub(super) executing: Option<ExecutingGuard>,
}

impl Drop for Seat {
    fn drop(&mut self) {
        let now = self.ambient.uptime();
        let mut state = self.level.state.lock();
        state.waiting.remove(&self.id);
        state.queues.leave(now, self.id);
        state.dispatch(now);
    }
}

impl PriorityLevel {
    pub(super) fn new(uid: String, now: Duration) -> PriorityLevel {
        let state = State {
            is_exempt: false,
            limits: Limits::default(),
            queues: QueueSet::default(),
            waiting: HashMap::new(),
            demand: Demand::new(now),
            drops: DroppedRequests::default(),
            hand: 0,
        };
        PriorityLevel { uid, state: Mutex::new(state) }
    }

    /// Applies a configuration; requests in flight continue.
    pub(super) fn set(&self, now: Duration, setting: LevelConfig, limits: Limits) {
        let mut state = self.state.lock();
        state.is_exempt = setting.is_exempt;
        state.hand = setting.queuing.hand_size;
        state.limits = limits;
        state.queues.set(setting.queuing);
        state.dispatch(now);
    }

    /// How many seats the level has from now on.
    pub(super) fn limit(&self, now: Duration, seats: usize) {
        let mut state = self.state.lock();
        let seats = (!state.is_exempt).then_some(seats);
        state.queues.limit(now, seats);
        state.dispatch(now);
    }

    /// The level's demand since the last call.
    pub(super) fn need(&self, now: Duration) -> Need {
        let mut state = self.state.lock();
        let (is_exempt, limits) = (state.is_exempt, state.limits);
        state.demand.need(now, is_exempt, limits)
    }

    /// Seats of one request at most: a seventh of all, and no more than would fill a hand of queues.
    pub(super) fn seats_max(&self) -> usize {
        let state = self.state.lock();
        let nominal = state.limits.nominal;
        let by_hand = nominal.checked_div(state.hand).unwrap_or(usize::MAX);
        (nominal * 15).div_ceil(100).min(by_hand).max(1)
    }

    /// Records a rejection; returns the `Retry-After` in seconds.
    pub(super) fn dropped(&self, now: Duration) -> u64 {
        self.state.lock().drops.count(now.as_secs())
    }

    /// Waits for seats, at most for `wait_max`.
    ///
    /// # Errors
    /// Upstream's reason: `queue-full`, `concurrency-limit` or `time-out`.
    pub(super) async fn enter(
        self: &Arc<PriorityLevel>,
        ambient: &Arc<dyn Ambient>,
        flow: u64,
        seats: usize,
        wait_max: Duration,
    ) -> Result<Seat, &'static str> {
        let (seat, told) = {
            let now = ambient.uptime();
            let mut state = self.state.lock();
            let full = if state.hand > 0 { "queue-full" } else { "concurrency-limit" };
            let id = state.queues.arrive(now, flow, seats).ok_or(full)?;
            let seat = Seat { level: Arc::clone(self), ambient: Arc::clone(ambient), id, executing: None };
            let (tell, told) = oneshot::channel();
            state.waiting.insert(id, tell);
            state.dispatch(now);
            if state.queues.is_running(id) {
                state.waiting.remove(&id);
                return Ok(seat);
            }
            (seat, told)
        };
        match future::select(told, ambient.sleep(wait_max)).await {
            Either::Left(_) => Ok(seat),
            // It may have been dispatched at the same moment.
            Either::Right(_) => {
                let runs = self.state.lock().queues.is_running(seat.id);
                runs.then_some(seat).ok_or("time-out")
            }
        }
    }
}

impl State {
    /// Dispatches as many requests as possible.
    fn dispatch(&mut self, now: Duration) {
        while let Some(id) = self.queues.next(now) {
            if let Some(tell) = self.waiting.remove(&id) {
                // A cancelled request releases its seat on drop.
                let _ = tell.send(());
            }
        }
        self.demand.set(now, self.queues.demand());
    }
}
