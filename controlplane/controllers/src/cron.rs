//! Cron schedules in time zones, as CronJobs have them.
//!
//! # Invariants
//! - Pure.
//! - A slot is a moment whose local time matches. So a time that a change of clock repeats has two slots, and one that it skips has
//!   none, as upstream.
//! - The time zone database is compiled in, so all servers agree; the default zone is UTC.
//!
//! The API server has validated every stored schedule, with upstream's messages (`keelson_kinds::validate`). A test holds
//! the two parsers against each other.
//!
//! Source: github.com/robfig/cron `parser.go`, `spec.go`.

use std::time::Duration;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use keelson_client::Timestamp;
use keelson_schema::special::duration;

/// The search for a slot ends after this many further years, as upstream.
const YEARS_MAX: i16 = 5;
const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// A parsed `spec.schedule`.
#[derive(Clone, Debug)]
pub struct Schedule(Rule);

#[derive(Clone, Debug)]
enum Rule {
    /// `@every`: whole seconds after the previous slot.
    Every(Duration),
    Calendar(Calendar, Zone),
}

#[derive(Clone, Copy, Debug)]
struct Calendar {
    minutes: Field,
    hours: Field,
    days: Field,
    months: Field,
    weekdays: Field,
}

/// The values of one of the five fields.
#[derive(Clone, Copy, Debug, Default)]
struct Field {
    /// A bit for each value.
    values: u64,
    /// Whether it has a `*` or `?` without a step.
    is_any: bool,
}

/// A time zone.
#[derive(Clone, Debug)]
pub struct Zone(TimeZone);

impl Zone {
    /// The zone of an IANA name; UTC for an empty one.
    ///
    /// # Errors
    /// The name is unknown.
    pub fn named(name: &str) -> Result<Zone, String> {
        if matches!(name, "" | "UTC" | "Local") {
            return Ok(Zone(TimeZone::UTC));
        }
        // Upstream's names are those of files, and so case-sensitive.
        let zone = TimeZone::get(name).ok().filter(|zone| zone.iana_name() == Some(name));
        zone.map(Zone).ok_or_else(|| format!("unknown time zone {name}"))
    }

    /// A time in RFC 3339, with this zone's offset.
    pub fn format(&self, time: Timestamp) -> String {
        let moment = jiff::Timestamp::from_second(time.seconds());
        let offset = moment.map_or(0, |moment| self.0.to_offset(moment).seconds());
        let local = Timestamp::from_seconds(time.seconds() + i64::from(offset)).to_string();
        let (sign, minutes) = (if offset < 0 { '-' } else { '+' }, offset.abs() / 60);
        match offset {
            0 => local,
            _ => format!("{}{sign}{:02}:{:02}", local.trim_end_matches('Z'), minutes / 60, minutes % 60),
        }
    }

    fn local(&self, seconds: i64) -> Option<DateTime> {
        jiff::Timestamp::from_second(seconds).ok().map(|moment| self.0.to_datetime(moment))
    }
}

impl Schedule {
    /// Reads a schedule. A leading `TZ=` or `CRON_TZ=` takes the place of `zone`.
    ///
    /// # Errors
    /// The part that is malformed, and the forms that are allowed.
    pub fn parse(text: &str, zone: &Zone) -> Result<Schedule, String> {
        let prefixed = text.strip_prefix("TZ=").or(text.strip_prefix("CRON_TZ="));
        let (zone, text) = match prefixed.and_then(|rest| rest.split_once(' ')) {
            Some((name, rest)) => (Zone::named(name)?, rest.trim()),
            None => (zone.clone(), text),
        };
        if let Some(interval) = text.strip_prefix("@every ") {
            let seconds = (duration::parse(interval)? / 1_000_000_000).max(1);
            return Ok(Schedule(Rule::Every(Duration::from_secs(seconds.unsigned_abs()))));
        }
        let text = match text {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            fields => fields,
        };
        let fields: Vec<&str> = text.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else {
            return Err(format!("expected exactly 5 fields, found {}: [{}]", fields.len(), fields.join(" ")));
        };
        let calendar = Calendar {
            minutes: Field::parse(minutes, (0, 59), &[])?,
            hours: Field::parse(hours, (0, 23), &[])?,
            days: Field::parse(days, (1, 31), &[])?,
            months: Field::parse(months, (1, 12), MONTHS)?,
            weekdays: Field::parse(weekdays, (0, 6), WEEKDAYS)?,
        };
        Ok(Schedule(Rule::Calendar(calendar, zone)))
    }

    /// The first slot after a time; none if there is none in five years, as for February 30.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        match &self.0 {
            Rule::Every(interval) => Some(Timestamp::from_seconds(after.seconds()) + *interval),
            Rule::Calendar(calendar, zone) => {
                calendar.next(after.seconds(), zone).map(Timestamp::from_seconds)
            }
        }
    }
}

