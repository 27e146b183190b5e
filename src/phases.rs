//! How long the parts of a start take.
//!
//! # Invariants
//! - No decision depends on the measurements; they are only logged, at level debug.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use keelson_edge::clock;
use parking_lot::Mutex;

static BEGAN: OnceLock<Instant> = OnceLock::new();
static DONE: Mutex<Vec<(&str, Duration)>> = Mutex::new(Vec::new());

/// The program has begun.
pub fn begin() {
    BEGAN.get_or_init(clock::now);
}

/// The time since then.
pub fn elapsed() -> Duration {
    clock::now().duration_since(*BEGAN.get_or_init(clock::now))
}

/// A part of the start is done.
pub fn done(part: &'static str) {
    DONE.lock().push((part, elapsed()));
}

/// Writes down when each part was done, in milliseconds since the program began.
pub fn log() {
    let parts = std::mem::take(&mut *DONE.lock());
    let text: Vec<String> = parts
        .iter()
        .map(|(part, at)| format!("{part} {}.{}", at.as_millis(), at.as_micros() % 1000 / 100))
        .collect();
    tracing::debug!(done_ms = text.join(", "), "phases of the start");
}
