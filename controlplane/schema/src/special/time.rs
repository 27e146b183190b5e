//! Points in time as the API writes them: RFC 3339 in UTC, to the second or to the microsecond.
//!
//! Parsing has Go's leniency and Go's error messages.
//!
//! # Invariants
//! - The canonical text of a parsed time parses to the same time.
//! - The zero time is 0001-01-01T00:00:00Z, which JSON shows as null.
//!
//! Source: Go, package time, `Parse`; apimachinery, pkg/apis/meta/v1, time.go and micro_time.go.

use crate::go::quoted_ascii;

/// The precision of a serialized time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Precision {
    /// `metav1.Time`.
    Second,
    /// `metav1.MicroTime`.
    Micro,
}

/// Seconds since 1970 and nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Instant {
    /// Seconds since 1970-01-01T00:00:00Z; negative before.
    pub seconds: i64,
    /// Nanoseconds that count forward, below a thousand million.
    pub nanos: u32,
}

impl Instant {
    /// Go's zero time.
    pub const ZERO: Instant = Instant { seconds: -62_135_596_800, nanos: 0 };
}

const SECOND: &str = "2006-01-02T15:04:05Z07:00";
const MICRO: &str = "2006-01-02T15:04:05.000000Z07:00";

/// A parse error at one element of the layout.
enum LayoutError {
    Bad,
    Range(&'static str),
}

/// Parses a time as upstream does.
///
/// # Errors
/// The text of Go's `ParseError`.
pub fn parse(text: &str, precision: Precision) -> Result<Instant, String> {
    let layout = if precision == Precision::Second { SECOND } else { MICRO };
    let mut reader = Reader { value: text, text, layout };
    let day = reader.day()?;
    let (seconds, nanos) = reader.clock(precision)?;
    let offset = reader.element("", "Z07:00", zone)?;
    reader.finish(day, seconds - offset, nanos)
}

/// Parses a time without a zone as UTC: a date (`2006-01-02`), or a date and a time of day.
///
/// # Errors
/// The text of Go's `ParseError`.
pub fn parse_local(text: &str, has_clock: bool) -> Result<Instant, String> {
    let layout = if has_clock { "2006-01-02T15:04:05" } else { "2006-01-02" };
    let mut reader = Reader { value: text, text, layout };
    let day = reader.day()?;
    let (seconds, nanos) = if has_clock { reader.clock(Precision::Second)? } else { (0, 0) };
    reader.finish(day, seconds, nanos)
}

/// Parses a canonical string, including years without four digits, which [`parse`] rejects as Go does.
pub(crate) fn parse_canonical(text: &str, precision: Precision) -> Option<Instant> {
    if let Ok(instant) = parse(text, precision) {
        return Some(instant);
    }
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(unsigned) => (-1, unsigned),
        None => (1, text),
    };
    let (year, rest) = unsigned.split_once('-')?;
    let year = sign * year.parse::<i64>().ok()?;
    let month = rest.get(..2)?.parse().ok()?;
    let day = rest.get(3..5)?.parse().ok()?;
    // Read within a leap year, then moved to the year it is of.
    let near = parse(&format!("2000-{rest}"), precision).ok()?;
    let days = days_from_civil(year, month, day) - days_from_civil(2000, month, day);
    Some(Instant { seconds: near.seconds.wrapping_add(days.wrapping_mul(86_400)), ..near })
}

/// The rest of the text while it is read.
struct Reader<'a> {
    value: &'a str,
    text: &'a str,
    layout: &'static str,
}

impl<'a> Reader<'a> {
    /// Year, month and day; whether the month has that day is seen at the end.
    fn day(&mut self) -> Result<[i64; 3], String> {
        let year = self.element("", "2006", |value| {
            if value.len() < 4 || !value.as_bytes()[0].is_ascii_digit() || !value.is_char_boundary(4) {
                return Err(LayoutError::Bad);
            }
            let (digits, rest) = value.split_at(4);
            Ok((digits.parse::<i64>().map_err(|_| LayoutError::Bad)?, rest))
        })?;
        let month = self.element("-", "01", |value| number(value, true, 1..=12, "month"))?;
        let day = self.element("-", "02", |value| number(value, true, 0..=99, "day"))?;
        Ok([year, month, day])
    }

