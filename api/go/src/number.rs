//! Floats in Go's formats.

/// A float as `%v` prints it: the shortest digits, with an exponent of two digits at least below 1e-4 and from 1e6 on.
pub fn float(number: f64) -> String {
    if number == 0.0 || !number.is_finite() || (1e-4..1e6).contains(&number.abs()) {
        return match number {
            f64::INFINITY => "+Inf".to_owned(),
            number => number.to_string().replace("inf", "Inf"),
        };
    }
    let text = format!("{number:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = match exponent.strip_prefix('-') {
        Some(exponent) => ('-', exponent),
        None => ('+', exponent),
    };
    format!("{digits}e{sign}{exponent:0>2}")
}

#[cfg(test)]
mod tests {
    use super::float;

    #[test]
    fn floats_are_printed_as_go_does() {
        let floats = [
            (1e21, "1e+21"),
            (1_500_000.0, "1.5e+06"),
            (999_999.0, "999999"),
            (999_999.5, "999999.5"),
            (0.00001, "1e-05"),
            (0.0001, "0.0001"),
            (1e-100, "1e-100"),
            (80.0, "80"),
            (-0.0, "-0"),
            (f64::NAN, "NaN"),
            (f64::INFINITY, "+Inf"),
            (f64::NEG_INFINITY, "-Inf"),
        ];
        for (number, expected) in floats {
            assert_eq!(float(number), expected);
        }
    }
}
