//! Numbers in JSON, as Go writes them.
//!
//! # Invariants
//! - The shortest digits that read back as the same number.
//!
//! Source: Go, encoding/json, `floatEncoder`.

/// Writes a float: plain between 1e-6 and 1e21, with an exponent outside.
pub(crate) fn write_float(number: f64, out: &mut Vec<u8>) {
    let size = number.abs();
    if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{number:e}");
        let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        out.extend_from_slice(digits.as_bytes());
        out.push(b'e');
        if !exponent.starts_with('-') {
            out.push(b'+');
        }
        out.extend_from_slice(exponent.as_bytes());
    } else {
        out.extend_from_slice(format!("{number}").as_bytes());
    }
}

/// Writes an integer.
pub(crate) fn write_int(number: i64, out: &mut Vec<u8>) {
    let mut digits = [0u8; 20];
    let mut at = digits.len();
    let mut rest = number.unsigned_abs();
    loop {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if number < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[at..]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn written(number: f64) -> String {
        let mut out = Vec::new();
        write_float(number, &mut out);
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn writes_as_go_does() {
        let cases =
            [(0.5, "0.5"), (1.0, "1"), (1e21, "1e+21"), (1e20, "100000000000000000000"), (1.5e-7, "1.5e-7")];
        for (number, expected) in cases {
            assert_eq!(written(number), expected);
        }
        assert_eq!(written(-0.0), "-0");
    }

    proptest! {
        #[test]
        fn whole_numbers_are_written_in_full(number in any::<i64>()) {
            let mut out = Vec::new();
            write_int(number, &mut out);
            prop_assert_eq!(String::from_utf8(out), Ok(number.to_string()));
        }

        #[test]
        fn a_written_number_is_read_back(number in any::<f64>().prop_filter("finite", |number| number.is_finite())) {
            prop_assert_eq!(written(number).parse::<f64>().map(f64::to_bits), Ok(number.to_bits()));
        }
    }
}
