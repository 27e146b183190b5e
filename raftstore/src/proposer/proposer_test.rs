//! Tests of the core of the proposer: no Raft, a clock set by hand.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use keelson_mvcc::types::{Outcome, Put};

use super::*;
use crate::batch;

struct Fixture {
    proposals: Arc<Proposals>,
    now_ms: Arc<AtomicU64>,
}

fn fixture(options: ProposerOptions) -> Fixture {
    let now_ms = Arc::new(AtomicU64::new(0));
    let clock = Clock::by_hand(now_ms.clone());
    Fixture { proposals: Proposals::new(1, 77, options, clock), now_ms }
}

impl Fixture {
    fn put(&self, key: &'static str) -> Proposal {
        let put = Put { key: Bytes::from_static(key.as_bytes()), ..Put::default() };
        self.proposals.propose(&Command::Put(put), Duration::from_secs(5), None, 0, None)
    }

    fn advance(&self, by_ms: u64) {
        self.now_ms.fetch_add(by_ms, Ordering::Relaxed);
        self.proposals.expire();
    }

    fn is_woken(&self) -> bool {
        self.proposals.woken().now_or_never().is_some()
    }

    fn apply(&self, batch: &Batch, first_revision: i64) {
        let (id, commands) = batch::decode(&batch.0).expect("our own batch");
        let replies = (0..commands.len() as i64).map(|offset| reply(first_revision + offset)).collect();
        self.proposals.applied([(id, replies)]);
    }
}

fn reply(revision: i64) -> Reply {
    Reply { revision, outcome: Ok(Outcome::Put { prev: None }) }
}

#[test]
fn what_is_queued_becomes_one_entry_and_each_command_gets_its_own_reply() {
    let fixture = fixture(ProposerOptions::default());
    let (a, b) = (fixture.put("a"), fixture.put("b"));
    let (_, batch) = fixture.proposals.take().expect("one batch");
    assert!(fixture.proposals.take().is_none());
    fixture.apply(&batch, 10);
    assert_eq!(a.now_or_never().expect("answered"), Ok(reply(10)));
    assert_eq!(b.now_or_never().expect("answered"), Ok(reply(11)));
    assert_eq!(fixture.proposals.waiting(), 0);
}

#[test]
fn beyond_the_window_a_batch_waits_for_company_or_a_completion() {
    let fixture = fixture(ProposerOptions { window_min: 1, ..ProposerOptions::default() });
    let _a = fixture.put("a");
    let (_, first) = fixture.proposals.take().expect("the window is empty");
    let _b = fixture.put("b");
    let _c = fixture.put("c");
    assert!(fixture.proposals.take().is_none(), "one is under way");
    fixture.apply(&first, 2);
    let (_, second) = fixture.proposals.take().expect("the window has room again");
    assert_eq!(batch::decode(&second.0).expect("decodes").1.len(), 2);
}

/// A fixture with a batch of ten under way, and the task's wake used up.
fn crowded() -> (Fixture, Batch) {
    let fixture = fixture(ProposerOptions::default());
    (0..10).for_each(|_| drop(fixture.put("a")));
    let (_, batch) = fixture.proposals.take().expect("nothing is under way");
    assert!(fixture.is_woken());
    (fixture, batch)
}

#[test]
fn under_load_a_batch_waits_for_half_of_the_crowd_without_waking_the_task() {
    let (fixture, _) = crowded();
    for _ in 0..4 {
        drop(fixture.put("b"));
        assert!(!fixture.is_woken() && fixture.proposals.take().is_none());
    }
    drop(fixture.put("b"));
    assert!(fixture.is_woken() && fixture.proposals.take().is_some());
}

#[test]
fn a_batch_that_never_returns_delays_the_next_one_only_briefly() {
    let (fixture, _) = crowded();
    assert_eq!(fixture.proposals.pause_ms(50), Some(5), "the timer runs before anybody waits");
    let _b = fixture.put("b");
    fixture.advance(4);
    assert!(fixture.proposals.take().is_none());
    fixture.advance(1);
    assert!(fixture.proposals.take().is_some());
    fixture.advance(5);
    assert!(fixture.proposals.take().is_none());
    let _c = fixture.put("c");
    assert!(fixture.is_woken() && fixture.proposals.take().is_some());
}

