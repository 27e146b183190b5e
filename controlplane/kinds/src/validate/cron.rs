//! Validation of cron schedules and time zones, with the messages of upstream's parser.
//!
//! # Invariants
//! - The zones are those Go knows, by name alone.
//!
//! Source: github.com/robfig/cron `parser.go`; k8s.io/kubernetes `pkg/apis/batch/validation` (`validateTimeZone`).

use std::sync::LazyLock;

use keelson_schema::special::duration;

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const DESCRIPTORS: [&str; 7] =
    ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];
const ZONE_BYTES_MAX: usize = 14;
/// The names of all zones, sorted. Written by `record/validate`.
static ZONES: LazyLock<Vec<&str>> = LazyLock::new(|| include_str!("../../data/zones.txt").lines().collect());

/// A field of a schedule: its range, and the names of its numbers.
struct Field {
    min: u64,
    max: u64,
    names: &'static [&'static str],
}

const FIELDS: [Field; 5] = [
    Field { min: 0, max: 59, names: &[] },
    Field { min: 0, max: 23, names: &[] },
    Field { min: 1, max: 31, names: &[] },
    Field { min: 1, max: 12, names: &MONTHS },
    Field { min: 0, max: 6, names: &DAYS },
];

/// Reads a schedule.
///
/// # Errors
/// Upstream's message.
pub(crate) fn parse(schedule: &str) -> Result<(), String> {
    let mut rest = schedule;
    if schedule.starts_with("TZ=") || schedule.starts_with("CRON_TZ=") {
        let Some((zone, after)) = schedule.split_once(' ') else {
            return Err("invalid schedule format: runtime error: slice bounds out of range [:-1]".to_owned());
        };
        let zone = zone.split_once('=').map_or("", |(_, zone)| zone);
        if !time_zone_errors(zone).is_empty() && !matches!(zone, "" | "Local") {
            return Err(format!("provided bad location {zone}: unknown time zone {zone}"));
        }
        rest = after.trim();
    }
    if rest.starts_with('@') {
        return descriptor(rest);
    }
    let fields: Vec<_> = rest.split_whitespace().collect();
    if fields.len() != FIELDS.len() {
        let found = fields.len();
        return Err(format!("expected exactly 5 fields, found {found}: [{}]", fields.join(" ")));
    }
    for (text, field) in fields.iter().zip(&FIELDS) {
        text.split(',').filter(|part| !part.is_empty()).try_for_each(|part| range(part, field))?;
    }
    Ok(())
}

fn descriptor(text: &str) -> Result<(), String> {
    if DESCRIPTORS.contains(&text) {
        return Ok(());
    }
    match text.strip_prefix("@every ") {
        Some(every) => match duration::parse(every) {
            Ok(_) => Ok(()),
            Err(why) => Err(format!("failed to parse duration {text}: {why}")),
        },
        None => Err(format!("unrecognized descriptor: {text}")),
    }
}

/// `1`, `1-5`, `*`, each with a step like `/2`.
fn range(text: &str, field: &Field) -> Result<(), String> {
    let steps: Vec<_> = text.split('/').collect();
    let ends: Vec<_> = steps[0].split('-').collect();
    let (begin, mut end) = if matches!(ends[0], "*" | "?") {
        (field.min, field.max)
    } else {
        let begin = number(ends[0], field)?;
        match ends[..] {
            [_] => (begin, begin),
            [_, end] => (begin, number(end, field)?),
            _ => return Err(format!("too many hyphens: {text}")),
        }
    };
    let step = match steps[..] {
        [_] => 1,
        [_, step] => {
            let step = plain_number(step)?;
            if ends.len() == 1 {
                end = field.max;
            }
            step
        }
        _ => return Err(format!("too many slashes: {text}")),
    };
    if begin < field.min {
        return Err(format!("beginning of range ({begin}) below minimum ({}): {text}", field.min));
    }
    if end > field.max {
        return Err(format!("end of range ({end}) above maximum ({}): {text}", field.max));
    }
    if begin > end {
        return Err(format!("beginning of range ({begin}) beyond end of range ({end}): {text}"));
    }
    if step == 0 {
        return Err(format!("step of range should be a positive number: {text}"));
    }
    Ok(())
}

fn number(text: &str, field: &Field) -> Result<u64, String> {
    let lower = text.to_lowercase();
    match field.names.iter().position(|name| *name == lower) {
        Some(at) => Ok(at as u64 + field.min),
        None => plain_number(text),
    }
}

fn plain_number(text: &str) -> Result<u64, String> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        let why = format!("strconv.Atoi: parsing {}: invalid syntax", keelson_schema::go::quoted(text));
        return Err(format!("failed to parse int from {text}: {why}"));
    }
    let Ok(number) = text.parse::<i64>() else {
        let why = format!("strconv.Atoi: parsing {}: value out of range", keelson_schema::go::quoted(text));
        return Err(format!("failed to parse int from {text}: {why}"));
    };
    u64::try_from(number).map_err(|_| format!("negative number ({number}) not allowed: {text}"))
}

pub(crate) fn time_zone_errors(zone: &str) -> Vec<String> {
    if zone.is_empty() {
        return vec!["timeZone must be nil or non-empty string".to_owned()];
    }
    let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_' | b'+');
    let part = |part: &str| {
        (1..=ZONE_BYTES_MAX).contains(&part.len())
            && part.bytes().all(known)
            && !part.starts_with('-')
            && !matches!(part, "." | "..")
    };
    let known = ZONES.binary_search(&zone).is_ok() || zone.eq_ignore_ascii_case("Local");
    if !zone.split('/').all(part) || !known {
        return vec![format!("unknown time zone {zone}")];
    }
    if zone.eq_ignore_ascii_case("Local") {
        let why = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        return vec![why.to_owned()];
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_read_as_cron_does() {
        for schedule in
            ["* * * * *", "*/5 1,2 * jan-MAR mon", "0 0 1 1 ?", "@daily", "@every 1h30m", "5/10 * * * *"]
        {
            assert_eq!(parse(schedule), Ok(()), "{schedule}");
        }
        assert_eq!(parse("some day").unwrap_err(), "expected exactly 5 fields, found 2: [some day]");
        assert_eq!(parse("60 * * * *").unwrap_err(), "end of range (60) above maximum (59): 60");
    }
}
