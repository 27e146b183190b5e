//! The `apiserver_*` and `aggregator_*` metrics, under upstream's names.
//!
//! # Invariants
//! - Labels come from the catalog and from fixed words, never from a client, so their number is bounded.
//! - A request for a resource that is not served is not counted, as upstream.
//!
//! Source: k8s.io/apiserver `endpoints/metrics/metrics.go`, `storage/etcd3/metrics`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method, header};
use keelson_metrics::instruments::doubling;
use keelson_metrics::text::to_f64;
use keelson_metrics::{Counter, Gauge, Histogram, Labeled, Registry, process};
use parking_lot::Mutex;

use crate::crd;
use crate::deprecation;
use crate::flowcontrol;
use crate::request_head::RequestHead;
use crate::response::header_value;
use crate::server::Server;
use crate::store::{Keys, Range};

const COMPONENT: &str = "apiserver";
/// Upstream's buckets of request times, in seconds. The second family begins later.
const SECONDS: [f64; 23] = [
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0,
    20.0, 30.0, 45.0, 60.0,
];
const RESPONSE_BYTES: [f64; 7] = [1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];
/// How old the count of objects may be.
const COUNT_AGE_MAX: Duration = Duration::from_secs(60);

/// The label values of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Series {
    verb: &'static str,
    dry_run: &'static str,
    group: &'static str,
    version: &'static str,
    resource: &'static str,
    subresource: &'static str,
    scope: &'static str,
    /// Set for a deprecated version: the release that removes it, if known.
    removed: Option<&'static str>,
}

impl Series {
    /// The series of a request, if it is for something that is served and counted.
    pub(crate) fn of(
        server: &Server,
        head: &RequestHead,
        method: &Method,
        headers: &HeaderMap,
    ) -> Option<Series> {
        let info = &head.info;
        let verb = verb(head, method, headers);
        if !info.is_resource {
            let page = ["/healthz", "/livez", "/readyz"].into_iter().find(|page| *page == head.path)?;
            let (group, version, resource, scope) = ("", "", "", "");
            return Some(Series {
                verb,
                dry_run: "",
                group,
                version,
                resource,
                subresource: page,
                scope,
                removed: None,
            });
        }
        // Only cached CRDs: reading the store for a label would cost more than the request.
        let own = server.catalog.find(&info.group, &info.version, &head.resource()).cloned();
        let defined = || server.crds.cached(info)?.version(&info.version)?.find(&head.resource()).cloned();
        let served = &own.or_else(defined)?;
        let (resource, subresource) =
            served.resource.name.split_once('/').unwrap_or((served.resource.name, ""));
        let removed = deprecation::is_deprecated(server.catalog.schema(), served)
            .then(|| served.resource.attribute("removed").unwrap_or_default());
        Some(Series {
            verb,
            dry_run: dry_run(head),
            group: served.resource.group,
            version: served.resource.version,
            resource,
            subresource,
            scope: scope(head),
            removed,
        })
    }
}

fn scope(head: &RequestHead) -> &'static str {
    match &head.info {
        info if !info.name.is_empty() || info.verb == "create" => "resource",
        info if !info.namespace.is_empty() => "namespace",
        _ => "cluster",
    }
}

/// The `verb` label: the method, or a more specific verb.
fn verb(head: &RequestHead, method: &Method, headers: &HeaderMap) -> &'static str {
    let applies = || header_value(headers, header::CONTENT_TYPE.as_str()) == "application/apply-patch+yaml";
    match head.info.verb.as_str() {
        "watch" => return "WATCH",
        _ if head.info.is_resource && head.is_long_running() => return "CONNECT",
        "list" => return "LIST",
        _ => {}
    }
    match *method {
        Method::GET | Method::HEAD => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH if applies() => "APPLY",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        _ => "other",
    }
}

fn dry_run(head: &RequestHead) -> &'static str {
    match head.query().all("dryRun") {
        values if values.is_empty() => "",
        values if values.iter().all(|value| value == "All") => "All",
        _ => "invalid",
    }
}

