//! The entry that a sole leader's WAL gets from the proposing thread, before openraft appends it.
//!
//! Index and term of that leader's next entry are known, so the disk can work while the Raft thread wakes up. openraft's append of
//! the same entry then adopts the write. If anything else comes first, the entry is truncated, and appended later like any other.
//!
//! ```text
//! adopted:   early 7 = batch | append 7 = batch        WAL: 7 batch
//! withdrawn: early 7 = batch | append 7 = membership   WAL: 7 batch, truncate after 6, 7 membership
//! ```
//!
//! # Invariants
//! - The WAL holds what the log has submitted, and behind it at most one early entry.
//! - That entry's batch is nowhere else in the log. After a crash it counts as appended, like any write without a response.
//! - Nothing is replicated until the log's own entry at that index is durable, so no member holds another with its index and term.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use keelson_wal::{Completion, EntryRecord, Op, WalError};
use parking_lot::Mutex;

use super::Log;
use super::device::LogDevice;
use crate::codec;
use crate::types::{Batch, Payload};

impl Log {
    /// Begins to write `batch`, if this member leads alone and its WAL is idle. openraft must not get the batch before this returns.
    pub(crate) fn write_early(&self, batch: &Batch) {
        let mut state = self.state.lock();
        let Some(last) = state.last.filter(|_| self.is_alone(&state)) else { return };
        let (index, term) = (last.index + 1, last.leader_id.term);
        self.ahead_next.store(index + 1, Ordering::Release);
        let committed = state.committed_unnoted.take();
        drop(state);
        if let Some(committed) = committed {
            self.device.submit_with_next(Op::Committed(codec::encode_log_id(&committed)));
        }
        let payload = codec::encode_payload(&Payload::Normal(batch.clone()));
        self.device.submit_early(EntryRecord { index, term, leader: 0, payload });
    }
}

/// A device that also takes an early entry, from any thread.
pub(super) struct EarlyDevice {
    wal: Arc<dyn LogDevice>,
    /// Held while submitting, so that it describes the end of the WAL's queue.
    end: Mutex<End>,
}

#[derive(Default)]
struct End {
    /// The index after the last append, unless a vote or a truncation has followed it.
    next: Option<u64>,
    early: Option<(EntryRecord, Arc<Handover>)>,
}

impl EarlyDevice {
    pub(super) fn new(wal: Arc<dyn LogDevice>) -> Self {
        EarlyDevice { wal, end: Mutex::default() }
    }

    /// Does nothing if another operation has come first since the caller looked at the log.
    fn submit_early(&self, record: EntryRecord) {
        let mut end = self.end.lock();
        if end.next.take_if(|next| *next == record.index).is_none() {
            return;
        }
        let handover = Arc::<Handover>::default();
        end.early = Some((record.clone(), handover.clone()));
        self.wal.submit(Op::Append(vec![record]), Some(Box::new(move |result| handover.finish(result))));
    }

    /// Truncates the early entry, and admits no other before the next append.
    fn withdraw(&self, end: &mut End) {
        if let Some((record, _)) = std::mem::take(end).early {
            self.wal.submit(Op::Truncate { after: record.index.checked_sub(1) }, None);
        }
    }
}

impl LogDevice for EarlyDevice {
    fn submit(&self, mut op: Op, done: Option<Completion>) {
        let mut end = self.end.lock();
        match &mut op {
            Op::Append(records) => {
                let adopted = end.early.take_if(|(early, _)| records.first() == Some(early));
                self.withdraw(&mut end);
                end.next = records.last().map(|last| last.index + 1);
                if let Some((_, handover)) = adopted {
                    // The completion of further entries stands for this one too: the WAL keeps the order, and its errors are final.
                    records.remove(0);
                    if records.is_empty() {
                        return handover.adopt(done);
                    }
                }
            }
            Op::Vote(_) | Op::Truncate { .. } | Op::Purge { .. } => self.withdraw(&mut end),
            Op::Committed(_) => {}
        }
        self.wal.submit(op, done);
    }

    fn submit_with_next(&self, op: Op) {
        match op {
            Op::Committed(_) => self.wal.submit_with_next(op),
            _ => self.submit(op, None),
        }
    }

    fn admitted(&self) -> BoxFuture<'_, ()> {
        self.wal.admitted()
    }

    fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<EntryRecord>> {
        self.wal.read(start, end, bytes_max)
    }

    fn close(&self) -> BoxFuture<'_, io::Result<()>> {
        self.withdraw(&mut self.end.lock());
        self.wal.close()
    }
}

/// The meeting of an early write's result and the completion of the append that adopts it, in either order.
#[derive(Default)]
struct Handover(Mutex<Option<Arrival>>);

enum Arrival {
    Result(Result<(), WalError>),
    Completion(Option<Completion>),
}

impl Handover {
    fn finish(&self, result: Result<(), WalError>) {
        let first = self.0.lock().replace(Arrival::Result(result.clone()));
        if let Some(Arrival::Completion(Some(done))) = first {
            done(result);
        }
    }

