//! Go's formats as etcdctl shows them: sizes and integers here, quoting and durations from `keelson_go`.
//!
//! Source: Go's strconv, go-humanize; expectations were recorded from them.

pub(crate) use keelson_go::duration::{format_unsigned as duration, parse_unsigned as parse_duration};
pub(crate) use keelson_go::{quoted_bytes as quote, unquote_prefix};

/// Bytes in thousands: `25 kB`, `2.1 GB`.
pub(crate) fn bytes(count: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if count < 10 {
        return format!("{count} B");
    }
    let (mut step, mut unit) = (0, 1_f64);
    while count as f64 / unit >= 1000.0 && step + 1 < UNITS.len() {
        (step, unit) = (step + 1, unit * 1000.0);
    }
    let value = (count as f64 / unit * 10.0 + 0.5).floor() / 10.0;
    if value < 10.0 { format!("{value:.1} {}", UNITS[step]) } else { format!("{value:.0} {}", UNITS[step]) }
}

/// Why a number was not read, in Go's words.
fn number_error(function: &str, text: &str, out_of_range: bool) -> String {
    let why = if out_of_range { "value out of range" } else { "invalid syntax" };
    format!("strconv.{function}: parsing {}: {why}", quote(text.as_bytes()))
}

/// A signed number in base 10 or 16.
///
/// # Errors
/// Go's words.
pub(crate) fn parse_int(text: &str, radix: u32) -> Result<i64, String> {
    i64::from_str_radix(text, radix).map_err(|error| number_error("ParseInt", text, is_range(&error)))
}

/// An unsigned number in base 10 or 16; no sign is allowed.
///
/// # Errors
/// Go's words.
pub(crate) fn parse_uint(text: &str, radix: u32) -> Result<u64, String> {
    if text.starts_with('+') {
        return Err(number_error("ParseUint", text, false));
    }
    u64::from_str_radix(text, radix).map_err(|error| number_error("ParseUint", text, is_range(&error)))
}

fn is_range(error: &std::num::ParseIntError) -> bool {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    matches!(error.kind(), NegOverflow | PosOverflow)
}

/// A truth as flags spell it.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_in_thousands() {
        let cases =
            [(0, "0 B"), (9, "9 B"), (82, "82 B"), (999, "999 B"), (24576, "25 kB"), (16384, "16 kB")];
        for (count, want) in cases.into_iter().chain([(2147483648, "2.1 GB"), (1000, "1.0 kB")]) {
            assert_eq!(bytes(count), want);
        }
    }

    #[test]
    fn numbers_fail_in_gos_words() {
        assert_eq!(parse_int("x1", 16).unwrap_err(), "strconv.ParseInt: parsing \"x1\": invalid syntax");
        let big = "ffffffffffffffffff";
        assert!(parse_uint(big, 16).unwrap_err().ends_with("value out of range"));
        assert_eq!(parse_int("-5", 10), Ok(-5));
    }
}