    /// Seconds of the day, and nanoseconds.
    fn clock(&mut self, precision: Precision) -> Result<(i64, u32), String> {
        let hour = self.element("T", "15", |value| number(value, false, 0..=23, "hour"))?;
        let minute = self.element(":", "04", |value| number(value, true, 0..=59, "minute"))?;
        let (second, mut nanos) = self.element(":", "05", |value| {
            let (second, rest) = number(value, true, 0..=59, "second")?;
            let bytes = rest.as_bytes();
            let has_fraction =
                bytes.len() >= 2 && matches!(bytes[0], b'.' | b',') && bytes[1].is_ascii_digit();
            if precision == Precision::Micro || !has_fraction {
                return Ok(((second, 0), rest));
            }
            let end = 1 + bytes[1..].iter().take_while(|byte| byte.is_ascii_digit()).count();
            Ok(((second, fraction(&rest[..end])?), &rest[end..]))
        })?;
        if precision == Precision::Micro {
            nanos = self.element("", ".000000", |value| {
                if value.len() < 7 || !value.is_char_boundary(7) {
                    return Err(LayoutError::Bad);
                }
                let (digits, rest) = value.split_at(7);
                Ok((fraction(digits)?, rest))
            })?;
        }
        Ok((hour * 3_600 + minute * 60 + second, nanos))
    }

    fn finish(&self, [year, month, day]: [i64; 3], seconds: i64, nanos: u32) -> Result<Instant, String> {
        if !self.value.is_empty() {
            return Err(self.message(&format!(": extra text: {}", quoted_ascii(self.value))));
        }
        if day < 1 || day > days_in(month, year) {
            return Err(self.message(": day out of range"));
        }
        Ok(Instant { seconds: days_from_civil(year, month, day) * 86_400 + seconds, nanos })
    }

    fn element<T>(
        &mut self,
        prefix: &str,
        name: &str,
        read: impl FnOnce(&'a str) -> Result<(T, &'a str), LayoutError>,
    ) -> Result<T, String> {
        match self.value.strip_prefix(prefix) {
            Some(rest) => self.value = rest,
            None => return Err(self.cannot(self.value, prefix)),
        }
        match read(self.value) {
            Ok((found, rest)) => {
                self.value = rest;
                Ok(found)
            }
            Err(LayoutError::Bad) => Err(self.cannot(self.value, name)),
            Err(LayoutError::Range(what)) => Err(self.message(&format!(": {what} out of range"))),
        }
    }

    fn cannot(&self, value: &str, element: &str) -> String {
        let [text, layout, value, element] = [self.text, self.layout, value, element].map(quoted_ascii);
        format!("parsing time {text} as {layout}: cannot parse {value} as {element}")
    }

    fn message(&self, message: &str) -> String {
        format!("parsing time {}{message}", quoted_ascii(self.text))
    }
}

/// One or two digits within `allowed`; two where the layout says so.
fn number<'a>(
    value: &'a str,
    two: bool,
    allowed: std::ops::RangeInclusive<i64>,
    name: &'static str,
) -> Result<(i64, &'a str), LayoutError> {
    let bytes = value.as_bytes();
    let digit =
        |at: usize| bytes.get(at).filter(|byte| byte.is_ascii_digit()).map(|byte| i64::from(byte - b'0'));
    let (found, length) = match (digit(0), digit(1)) {
        (Some(tens), Some(ones)) => (tens * 10 + ones, 2),
        (Some(ones), None) if !two => (ones, 1),
        _ => return Err(LayoutError::Bad),
    };
    if !allowed.contains(&found) {
        return Err(LayoutError::Range(name));
    }
    Ok((found, &value[length..]))
}

/// Nanoseconds of a point or comma and digits; Go takes a sign after the point, so this does.
fn fraction(text: &str) -> Result<u32, LayoutError> {
    let digits = text.strip_prefix(['.', ',']).ok_or(LayoutError::Bad)?;
    let digits = &digits[..digits.len().min(9)];
    let found: i64 = digits.parse().map_err(|_| LayoutError::Bad)?;
    if found < 0 {
        return Err(LayoutError::Range("fractional second"));
    }
    Ok(found as u32 * 10u32.pow(9 - digits.len() as u32))
}

/// The seconds east of UTC.
fn zone(value: &str) -> Result<(i64, &str), LayoutError> {
    if let Some(rest) = value.strip_prefix('Z') {
        return Ok((0, rest));
    }
    let bytes = value.as_bytes();
    if bytes.len() < 6 || bytes[3] != b':' || !value.is_char_boundary(6) {
        return Err(LayoutError::Bad);
    }
    let two = |at: usize| {
        let digits = &bytes[at..at + 2];
        digits
            .iter()
            .all(u8::is_ascii_digit)
            .then(|| i64::from(digits[0] - b'0') * 10 + i64::from(digits[1] - b'0'))
    };
    // A range error wins over a bad sign, and a bad hour hides the minutes.
    let hours = two(1);
    let minutes = hours.and(two(4));
    if hours.is_some_and(|hours| hours > 24) {
        return Err(LayoutError::Range("time zone offset hour"));
    }
    if minutes.is_some_and(|minutes| minutes > 60) {
        return Err(LayoutError::Range("time zone offset minute"));
    }
    let (Some(hours), Some(minutes)) = (hours, minutes) else { return Err(LayoutError::Bad) };
    let offset = (hours * 60 + minutes) * 60;
    match bytes[0] {
        b'+' => Ok((offset, &value[6..])),
        b'-' => Ok((-offset, &value[6..])),
        _ => Err(LayoutError::Bad),
    }
}

