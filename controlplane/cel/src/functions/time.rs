//! Timestamps and durations.
//!
//! # Invariants
//! - Years range from 1 to 9999.
//! - The time zone database is compiled in.
//!
//! Source: cel-go, common/types/timestamp.go, duration.go; Go, package time.

use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use keelson_schema::go::quoted;
use keelson_schema::special::time::{Instant, Precision, format, parse as parse_time};

use super::Run;
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

/// A timestamp with its UTC offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// Seconds since 1970.
    pub seconds: i64,
    /// Nanoseconds that count forward.
    pub nanos: u32,
    /// Seconds east of UTC.
    pub offset: i32,
}

const FIRST: i64 = -62_135_596_800;
const LAST: i64 = 253_402_300_799;
const SECOND: i128 = 1_000_000_000;

/// Whether a timestamp is within CEL's range.
pub(crate) fn is_in_range(seconds: i64) -> bool {
    (FIRST..=LAST).contains(&seconds)
}

/// A timestamp in UTC.
pub(crate) fn of(instant: Instant) -> Time {
    Time { seconds: instant.seconds, nanos: instant.nanos, offset: 0 }
}

/// Reads RFC 3339.
pub(crate) fn parse(text: &str) -> Option<Time> {
    let Instant { seconds, nanos } = parse_time(text, Precision::Second).ok()?;
    let zone = text.len().checked_sub(6).and_then(|at| text.get(at..)).filter(|_| !text.ends_with('Z'));
    let offset = zone.map_or(Some(0), |zone| {
        let (hours, minutes) = zone.get(1..)?.split_once(':')?;
        let seconds = hours.parse::<i32>().ok()? * 3600 + minutes.parse::<i32>().ok()? * 60;
        Some(if zone.starts_with('-') { -seconds } else { seconds })
    })?;
    is_in_range(seconds).then_some(Time { seconds, nanos, offset })
}

impl Time {
    pub(crate) fn instant(&self) -> (i64, u32) {
        (self.seconds, self.nanos)
    }

    fn total(&self) -> i128 {
        i128::from(self.seconds) * SECOND + i128::from(self.nanos)
    }

    pub(crate) fn plus<'a>(&self, nanos: i128) -> ValueResult<'a> {
        let total = self.total() + nanos;
        let seconds = total.div_euclid(SECOND) as i64;
        if !is_in_range(seconds) {
            return error("timestamp overflow");
        }
        Ok(Value::Timestamp(Time { seconds, nanos: total.rem_euclid(SECOND) as u32, ..*self }))
    }

    /// The nanoseconds since another timestamp; none on overflow.
    pub(crate) fn since(&self, other: &Time) -> Option<i64> {
        i64::try_from(self.total() - other.total()).ok()
    }

    /// RFC 3339 in the zone it was written in, with as many digits as it takes.
    pub(crate) fn text(&self) -> String {
        let local = Instant { seconds: self.seconds + i64::from(self.offset), nanos: 0 };
        let mut out = format(local, Precision::Second);
        out.pop();
        if self.nanos > 0 {
            out.push_str(format!(".{:09}", self.nanos).trim_end_matches('0'));
        }
        if self.offset == 0 {
            out.push('Z');
            return out;
        }
        let (sign, minutes) = (if self.offset < 0 { '-' } else { '+' }, self.offset.abs() / 60);
        out + &format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60)
    }

    /// Whether it is Go's zero time.
    pub(crate) fn is_zero(&self) -> bool {
        (self.seconds, self.nanos) == (FIRST, 0)
    }

    /// The civil time in a zone. The last days of the year 9999 have the offset of the days before them.
    fn within(&self, zone: &TimeZone) -> Result<DateTime, EvalError> {
        let seconds = self.seconds.clamp(Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
        let offset = Timestamp::from_second(seconds).map(|moment| zone.to_offset(moment).seconds());
        let local = self.seconds + i64::from(offset.unwrap_or_default());
        let since = SignedDuration::new(local, self.nanos as i32);
        match DateTime::constant(1970, 1, 1, 0, 0, 0, 0).checked_add(since) {
            Ok(time) => Ok(time),
            Err(_) => error("timestamp overflow"),
        }
    }
}

