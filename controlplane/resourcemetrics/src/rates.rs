//! The usage on a node, from successive samples of its counters.
//!
//! # Invariants
//! - Pure. Only the node's own times are compared, so its clock need not agree with the server's.
//! - No rate spans a restart of a container, or more than [`WINDOW_MAX`].
//!
//! Source: sigs.k8s.io/metrics-server `pkg/storage`.

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_client::Timestamp;

use crate::exposition::{Sample, Subject};

/// Over a shorter time a rate would show single time slices.
const WINDOW_MIN: Duration = Duration::from_millis(500);
/// An older sample says little about the present. This is enough for a client that asks once a minute.
pub(crate) const WINDOW_MAX: Duration = Duration::from_secs(75);
/// The end of the year 9999, the last time that JSON can have.
const TIME_MS_MAX: u64 = 253_402_300_799_000;

/// The usage of a node, a pod or a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The end of the window.
    pub(crate) timestamp: Timestamp,
    pub(crate) window: Duration,
    /// The average over the window.
    pub(crate) cpu_nanocores: u64,
    /// The working set at its end.
    pub(crate) memory_bytes: u64,
}

impl Usage {
    /// Adds the amounts of a part. The window becomes the one that begins first: the autoscaler compares its start with the time
    /// at which a pod became ready.
    pub(crate) fn add(&mut self, part: &Usage) {
        if part.timestamp + self.window < self.timestamp + part.window {
            (self.timestamp, self.window) = (part.timestamp, part.window);
        }
        self.cpu_nanocores = self.cpu_nanocores.saturating_add(part.cpu_nanocores);
        self.memory_bytes = self.memory_bytes.saturating_add(part.memory_bytes);
    }
}

/// The last sample of each subject of a node, and the usage that ends with it.
#[derive(Debug, Default)]
pub(crate) struct NodeUsage(BTreeMap<Subject, (Sample, Option<Usage>)>);

impl NodeUsage {
    /// The state after another scrape.
    pub(crate) fn after(&self, samples: BTreeMap<Subject, Sample>) -> NodeUsage {
        let next = |(subject, sample): (Subject, Sample)| {
            let is_same_run = |(last, _): &&(Sample, Option<Usage>)| {
                last.start_ms == sample.start_ms
                    && last.time_ms <= sample.time_ms
                    && last.cpu_nanoseconds <= sample.cpu_nanoseconds
            };
            let known = self.0.get(&subject).filter(is_same_run);
            let start = sample.start_ms.map(|time_ms| Sample { time_ms, cpu_nanoseconds: 0, ..sample });
            let series = match known.map(|(last, _)| *last).or(start) {
                // A kubelet repeats its sample until it takes the next. A container that has only just started is left out.
                Some(base) if window(&base, &sample) < WINDOW_MIN => *known?,
                base => (sample, base.and_then(|base| usage(&base, &sample))),
            };
            Some((subject, series))
        };
        NodeUsage(samples.into_iter().filter_map(next).collect())
    }

    /// Whether each subject has a usage; if not, it takes another scrape.
    pub(crate) fn is_complete(&self) -> bool {
        self.0.values().all(|(_, usage)| usage.is_some())
    }

    /// The usage of the whole node.
    pub(crate) fn node(&self) -> Option<Usage> {
        self.0.get(&Subject::default())?.1
    }

    /// The running containers of a pod, by name; none unless all of them have a usage.
    pub(crate) fn containers(&self, namespace: &str, pod: &str) -> Vec<(String, Usage)> {
        let first =
            Subject { namespace: namespace.to_owned(), pod: pod.to_owned(), container: String::new() };
        let own = self
            .0
            .range(first..)
            .take_while(|(subject, _)| subject.namespace == namespace && subject.pod == pod);
        let all: Option<Vec<_>> =
            own.map(|(subject, (_, usage))| Some((subject.container.clone(), (*usage)?))).collect();
        all.unwrap_or_default()
    }
}

fn window(base: &Sample, sample: &Sample) -> Duration {
    Duration::from_millis(sample.time_ms.saturating_sub(base.time_ms))
}

fn usage(base: &Sample, sample: &Sample) -> Option<Usage> {
    let window = Some(window(base, sample)).filter(|window| *window <= WINDOW_MAX)?;
    let used = u128::from(sample.cpu_nanoseconds - base.cpu_nanoseconds);
    Some(Usage {
        timestamp: Timestamp::from_seconds(0) + Duration::from_millis(sample.time_ms.min(TIME_MS_MAX)),
        window,
        cpu_nanocores: (used * 1000).checked_div(window.as_millis())?.try_into().unwrap_or(u64::MAX),
        memory_bytes: sample.memory_bytes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The millicores and window in seconds after each sample of one container, given as seconds of time, start and CPU.
    fn follow(samples: &[(u64, u64, u64)]) -> Vec<Option<(u64, u64)>> {
        let subject = Subject { namespace: "n".to_owned(), pod: "p".to_owned(), container: "c".to_owned() };
        let mut state = NodeUsage::default();
        let step = |(time, start, cpu): &(u64, u64, u64)| {
            let (time_ms, start_ms) = (time * 1000, Some(start * 1000));
            let sample = Sample { time_ms, start_ms, cpu_nanoseconds: cpu * 1_000_000_000, memory_bytes: 1 };
            state = state.after([(subject.clone(), sample)].into());
            let found = state.containers("n", "p");
            found.first().map(|(_, usage)| (usage.cpu_nanocores / 1_000_000, usage.window.as_secs()))
        };
        samples.iter().map(step).collect()
    }

    #[test]
    fn a_rate_takes_two_recent_samples_with_different_times() {
        let found =
            follow(&[(500, 1, 90), (500, 1, 90), (510, 1, 95), (510, 1, 95), (586, 1, 99), (588, 1, 103)]);
        assert_eq!(found, [None, None, Some((500, 10)), Some((500, 10)), None, Some((2000, 2))]);
    }

    #[test]
    fn a_new_container_is_measured_from_its_start() {
        let found = follow(&[(100, 100, 0), (104, 100, 1), (114, 100, 11), (124, 120, 12)]);
        assert_eq!(found, [None, Some((250, 4)), Some((1000, 10)), Some((3000, 4))]);
    }

    #[test]
    fn a_counter_or_a_clock_that_goes_back_gives_no_rate() {
        let found = follow(&[(500, 1, 90), (510, 1, 80), (400, 1, 85), (410, 1, 86)]);
        assert_eq!(found, [None, None, None, Some((100, 10))]);
    }

    #[test]
    fn a_sum_has_the_window_that_begins_first() {
        let usage = |end, seconds| Usage {
            timestamp: Timestamp::from_seconds(end),
            window: Duration::from_secs(seconds),
            cpu_nanocores: 1,
            memory_bytes: u64::MAX,
        };
        let mut sum = usage(100, 5);
        [usage(102, 10), usage(99, 1)].iter().for_each(|part| sum.add(part));
        assert_eq!(sum, Usage { cpu_nanocores: 3, ..usage(102, 10) });
    }
}