#[test]
fn a_large_crowd_is_waited_for_briefly_when_nothing_is_under_way() {
    let fixture = fixture(ProposerOptions::default());
    let propose = |count| (0..count).for_each(|_| drop(fixture.put("a")));
    let answer = || fixture.apply(&fixture.proposals.take().expect("a batch is due").1, 2);
    propose(20);
    answer();
    assert!(fixture.is_woken());
    assert_eq!(fixture.proposals.pause_ms(50), Some(2), "the timer runs before anybody waits");
    propose(19);
    assert!(!fixture.is_woken() && fixture.proposals.take().is_none());
    propose(1);
    assert!(fixture.is_woken(), "everybody is back");
    answer();
    propose(1);
    fixture.advance(1);
    assert!(fixture.proposals.take().is_none());
    fixture.advance(1);
    answer();
    fixture.advance(2);
    assert!(fixture.proposals.take().is_none());
    assert_eq!(fixture.proposals.pause_ms(50), None);
}

#[test]
fn a_lone_client_never_waits_and_a_crowd_is_forgotten() {
    let (fixture, mut batch) = crowded();
    for _ in 0..8 {
        fixture.apply(&batch, 2);
        drop(fixture.put("b"));
        assert!(fixture.is_woken());
        batch = fixture.proposals.take().expect("nothing is under way").1;
    }
    for _ in 0..2 {
        drop(fixture.put("c"));
        assert!(fixture.is_woken() && fixture.proposals.take().is_some(), "nor do a second and a third");
    }
}

#[test]
fn replies_of_an_earlier_life_or_another_member_go_to_nobody() {
    let fixture = fixture(ProposerOptions::default());
    let mut a = fixture.put("a");
    let (sequence, batch) = fixture.proposals.take().expect("one batch");
    for (proposer, incarnation) in [(2, 77), (1, 76)] {
        fixture.proposals.applied([(BatchId { proposer, incarnation, sequence }, vec![reply(1)])]);
    }
    assert!((&mut a).now_or_never().is_none());
    fixture.apply(&batch, 5);
    assert_eq!(a.now_or_never().expect("answered"), Ok(reply(5)));
}

/// Rule 2: only proof that an entry was not appended leads to a second sending.
#[test]
fn rule_2_only_what_was_certainly_not_appended_is_sent_again() {
    let fixture = fixture(ProposerOptions::default());
    let a = fixture.put("a");
    let (sequence, batch) = fixture.proposals.take().expect("one batch");
    fixture.proposals.not_appended(sequence);
    assert!(fixture.proposals.take().is_none(), "after a pause only");
    fixture.advance(2);
    let (again, same) = fixture.proposals.take().expect("sent again");
    assert_eq!((again, &same), (sequence, &batch));

    // The connection breaks: nothing is known, so nothing is sent, however long it takes.
    fixture.proposals.connection_lost(sequence);
    fixture.advance(4000);
    assert!(fixture.proposals.take().is_none());
    fixture.advance(1000);
    assert_eq!(a.now_or_never().expect("answered"), Err(ProposeError::Timeout(TimeoutCause::ConnectionLost)));

    // An entry that left the log is reported as unknown, at once, and not sent again.
    let b = fixture.put("b");
    let (sequence, _) = fixture.proposals.take().expect("one batch");
    fixture.proposals.discarded(sequence);
    assert_eq!(b.now_or_never().expect("answered"), Err(ProposeError::LeaderChanged));
    fixture.advance(1000);
    assert!(fixture.proposals.take().is_none());
}

#[test]
fn a_batch_nobody_waits_for_is_not_sent_again() {
    let fixture = fixture(ProposerOptions::default());
    let a = fixture.put("a");
    let (sequence, _) = fixture.proposals.take().expect("one batch");
    fixture.proposals.leaderless();
    fixture.proposals.not_appended(sequence);
    fixture.advance(6000);
    assert!(fixture.proposals.take().is_none());
    // The clock stood at the start of the request when the leader was found missing.
    assert_eq!(a.now_or_never().expect("answered"), Err(ProposeError::Timeout(TimeoutCause::LeaderFailed)));
    assert_eq!(fixture.proposals.waiting(), 0);
    assert_eq!(fixture.proposals.pause_ms(50), None);
}

