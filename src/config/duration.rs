//! Reads and writes durations as Go does: `1h30m`, `100ms`, `1.5s`, `0`.
//!
//! Negative durations are refused: no setting has a meaning for one.
//!
//! Source: the documentation of Go's time.ParseDuration.

use std::time::Duration;

pub(crate) use keelson_go::duration::parse_unsigned as parse;

/// A text that `parse` reads back, with the largest units that fit: `1h30m`, `100ms`, `0s`.
pub(super) fn format(duration: Duration) -> String {
    let ns = duration.as_nanos();
    if ns == 0 {
        return "0s".to_owned();
    }
    if !ns.is_multiple_of(1_000_000_000) {
        let (unit, per) = [("ms", 1_000_000), ("us", 1_000)]
            .into_iter()
            .find(|(_, per)| ns.is_multiple_of(*per))
            .unwrap_or(("ns", 1));
        return format!("{}{unit}", ns / per);
    }
    let seconds = duration.as_secs();
    [("h", seconds / 3600), ("m", seconds / 60 % 60), ("s", seconds % 60)]
        .into_iter()
        .filter(|(_, amount)| *amount > 0)
        .map(|(unit, amount)| format!("{amount}{unit}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_go_reads() {
        let check = |text: &str, expected_ms: Option<u64>| {
            assert_eq!(parse(text), expected_ms.map(Duration::from_millis), "{text:?}");
        };
        check("0", Some(0));
        check("0s", Some(0));
        check("100ms", Some(100));
        check("1.5s", Some(1500));
        check(".5s", Some(500));
        check("1h30m", Some(5_400_000));
        check("+2m", Some(120_000));
        check("1000us", Some(1));
        check("", None);
        check("5", None);
        check("5 m", None);
        check("-5m", None);
        check("5x", None);
        check(".s", None);
        check("9999999999999h", None);
        check("1s2", None);
    }

    #[test]
    fn writes_what_it_reads() {
        for text in ["0s", "100ms", "5s", "1m", "2h", "1h30m", "90us", "7ns", "1h1s"] {
            assert_eq!(format(parse(text).unwrap()), text);
        }
    }
}