/// The families. Label names stand in alphabetical order, and values in theirs.
pub struct Metrics {
    registry: Registry,
    requests: Arc<Labeled<Counter>>,
    durations: Arc<Labeled<Histogram>>,
    sli_durations: Arc<Labeled<Histogram>>,
    response_bytes: Arc<Labeled<Histogram>>,
    long_running: Arc<Labeled<Gauge>>,
    in_flight: Arc<Labeled<Gauge>>,
    terminations: Arc<Labeled<Counter>>,
    deprecated: Arc<Labeled<Gauge>>,
    events: Arc<Labeled<Counter>>,
    event_bytes: Arc<Labeled<Histogram>>,
    objects: Arc<Labeled<Gauge>>,
    storage_objects: Arc<Labeled<Gauge>>,
    /// Unavailable APIServices, by name.
    pub(crate) unavailable: Arc<Labeled<Gauge>>,
    /// Transitions to unavailable, by name and reason.
    pub(crate) unavailable_total: Arc<Labeled<Counter>>,
    /// When objects were counted last.
    counted: Mutex<Option<Duration>>,
    pub(crate) crds: Arc<crd::CrdMetrics>,
    /// API Priority and Fairness.
    pub(crate) flow_control: flowcontrol::FlowMetrics,
}

const SERIES: &[&str] = &["component", "group", "resource", "scope", "subresource", "verb", "version"];

impl Default for Metrics {
    fn default() -> Metrics {
        let registry = Registry::default();
        process::register(&registry);
        let resource = &["group", "resource", "version"];
        let (seconds, own) = (Box::from(SECONDS), Box::from(&SECONDS[2..]));
        Metrics {
            requests: registry.counters(
                "apiserver_request_total",
                "Requests by verb, resource, scope and response code.",
                &[
                    "code",
                    "component",
                    "dry_run",
                    "group",
                    "resource",
                    "scope",
                    "subresource",
                    "verb",
                    "version",
                ],
            ),
            durations: registry.histograms(
                "apiserver_request_duration_seconds",
                "Seconds from the request headers to the end of the response.",
                &["component", "dry_run", "group", "resource", "scope", "subresource", "verb", "version"],
                seconds,
            ),
            sli_durations: registry.histograms(
                "apiserver_request_sli_duration_seconds",
                "Request latency in seconds, excluding dry runs.",
                SERIES,
                own,
            ),
            response_bytes: registry.histograms(
                "apiserver_response_sizes",
                "Response sizes of GET and LIST requests in bytes.",
                SERIES,
                Box::from(RESPONSE_BYTES),
            ),
            long_running: registry.gauges(
                "apiserver_longrunning_requests",
                "Active long-running requests, such as watches.",
                SERIES,
            ),
            in_flight: registry.gauges(
                "apiserver_current_inflight_requests",
                "In-flight requests that are not long-running, by kind: mutating or readOnly.",
                &["request_kind"],
            ),
            terminations: registry.counters(
                "apiserver_request_terminations_total",
                "Requests that the server ended to protect itself.",
                &["code", "component", "group", "resource", "scope", "subresource", "verb", "version"],
            ),
            deprecated: registry.gauges(
                "apiserver_requested_deprecated_apis",
                "Deprecated APIs that have been requested.",
                &["group", "removed_release", "resource", "subresource", "version"],
            ),
            events: registry.counters("apiserver_watch_events_total", "Events sent to watches.", resource),
            event_bytes: registry.histograms(
                "apiserver_watch_events_sizes",
                "Bytes of events sent to watches.",
                resource,
                doubling(1024.0, 8),
            ),
            objects: registry.gauges(
                "apiserver_resource_objects",
                "Objects in the store at the last count; -1 where it failed.",
                &["group", "resource"],
            ),
            storage_objects: registry.gauges(
                "apiserver_storage_objects",
                "Stored objects at the last count; the older name of apiserver_resource_objects.",
                &["resource"],
            ),
            unavailable: registry.gauges(
                "aggregator_unavailable_apiservice",
                "1 for an unavailable APIService, 0 for others.",
                &["name"],
            ),
            unavailable_total: registry.counters(
                "aggregator_unavailable_apiservice_total",
                "Number of times an APIService became unavailable.",
                &["name", "reason"],
            ),
            counted: Mutex::default(),
            crds: Arc::new(crd::CrdMetrics::new(&registry)),
            flow_control: flowcontrol::FlowMetrics::new(&registry),
            registry,
        }
    }
}

/// The watch event metrics of one resource.
#[derive(Clone, Debug)]
pub(crate) struct EventCounts {
    events: Arc<Counter>,
    bytes: Arc<Histogram>,
}

