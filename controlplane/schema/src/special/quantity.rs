//! Quantities: `100m`, `1Gi`, `12e6`, kept in the format they were given and written in canonical form.
//!
//! # Invariants
//! - Arithmetic is exact: no float decides anything.
//!
//! Cost: linear in the length of the string, because a huge exponent is rejected rather than computed.
//!
//! Source: apimachinery, pkg/api/resource: quantity.go, suffix.go, amount.go.

use std::borrow::Cow;

/// A quantity parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    /// It has characters that no quantity has.
    #[error("quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'")]
    Format,
    /// Its number cannot be read.
    #[error("unable to parse numeric part of quantity")]
    Numeric,
    /// Its suffix is unknown.
    #[error("unable to parse quantity's suffix")]
    Suffix,
}

/// How a quantity is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `12e6`
    Exponent,
    /// `1Gi`
    Binary,
    /// `100m`
    Decimal,
}

/// The format of a quantity, and its number if upstream holds it in 64 bits: a mantissa and an exponent of ten, as written.
///
/// # Errors
/// The string is not a quantity.
pub fn int64_amount(text: &str) -> Result<(Format, Option<(i64, i32)>), QuantityError> {
    canonical(text)?;
    if text == "0" {
        return Ok((Format::Decimal, Some((0, 0))));
    }
    let parts = split(text)?;
    let (exponent, format) = suffix(parts.suffix).ok_or(QuantityError::Suffix)?;
    Ok((format, small(&parts, exponent, format).map(|(_, result, scale)| (result, scale))))
}

/// The parts of the text.
struct Parts<'a> {
    positive: bool,
    /// Sign, digits and point, as written.
    value: &'a str,
    whole: &'a str,
    fraction: &'a str,
    suffix: &'a str,
}

/// The canonical text of a quantity.
///
/// # Errors
/// The string is not a quantity.
pub fn canonical(text: &str) -> Result<Cow<'_, str>, QuantityError> {
    if text.is_empty() {
        return Err(QuantityError::Format);
    }
    if text == "0" {
        return Ok(Cow::Borrowed(text));
    }
    let parts = split(text)?;
    let (exponent, format) = suffix(parts.suffix).ok_or(QuantityError::Suffix)?;
    if let Some(short) = short(text, &parts, exponent, format) {
        return Ok(short);
    }
    Decimal::read(&parts, exponent, format)?.canonical().map(Cow::Owned)
}

fn split(text: &str) -> Result<Parts<'_>, QuantityError> {
    let positive = !text.starts_with('-');
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let number = unsigned.trim_start_matches('0');
    let none = &text[text.len()..];
    if number.is_empty() {
        return Ok(Parts { positive, value: "0", whole: "0", fraction: none, suffix: none });
    }
    let digits = number.bytes().take_while(u8::is_ascii_digit).count();
    let (whole, mut rest) = number.split_at(digits);
    let mut fraction = none;
    if let Some(after) = rest.strip_prefix('.') {
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        (fraction, rest) = after.split_at(digits);
    }
    let value = &text[..text.len() - rest.len()];
    let letters = rest.find(|c| !"eEinumkKMGTP".contains(c)).unwrap_or(rest.len());
    let tail = &rest[letters..];
    let tail = tail.strip_prefix(['-', '+']).unwrap_or(tail);
    if !tail.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(QuantityError::Format);
    }
    let whole = if whole.is_empty() { "0" } else { whole };
    Ok(Parts { positive, value, whole, fraction, suffix: rest })
}

const DECIMAL: [(&str, i32); 10] =
    [("n", -9), ("u", -6), ("m", -3), ("", 0), ("k", 3), ("M", 6), ("G", 9), ("T", 12), ("P", 15), ("E", 18)];
const BINARY: [(&str, i32); 6] = [("Ki", 10), ("Mi", 20), ("Gi", 30), ("Ti", 40), ("Pi", 50), ("Ei", 60)];

fn suffix(text: &str) -> Option<(i32, Format)> {
    if let Some((_, exponent)) = DECIMAL.iter().find(|(name, _)| *name == text) {
        return Some((*exponent, Format::Decimal));
    }
    if let Some((_, exponent)) = BINARY.iter().find(|(name, _)| *name == text) {
        return Some((*exponent, Format::Binary));
    }
    let digits = text.strip_prefix(['e', 'E'])?;
    // The exponent is cut to 32 bits, as upstream does.
    Some((digits.parse::<i64>().ok()? as i32, Format::Exponent))
}

