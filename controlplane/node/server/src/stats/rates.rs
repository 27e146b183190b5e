//! CPU usage in cores, which takes two readings.
//!
//! # Invariants
//! - The earlier reading is that of an earlier request. If none is recent or it lacks a container, the request waits for a second
//!   reading: the kubelet's sampler would cost an idle node its quiet.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_cri::Status;
use parking_lot::Mutex;

use super::snapshot::{Depth, Sample, Snapshot};
use crate::server::Ports;

/// The shortest time over which a rate is taken.
const SPAN_MIN: Duration = Duration::from_secs(1);
/// The longest; a little more than a slow scraper's interval.
const SPAN_MAX: Duration = Duration::from_secs(70);

/// The key of the node in [`Rates`]; a pod's is its UID, a container's its ID.
pub(super) const NODE: &str = "node";
/// The key of all pods together.
pub(super) const ALL_PODS: &str = "pods";

/// Nanoseconds of CPU time in a second.
pub(super) type Rates = HashMap<String, u64>;

struct Reading {
    uptime: Duration,
    cpu_nanoseconds: HashMap<String, u64>,
}

impl Reading {
    fn of(snapshot: &Snapshot) -> Reading {
        let pods = snapshot.pods.iter().map(|pod| (pod.uid.as_str(), &pod.sample));
        let containers =
            snapshot.pods.iter().flat_map(|pod| &pod.containers).map(|one| (one.id.as_str(), &one.sample));
        let all = [(NODE, &snapshot.node), (ALL_PODS, &snapshot.all_pods)]
            .into_iter()
            .chain(pods)
            .chain(containers);
        let counter = |(key, sample): (&str, &Option<Sample>)| {
            Some((key.to_owned(), sample.as_ref()?.usage.cpu_nanoseconds))
        };
        Reading { uptime: snapshot.uptime, cpu_nanoseconds: all.filter_map(counter).collect() }
    }

    fn since(&self, earlier: &Reading) -> Rates {
        let span = self.uptime.saturating_sub(earlier.uptime).as_nanos();
        let rate = |(key, now): (&String, &u64)| {
            let used = now.checked_sub(*earlier.cpu_nanoseconds.get(key)?)?;
            Some((key.clone(), (u128::from(used) * 1_000_000_000).checked_div(span)?.try_into().ok()?))
        };
        self.cpu_nanoseconds.iter().filter_map(rate).collect()
    }
}

/// The reading of the last request.
#[derive(Default)]
pub(super) struct Baseline(Mutex<Option<Arc<Reading>>>);

impl Baseline {
    pub(super) async fn measure(&self, ports: &Ports, depth: Depth) -> Result<(Snapshot, Rates), Status> {
        let first = Reading::of(&Snapshot::take(ports, Depth::CpuAndMemory).await?);
        let serves = |last: &Arc<Reading>| {
            let has_all = first.cpu_nanoseconds.keys().all(|key| last.cpu_nanoseconds.contains_key(key));
            has_all && first.uptime.saturating_sub(last.uptime) <= SPAN_MAX
        };
        let last = self.0.lock().clone().filter(serves);
        let earlier = last.unwrap_or_else(|| Arc::new(first));
        ports.clock.sleep((earlier.uptime + SPAN_MIN).saturating_sub(ports.clock.uptime())).await;
        let snapshot = Snapshot::take(ports, depth).await?;
        let reading = Reading::of(&snapshot);
        let rates = reading.since(&earlier);
        *self.0.lock() = Some(Arc::new(reading));
        Ok((snapshot, rates))
    }
}
