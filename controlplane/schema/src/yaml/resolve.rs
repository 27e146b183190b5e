//! Resolves the type of a plain scalar as Go's YAML 1.1 library does.
//!
//! # Invariants
//! - A text that resolves to anything but a string is quoted when it is written as one.
//!
//! Source: go.yaml.in/yaml/v2, resolve.go; Go, strconv, `ParseInt` with base 0.

/// The meaning of a plain scalar.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Plain {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Float(f64),
    /// A date: kept as text, but quoted when written.
    Timestamp,
    String,
}

impl Plain {
    /// The tag of its type, as errors show it.
    pub(super) fn tag(&self) -> &'static str {
        match self {
            Plain::Null => "!!null",
            Plain::Bool(_) => "!!bool",
            Plain::Int(_) | Plain::Uint(_) => "!!int",
            Plain::Float(_) => "!!float",
            Plain::Timestamp => "!!timestamp",
            Plain::String => "!!str",
        }
    }
}

/// Resolves a plain scalar; a date only if the scalar has no tag.
pub(super) fn resolve(text: &str, dates: bool) -> Plain {
    let first = match text.bytes().next() {
        None => return Plain::Null,
        Some(first) => first,
    };
    match first {
        b'y' | b'Y' | b'n' | b'N' | b't' | b'T' | b'f' | b'F' | b'o' | b'O' | b'~' => word(text),
        b'.' => special(text).unwrap_or_else(|| fraction(text)),
        b'+' | b'-' | b'0'..=b'9' => special(text).unwrap_or_else(|| number(text, dates)),
        _ => Plain::String,
    }
}

fn word(text: &str) -> Plain {
    match text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Plain::Bool(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Plain::Bool(false)
        }
        "~" | "null" | "Null" | "NULL" => Plain::Null,
        _ => Plain::String,
    }
}

fn special(text: &str) -> Option<Plain> {
    Some(Plain::Float(match text {
        ".nan" | ".NaN" | ".NAN" => f64::NAN,
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => f64::INFINITY,
        "-.inf" | "-.Inf" | "-.INF" => f64::NEG_INFINITY,
        _ => return None,
    }))
}

/// A float that starts with its point. Here an underscore may stand only between two digits.
fn fraction(text: &str) -> Plain {
    let is_digit = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_digit);
    let bytes = text.as_bytes();
    let separates = |(at, _): (usize, _)| is_digit(bytes.get(at - 1)) && is_digit(bytes.get(at + 1));
    if text.match_indices('_').all(separates) { float(&text.replace('_', "")) } else { Plain::String }
}

fn float(text: &str) -> Plain {
    match text.parse::<f64>() {
        Ok(number) if is_float(text) && number.is_finite() => Plain::Float(number),
        _ => Plain::String,
    }
}

fn number(text: &str, dates: bool) -> Plain {
    if dates && is_timestamp(text) {
        return Plain::Timestamp;
    }
    let plain: String = text.chars().filter(|&c| c != '_').collect();
    let negative = plain.starts_with('-');
    let unsigned = plain.strip_prefix(['-', '+']).unwrap_or(&plain);
    if let Some(size) = whole(unsigned) {
        match (negative, i64::try_from(size)) {
            (false, Ok(number)) => return Plain::Int(number),
            (true, Ok(number)) => return Plain::Int(-number),
            (true, Err(_)) if size == 1 << 63 => return Plain::Int(i64::MIN),
            // An unsigned number has no sign, not even a plus.
            (false, Err(_)) if unsigned.len() == plain.len() => return Plain::Uint(size),
            _ => {}
        }
    }
    // Go's library takes a sign after the binary prefix too.
    match plain.strip_prefix("0b").map(|digits| i64::from_str_radix(digits, 2)) {
        Some(Ok(number)) => Plain::Int(number),
        _ => float(&plain),
    }
}

/// A number without a sign, in base 2, 8, 10 or 16 by its prefix.
fn whole(text: &str) -> Option<u64> {
    let (digits, base) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&text[2..], 16),
        [b'0', b'o' | b'O', ..] => (&text[2..], 8),
        [b'0', b'b' | b'B', ..] => (&text[2..], 2),
        [b'0', _, ..] => (&text[1..], 8),
        _ => (text, 10),
    };
    let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if plain { u64::from_str_radix(digits, base).ok() } else { None }
}

/// `[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?`
fn is_float(text: &str) -> bool {
    let text = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (text, None),
    };
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let mantissa_holds = match mantissa.split_once('.') {
        Some(("", fraction)) => !fraction.is_empty() && digits(fraction),
        Some((whole, fraction)) => digits(whole) && digits(fraction),
        None => !mantissa.is_empty() && digits(mantissa),
    };
    let exponent_holds = exponent.is_none_or(|exponent| {
        let exponent = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
        !exponent.is_empty() && digits(exponent)
    });
    mantissa_holds && exponent_holds
}

