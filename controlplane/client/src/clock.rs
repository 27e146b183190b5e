//! Injected time and randomness ([`Clock`]), and the timestamps of API objects.
//!
//! # Invariants
//! - Nothing in this crate, and nothing built on it, reads a clock or draws a number in another way, so a simulation can replay
//!   everything.
//!
//! Source: k8s.io/utils `clock`; k8s.io/apimachinery `apis/meta/v1` (`Time`, `MicroTime`).

use std::fmt;
use std::num::NonZeroI64;
use std::ops::Add;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_schema::special::time::{self, Instant, Precision};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::interned;

/// The source of time and randomness.
pub trait Clock: Send + Sync {
    /// The time of day.
    fn now(&self) -> Timestamp;
    /// Monotonic time since an arbitrary start.
    fn uptime(&self) -> Duration;
    /// Completes when a time is over.
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()>;
    /// Fills `bytes` with randomness.
    fn random(&self, bytes: &mut [u8]);
}

/// Microseconds in a second.
const SECOND: i64 = 1_000_000;
/// The moment after Go's zero time.
const FIRST: NonZeroI64 = NonZeroI64::new(1).expect("it is not zero");

/// A point in time, to the microsecond.
///
/// As a text it is RFC 3339 in UTC: whole seconds by `Display` and in JSON, microseconds by [`Timestamp::micro`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    /// Microseconds since the beginning of the year 1, which is Go's zero time and stands for none. So an `Option` of a time
    /// takes no more room than a time.
    micros: NonZeroI64,
}

impl Timestamp {
    /// A time by its seconds since 1970.
    pub const fn from_seconds(seconds: i64) -> Timestamp {
        Timestamp::of(seconds, 0)
    }

    const fn of(seconds: i64, micros: i64) -> Timestamp {
        let since =
            seconds.saturating_sub(Instant::ZERO.seconds).saturating_mul(SECOND).saturating_add(micros);
        match NonZeroI64::new(since) {
            Some(micros) => Timestamp { micros },
            None => Timestamp { micros: FIRST },
        }
    }

    /// Reads RFC 3339, with any fraction of a second; none if it is no time.
    pub fn parse(text: &str) -> Option<Timestamp> {
        let Instant { seconds, nanos } = time::parse(text, Precision::Second).ok()?;
        Some(Timestamp::of(seconds, i64::from(nanos / 1000)))
    }

    /// Whole seconds since 1970.
    pub fn seconds(self) -> i64 {
        self.micros.get().div_euclid(SECOND) + Instant::ZERO.seconds
    }

    /// The time elapsed since `earlier`; zero if that is later.
    pub fn since(self, earlier: Timestamp) -> Duration {
        let passed = self.micros.get().saturating_sub(earlier.micros.get());
        Duration::from_micros(u64::try_from(passed).unwrap_or(0))
    }

    /// The text of a `MicroTime`: `2026-01-02T03:04:05.000000Z`.
    pub fn micro(self) -> String {
        time::format(self.instant(), Precision::Micro)
    }

    fn instant(self) -> Instant {
        let micros = self.micros.get().rem_euclid(SECOND);
        Instant { seconds: self.seconds(), nanos: u32::try_from(micros).expect("less than a second") * 1000 }
    }
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;

    fn add(self, time: Duration) -> Timestamp {
        let micros = i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        let sum = self.micros.get().saturating_add(micros);
        Timestamp { micros: NonZeroI64::new(sum).unwrap_or(self.micros) }
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&time::format(self.instant(), Precision::Second))
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.micro())
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Timestamp, D::Error> {
        interned::text(from, Timestamp::parse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written_as_objects_have_them() {
        let time = Timestamp::parse("2026-01-02T03:04:05.678901Z").unwrap();
        assert_eq!(
            (time.to_string().as_str(), time.micro().as_str()),
            ("2026-01-02T03:04:05Z", "2026-01-02T03:04:05.678901Z")
        );
        assert_eq!(Timestamp::from_seconds(time.seconds()).to_string(), time.to_string());
        assert_eq!(Timestamp::from_seconds(0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(Timestamp::parse("yesterday"), None);
        assert_eq!(size_of::<Option<Timestamp>>(), 8);
    }

    #[test]
    fn what_lies_between_two_times_is_never_negative() {
        let (early, late) = (Timestamp::from_seconds(10), Timestamp::from_seconds(12));
        assert_eq!((late.since(early), early.since(late)), (Duration::from_secs(2), Duration::ZERO));
        assert_eq!(early + Duration::from_secs(2), late);
    }
}