#[test]
fn too_much_waiting_is_refused_and_room_comes_back_with_replies() {
    let fixture = fixture(ProposerOptions { commands_max: 2, ..ProposerOptions::default() });
    let (_a, _b) = (fixture.put("a"), fixture.put("b"));
    assert_eq!(fixture.put("c").now_or_never().expect("refused"), Err(ProposeError::Overloaded));
    let (_, batch) = fixture.proposals.take().expect("one batch");
    fixture.apply(&batch, 2);
    assert!(fixture.put("d").now_or_never().is_none());
}

#[test]
fn lag_and_size_are_refused() {
    let fixture = fixture(ProposerOptions { command_bytes_max: 64, ..ProposerOptions::default() });
    let large = Command::Put(Put { value: Bytes::from(vec![0; 100]), ..Put::default() });
    let refused = fixture.proposals.propose(&large, Duration::from_secs(1), None, 0, None).now_or_never();
    assert_eq!(refused, Some(Err(ProposeError::TooLarge)));
    let small = Command::Compact { revision: 1 };
    let refused = fixture.proposals.propose(&small, Duration::from_secs(1), None, 5001, None).now_or_never();
    assert_eq!(refused, Some(Err(ProposeError::Overloaded)));
}

#[test]
fn a_command_larger_than_a_batch_travels_alone() {
    let fixture = fixture(ProposerOptions::default());
    let large = Command::Put(Put { value: Bytes::from(vec![0; 1 << 20]), ..Put::default() });
    let _before = [fixture.put("a"), fixture.put("b")];
    let _large = fixture.proposals.propose(&large, Duration::from_secs(5), None, 0, None);
    let _after = [fixture.put("c"), fixture.put("d")];
    let commands: Vec<_> = std::iter::from_fn(|| fixture.proposals.take())
        .map(|(_, batch)| batch::decode(&batch.0).expect("decodes").1.len())
        .collect();
    assert_eq!(commands, [2, 1, 2]);
}

#[test]
fn batches_are_cut_at_their_size() {
    let fixture = fixture(ProposerOptions { batch_bytes_max: 100, ..ProposerOptions::default() });
    let proposals: Vec<_> = ["a", "b", "c", "d", "e"].into_iter().map(|key| fixture.put(key)).collect();
    let mut commands = 0;
    let mut batches = 0;
    while let Some((_, batch)) = fixture.proposals.take() {
        assert!(batch.0.len() <= 100);
        commands += batch::decode(&batch.0).expect("decodes").1.len();
        batches += 1;
    }
    assert_eq!(commands, proposals.len());
    assert!(batches > 1);
}

#[test]
fn a_lane_gets_the_replies_of_a_group_in_one_piece() {
    let fixture = fixture(ProposerOptions::default());
    let (lane, mut end) = Lane::new();
    let put = Command::Put(Put { key: Bytes::from_static(b"k"), ..Put::default() });
    let mut waiting: Vec<_> = (0..3)
        .map(|_| fixture.proposals.propose(&put, Duration::from_secs(5), Some(&lane), 0, None))
        .collect();
    let (_, batch) = fixture.proposals.take().expect("one batch");
    fixture.apply(&batch, 2);
    assert!((&mut waiting[0]).now_or_never().is_none(), "the lane's end has not run yet");
    let delivery = end.try_next().expect("one delivery");
    assert_eq!(delivery.len(), 3);
    hand_out(delivery);
    assert!(end.try_next().is_none());
    assert!(waiting.into_iter().all(|waiting| waiting.now_or_never().is_some()));
}