/// The suffix of an exponent; one that has none is left out, as upstream does.
fn suffix_of(exponent: i32, format: Format, out: &mut String) {
    let table: &[(&str, i32)] = match format {
        Format::Decimal => &DECIMAL,
        Format::Binary => &BINARY,
        Format::Exponent => {
            if exponent != 0 {
                out.push('e');
                out.push_str(&exponent.to_string());
            }
            return;
        }
    };
    out.push_str(table.iter().find(|(_, known)| *known == exponent).map_or("", |(name, _)| name));
}

/// The digits of a quantity that fits 64 bits, its number, and that number's exponent of ten.
fn small(parts: &Parts<'_>, exponent: i32, format: Format) -> Option<(i64, i64, i32)> {
    let digits = parts.whole.len() + parts.fraction.len();
    let (mantissa, mut scale, precision) = match format {
        Format::Binary if parts.fraction.is_empty() => {
            (1i64 << exponent, 0, 15 - digits as i64 - i64::from(exponent) * 3 / 10 - 1)
        }
        Format::Binary => return None,
        _ => (1, exponent, 18 - digits as i64),
    };
    if precision < 0 {
        return None;
    }
    scale = scale.wrapping_sub(parts.fraction.len() as i32);
    if scale < -9 {
        return None;
    }
    let mut value = 0i64;
    for digit in parts.whole.bytes().chain(parts.fraction.bytes()) {
        value = value * 10 + i64::from(digit - b'0');
    }
    let result = value.checked_mul(mantissa)?;
    Some((value, if parts.positive { result } else { -result }, scale))
}

/// Quantities that fit 64 bits, which upstream keeps in the text they came in when that is nearly canonical.
fn short<'a>(text: &'a str, parts: &Parts<'_>, exponent: i32, format: Format) -> Option<Cow<'a, str>> {
    let (value, result, mut scale) = small(parts, exponent, format)?;
    let kept = match format {
        Format::Binary => exponent % 10 == 0 && value & 7 != 0,
        _ => {
            let zeros =
                parts.whole.bytes().chain(parts.fraction.bytes()).rev().take_while(|&d| d == b'0').count();
            scale % 3 == 0 && zeros < 3 && !parts.whole.starts_with('0')
        }
    };
    if kept {
        return Some(Cow::Borrowed(text));
    }
    if result == 0 {
        return Some(Cow::Borrowed("0"));
    }
    let mut amount = i128::from(result);
    let mut out = String::new();
    if format == Format::Binary && amount.abs() >= 1024 {
        let mut exponent = 0;
        while amount % 1024 == 0 {
            amount /= 1024;
            exponent += 10;
        }
        out.push_str(&amount.to_string());
        suffix_of(exponent, format, &mut out);
        return Some(Cow::Owned(out));
    }
    while amount % 10 == 0 {
        amount /= 10;
        scale = scale.wrapping_add(1);
    }
    while scale % 3 != 0 {
        amount *= 10;
        scale -= 1;
    }
    out.push_str(&amount.to_string());
    suffix_of(scale, if format == Format::Binary { Format::Decimal } else { format }, &mut out);
    Some(Cow::Owned(out))
}

/// A number of any size: `digits` without a leading zero, times ten to the `exponent`.
struct Decimal {
    positive: bool,
    digits: Vec<u8>,
    exponent: i32,
    format: Format,
}

impl Decimal {
    fn read(parts: &Parts<'_>, exponent: i32, format: Format) -> Result<Decimal, QuantityError> {
        let number = parts.value.strip_prefix(['-', '+']).unwrap_or(parts.value);
        if !number.bytes().any(|byte| byte.is_ascii_digit()) {
            return Err(QuantityError::Numeric);
        }
        let digits = parts.whole.bytes().chain(parts.fraction.bytes()).map(|digit| digit - b'0').collect();
        let mut amount =
            Decimal { positive: parts.positive, digits, exponent: -(parts.fraction.len() as i32), format };
        amount.strip();
        if format == Format::Binary {
            amount.multiply(1 << exponent);
        } else {
            amount.exponent = amount.exponent.wrapping_add(exponent);
        }
        if amount.digits.is_empty() {
            return Ok(amount);
        }
        if amount.exponent > 1_000_000 {
            return Err(QuantityError::Numeric);
        }
        amount.round_up(-9);
        if format == Format::Binary {
            let most = i128::from(i64::MAX);
            if amount.whole().is_none_or(|whole| whole > most || (whole == most && amount.has_fraction())) {
                amount.digits = i64::MAX.to_string().bytes().map(|digit| digit - b'0').collect();
                amount.exponent = 0;
            }
            if amount.whole() == Some(0) {
                amount.format = Format::Decimal;
            }
        }
        Ok(amount)
    }