impl Calendar {
    /// Walks through absolute time, in steps that no change of clock turns into a jump over a slot: clocks change at a quarter
    /// of an hour, and by less than three hours.
    fn next(&self, after: i64, zone: &Zone) -> Option<i64> {
        if self.minutes.values == 0 {
            return None;
        }
        let mut at = after + 1;
        let last_year = zone.local(at)?.year() + YEARS_MAX;
        loop {
            let local = zone.local(at).filter(|local| local.year() <= last_year)?;
            let (hour, minute) = (i64::from(local.hour()), i64::from(local.minute()));
            let is_day = self.has_day(local);
            let minutes = if !is_day && hour < 21 {
                (21 - hour) * 60 - minute
            } else if !is_day || !self.hours.has(local.hour()) {
                15 - minute % 15
            } else if !self.minutes.has(local.minute()) || local.second() != 0 {
                1
            } else {
                return Some(at);
            };
            at += minutes * 60 - i64::from(local.second());
        }
    }

    /// If both the day of the month and the weekday are restricted, either suffices.
    fn has_day(&self, local: DateTime) -> bool {
        let (day, weekday) =
            (self.days.has(local.day()), self.weekdays.has(local.weekday().to_sunday_zero_offset()));
        let is_either = !self.days.is_any && !self.weekdays.is_any;
        self.months.has(local.month()) && if is_either { day || weekday } else { day && weekday }
    }
}

impl Field {
    /// `names` stand for the values from `min` on.
    fn parse(text: &str, (min, max): (usize, usize), names: &[&str]) -> Result<Field, String> {
        let mut field = Field::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let (first, last, step) = range(part, (min, max), names).ok_or_else(|| {
                format!(
                    "{part} is not *, a number from {min} to {max} or a range of them, with an optional /step"
                )
            })?;
            field.values |= (first..=last).step_by(step).fold(0_u64, |values, value| values | (1 << value));
            field.is_any |= part.starts_with(['*', '?']) && step == 1;
        }
        Ok(field)
    }

    fn has(self, value: i8) -> bool {
        self.values & (1 << value) != 0
    }
}

/// The first value, the last one and the step of `*`, `5`, `1-5`, or one of these with a step like `/2`.
fn range(part: &str, (min, max): (usize, usize), names: &[&str]) -> Option<(usize, usize, usize)> {
    let number = |text: &str| text.parse::<i64>().ok().and_then(|number| usize::try_from(number).ok());
    let value = |text: &str| {
        let named = names.iter().position(|name| *name == text.to_lowercase());
        named.map(|at| min + at).or_else(|| number(text))
    };
    let (ends, step) = match part.split_once('/') {
        Some((ends, step)) => (ends, Some(number(step)?)),
        None => (part, None),
    };
    let (first, last) = match ends.split_once('-') {
        Some(("*" | "?", _)) => (min, max),
        Some((_, last)) if last.contains('-') => return None,
        Some((first, last)) => (value(first)?, value(last)?),
        None if matches!(ends, "*" | "?") => (min, max),
        None if step.is_some() => (value(ends)?, max),
        None => (value(ends)?, value(ends)?),
    };
    let step = step.unwrap_or(1);
    (min <= first && first <= last && last <= max && step > 0).then_some((first, last, step))
}

#[cfg(test)]
pub(crate) mod tests {
    use keelson_kinds::validate::metadata::subdomain_name;
    use keelson_kinds::validate::{self, Rules};
    use keelson_schema::Schema;
    use keelson_schema::codec::{self, Format};
    use serde_json::json;

    use super::*;

    /// Seeded texts for the tests of parsers.
    pub(crate) struct Dice(pub(crate) u64);

    impl Dice {
        fn below(&mut self, bound: usize) -> usize {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) as usize % bound
        }

