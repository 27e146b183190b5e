//! Reads a range in steps, so that only a few megabytes of it are in memory at a time.
//!
//! # Invariants
//! - All steps read at the revision of the first.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};

use super::{At, Found, Page, Pages, Range, StoreError, StoredObject};

/// The assumed size of a value until one has been read.
const VALUE_BYTES: usize = 16 << 10;
/// Keys of a step at most.
const KEYS_MAX: usize = 4096;

/// The request for one step.
#[derive(Clone, Debug)]
pub struct Step {
    /// The first key.
    pub from: Bytes,
    /// etcd's `range_end`.
    pub end: Bytes,
    /// The maximum number of keys.
    pub keys: usize,
    /// The consistency of the read.
    pub at: At,
}

/// The result of one step.
#[derive(Clone, Debug, Default)]
pub struct Read {
    /// The values, in key order; those that cannot match the filter may be left out.
    pub items: Vec<StoredObject>,
    /// The last key it looked at.
    pub last: Option<Bytes>,
    /// The number of keys after `last`.
    pub remaining: u64,
    /// Whether none of the remaining keys can match.
    pub is_over: bool,
    /// The revision that was read.
    pub revision: u64,
}

/// The state of a scan.
struct Scan<R> {
    read: R,
    range: Range,
    keys: usize,
    /// Values still wanted.
    wanted: usize,
}

/// Reads a range with `read`, which answers one step.
///
/// # Errors
/// Those of the first step; later ones are items of the stream.
pub async fn scan<R>(range: Range, read: R) -> Result<Found<Pages>, StoreError>
where
    R: Fn(Step) -> BoxFuture<'static, Result<Read, StoreError>> + Send + Sync + 'static,
{
    let wanted = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let keys = (range.step_bytes / VALUE_BYTES).max(1);
    let mut scan = Scan { read, range, keys, wanted };
    if scan.range.from.is_empty() {
        scan.range.from = Bytes::copy_from_slice(scan.range.keys.start().as_bytes());
    }
    let (first, revision) = scan.step().await?;
    scan.range.at = At::Exactly(revision);
    let rest = (first.remaining > 0 && scan.wanted > 0).then_some(scan);
    let rest = stream::unfold(rest, |scan| async {
        let mut scan = scan?;
        Some(match scan.step().await {
            Ok((page, _)) => {
                let more = page.remaining > 0 && scan.wanted > 0;
                (Ok(page), more.then_some(scan))
            }
            Err(error) => (Err(error), None),
        })
    });
    Ok(Found { found: stream::iter([Ok(first)]).chain(rest).boxed(), revision })
}

impl<R> Scan<R>
where
    R: Fn(Step) -> BoxFuture<'static, Result<Read, StoreError>>,
{
    async fn step(&mut self) -> Result<(Page, u64), StoreError> {
        let Range { keys, from, at, filter, .. } = &self.range;
        // With a filter, the number of keys needed to fill the limit is unknown.
        let most = if filter.is_some() { self.keys } else { self.keys.min(self.wanted) };
        let step = Step { from: from.clone(), end: keys.end(), keys: most, at: *at };
        let Read { items: mut stored, last, mut remaining, is_over, revision } = (self.read)(step).await?;
        let bytes: usize = stored.iter().map(|stored| stored.key.len() + stored.value.len()).sum();
        if let Some(average) = bytes.checked_div(stored.len()) {
            // Grow gradually: the next values may be larger.
            self.keys = (self.range.step_bytes / average.max(1)).clamp(1, KEYS_MAX.min(self.keys * 8));
        }
        if let Some(filter) = filter {
            stored.retain(|stored| (filter.matches)(&stored.value));
        }
        if stored.len() >= self.wanted {
            stored.truncate(self.wanted);
            let is_last = stored.last().map(|stored| &stored.key) == last.as_ref();
            remaining = if is_last { remaining } else { remaining.max(1) };
        } else if is_over {
            remaining = 0;
        }
        self.wanted -= stored.len();
        if let Some(last) = last {
            self.range.from = [&last[..], b"\0"].concat().into();
        }
        Ok((Page { items: stored, remaining }, revision))
    }
}
