//! The parser of a kubelet's `/metrics/resource`, which is in the Prometheus text format.
//!
//! # Invariants
//! - Any text is accepted: a line that is malformed, or of another family, is skipped.
//! - Work and memory are proportional to the text.
//!
//! Source: sigs.k8s.io/metrics-server `pkg/scraper/client/resource`.

use std::collections::BTreeMap;

/// The owner of some series: the node itself, which has empty names, or a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The namespace of the pod.
    pub namespace: String,
    /// The name of the pod.
    pub pod: String,
    /// The name of the container.
    pub container: String,
}

/// The counters of a subject at one time. Times are the node's, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The time at which the CPU counter was read.
    pub time_ms: u64,
    /// The start of a container.
    pub start_ms: Option<u64>,
    /// The CPU time since the start.
    pub cpu_nanoseconds: u64,
    /// The working set.
    pub memory_bytes: u64,
}

/// The series of a subject that have been found so far.
#[derive(Default)]
struct Found {
    time_ms: Option<u64>,
    start_ms: Option<u64>,
    cpu_nanoseconds: Option<u64>,
    memory_bytes: Option<u64>,
}

/// One sample in the text.
struct Line<'a> {
    family: &'a str,
    subject: Subject,
    value: f64,
    time_ms: Option<u64>,
}

/// The subjects that have a working set, and a CPU counter with a time.
pub fn parse(text: &str) -> BTreeMap<Subject, Sample> {
    let mut all: BTreeMap<Subject, Found> = BTreeMap::new();
    for Line { family, subject, value, time_ms } in text.lines().filter_map(line) {
        let is_container =
            [&subject.namespace, &subject.pod, &subject.container].iter().all(|name| !name.is_empty());
        let (subject, series) = match family.split_once('_') {
            Some(("node", series)) => (Subject::default(), series),
            Some(("container", series)) if is_container => (subject, series),
            _ => continue,
        };
        match series {
            "cpu_usage_seconds_total" => {
                let found = all.entry(subject).or_default();
                (found.cpu_nanoseconds, found.time_ms) = (Some((value * 1e9).round() as u64), time_ms);
            }
            "memory_working_set_bytes" => all.entry(subject).or_default().memory_bytes = Some(value as u64),
            "start_time_seconds" => all.entry(subject).or_default().start_ms = Some((value * 1e3) as u64),
            _ => {}
        }
    }
    let complete = |(subject, found): (Subject, Found)| {
        let Found { time_ms, start_ms, cpu_nanoseconds, memory_bytes } = found;
        Some((
            subject,
            Sample {
                time_ms: time_ms?,
                start_ms,
                cpu_nanoseconds: cpu_nanoseconds?,
                memory_bytes: memory_bytes?,
            },
        ))
    };
    all.into_iter().filter_map(complete).collect()
}

/// Reads `family{name="value",...} value time`; none for a comment, and for a value that no counter can have.
fn line(text: &str) -> Option<Line<'_>> {
    let (family, mut rest) = text.split_at(text.find(['{', ' '])?);
    let mut subject = Subject::default();
    if let Some(labels) = rest.strip_prefix('{') {
        rest = labels;
        while !rest.starts_with('}') {
            let (name, quoted) = rest.split_once("=\"")?;
            let (value, after) = label_value(quoted)?;
            match name {
                "namespace" => value.clone_into(&mut subject.namespace),
                "pod" => value.clone_into(&mut subject.pod),
                "container" => value.clone_into(&mut subject.container),
                _ => {}
            }
            rest = after.strip_prefix(',').unwrap_or(after);
        }
        rest = &rest[1..];
    }
    let mut words = rest.split_ascii_whitespace();
    let value = words.next()?.parse().ok().filter(|value: &f64| value.is_finite() && *value >= 0.0)?;
    Some(Line { family, subject, value, time_ms: words.next().and_then(|time| time.parse().ok()) })
}

/// Splits a text at its closing quote. Escapes are kept, since the names that are read have none.
fn label_value(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"# HELP node_cpu_usage_seconds_total 1 2
node_cpu_usage_seconds_total 50.25 1767323045123
node_memory_working_set_bytes 1.2e+06 1767323045123
pod_cpu_usage_seconds_total{namespace="n",pod="web"} 4 1767323045000
container_cpu_usage_seconds_total{container="app",namespace="n",pod="web"} 3 1767323045000
container_memory_working_set_bytes{pod="web",id="a\"},pod=\"x\\",namespace="n",container="app",} 2700 1767323045000
container_start_time_seconds{container="app",namespace="n",pod="web"} 1.7673230405e+09
container_cpu_usage_seconds_total{container="timeless",namespace="n",pod="web"} 3
container_memory_working_set_bytes{container="timeless",namespace="n",pod="web"} 1
container_cpu_usage_seconds_total{container="broken",namespace="n",pod="web"} NaN 1767323045000
container_memory_working_set_bytes{container="broken",namespace="n",pod="web"} 1
container_cpu_usage_seconds_total 9 1
resource_scrape_error 0
"#;

    #[test]
    fn complete_series_of_the_node_and_of_containers_are_read() {
        let node = Sample {
            time_ms: 1_767_323_045_123,
            start_ms: None,
            cpu_nanoseconds: 50_250_000_000,
            memory_bytes: 1_200_000,
        };
        let app = Subject { namespace: "n".to_owned(), pod: "web".to_owned(), container: "app".to_owned() };
        let sample = Sample {
            time_ms: 1_767_323_045_000,
            start_ms: Some(1_767_323_040_500),
            cpu_nanoseconds: 3_000_000_000,
            memory_bytes: 2700,
        };
        assert_eq!(parse(TEXT), [(Subject::default(), node), (app, sample)].into());
    }

    #[test]
    fn arbitrary_bytes_harm_only_their_own_lines() {
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut below = |bound: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state % bound as u64) as usize
        };
        let expected = parse(TEXT);
        for _ in 0..2000 {
            let mut bytes = TEXT.as_bytes().to_vec();
            for _ in 0..below(40) {
                let at = below(bytes.len());
                bytes[at] = if below(2) == 0 { below(256) as u8 } else { b"{}\"\\=, \n"[below(8)] };
            }
            let found = parse(&format!("{}\n{TEXT}", String::from_utf8_lossy(&bytes)));
            for (subject, sample) in &expected {
                assert_eq!(found[subject].cpu_nanoseconds, sample.cpu_nanoseconds);
            }
        }
    }
}
