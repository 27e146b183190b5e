//! The `apiserver_flowcontrol_*` metrics, and guards that count a request while they live.
//!
//! Deliberately absent: upstream's per-nanosecond samples, and the internal values of its queues.
//!
//! # Invariants
//! - Label values are names of the cluster's objects.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/metrics`.

use std::sync::Arc;
use std::time::Duration;

use keelson_metrics::text::to_f64;
use keelson_metrics::{Counter, Gauge, Histogram, Labeled, Registry};

use super::priority_level::Limits;

/// Upstream's buckets, in seconds.
const SECONDS: [f64; 13] = [0.0, 0.005, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0];
/// Upstream's reason for a client that left before dispatch.
const CANCELLED: &str = "cancelled";

#[derive(Clone)]
pub(crate) struct FlowMetrics {
    dispatched: Arc<Labeled<Counter>>,
    rejected: Arc<Labeled<Counter>>,
    waiting: Arc<Labeled<Gauge>>,
    waited: Arc<Labeled<Histogram>>,
    running: Arc<Labeled<Gauge>>,
    seats: Arc<Labeled<Gauge>>,
    nominal: Arc<Labeled<Gauge>>,
    least: Arc<Labeled<Gauge>>,
    most: Arc<Labeled<Gauge>>,
    now: Arc<Labeled<Gauge>>,
}

impl FlowMetrics {
    pub(crate) fn new(registry: &Registry) -> FlowMetrics {
        let (flow, level) = (&["flow_schema", "priority_level"], &["priority_level"]);
        let limit = |name, help| registry.gauges(name, help, level);
        FlowMetrics {
            dispatched: registry.counters(
                "apiserver_flowcontrol_dispatched_requests_total",
                "Requests dispatched by API Priority and Fairness.",
                flow,
            ),
            rejected: registry.counters(
                "apiserver_flowcontrol_rejected_requests_total",
                "Requests rejected by API Priority and Fairness, by reason.",
                &["flow_schema", "priority_level", "reason"],
            ),
            waiting: registry.gauges(
                "apiserver_flowcontrol_current_inqueue_requests",
                "Requests waiting in queues.",
                flow,
            ),
            waited: registry.histograms(
                "apiserver_flowcontrol_request_wait_duration_seconds",
                "Time that requests spent in queues, by whether they were executed.",
                &["execute", "flow_schema", "priority_level"],
                Box::from(SECONDS),
            ),
            running: registry.gauges(
                "apiserver_flowcontrol_current_executing_requests",
                "Requests executing; watches count while they send their initial events.",
                flow,
            ),
            seats: registry.gauges(
                "apiserver_flowcontrol_current_executing_seats",
                "Seats occupied by executing requests.",
                flow,
            ),
            nominal: limit("apiserver_flowcontrol_nominal_limit_seats", "Nominal seats of a priority level."),
            least: limit("apiserver_flowcontrol_lower_limit_seats", "Minimum seats of a priority level."),
            most: limit(
                "apiserver_flowcontrol_upper_limit_seats",
                "Maximum seats of a priority level, with borrowing.",
            ),
            now: limit("apiserver_flowcontrol_current_limit_seats", "Current seats of a priority level."),
        }
    }

    /// The metrics of one FlowSchema, looked up once.
    pub(super) fn of(&self, schema: &str, level: &str) -> Arc<SchemaMetrics> {
        let flow = &[schema, level];
        Arc::new(SchemaMetrics {
            dispatched: self.dispatched.with(flow),
            waiting: self.waiting.with(flow),
            served: self.waited.with(&["true", schema, level]),
            refused: self.waited.with(&["false", schema, level]),
            running: self.running.with(flow),
            seats: self.seats.with(flow),
            rejected: Arc::clone(&self.rejected),
            schema: schema.to_owned(),
            level: level.to_owned(),
        })
    }

    pub(super) fn limits(&self, level: &str, limits: Limits) {
        let families = [(&self.nominal, limits.nominal), (&self.least, limits.min), (&self.most, limits.max)];
        for (family, seats) in families {
            family.with(&[level]).set(to_f64(seats as u64));
        }
    }

    pub(super) fn limit(&self, level: &str, seats: usize) {
        self.now.with(&[level]).set(to_f64(seats as u64));
    }
}

/// The metrics of one FlowSchema.
pub(super) struct SchemaMetrics {
    dispatched: Arc<Counter>,
    waiting: Arc<Gauge>,
    served: Arc<Histogram>,
    refused: Arc<Histogram>,
    running: Arc<Gauge>,
    seats: Arc<Gauge>,
    rejected: Arc<Labeled<Counter>>,
    schema: String,
    level: String,
}

/// Counts a queued request; if dropped before dispatch, as cancelled.
pub(super) struct WaitingGuard {
    counts: Arc<SchemaMetrics>,
    since: Duration,
    is_over: bool,
}

impl WaitingGuard {
    pub(super) fn new(counts: Arc<SchemaMetrics>, since: Duration) -> WaitingGuard {
        counts.waiting.add(1.0);
        WaitingGuard { counts, since, is_over: false }
    }

    /// Counts the request as dispatched.
    pub(super) fn dispatch(mut self, now: Duration, seats: usize) -> ExecutingGuard {
        self.is_over = true;
        let counts = Arc::clone(&self.counts);
        counts.dispatched.inc();
        counts.served.observe_duration(now.saturating_sub(self.since));
        counts.running.add(1.0);
        let seats = to_f64(seats as u64);
        counts.seats.add(seats);
        ExecutingGuard { counts, seats }
    }

    /// Counts the request as rejected, for one of upstream's reasons.
    pub(super) fn reject(mut self, now: Duration, reason: &str) {
        self.is_over = true;
        self.counts.refused.observe_duration(now.saturating_sub(self.since));
        self.counts.reject(reason);
    }
}

impl Drop for WaitingGuard {
    fn drop(&mut self) {
        self.counts.waiting.add(-1.0);
        if !self.is_over {
            self.counts.reject(CANCELLED);
        }
    }
}

impl SchemaMetrics {
    fn reject(&self, reason: &str) {
        self.rejected.with(&[&self.schema, &self.level, reason]).inc();
    }
}

/// Counts an executing request.
pub(super) struct ExecutingGuard {
    counts: Arc<SchemaMetrics>,
    seats: f64,
}

impl Drop for ExecutingGuard {
    fn drop(&mut self) {
        self.counts.running.add(-1.0);
        self.counts.seats.add(-self.seats);
    }
}