/// Dates in the four forms that Go's library tries.
fn is_timestamp(text: &str) -> bool {
    let bytes = text.as_bytes();
    if bytes.len() < 5 || !bytes[..4].iter().all(u8::is_ascii_digit) || bytes[4] != b'-' {
        return false;
    }
    date(text).is_some()
}

fn date(text: &str) -> Option<()> {
    let year: u32 = text[..4].parse().ok()?;
    let (month, rest) = short(&text[5..], 12)?;
    let (day, rest) = short(rest.strip_prefix('-')?, 31)?;
    let leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let days = match month {
        2 => 28 + u32::from(leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    if month == 0 || day == 0 || day > days {
        return None;
    }
    if rest.is_empty() {
        return Some(());
    }
    let zoned = !rest.starts_with(' ');
    let (_, rest) =
        short(if zoned { rest.strip_prefix(['T', 't'])? } else { rest.trim_start_matches(' ') }, 23)?;
    let (_, rest) = short(rest.strip_prefix(':')?, 59)?;
    let (_, mut rest) = short(rest.strip_prefix(':')?, 59)?;
    if let Some(fraction) = rest.strip_prefix(['.', ',']) {
        let digits = fraction.bytes().take_while(u8::is_ascii_digit).count();
        if digits > 0 {
            rest = &fraction[digits..];
        }
    }
    match (zoned, rest) {
        (false, "") | (true, "Z") => Some(()),
        (true, zone) => {
            let zone = zone.strip_prefix(['+', '-'])?;
            let (hours, minutes) = zone.split_once(':')?;
            let two = |text: &str, most: u32| {
                let number =
                    text.parse::<u32>().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()));
                number.filter(|&number| text.len() == 2 && number <= most)
            };
            two(hours, 24).and(two(minutes, 60)).map(|_| ())
        }
        _ => None,
    }
}

/// One or two digits.
fn short(text: &str, most: u32) -> Option<(u32, &str)> {
    let digits = text.bytes().take(2).take_while(u8::is_ascii_digit).count();
    let number = text[..digits].parse().ok().filter(|&number| number <= most)?;
    Some((number, &text[digits..]))
}

/// Whether a string may be written without quotes as far as its meaning goes.
pub(super) fn is_plain_string(text: &str) -> bool {
    resolve(text, true) == Plain::String && !is_base_60(text)
}

/// `[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?`: other libraries read a number in it.
fn is_base_60(text: &str) -> bool {
    let text = text.strip_prefix(['-', '+']).unwrap_or(text);
    let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    let mut parts = whole.split(':');
    let first = parts.next().unwrap_or_default();
    let rest: Vec<&str> = parts.collect();
    let digit = |byte: u8| byte.is_ascii_digit();
    first.bytes().next().is_some_and(digit)
        && first.bytes().all(|byte| digit(byte) || byte == b'_')
        && !rest.is_empty()
        && rest.iter().all(|part| match part.as_bytes() {
            [one] => digit(*one),
            [ten, one] => (b'0'..=b'5').contains(ten) && digit(*one),
            _ => false,
        })
        && fraction.bytes().all(|byte| digit(byte) || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_scalars_mean_what_yaml_1_1_says() {
        let cases = [
            ("", Plain::Null),
            ("~", Plain::Null),
            ("yes", Plain::Bool(true)),
            ("Off", Plain::Bool(false)),
            ("yEs", Plain::String),
            ("0o17", Plain::Int(15)),
            ("017", Plain::Int(15)),
            ("089", Plain::Float(89.0)),
            ("0x1F", Plain::Int(31)),
            ("-0b11", Plain::Int(-3)),
            ("1_000", Plain::Int(1000)),
            ("18446744073709551615", Plain::Uint(u64::MAX)),
            ("1e3", Plain::Float(1000.0)),
            (".5", Plain::Float(0.5)),
            ("1.2.3", Plain::String),
            ("2001-1-2", Plain::Timestamp),
            ("2001-13-02", Plain::String),
            ("1:20", Plain::String),
            ("-", Plain::String),
        ];
        for (text, expected) in cases {
            assert_eq!(resolve(text, true), expected, "{text}");
        }
    }

    #[test]
    fn what_means_something_else_is_quoted() {
        for text in ["", "true", "1", "1.5", "0x1", "2001-01-02", "1:20", "-1:20:30.5_"] {
            assert!(!is_plain_string(text), "{text}");
        }
        for text in ["a", "1a", "1.2.3", "1:60", "1:2:", "10m", "1Gi"] {
            assert!(is_plain_string(text), "{text}");
        }
    }
}
