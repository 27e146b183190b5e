//! Limits on the number of requests in flight.
//!
//! # Invariants
//! - `system:masters` is exempt, so that an overloaded cluster can be repaired.
//! - Reads, writes and watches have separate limits; a limit of 0 is none.
//!
//! Source: k8s.io/apiserver `server/filters/maxinflight.go`.

use std::sync::Arc;

use keelson_metrics::text::to_f64;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limits::Limits;
use crate::metrics::Metrics;
use crate::request_head::RequestHead;

pub(super) struct MaxInFlight {
    reads: Arc<Semaphore>,
    writes: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    /// The permits of `reads` and `writes` together.
    total: usize,
}

/// A permit; none for an exempt request over the limit.
pub(super) type InFlightPermit = Option<OwnedSemaphorePermit>;

/// The limit is reached.
#[derive(Debug)]
pub(super) struct Full;

impl MaxInFlight {
    pub(super) fn new(limits: &Limits, metrics: &Metrics) -> MaxInFlight {
        let places = |count| Arc::new(Semaphore::new(count));
        let shown = |kind, count: usize| {
            let places = places(count);
            let shown = Arc::clone(&places);
            let taken = move || to_f64(count.saturating_sub(shown.available_permits()) as u64);
            metrics.in_flight(kind).follow(taken);
            places
        };
        // With priority and fairness, these only feed the metrics.
        let most = |own: usize| match own {
            _ if limits.fair => {
                limits.reads_max.saturating_add(limits.writes_max).min(Semaphore::MAX_PERMITS)
            }
            0 => Semaphore::MAX_PERMITS,
            own => own.min(Semaphore::MAX_PERMITS),
        };
        let (reads, writes) = (most(limits.reads_max), most(limits.writes_max));
        MaxInFlight {
            reads: shown("readOnly", reads),
            writes: shown("mutating", writes),
            watches: places(limits.watches_max),
            total: reads + writes,
        }
    }

    /// Whether a request is in flight that is not long-running.
    pub(super) fn has_requests(&self) -> bool {
        self.reads.available_permits() + self.writes.available_permits() < self.total
    }

    /// Acquires a permit. An exempt request is never rejected.
    pub(super) fn acquire(&self, asked: &RequestHead, is_exempt: bool) -> Result<InFlightPermit, Full> {
        let places = match asked {
            asked if asked.is_long_running() => &self.watches,
            asked if asked.is_read_only() => &self.reads,
            _ => &self.writes,
        };
        match Arc::clone(places).try_acquire_owned() {
            Ok(place) => Ok(Some(place)),
            Err(_) if is_exempt => Ok(None),
            Err(_) => Err(Full),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    #[test]
    fn reads_writes_and_watches_have_separate_limits() {
        let limits = Limits { reads_max: 1, writes_max: 1, watches_max: 1, fair: false, ..Limits::default() };
        let places = MaxInFlight::new(&limits, &Metrics::default());
        let take = |method: &str, path: &str, is_master| {
            let request = Request::builder().method(method).uri(path).body(()).unwrap();
            let Ok(asked) = RequestHead::new(&request) else { panic!("{path} means nothing") };
            places.acquire(&asked, is_master)
        };
        let paths = [("GET", "/api/v1/pods"), ("POST", "/api/v1/pods"), ("GET", "/api/v1/pods?watch=1")];
        let held: Vec<_> = paths.iter().map(|(method, path)| take(method, path, false).unwrap()).collect();
        assert!(paths.iter().all(|(method, path)| take(method, path, false).is_err()));
        assert!(paths.iter().all(|(method, path)| matches!(take(method, path, true), Ok(None))));
        drop(held);
        assert!(paths.iter().all(|(method, path)| matches!(take(method, path, false), Ok(Some(_)))));
    }

    #[test]
    fn a_limit_of_zero_is_none() {
        for (reads_max, writes_max, expected) in [(0, 0, (999, 999)), (0, 2, (999, 2)), (2, 0, (2, 999))] {
            let limits = Limits { reads_max, writes_max, fair: false, ..Limits::default() };
            let places = MaxInFlight::new(&limits, &Metrics::default());
            let admitted = |method: &str| {
                let request = Request::builder().method(method).uri("/api/v1/pods").body(()).unwrap();
                let asked = RequestHead::new(&request).unwrap();
                let held: Vec<_> = (0..999).map_while(|_| places.acquire(&asked, false).ok()).collect();
                held.len()
            };
            assert_eq!((admitted("GET"), admitted("POST")), expected);
        }
    }
}