/// A zone by its name, or by hours and minutes.
fn zone(name: &str) -> Result<TimeZone, EvalError> {
    let Some((hours, minutes)) = name.split_once(':') else {
        if name.is_empty() || name == "UTC" {
            return Ok(TimeZone::UTC);
        }
        if name.starts_with(['/', '\\']) || name.contains("..") {
            return error("time: invalid location name");
        }
        // Zone names are file names in Go, and so case-sensitive.
        let zone = TimeZone::get(name).ok().filter(|zone| zone.iana_name() == Some(name));
        return zone.map_or_else(|| error(format!("unknown time zone {name}")), Ok);
    };
    let number = |text: &str| match text.parse::<i32>() {
        Ok(number) => Ok(number),
        Err(_) => error(format!("strconv.Atoi: parsing {}: invalid syntax", quoted(text))),
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    if !(0..60).contains(&minutes) {
        return error(format!("timezone offset minutes out of range [0, 59]: {name}"));
    }
    let minutes = if name.starts_with('-') { -minutes } else { minutes };
    let seconds = hours.saturating_mul(60).saturating_add(minutes).saturating_mul(60);
    match Offset::from_seconds(seconds) {
        Ok(offset) => Ok(TimeZone::fixed(offset)),
        Err(_) => error(format!("timezone offset out of range: {name}")),
    }
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "timestamp_to_year" | "timestamp_to_year_with_tz" => |values| part(values, |time| time.year().into()),
        "timestamp_to_month" | "timestamp_to_month_with_tz" => {
            |values| part(values, |time| i64::from(time.month()) - 1)
        }
        "timestamp_to_day_of_year" | "timestamp_to_day_of_year_with_tz" => {
            |values| part(values, |time| i64::from(time.day_of_year()) - 1)
        }
        "timestamp_to_day_of_month" | "timestamp_to_day_of_month_with_tz" => {
            |values| part(values, |time| i64::from(time.day()) - 1)
        }
        "timestamp_to_day_of_month_1_based" | "timestamp_to_day_of_month_1_based_with_tz" => {
            |values| part(values, |time| time.day().into())
        }
        "timestamp_to_day_of_week" | "timestamp_to_day_of_week_with_tz" => {
            |values| part(values, |time| time.weekday().to_sunday_zero_offset().into())
        }
        "timestamp_to_hours" | "timestamp_to_hours_with_tz" => {
            |values| part(values, |time| time.hour().into())
        }
        "timestamp_to_minutes" | "timestamp_to_minutes_with_tz" => {
            |values| part(values, |time| time.minute().into())
        }
        "timestamp_to_seconds" | "timestamp_to_seconds_tz" => {
            |values| part(values, |time| time.second().into())
        }
        "timestamp_to_milliseconds" | "timestamp_to_milliseconds_with_tz" => {
            |values| part(values, |time| time.millisecond().into())
        }
        "duration_to_hours" => |values| whole(values, 3_600_000_000_000),
        "duration_to_minutes" => |values| whole(values, 60_000_000_000),
        "duration_to_seconds" => |values| whole(values, 1_000_000_000),
        "duration_to_milliseconds" => |values| whole(values, 1_000_000),
        _ => return None,
    };
    Some(run)
}

fn part<'a>(values: &[Value<'a>], of: fn(&DateTime) -> i64) -> ValueResult<'a> {
    let Value::Timestamp(moment) = &values[0] else { return no_overload() };
    let zone = match values.get(1) {
        Some(Value::String(name)) => zone(name)?,
        _ => TimeZone::UTC,
    };
    Ok(Value::Int(of(&moment.within(&zone)?)))
}

fn whole<'a>(values: &[Value<'a>], unit: i64) -> ValueResult<'a> {
    match &values[0] {
        Value::Duration(nanos) => Ok(Value::Int(nanos / unit)),
        _ => no_overload(),
    }
}
