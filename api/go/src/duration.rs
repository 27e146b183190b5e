//! Durations: `1h30m`, `1.5s`.
//!
//! # Invariants
//! - The canonical text of a duration parses to the same number of nanoseconds, of which there are as many as 64 bits with a sign
//!   hold.
//!
//! Source: Go, package time, `ParseDuration` and `Duration.String`.

use std::time::Duration;

use crate::quoted_ascii;

/// Parses a duration; the result is in nanoseconds.
///
/// # Errors
/// The text of Go's error.
pub fn parse(text: &str) -> Result<i64, String> {
    let refuse = |problem: &str| format!("time: {problem} {}", quoted_ascii(text));
    let invalid = || refuse("invalid duration");
    const LIMIT: u64 = 1 << 63;
    let negative = text.starts_with('-');
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(invalid());
    }
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let whole = leading_integer(&rest.as_bytes()[..digits]).ok_or_else(invalid)?;
        rest = &rest[digits..];
        let (mut part, mut scale, mut fraction_digits) = (0u64, 1f64, 0);
        if let Some(after) = rest.strip_prefix('.') {
            fraction_digits = after.bytes().take_while(u8::is_ascii_digit).count();
            (part, scale) = leading_fraction(&after.as_bytes()[..fraction_digits]);
            rest = &after[fraction_digits..];
        }
        if digits == 0 && fraction_digits == 0 {
            return Err(invalid());
        }
        let end = rest.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(rest.len());
        if end == 0 {
            return Err(refuse("missing unit in duration"));
        }
        let (name, after) = rest.split_at(end);
        rest = after;
        let unit: u64 = match name {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return Err(refuse(&format!("unknown unit {} in duration", quoted_ascii(name)))),
        };
        if whole > LIMIT / unit {
            return Err(invalid());
        }
        let mut value = whole * unit;
        if part > 0 {
            value += (part as f64 * (unit as f64 / scale)) as u64;
        }
        total = total.saturating_add(value);
        if value > LIMIT || total > LIMIT {
            return Err(invalid());
        }
    }
    if negative {
        return Ok((total as i64).wrapping_neg());
    }
    i64::try_from(total).map_err(|_| invalid())
}

/// Parses a duration that is not negative.
pub fn parse_unsigned(text: &str) -> Option<Duration> {
    parse(text).ok().and_then(|nanoseconds| u64::try_from(nanoseconds).ok()).map(Duration::from_nanos)
}

/// Parses a timeout: a negative duration is zero.
///
/// # Errors
/// The text of Go's error.
pub fn parse_clamped(text: &str) -> Result<Duration, String> {
    parse(text).map(|nanoseconds| Duration::from_nanos(nanoseconds.try_into().unwrap_or(0)))
}

fn leading_integer(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0u64, |sum, digit| {
        let sum = sum.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
        (sum <= 1 << 63).then_some(sum)
    })
}

fn leading_fraction(digits: &[u8]) -> (u64, f64) {
    let (mut sum, mut scale) = (0u64, 1f64);
    for digit in digits {
        if sum > ((1 << 63) - 1) / 10 {
            break;
        }
        let next = sum * 10 + u64::from(digit - b'0');
        if next > 1 << 63 {
            break;
        }
        sum = next;
        scale *= 10.0;
    }
    (sum, scale)
}

/// The canonical text of a number of nanoseconds.
pub fn format(nanoseconds: i64) -> String {
    let total = nanoseconds.unsigned_abs();
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let text = match total {
        0 => return "0s".to_owned(),
        1..1_000 => format!("{total}ns"),
        1_000..1_000_000 => format!("{}µs", decimal(total, 3)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(total, 6)),
        _ => {
            let seconds = total / 1_000_000_000;
            let of_minute = decimal(total % 60_000_000_000, 9);
            match (seconds / 3600, seconds / 60 % 60) {
                (0, 0) => format!("{of_minute}s"),
                (0, minutes) => format!("{minutes}m{of_minute}s"),
                (hours, minutes) => format!("{hours}h{minutes}m{of_minute}s"),
            }
        }
    };
    format!("{sign}{text}")
}

/// The canonical text of a duration that is not negative; the longest of all if Go has none that long.
pub fn format_unsigned(duration: Duration) -> String {
    format(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

fn decimal(value: u64, digits: u32) -> String {
    let unit = 10u64.pow(digits);
    let fraction = format!("{:0width$}", value % unit, width = digits as usize);
    let fraction = fraction.trim_end_matches('0');
    if fraction.is_empty() { format!("{}", value / unit) } else { format!("{}.{fraction}", value / unit) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn reads_and_writes_as_go_does() {
        for (text, expected) in
            [("1h", "1h0m0s"), ("1.5h", "1h30m0s"), ("-90s", "-1m30s"), ("1500us", "1.5ms")]
        {
            assert_eq!(parse(text).map(format).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(parse("1"), Err(r#"time: missing unit in duration "1""#.to_owned()));
        assert_eq!(parse("1y"), Err(r#"time: unknown unit "y" in duration "1y""#.to_owned()));
        assert_eq!(parse(""), Err(r#"time: invalid duration """#.to_owned()));
        assert_eq!(parse_unsigned("1.5s").map(format_unsigned).as_deref(), Some("1.5s"));
        assert_eq!(parse_unsigned("-1s"), None);
        for (text, milliseconds) in
            [("0", 0), ("1h15m30.5s", 4_530_500), (".5s", 500), ("1.s", 1000), ("-2s", 0)]
        {
            assert_eq!(parse_clamped(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["soon", ".s", "9999999h"] {
            assert_eq!(parse(text), Err(format!("time: invalid duration \"{text}\"")));
        }
    }

    proptest! {
        #[test]
        fn a_written_duration_is_read_back(nanoseconds in any::<i64>()) {
            prop_assert_eq!(parse(&format(nanoseconds)), Ok(nanoseconds));
        }
    }
}
