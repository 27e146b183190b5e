//! Removes disabled metrics from `/metrics`, and limits the values of labels.
//!
//! # Invariants
//! - Series that become equal are added up, so that no series is reported twice.
//!
//! Source: k8s.io/component-base `metrics` (`options.go`, `opts.go`).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use keelson_metrics::text;

/// Replaces a value that its label's allow-list lacks.
const UNEXPECTED: &str = "unexpected";

/// The restrictions on the metrics of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricsFilter {
    /// The names of metrics that are not reported.
    pub disabled: BTreeSet<String>,
    /// The allowed values, by metric and label.
    pub allowed: BTreeMap<String, BTreeMap<String, BTreeSet<String>>>,
}

impl MetricsFilter {
    /// Filters the text of this server's registry, in which each metric begins with its `# HELP` line.
    pub(crate) fn apply(&self, metrics: String) -> String {
        if self.disabled.is_empty() && self.allowed.is_empty() {
            return metrics;
        }
        // Lines, and the series that are added up with their sums.
        let mut lines: Vec<(String, Option<f64>)> = Vec::new();
        let mut places: HashMap<String, usize> = HashMap::new();
        let mut metric = "";
        for line in metrics.lines() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                metric = help.split(' ').next().unwrap_or_default();
            }
            if self.disabled.contains(metric) {
                continue;
            }
            let sample = line.rsplit_once(' ').filter(|_| !line.starts_with('#'));
            let Some((allowed, (series, value))) = self.allowed.get(metric).zip(sample) else {
                lines.push((line.to_owned(), None));
                continue;
            };
            let place = *places.entry(constrained(series, allowed)).or_insert_with_key(|series| {
                lines.push((series.clone(), None));
                lines.len() - 1
            });
            *lines[place].1.get_or_insert(0.0) += value.parse::<f64>().unwrap_or(f64::NAN);
        }
        let mut out = String::with_capacity(metrics.len());
        for (line, sum) in lines {
            out.push_str(&line);
            if let Some(sum) = sum {
                out.push(' ');
                text::float(&mut out, sum);
            }
            out.push('\n');
        }
        out
    }
}

/// A series, `name{label="value",...}`, with only allowed values.
fn constrained(series: &str, allowed: &BTreeMap<String, BTreeSet<String>>) -> String {
    let (mut out, mut rest) = (String::with_capacity(series.len()), series);
    while let Some((before, quoted)) = rest.split_once("=\"") {
        let mut is_escaped = false;
        let end = quoted.find(|sign| {
            let is_end = sign == '"' && !is_escaped;
            is_escaped = sign == '\\' && !is_escaped;
            is_end
        });
        let Some(end) = end else { break };
        let (label, value) = (before.rsplit(['{', ',']).next().unwrap_or_default(), &quoted[..end]);
        let is_allowed = allowed.get(label).is_none_or(|values| values.contains(value));
        out.extend([before, "=\"", if is_allowed { value } else { UNEXPECTED }, "\""]);
        rest = &quoted[end + 1..];
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disabled_metrics_go_and_unexpected_values_are_added_up() {
        let metrics = concat!(
            "# HELP a One.\n# TYPE a counter\n",
            "a{path=\"x\\\",verb=\\\"y\",verb=\"GET\"} 1\na{path=\"\",verb=\"PUT\"} 2\na{path=\"\",verb=\"POST\"} 3\n",
            "# HELP b Two.\n# TYPE b histogram\nb_bucket{le=\"+Inf\"} 1\nb_count 1\n",
            "# HELP c Three.\n# TYPE c gauge\nc{verb=\"PUT\"} 7\n",
        );
        let verbs = BTreeMap::from([("verb".to_owned(), BTreeSet::from(["GET".to_owned()]))]);
        let filter =
            MetricsFilter { disabled: ["b".to_owned()].into(), allowed: [("a".to_owned(), verbs)].into() };
        let expected = concat!(
            "# HELP a One.\n# TYPE a counter\n",
            "a{path=\"x\\\",verb=\\\"y\",verb=\"GET\"} 1\na{path=\"\",verb=\"unexpected\"} 5\n",
            "# HELP c Three.\n# TYPE c gauge\nc{verb=\"PUT\"} 7\n",
        );
        assert_eq!(filter.apply(metrics.to_owned()), expected);
    }
}
