//! A limit on the log of the Raft library, which warns of each message to a member that is down: 15 a second.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const PERIOD: Duration = Duration::from_secs(60);
/// Enough to name each of several members that fail together.
const LINES_MAX: u32 = 6;

/// For each log statement, the beginning of its period and its lines in it.
#[derive(Default)]
pub(super) struct Repeats(Mutex<BTreeMap<&'static str, (Instant, u32)>>);

impl Repeats {
    /// Whether the statement of this name may write another line.
    pub(super) fn admit(&self, statement: &'static str, now: Instant) -> bool {
        let mut periods = self.0.lock();
        let (began, lines) = periods.entry(statement).or_insert((now, 0));
        if now.saturating_duration_since(*began) >= PERIOD {
            (*began, *lines) = (now, 0);
        }
        *lines = lines.saturating_add(1);
        *lines <= LINES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_statement_writes_a_few_lines_a_minute() {
        let (repeats, start) = (Repeats::default(), keelson_edge::clock::now());
        let written = |statement, now| (0..100).filter(|_| repeats.admit(statement, now)).count();
        assert_eq!(written("a", start), 6);
        assert_eq!((written("a", start + PERIOD / 2), written("b", start + PERIOD / 2)), (0, 6));
        assert_eq!(written("a", start + PERIOD), 6);
    }
}