    fn strip(&mut self) {
        let zeros = self.digits.iter().take_while(|&&digit| digit == 0).count();
        self.digits.drain(..zeros);
    }

    fn multiply(&mut self, factor: u64) {
        let mut carry = 0u128;
        for digit in self.digits.iter_mut().rev() {
            carry += u128::from(*digit) * u128::from(factor);
            *digit = (carry % 10) as u8;
            carry /= 10;
        }
        while carry > 0 {
            self.digits.insert(0, (carry % 10) as u8);
            carry /= 10;
        }
    }

    /// Rounds away from zero to a multiple of ten to the `exponent`.
    fn round_up(&mut self, exponent: i32) {
        let cut = i64::from(exponent) - i64::from(self.exponent);
        if cut <= 0 {
            return;
        }
        let kept = self.digits.len().saturating_sub(cut as usize);
        let lost = self.digits[kept..].iter().any(|&digit| digit != 0);
        self.digits.truncate(kept);
        self.exponent = exponent;
        if lost {
            match self.digits.iter().rposition(|&digit| digit != 9) {
                Some(at) => {
                    self.digits[at] += 1;
                    self.digits[at + 1..].fill(0);
                }
                None => {
                    self.digits.fill(0);
                    self.digits.insert(0, 1);
                }
            }
        }
    }

    /// The digits before the point; none if they are more than 64 bits hold by far.
    fn whole(&self) -> Option<i128> {
        let kept = (self.digits.len() as i64 + i64::from(self.exponent)).max(0);
        if kept > 30 {
            return None;
        }
        let digits = self.digits.iter().copied().chain(std::iter::repeat(0));
        Some(digits.take(kept as usize).fold(0, |sum, digit| sum * 10 + i128::from(digit)))
    }

    fn has_fraction(&self) -> bool {
        let kept = (self.digits.len() as i64 + i64::from(self.exponent)).max(0) as usize;
        self.digits.get(kept..).is_some_and(|rest| rest.iter().any(|&digit| digit != 0))
    }

    fn canonical(mut self) -> Result<String, QuantityError> {
        if self.digits.is_empty() {
            return Ok("0".to_owned());
        }
        let mut out = if self.positive { String::new() } else { "-".to_owned() };
        let whole = self.whole();
        if self.format == Format::Binary && !self.has_fraction() && whole.is_none_or(|whole| whole >= 1024) {
            let mut amount = whole.unwrap_or_default();
            let mut exponent = 0;
            while amount % 1024 == 0 {
                amount /= 1024;
                exponent += 10;
            }
            out.push_str(&amount.to_string());
            suffix_of(exponent, Format::Binary, &mut out);
            return Ok(out);
        }
        let zeros = self.digits.iter().rev().take_while(|&&digit| digit == 0).count();
        self.digits.truncate(self.digits.len() - zeros);
        self.exponent += zeros as i32;
        while self.exponent % 3 != 0 {
            self.digits.push(0);
            self.exponent -= 1;
        }
        out.extend(self.digits.iter().map(|digit| char::from(b'0' + digit)));
        let format = if self.format == Format::Binary { Format::Decimal } else { self.format };
        suffix_of(self.exponent, format, &mut out);
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn writes_the_canonical_form() {
        let cases = [
            ("0", "0"),
            ("100m", "100m"),
            ("1000m", "1"),
            ("0.1", "100m"),
            ("1024Ki", "1Mi"),
            ("1Gi", "1Gi"),
            ("0.5Gi", "512Mi"),
            ("1.5", "1500m"),
            ("12e6", "12e6"),
            ("1e2", "100"),
            ("1000000", "1M"),
            ("-5", "-5"),
            ("0.0000000001", "1n"),
            ("100Ei", "9223372036854775807"),
            ("0.1Ki", "102400m"),
            ("1000E", "1"),
        ];
        for (text, expected) in cases {
            assert_eq!(canonical(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn rejects_what_upstream_rejects() {
        assert_eq!(canonical(""), Err(QuantityError::Format));
        assert_eq!(canonical("1 Gi"), Err(QuantityError::Format));
        assert_eq!(canonical("1gi"), Err(QuantityError::Format));
        assert_eq!(canonical("1nu"), Err(QuantityError::Suffix));
    }

    proptest! {
        #[test]
        fn a_canonical_form_stays(text in "[+-]?[0-9]{0,25}(\\.[0-9]{0,25})?(n|u|m||k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei|e-?[0-9]{1,2})") {
            if let Ok(once) = canonical(&text) {
                let once = once.into_owned();
                let again = canonical(&once);
                prop_assert_eq!(again.as_deref(), Ok(once.as_str()), "{}", text);
            }
        }
    }
}