        /// One of the words between the `|` of a text.
        fn word<'a>(&mut self, words: &'a str) -> &'a str {
            let words: Vec<&str> = words.split('|').collect();
            words[self.below(words.len())]
        }

        /// A schedule in which up to two pieces are replaced or inserted.
        fn schedule(&mut self) -> String {
            const FIELDS: &str = "*|*|?|1|1-5|*/2|2/3|1,6|1-6/2";
            const DESCRIPTORS: &str = "@yearly|@annually|@monthly|@weekly|@daily|@midnight|@hourly|@reboot|@Daily|@every 1h|@every 5";
            const ZONES: &str =
                "TZ=UTC |CRON_TZ=Asia/Tokyo  |TZ= |TZ=Local |TZ=local |TZ=utc |TZ=Mars |TZ=UTC\t";
            const PIECES: &str = "0|1|6|7|12|13|23|24|31|32|59|60|007|9223372036854775807|9223372036854775808|\
                                  *|?|-|-|0--0|/|/|/0|,|+|.| |\t|\u{a0}|@|L|h|ms|jan|DEC|Sun|sat|frİ|é|";
            let mut pieces = Vec::new();
            if self.below(8) == 0 {
                pieces.push(self.word(ZONES));
            }
            if self.below(8) == 0 {
                pieces.push(self.word(DESCRIPTORS));
            } else {
                (0..9).for_each(|at| pieces.push(if at % 2 == 0 { self.word(FIELDS) } else { " " }));
            }
            for _ in 0..self.below(3) {
                let (at, piece) = (self.below(pieces.len() + 1), self.word(PIECES));
                match self.below(2) {
                    0 if at < pieces.len() => pieces[at] = piece,
                    _ => pieces.insert(at, piece),
                }
            }
            pieces.concat()
        }

        /// Up to `length_max` bytes of an alphabet.
        pub(crate) fn text(&mut self, alphabet: &[u8], length_max: usize) -> String {
            let length = self.below(length_max + 1);
            let bytes: Vec<u8> = (0..length).map(|_| alphabet[self.below(alphabet.len())]).collect();
            String::from_utf8_lossy(&bytes).into_owned()
        }
    }

    #[test]
    fn slots_are_those_of_upstreams_library() {
        let recorded = include_str!("../../../tests/fixtures/kubernetes/cron.txt");
        let mut wrong = Vec::new();
        for line in recorded.lines() {
            let [zone, text, start, slots] = line.split('|').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            let zone = Zone::named(zone).unwrap();
            let schedule = Schedule::parse(text, &zone).unwrap();
            let first = schedule.next(Timestamp::parse(start).unwrap());
            let ours =
                std::iter::successors(first, |slot| schedule.next(*slot)).map(|slot| zone.format(slot));
            let ours = ours.take(slots.split(' ').count()).collect::<Vec<_>>().join(" ");
            if ours != slots {
                wrong.push(format!("{line}\n  here {ours}"));
            }
        }
        assert!(recorded.lines().count() > 100 && wrong.is_empty(), "{}", wrong.join("\n"));
    }

    #[test]
    fn any_text_is_refused_or_has_slots_in_the_future() {
        let (mut dice, mut accepted) = (Dice(1), 0);
        let (zone, start) = (Zone::named("Europe/Berlin").unwrap(), Timestamp::from_seconds(1_774_745_999));
        let any_byte: Vec<u8> = (0..=u8::MAX).collect();
        for _ in 0..20_000 {
            let fields = [(); 5].map(|()| dice.text(b"*****01122359,-/?", 3)).join(" ");
            for text in [fields, dice.text(&any_byte, 20), format!("@every {}", dice.text(b"0129.-hms", 6))] {
                let Ok(schedule) = Schedule::parse(&text, &zone) else { continue };
                accepted += 1;
                assert!(schedule.next(start).is_none_or(|slot| slot > start), "{text}");
            }
        }
        assert!(accepted > 100, "{accepted}");
    }

    /// Whether the API server's validation accepts a field of a CronJob's spec. A zone in the schedule is allowed, as in old objects.
    fn is_valid(field: &str, text: &str) -> bool {
        let body = json!({ "apiVersion": "batch/v1", "kind": "CronJob", "spec": { field: text } });
        let decoded = codec::decode(Schema::current(), Format::Json, &body.to_string().into(), None, false);
        let rules = Rules::of("batch", "CronJob");
        let errors = validate::created(&rules, true, subdomain_name, decoded.unwrap().object).errors;
        let path = format!("spec.{field}");
        !errors.iter().any(|error| error.path == path && !error.detail.starts_with("cannot use TZ"))
    }

    #[test]
    fn the_api_server_accepts_exactly_the_schedules_that_can_be_evaluated() {
        let (mut dice, zone) = (Dice(2), Zone::named("").unwrap());
        let mut counts = [0, 0];
        for _ in 0..30_000 {
            let text = dice.schedule();
            let parsed = Schedule::parse(&text, &zone);
            assert_eq!(is_valid("schedule", &text), parsed.is_ok(), "{text:?}: {parsed:?}");
            counts[usize::from(parsed.is_ok())] += 1;
        }
        assert!(counts.iter().all(|count| *count > 5000), "{counts:?} are refused and accepted");
    }

    #[test]
    fn every_zone_that_the_api_server_accepts_has_rules() {
        let names = include_str!("../../kinds/data/zones.txt").lines();
        let names = names.flat_map(|name| [name.to_owned(), name.to_lowercase(), format!("{name}/")]);
        let wrong: Vec<String> =
            names.filter(|name| is_valid("timeZone", name) != Zone::named(name).is_ok()).collect();
        assert!(wrong.is_empty() && is_valid("timeZone", "Europe/Berlin"), "{wrong:?}");
    }

    #[test]
    fn errors_name_the_part() {
        let error = |text: &str| Schedule::parse(text, &Zone::named("").unwrap()).unwrap_err();
        assert!(error("1,60 * * * *").starts_with("60 is not *, a number from 0 to 59"));
        assert_eq!(error("TZ=europe/berlin @daily"), "unknown time zone europe/berlin");
    }
}
