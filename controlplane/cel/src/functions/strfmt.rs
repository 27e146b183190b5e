//! The OpenAPI string format `duration`.
//!
//! Source: k8s.io/kube-openapi `pkg/validation/strfmt/duration.go`.

use std::sync::LazyLock;

use keelson_schema::go::duration;
use regex::Regex;

/// Unit names; the last of each row also matches as a prefix.
const UNITS: [(i64, &[&str]); 8] = [
    (1, &["ns", "nano"]),
    (1_000, &["us", "µs", "micro"]),
    (1_000_000, &["ms", "milli"]),
    (1_000_000_000, &["s", "sec"]),
    (60_000_000_000, &["m", "min"]),
    (3_600_000_000_000, &["h", "hr", "hour"]),
    (86_400_000_000_000, &["d", "day"]),
    (604_800_000_000_000, &["w", "wk", "week"]),
];

/// The nanoseconds of Go's `1h30m`, or of any string with `2 weeks` in it.
pub fn parse_duration(text: &str) -> Option<i64> {
    static PARTS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"([0-9]+)[\t\n\f\r ]*([A-Za-zµ]+)").expect("a pattern"));
    if let Ok(duration) = duration::parse(text) {
        return Some(duration);
    }
    let mut sum = None;
    for part in PARTS.captures_iter(text) {
        let count: i64 = part[1].parse().ok()?;
        let unit = part[2].to_lowercase();
        for (length, names) in UNITS {
            let last = names.last().filter(|last| unit.starts_with(**last));
            let named = names.iter().filter(|name| **name == unit);
            for _ in named.filter(|name| last != Some(*name)).chain(last) {
                sum = Some(sum.unwrap_or(0i64).wrapping_add(count.wrapping_mul(length)));
            }
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::parse_duration;

    #[test]
    fn durations_are_read_in_words_too() {
        for (text, seconds) in
            [("90s", Some(90)), ("2 minutes", Some(120)), ("in 1 day 1 hour", Some(90_000)), ("soon", None)]
        {
            assert_eq!(parse_duration(text), seconds.map(|seconds: i64| seconds * 1_000_000_000), "{text}");
        }
    }
}