    fn adopt(&self, done: Option<Completion>) {
        let mut first = self.0.lock();
        match (first.take(), done) {
            (Some(Arrival::Result(result)), Some(done)) => done(result),
            (_, done) => *first = Some(Arrival::Completion(done)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use futures::FutureExt;

    use super::*;

    /// A WAL that only queues.
    #[derive(Default)]
    struct Queue(Mutex<Vec<(Op, Option<Completion>)>>);

    impl LogDevice for Queue {
        fn submit(&self, op: Op, done: Option<Completion>) {
            self.0.lock().push((op, done));
        }

        fn admitted(&self) -> BoxFuture<'_, ()> {
            async {}.boxed()
        }

        fn read(&self, _: u64, _: u64, _: usize) -> io::Result<Vec<EntryRecord>> {
            Ok(Vec::new())
        }

        fn close(&self) -> BoxFuture<'_, io::Result<()>> {
            async { Ok(()) }.boxed()
        }
    }

    impl Queue {
        /// Completes what is queued, and gives it.
        fn sync(&self, result: &Result<(), WalError>) -> Vec<Op> {
            let (ops, completions): (Vec<_>, Vec<_>) = self.0.lock().drain(..).unzip();
            completions.into_iter().flatten().for_each(|done| done(result.clone()));
            ops
        }
    }

    const CUT: Op = Op::Truncate { after: Some(6) };

    fn record(index: u64, payload: &'static str) -> EntryRecord {
        EntryRecord { index, term: 3, leader: 0, payload: payload.into() }
    }

    fn append(index: u64, payload: &'static str) -> Op {
        Op::Append(vec![record(index, payload)])
    }

    /// An idle WAL that ends with entry 6.
    fn idle() -> (EarlyDevice, Arc<Queue>) {
        let wal = Arc::<Queue>::default();
        let device = EarlyDevice::new(wal.clone());
        device.submit(append(6, "before"), None);
        wal.sync(&Ok(()));
        (device, wal)
    }

    /// Submits `op`; its completion tells whether it has succeeded.
    fn submit(device: &EarlyDevice, op: Op) -> Receiver<bool> {
        let (sender, done) = channel();
        device.submit(op, Some(Box::new(move |result| sender.send(result.is_ok()).unwrap())));
        done
    }

    fn rivals() -> [Op; 5] {
        [
            append(7, "other"),
            Op::Append(vec![EntryRecord { term: 4, ..record(7, "batch") }]),
            Op::Vote("vote".into()),
            Op::Truncate { after: Some(5) },
            Op::Purge { through: 9, position: "9".into() },
        ]
    }

    #[test]
    fn an_append_adopts_its_early_write_with_the_result_whichever_comes_first() {
        for result in [Ok(()), Err(WalError::Closed)] {
            let (device, wal) = idle();
            device.submit_early(record(7, "batch"));
            device.submit(Op::Committed("6".into()), None);
            let done = submit(&device, append(7, "batch"));
            assert!(done.try_recv().is_err(), "not before the sync");
            assert_eq!(wal.sync(&result), [append(7, "batch"), Op::Committed("6".into())]);
            assert_eq!(done.try_recv(), Ok(result.is_ok()));

            device.submit_early(record(8, "next"));
            assert_eq!(wal.sync(&result), [append(8, "next")]);
            assert_eq!(submit(&device, append(8, "next")).try_recv(), Ok(result.is_ok()));
            assert_eq!(wal.sync(&result), []);
        }
    }

    #[test]
    fn a_longer_append_writes_and_awaits_only_the_rest() {
        let (device, wal) = idle();
        device.submit_early(record(7, "batch"));
        wal.sync(&Ok(()));
        let done = submit(&device, Op::Append(vec![record(7, "batch"), record(8, "next")]));
        assert!(done.try_recv().is_err());
        assert_eq!(wal.sync(&Ok(())), [append(8, "next")]);
        assert_eq!(done.try_recv(), Ok(true));
    }

    #[test]
    fn anything_but_its_own_append_truncates_an_early_entry() {
        for rival in rivals() {
            let (device, wal) = idle();
            device.submit_early(record(7, "batch"));
            device.submit_early(record(7, "second"));
            device.submit(rival.clone(), None);
            assert_eq!(wal.sync(&Ok(())), [append(7, "batch"), CUT, rival]);
        }
        let (device, wal) = idle();
        device.submit_early(record(7, "batch"));
        drop(device.close());
        assert_eq!(wal.sync(&Ok(())), [append(7, "batch"), CUT]);
    }

    #[test]
    fn an_early_entry_that_was_overtaken_is_not_written() {
        for rival in rivals() {
            let (device, wal) = idle();
            device.submit(rival.clone(), None);
            device.submit_early(record(7, "batch"));
            assert_eq!(wal.sync(&Ok(())), [rival]);
        }
    }
}