impl EventCounts {
    pub(crate) fn count(&self, bytes: usize) {
        self.events.inc();
        self.bytes.observe(to_f64(bytes as u64));
    }
}

impl Metrics {
    /// The registry, for the metrics of other components.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Records a completed request.
    pub(crate) fn count(&self, series: &Series, code: u16, bytes: u64, time: Duration) {
        let Series { verb, dry_run, group, version, resource, subresource, scope, removed } = *series;
        let code = code.to_string();
        let labels = [COMPONENT, group, resource, scope, subresource, verb, version];
        self.requests
            .with(&[&code, COMPONENT, dry_run, group, resource, scope, subresource, verb, version])
            .inc();
        self.durations
            .with(&[COMPONENT, dry_run, group, resource, scope, subresource, verb, version])
            .observe_duration(time);
        if dry_run.is_empty() {
            self.sli_durations.with(&labels).observe_duration(time);
        }
        if matches!(verb, "GET" | "LIST") {
            self.response_bytes.with(&labels).observe(to_f64(bytes));
        }
        if let Some(release) = removed {
            self.deprecated.with(&[group, release, resource, subresource, version]).set(1.0);
        }
    }

    /// Counts a request that ended because the server could or would not go on.
    pub(crate) fn terminated(&self, series: &Series, code: u16) {
        let Series { verb, group, version, resource, subresource, scope, .. } = *series;
        let code = code.to_string();
        self.terminations.with(&[&code, COMPONENT, group, resource, scope, subresource, verb, version]).inc();
    }

    /// The gauge of long-running requests.
    pub(crate) fn long_running(&self, series: &Series) -> Arc<Gauge> {
        let Series { verb, group, version, resource, subresource, scope, .. } = *series;
        self.long_running.with(&[COMPONENT, group, resource, scope, subresource, verb, version])
    }

    /// The number of other requests; `kind` is `mutating` or `readOnly`.
    pub(crate) fn in_flight(&self, kind: &'static str) -> Arc<Gauge> {
        self.in_flight.with(&[kind])
    }

    pub(crate) fn events(&self, series: &Series) -> EventCounts {
        let labels = [series.group, series.resource, series.version];
        EventCounts { events: self.events.with(&labels), bytes: self.event_bytes.with(&labels) }
    }
}

impl Server {
    /// The text of `/metrics`.
    pub(crate) async fn metrics_text(&self) -> String {
        if self.is_count_old() {
            self.count_objects().await;
        }
        self.behavior.metrics.apply(self.metrics.registry.text())
    }

    /// Whether the object counts are due; true for only one of several concurrent callers.
    fn is_count_old(&self) -> bool {
        let now = self.ambient.uptime();
        let mut counted = self.metrics.counted.lock();
        let is_old = counted.is_none_or(|counted| now.saturating_sub(counted) >= COUNT_AGE_MAX);
        if is_old {
            *counted = Some(now);
        }
        is_old
    }

    async fn count_objects(&self) {
        let defined = self.crds.all().await.unwrap_or_default();
        let versions = self.catalog.groups().iter().flat_map(|group| &group.versions);
        let versions =
            versions.chain(defined.iter().filter_map(|definition| definition.storage_version.as_ref()));
        let (mut seen, mut counted) = (Vec::new(), Vec::new());
        for served in versions.flat_map(|version| &version.resources) {
            // Several versions, and the events of both groups, share one key prefix.
            let Some(stored) = served.stored.filter(|stored| !seen.contains(&stored.path)) else { continue };
            if served.resource.name.contains('/') {
                continue;
            }
            seen.push(stored.path);
            let one = Range { limit: 1, ..Range::of(Keys::Prefix(stored.key("", ""))) };
            let count = match self.store.list(one).await {
                Ok(read) => to_f64(read.found.items.len() as u64 + read.found.remaining),
                Err(_) => -1.0,
            };
            counted.push((served.qualified(), count));
        }
        // Drops the series of deleted CRDs.
        self.metrics.objects.clear();
        self.metrics.storage_objects.clear();
        for (name, count) in counted {
            self.metrics.objects.with(&[name.group, name.name]).set(count);
            self.metrics.storage_objects.with(&[&name.to_string()]).set(count);
        }
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Metrics").finish_non_exhaustive()
    }
}