#[test]
fn the_end_of_a_lane_knows_who_waits_and_whether_a_reply_was_alone() {
    let fixture = fixture(ProposerOptions::default());
    let (lane, mut end) = Lane::new();
    let put = Command::Put(Put { key: Bytes::from_static(b"k"), ..Put::default() });
    let propose = |lag| drop(fixture.proposals.propose(&put, Duration::from_secs(5), Some(&lane), lag, None));
    let take = || fixture.proposals.take().expect("a batch is due").1;
    propose(u64::MAX);
    assert!(!end.is_awaited(), "a refusal does not go through the lane");
    for is_alone in [true, false] {
        propose(0);
        let batch = take();
        let _elsewhere = (!is_alone).then(|| fixture.put("b"));
        fixture.apply(&batch, 2);
        assert!(end.is_awaited());
        assert_eq!(end.hand_out_next().now_or_never(), Some(Some(is_alone)));
        assert!(!end.is_awaited());
    }
}

/// Found by the simulation: a member that forwarded a put and then got a snapshot instead of the entry waited for its
/// reply until the deadline.
#[test]
fn replies_that_a_snapshot_has_swallowed_are_not_waited_for() {
    let fixture = fixture(ProposerOptions { window_min: 8, ..ProposerOptions::default() });
    let mut proposals = Vec::new();
    for (key, index) in [("a", 4), ("b", 5), ("c", 9)] {
        let proposal = fixture.put(key);
        let (sequence, batch) = fixture.proposals.take().expect("one batch");
        proposals.push((proposal, sequence, batch, index));
    }
    fixture.proposals.applied_there(proposals[0].1, 4);
    fixture.proposals.applied_there(proposals[2].1, 9);
    fixture.proposals.installed(6);
    // The leader's word comes late for this one.
    fixture.proposals.applied_there(proposals[1].1, 5);
    let [a, b, c] = <[_; 3]>::try_from(proposals).map_err(drop).expect("three");
    assert_eq!(a.0.now_or_never().expect("answered"), Err(ProposeError::LeaderChanged));
    assert_eq!(b.0.now_or_never().expect("answered"), Err(ProposeError::LeaderChanged));
    fixture.apply(&c.2, 7);
    assert_eq!(c.0.now_or_never().expect("answered"), Ok(reply(7)), "it is above the snapshot");
}

#[test]
fn stopping_answers_everybody() {
    let fixture = fixture(ProposerOptions::default());
    let a = fixture.put("a");
    fixture.proposals.take().expect("one batch");
    let b = fixture.put("b");
    fixture.proposals.stop();
    assert_eq!(a.now_or_never().expect("answered"), Err(ProposeError::Stopped));
    assert_eq!(b.now_or_never().expect("answered"), Err(ProposeError::Stopped));
    assert_eq!(fixture.put("c").now_or_never().expect("refused"), Err(ProposeError::Stopped));
}

#[test]
fn only_a_lone_writers_batch_is_previewed_and_it_is_sent_once_and_first() {
    let fixture = fixture(ProposerOptions::default());
    let previewed = Mutex::new(Vec::new());
    let preview: Preview<'_> = &|batch| previewed.lock().push(batch.0.clone());
    let put = Command::Put(Put { key: Bytes::from_static(b"k"), ..Put::default() });
    // The batches that so many writes at once become.
    let round = |writers: usize| {
        let propose = |_| fixture.proposals.propose(&put, Duration::from_secs(5), None, 0, Some(preview));
        let waiting: Vec<_> = (0..writers).map(propose).collect();
        assert!(fixture.is_woken());
        let sent: Vec<_> = std::iter::from_fn(|| Some(fixture.proposals.take()?.1)).collect();
        sent.iter().for_each(|batch| fixture.apply(batch, 2));
        assert!(waiting.into_iter().all(|reply| matches!(reply.now_or_never(), Some(Ok(_)))));
        sent.into_iter().map(|batch| batch.0).collect::<Vec<_>>()
    };
    let previews = || std::mem::take(&mut *previewed.lock());
    assert_eq!(round(1), previews());
    let sent = round(3);
    assert_eq!((sent.len(), &previews()[..]), (2, &sent[..1]));
    assert_eq!((round(3).len(), previews().len()), (1, 0), "known company shares a batch");
    (0..2).for_each(|_| drop(round(1)));
    assert_eq!(round(1), previews(), "the company is forgotten");
}
