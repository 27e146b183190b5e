//! The cache of upstream answers.
//!
//! # Invariants
//! - It holds at most [`BYTES_MAX`] of records, in two generations; when the newer is full, the older is dropped.
//! - Times are monotonic.

use std::collections::HashMap;
use std::time::Duration;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{Name, RData, Record, RecordType};

use crate::zone::Answer;

/// Room for about 10,000 usual answers.
const BYTES_MAX: usize = 8 << 20;
/// Bounds of the seconds for which an answer is fresh.
const TTL_MIN: u32 = 5;
const TTL_MAX: u32 = 30;
/// How long an expired answer is served while no upstream server responds.
const STALE_MAX: Duration = Duration::from_secs(3600);

/// A question, with the flags that change its answer. Names compare without case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) name: Name,
    pub(crate) kind: RecordType,
    pub(crate) dnssec_ok: bool,
    pub(crate) checking_disabled: bool,
}

struct Entry {
    answer: Answer,
    fresh_until: Duration,
    /// The end of its use as a stale answer.
    usable_until: Duration,
}

#[derive(Default)]
pub(crate) struct Cache {
    newer: HashMap<Key, Entry>,
    older: HashMap<Key, Entry>,
    newer_bytes: usize,
}

impl Cache {
    /// A fresh answer, with the time that it has left as TTL.
    pub(crate) fn get(&self, key: &Key, now: Duration) -> Option<Answer> {
        let entry = self.entry(key).filter(|entry| now < entry.fresh_until)?;
        Some(with_ttl(entry, now))
    }

    /// Stores the outcome of a question, whose response had `size` bytes, and returns the answer for clients. A failure is
    /// replaced by a stale answer if there is one, and is never stored.
    pub(crate) fn put(&mut self, key: Key, answer: Answer, size: usize, now: Duration) -> Answer {
        let is_failure = !matches!(answer.code, ResponseCode::NoError | ResponseCode::NXDomain);
        let fresh_until = now + Duration::from_secs(if is_failure { TTL_MIN } else { ttl(&answer) }.into());
        let entry = match self.entry(&key).filter(|stale| is_failure && now < stale.usable_until) {
            Some(stale) => {
                Entry { answer: stale.answer.clone(), fresh_until, usable_until: stale.usable_until }
            }
            None if is_failure => return answer,
            None => Entry { answer, fresh_until, usable_until: fresh_until + STALE_MAX },
        };
        let answer = with_ttl(&entry, now);
        let records = answer.records.len() + answer.authorities.len() + answer.additionals.len();
        self.newer_bytes += size + size_of::<(Key, Entry)>() + records * size_of::<Record>();
        self.newer.insert(key, entry);
        if self.newer_bytes > BYTES_MAX / 2 {
            self.older = std::mem::take(&mut self.newer);
            self.newer_bytes = 0;
        }
        answer
    }

    /// Whether a failure would be replaced.
    pub(crate) fn has_stale(&self, key: &Key, now: Duration) -> bool {
        self.entry(key).is_some_and(|entry| now < entry.usable_until)
    }

    fn entry(&self, key: &Key) -> Option<&Entry> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }
}

/// The seconds for which an answer is fresh; a negative one goes by its SOA record (RFC 2308).
fn ttl(answer: &Answer) -> u32 {
    let of = |record: &Record| match &record.data {
        RData::SOA(soa) => record.ttl.min(soa.minimum),
        _ => record.ttl,
    };
    answer.records.iter().chain(&answer.authorities).map(of).min().unwrap_or(0).clamp(TTL_MIN, TTL_MAX)
}

fn with_ttl(entry: &Entry, now: Duration) -> Answer {
    let left = u32::try_from((entry.fresh_until - now).as_secs()).unwrap_or(TTL_MAX);
    let mut answer = entry.answer.clone();
    let sections = answer.records.iter_mut().chain(&mut answer.authorities).chain(&mut answer.additionals);
    sections.for_each(|record| record.ttl = left);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        Key {
            name: Name::from_ascii(name).unwrap(),
            kind: RecordType::A,
            dnssec_ok: false,
            checking_disabled: false,
        }
    }

    fn found(ttl: u32) -> Answer {
        let record =
            Record::from_rdata(key("a.test.").name, ttl, std::net::IpAddr::from([192, 0, 2, 1]).into());
        Answer { records: vec![record], ..Answer::empty(ResponseCode::NoError) }
    }

    #[test]
    fn an_answer_is_fresh_for_its_bounded_ttl() {
        for (given, kept) in [(0, 5), (12, 12), (86400, 30)] {
            let mut cache = Cache::default();
            cache.put(key("a.test."), found(given), 40, Duration::ZERO);
            let left =
                |at| cache.get(&key("A.Test."), Duration::from_secs(at)).map(|answer| answer.records[0].ttl);
            assert_eq!((left(kept - 2), left(kept)), (Some(2), None), "TTL {given}");
        }
    }

    #[test]
    fn a_stale_answer_replaces_failures_for_an_hour() {
        let mut cache = Cache::default();
        cache.put(key("a.test."), found(30), 40, Duration::ZERO);
        let mut fail =
            |at| cache.put(key("a.test."), Answer::empty(ResponseCode::ServFail), 0, Duration::from_secs(at));
        assert_eq!(fail(100).records.len(), 1);
        assert_eq!(fail(3600).records.len(), 1);
        assert_eq!(fail(3631).code, ResponseCode::ServFail);
    }

    #[test]
    fn large_answers_push_out_old_ones() {
        let mut cache = Cache::default();
        for number in 0..1000 {
            cache.put(key(&format!("{number}.test.")), found(30), 60_000, Duration::ZERO);
        }
        assert!(cache.newer.len() + cache.older.len() <= BYTES_MAX / 60_000 + 2);
        assert!(cache.get(&key("999.test."), Duration::ZERO).is_some());
    }
}
