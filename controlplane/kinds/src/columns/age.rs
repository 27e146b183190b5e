//! Human-readable durations, as in the Age column.
//!
//! # Invariants
//! - Two or three significant digits, as upstream.
//!
//! Source: k8s.io/apimachinery `util/duration`.

use keelson_schema::special::time::{self, Instant, Precision};

/// The time a table is made at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now(Instant);

const SECOND: i64 = 1_000_000_000;

impl Now {
    /// A time as the API writes it; the zero time if it is none.
    pub fn new(text: &str) -> Now {
        Now(instant(Some(text)).unwrap_or(Instant::ZERO))
    }

    /// Whether a string parses as a timestamp.
    pub fn is_timestamp(self, then: &str) -> bool {
        time::parse(then, Precision::Second).is_ok()
    }

    /// The time since a point in time; `<unknown>` if there is none.
    pub fn since(self, then: Option<&str>) -> String {
        instant(then).map_or_else(|| "<unknown>".to_owned(), |then| human(between(then, self.0)))
    }

    /// The time until a point in time; none if that is over.
    pub(super) fn until(self, then: &str) -> Option<String> {
        let left = between(self.0, instant(Some(then))?);
        (left > 0).then(|| human(left))
    }
}

/// The time between two points in time, if there are both.
pub(super) fn elapsed(from: Option<&str>, to: Option<&str>) -> Option<String> {
    Some(human(between(instant(from)?, instant(to)?)))
}

/// A number of seconds.
pub(super) fn seconds(count: i64) -> String {
    human(count.saturating_mul(SECOND))
}

/// A time of an object; the zero time is none.
pub(super) fn instant(text: Option<&str>) -> Option<Instant> {
    let text = text?;
    // Also parses a MicroTime: the parser for seconds accepts a fraction.
    time::parse(text, Precision::Second).ok().filter(|found| *found != Instant::ZERO)
}

/// Nanoseconds, saturating as in Go.
fn between(from: Instant, to: Instant) -> i64 {
    let seconds = to.seconds.saturating_sub(from.seconds);
    let nanos = i64::from(to.nanos) - i64::from(from.nanos);
    seconds.saturating_mul(SECOND).saturating_add(nanos)
}

fn human(nanos: i64) -> String {
    let seconds = nanos / SECOND;
    let (minutes, hours) = (seconds / 60, seconds / 3600);
    let (days, years) = (hours / 24, hours / 24 / 365);
    let two = |many: i64, unit: char, rest: i64, smaller: char| match rest {
        0 => format!("{many}{unit}"),
        rest => format!("{many}{unit}{rest}{smaller}"),
    };
    match seconds {
        // Less than two seconds in the future counts as now, to allow for clock skew.
        ..-1 => "<invalid>".to_owned(),
        -1 => "0s".to_owned(),
        0..120 => format!("{seconds}s"),
        120..600 => two(minutes, 'm', seconds % 60, 's'),
        600..10_800 => format!("{minutes}m"),
        10_800..28_800 => two(hours, 'h', minutes % 60, 'm'),
        28_800..172_800 => format!("{hours}h"),
        172_800..691_200 => two(days, 'd', hours % 24, 'h'),
        _ if years < 2 => format!("{days}d"),
        _ if years < 8 => two(years, 'y', days % 365, 'd'),
        _ => format!("{years}y"),
    }
}

#[cfg(test)]
mod tests {
    use super::seconds;

    #[test]
    fn ages_are_upstreams() {
        for (age, expected) in [
            (-2, "<invalid>"),
            (-1, "0s"),
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (599, "9m59s"),
            (600, "10m"),
            (10_799, "179m"),
            (10_800, "3h"),
            (28_799, "7h59m"),
            (172_799, "47h"),
            (172_800, "2d"),
            (691_199, "7d23h"),
            (691_200, "8d"),
            (2 * 365 * 86_400 - 1, "729d"),
            (2 * 365 * 86_400, "2y"),
            (3 * 365 * 86_400 + 86_400, "3y1d"),
            (8 * 365 * 86_400 + 86_400, "8y"),
        ] {
            assert_eq!(seconds(age), expected, "{age}");
        }
    }
}
