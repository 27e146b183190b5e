//! Resource quantities that can be compared and added.
//!
//! # Invariants
//! - Arithmetic is exact.
//! - The texts are canonical, as the codecs leave them.
//!
//! Source: k8s.io/apimachinery `api/resource/quantity.go`.

use std::borrow::Cow;

use crate::Value;
use crate::special::quantity::canonical;

/// Billionths in one.
const ONE: i128 = 1_000_000_000;

/// A quantity in billionths, with a binary or decimal format. Equality ignores the format.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quantity {
    nanos: i128,
    binary: bool,
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Quantity) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Quantity) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Quantity) -> std::cmp::Ordering {
        self.nanos.cmp(&other.nanos)
    }
}

impl Quantity {
    /// Zero.
    pub const ZERO: Quantity = Quantity { nanos: 0, binary: false };

    /// The amount of a field; zero if it is absent.
    pub fn of(value: Option<&Value>) -> Quantity {
        value.and_then(Value::as_str).and_then(Quantity::parse).unwrap_or_default()
    }

    /// Parses a quantity in any notation.
    pub fn parse(text: &str) -> Option<Quantity> {
        let text = canonical(text).ok()?;
        let digits = text.find(|c: char| !c.is_ascii_digit() && c != '-' && c != '+').unwrap_or(text.len());
        let (number, suffix) = text.split_at(digits);
        let number: i128 = number.parse().ok()?;
        let (factor, binary) = match suffix {
            "n" => (1, false),
            "u" => (1_000, false),
            "m" => (1_000_000, false),
            "" => (ONE, false),
            "Ki" => (ONE << 10, true),
            "Mi" => (ONE << 20, true),
            "Gi" => (ONE << 30, true),
            "Ti" => (ONE << 40, true),
            "Pi" => (ONE << 50, true),
            "Ei" => (ONE << 60, true),
            suffix => {
                let exponent = match suffix {
                    "k" => 3,
                    "M" => 6,
                    "G" => 9,
                    "T" => 12,
                    "P" => 15,
                    "E" => 18,
                    other => other.strip_prefix('e')?.parse::<i32>().ok()?,
                };
                (10i128.checked_pow(u32::try_from(exponent + 9).ok()?)?, false)
            }
        };
        Some(Quantity { nanos: number.saturating_mul(factor), binary })
    }

    /// An integer quantity.
    pub fn count(number: impl Into<i128>) -> Quantity {
        Quantity { nanos: number.into() * ONE, binary: false }
    }

    /// The integer value, rounded away from zero.
    pub fn value(self) -> i128 {
        let rest = self.nanos % ONE;
        self.nanos / ONE + rest.signum()
    }

    /// Whether there is a fraction, as seen in thousandths.
    pub fn is_fractional(self) -> bool {
        let thousandth = ONE / 1_000;
        let rest = self.nanos % thousandth;
        (self.nanos / thousandth + rest.signum()) % 1_000 != 0
    }

    /// In thousandths, away from zero.
    pub fn milli_value(self) -> i128 {
        let thousandth = ONE / 1_000;
        self.nanos / thousandth + (self.nanos % thousandth).signum()
    }

    /// The sum, in the format of `self` unless that is zero.
    pub fn plus(self, other: Quantity) -> Quantity {
        let binary = if self.nanos == 0 { other.binary } else { self.binary };
        Quantity { nanos: self.nanos.saturating_add(other.nanos), binary }
    }

    /// The difference, in the format of `self` unless that is zero.
    pub fn minus(self, other: Quantity) -> Quantity {
        self.plus(Quantity { nanos: -other.nanos, ..other })
    }

    /// Rounds up to an integer.
    #[must_use]
    pub fn rounded_up(self) -> Quantity {
        let down = self.nanos.div_euclid(ONE);
        let up = i128::from(self.nanos.rem_euclid(ONE) != 0);
        Quantity { nanos: (down + up) * ONE, ..self }
    }

    /// The canonical text.
    pub fn text(self) -> String {
        if self.binary && self.nanos % ONE == 0 && self.nanos.abs() >= 1024 * ONE {
            let suffixes = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
            let (mut number, mut power) = (self.nanos / ONE, 0);
            while number % 1024 == 0 && power + 1 < suffixes.len() {
                number /= 1024;
                power += 1;
            }
            return format!("{number}{}", suffixes[power]);
        }
        let exact = format!("{}n", self.nanos);
        canonical(&exact).map(Cow::into_owned).unwrap_or(exact)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_numbers() {
        let amount = |text| Quantity::parse(text).unwrap();
        assert_eq!(amount("1Gi"), amount("1073741824"));
        assert_eq!(amount("1000m"), amount("1"));
        assert!(amount("-1") < Quantity::ZERO);
        assert_eq!(amount("1500m").value(), 2);
        assert!(amount("1500m").is_fractional());
        assert!(!amount("2e3").is_fractional());
        assert_eq!(amount("1Gi").plus(amount("1Mi")).text(), "1025Mi");
        assert_eq!(amount("100m").plus(amount("1")).text(), "1100m");
        assert_eq!(Quantity::ZERO.plus(amount("1Ki")).text(), "1Ki");
        assert_eq!(amount("100m").plus(amount("900m")).text(), "1");
        assert_eq!(amount("1Gi").plus(amount("1Gi")).text(), "2Gi");
        assert_eq!(amount("1Gi").plus(amount("1")).text(), "1073741825");
        assert_eq!(amount("0").plus(amount("512Mi")).text(), "512Mi");
        assert_eq!(amount("1k").plus(amount("1Ki")).text(), "2024");
        assert_eq!(amount("1e3").plus(amount("1u")).text(), "1000000001u");
        assert_eq!(amount("1").minus(amount("100m")).text(), "900m");
        assert_eq!(
            (amount("1500m").rounded_up(), amount("2").rounded_up()),
            (Quantity::count(2), Quantity::count(2))
        );
    }
}
