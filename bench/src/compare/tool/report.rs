//! The report that etcd's `benchmark` prints. The tool ends with status 0 even if every request failed.

use super::ToolError;
use crate::figures::{Figures, Metric};

/// The lines that are read: the label, the figure, and the factor to the figure's unit.
const LINES: [(&str, Metric, f64); 5] = [
    ("Requests/sec:", Metric::OperationsPerS, 1.0),
    ("Average:", Metric::LatencyMean, 1e6),
    ("50% in", Metric::LatencyP50, 1e6),
    ("99% in", Metric::LatencyP99, 1e6),
    ("Slowest:", Metric::LatencyMax, 1e6),
];

/// Throughput and latencies of a run in which no request failed.
pub(super) fn parse(output: &str) -> Result<Figures, ToolError> {
    if let Some((_, errors)) = output.split_once("Error distribution:") {
        return Err(ToolError::Failed(errors.trim().to_owned()));
    }
    let mut figures = Figures::default();
    for (label, metric, factor) in LINES {
        let number = output
            .lines()
            .find_map(|line| line.trim_start().strip_prefix(label))
            .and_then(|rest| rest.split_whitespace().next()?.parse::<f64>().ok())
            .filter(|number| number.is_finite() && *number > 0.0)
            .ok_or_else(|| ToolError::Unreadable { label, output: output.to_owned() })?;
        figures.set(metric, number * factor);
    }
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Output of `benchmark put --precise` 3.7.3 against etcd.
    const REPORT: &str = include_str!("report.txt");
    /// The same while etcd ran out of its quota.
    const WITH_ERRORS: &str = include_str!("report-with-errors.txt");

    #[test]
    fn a_recorded_report_gives_throughput_and_latencies() {
        assert_eq!(
            parse(REPORT).expect("a report").line(),
            "534 requests/s, 7.45 mean ms, 6.93 p50 ms, 18.8 p99 ms, 30.7 worst ms"
        );
    }

    #[test]
    fn a_short_latency_has_an_exponent() {
        let figures = parse(&REPORT.replace("0.006933831", "9.5e-05")).expect("a report");
        assert_eq!(figures.get(Metric::LatencyP50).map(f64::round), Some(95.0));
    }

    #[test]
    fn failed_requests_are_an_error_with_their_count_and_reason() {
        assert_eq!(
            parse(WITH_ERRORS).expect_err("failures").to_string(),
            "etcd's benchmark reports failed requests:\n[849]\tetcdserver: mvcc: database space exceeded"
        );
    }

    #[test]
    fn a_missing_or_unusable_number_is_named() {
        for (output, missing) in [
            (String::new(), "Requests/sec:"),
            (REPORT.replace("534.4299322490349", "NaN"), "Requests/sec:"),
            (REPORT.replace("  99% in 0.01876847 secs.\n", ""), "99% in"),
        ] {
            assert!(matches!(parse(&output), Err(ToolError::Unreadable { label, .. }) if label == missing));
        }
    }
}
