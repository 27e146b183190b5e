//! The usage of pods on simulated nodes.
//!
//! Annotations of the pod set it for each of its containers or, with the name of one in front
//! (`web.simulation.keelson.dev/cpu-usage`), for that one:
//!
//! | `simulation.keelson.dev/` | example | default | meaning |
//! |---|---|---|---|
//! | `cpu-usage` | `250m` | `1m` | the cores in use |
//! | `memory-usage` | `64Mi` | `1Mi` | the working set |
//! | `usage-delay` | `60s` | `0s` | the time after the container's start in which the pod has no metrics |
//!
//! # Invariants
//! - The usage follows from the pod and the time alone, so all servers agree on it.

use std::time::Duration;

use keelson_client::Timestamp;
use keelson_node::runtime::DOMAIN;
use keelson_schema::go::{duration, quoted};
use keelson_schema::resource::Quantity;

use crate::cluster::Pod;
use crate::rates::Usage;

/// The shortest window that whole seconds can express, so a pod counts for the autoscaler soon after it is ready.
const WINDOW: Duration = Duration::from_secs(1);

/// The usage of a node without pods.
pub(crate) fn idle(now: Timestamp) -> Usage {
    Usage { timestamp: now, window: WINDOW, cpu_nanocores: 0, memory_bytes: 0 }
}

/// The running containers of a pod, by name; none while one of them is within its delay.
///
/// # Errors
/// An annotation is malformed.
pub(crate) fn usage(pod: &Pod, now: Timestamp) -> Result<Vec<(String, Usage)>, String> {
    let mut found = Vec::new();
    for (container, started) in &pod.containers {
        let read = |name: &str, default: &str, expected: &str, parse: fn(&str) -> Option<u64>| {
            let keys = [format!("{container}.{DOMAIN}/{name}"), format!("{DOMAIN}/{name}")];
            let set = keys.iter().find_map(|key| pod.annotations.iter().find(|(held, _)| held == key));
            let (key, text) = set.map_or(("", default), |(key, text)| (key.as_str(), text.as_str()));
            parse(text).ok_or_else(|| {
                let shown: String = text.chars().take(40).collect();
                let (namespace, name) = (&pod.namespace, &pod.name);
                format!(
                    "no metrics for pod {namespace}/{name}: annotation {key} is {}; give {expected}",
                    quoted(&shown)
                )
            })
        };
        let cpu_nanocores = read("cpu-usage", "1m", "a quantity such as 250m", nanocores)?;
        let memory_bytes = read("memory-usage", "1Mi", "a quantity such as 64Mi", bytes)?;
        let delay_ms = read("usage-delay", "0s", "a duration such as 60s", milliseconds)?;
        if now.since(*started) < Duration::from_millis(delay_ms) {
            return Ok(Vec::new());
        }
        found.push((container.clone(), Usage { cpu_nanocores, memory_bytes, ..idle(now) }));
    }
    found.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(found)
}

fn nanocores(text: &str) -> Option<u64> {
    u64::try_from(Quantity::parse(text)?.milli_value()).ok()?.checked_mul(1_000_000)
}

fn bytes(text: &str) -> Option<u64> {
    Quantity::parse(text)?.value().try_into().ok()
}

fn milliseconds(text: &str) -> Option<u64> {
    duration::parse_unsigned(text)?.as_millis().try_into().ok()
}