/// The canonical text.
pub fn format(instant: Instant, precision: Precision) -> String {
    let mut out = Vec::with_capacity(28);
    write(instant, precision, &mut out);
    // Only ASCII was written.
    String::from_utf8(out).unwrap_or_default()
}

/// Writes the canonical text.
pub fn write(instant: Instant, precision: Precision, out: &mut Vec<u8>) {
    let days = instant.seconds.div_euclid(86_400);
    let of_day = instant.seconds.rem_euclid(86_400);
    let (year, month, day) = civil_from_days(days);
    if year < 0 {
        out.push(b'-');
    }
    let year = year.unsigned_abs();
    if year > 9999 {
        out.extend_from_slice(year.to_string().as_bytes());
    } else {
        two(out, year / 100);
        two(out, year % 100);
    }
    let parts = [
        (b'-', month as u64),
        (b'-', day as u64),
        (b'T', of_day as u64 / 3600),
        (b':', of_day as u64 / 60 % 60),
        (b':', of_day as u64 % 60),
    ];
    for (mark, number) in parts {
        out.push(mark);
        two(out, number);
    }
    if precision == Precision::Micro {
        let micros = u64::from(instant.nanos / 1000);
        out.push(b'.');
        two(out, micros / 10_000);
        two(out, micros / 100 % 100);
        two(out, micros % 100);
    }
    out.push(b'Z');
}

fn two(out: &mut Vec<u8>, number: u64) {
    out.push(b'0' + (number / 10 % 10) as u8);
    out.push(b'0' + (number % 10) as u8);
}

fn days_in(month: i64, year: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Days since 1970-01-01 in the Gregorian calendar. Source: Howard Hinnant, chrono-compatible date algorithms.
fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
}

fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let of_era = days.rem_euclid(146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    (era * 400 + year_of_era + i64::from(month <= 2), month, day)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(text: &str, expected: &str) {
        let read = match parse(text, Precision::Second) {
            Ok(instant) => format(instant, Precision::Second),
            Err(error) => error,
        };
        assert_eq!(read, expected, "{text}");
    }

    #[test]
    fn reads_what_go_reads() {
        check("2008-01-01T01:01:01Z", "2008-01-01T01:01:01Z");
        check("2008-01-01T01:01:01.999+01:30", "2007-12-31T23:31:01Z");
        check("2008-01-01T1:01:01,5Z", "2008-01-01T01:01:01Z");
        check("9999-12-31T23:59:59-01:00", "10000-01-01T00:59:59Z");
    }

    #[test]
    fn errors_match_go() {
        check("x", r#"parsing time "x" as "2006-01-02T15:04:05Z07:00": cannot parse "x" as "2006""#);
        check("2008-13-01T01:01:01Z", r#"parsing time "2008-13-01T01:01:01Z": month out of range"#);
        check("2008-02-30T01:01:01Z", r#"parsing time "2008-02-30T01:01:01Z": day out of range"#);
        check("2008-01-01T01:01:01Zx", r#"parsing time "2008-01-01T01:01:01Zx": extra text: "x""#);
    }

    proptest! {
        #[test]
        fn a_written_time_is_read_back(seconds in -62_135_596_800i64..253_402_300_799, micros in 0u32..1_000_000) {
            let instant = Instant { seconds, nanos: micros * 1000 };
            let text = format(instant, Precision::Micro);
            prop_assert_eq!(parse(&text, Precision::Micro), Ok(instant));
        }

        #[test]
        fn years_of_any_length_are_read_back(seconds in -1i64 << 56..1i64 << 56) {
            let instant = Instant { seconds, nanos: 0 };
            prop_assert_eq!(parse_canonical(&format(instant, Precision::Second), Precision::Second), Some(instant));
        }

        #[test]
        fn nothing_makes_it_panic(text in "\\PC{0,30}|[0-9TZ:.+-]{0,30}") {
            let _ = parse(&text, Precision::Second);
            let _ = parse(&text, Precision::Micro);
        }
    }
}
