//! Metrics of CRD conversion and validation ratcheting.
//!
//! Absent on purpose: `apiextensions_openapi_v2_regeneration_count` and its v3 counterpart, which upstream never increments.
//!
//! # Invariants
//! - Labels are names and versions of CRDs, and fixed words.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/conversion/metrics.go`, `pkg/apiserver/validation/metrics.go`.

use std::sync::Arc;
use std::time::Duration;

use keelson_metrics::instruments::doubling;
use keelson_metrics::{Counter, Histogram, Labeled, Registry};

use super::conversion_webhook::Failure;

/// Upstream's buckets for webhook latency, in seconds.
const SECONDS: [f64; 15] =
    [0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 45.0, 60.0];
/// The same for ratcheting: each is four times the one before.
const RATCHETING_SECONDS: [f64; 10] =
    [0.00001, 0.00004, 0.00016, 0.00064, 0.00256, 0.01024, 0.04096, 0.16384, 0.65536, 2.62144];

pub(crate) struct CrdMetrics {
    webhook_requests: Arc<Labeled<Counter>>,
    webhook_durations: Arc<Labeled<Histogram>>,
    conversion_durations: Arc<Labeled<Histogram>>,
    /// Time spent comparing an object with its old state.
    pub(super) ratcheting_durations: Arc<Histogram>,
}

pub(super) struct ConversionLabels<'a> {
    pub(super) definition: &'a str,
    pub(super) from: &'a str,
    pub(super) to: &'a str,
}

impl CrdMetrics {
    pub(crate) fn new(registry: &Registry) -> CrdMetrics {
        let outcome = &["failure_type", "result"];
        CrdMetrics {
            webhook_requests: registry.counters(
                "apiserver_conversion_webhook_request_total",
                "Conversion webhook requests, by result and failure type.",
                outcome,
            ),
            webhook_durations: registry.histograms(
                "apiserver_conversion_webhook_duration_seconds",
                "Conversion webhook latency in seconds, by result and failure type.",
                outcome,
                Box::from(SECONDS),
            ),
            conversion_durations: registry.histograms(
                "apiserver_crd_conversion_webhook_duration_seconds",
                "Webhook conversion latency in seconds, by CRD and versions.",
                &["crd_name", "from_version", "succeeded", "to_version"],
                doubling(0.001, 15),
            ),
            ratcheting_durations: registry.histogram(
                "apiextensions_apiserver_validation_ratcheting_seconds",
                "Seconds spent comparing old and new custom resources for validation ratcheting.",
                Box::from(RATCHETING_SECONDS),
            ),
        }
    }

    /// Records one webhook call.
    pub(super) fn observe_conversion(
        &self,
        turn: &ConversionLabels<'_>,
        failure: Option<Failure>,
        time: Duration,
    ) {
        let outcome = match failure {
            None => ["", "success"],
            Some(failure) => [failure.name(), "failure"],
        };
        self.webhook_requests.with(&outcome).inc();
        self.webhook_durations.with(&outcome).observe_duration(time);
        let succeeded = if failure.is_none() { "true" } else { "false" };
        self.conversion_durations
            .with(&[turn.definition, turn.from, succeeded, turn.to])
            .observe_duration(time);
    }
}
