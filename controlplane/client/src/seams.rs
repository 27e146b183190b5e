//! Entry points to private parts of this crate, for the fuzz targets (`tests/fuzz`). Each only forwards its arguments.
//!
//! # Invariants
//! - No product code goes through here, so what is fuzzed is what runs.

use crate::reflector::WatchEvent;
use crate::views::{Pod, PodDecoder};

pub use crate::https::seams::Posts;

/// The decoder of a watch of pods.
#[derive(Default)]
pub struct PodEvents(PodDecoder);

impl PodEvents {
    /// The type and the pod of a line, unless it is left to [`derived_pod_event`].
    pub fn read(&mut self, line: &[u8]) -> Option<(&'static str, Pod)> {
        self.0.event(line).and_then(with_pod)
    }
}

/// The same by the derived decoder; none for an event without a pod.
///
/// # Errors
/// The line is no event.
pub fn derived_pod_event(line: &[u8]) -> serde_json::Result<Option<(&'static str, Pod)>> {
    serde_json::from_slice(line).map(with_pod)
}

fn with_pod(event: WatchEvent<Pod>) -> Option<(&'static str, Pod)> {
    match event {
        WatchEvent::Added(pod) => Some(("ADDED", pod)),
        WatchEvent::Modified(pod) => Some(("MODIFIED", pod)),
        WatchEvent::Deleted(pod) => Some(("DELETED", pod)),
        WatchEvent::Bookmark(_) | WatchEvent::Error(_) => None,
    }
}
