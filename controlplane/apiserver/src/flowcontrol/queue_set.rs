//! Fair queuing with shuffle sharding for one priority level; pure, with the time passed in.
//!
//! # Invariants
//! - A flow is dealt a hand of queues and joins the emptiest, so two flows rarely share all of theirs.
//! - The queue with the earliest virtual finish time is served next.
//! - An idle queue accumulates no credit.
//! - Unlike upstream, a queue may always run one single-seat request, even if all seats are taken, so that small requests do not
//!   wait for other flows' lists.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/fairqueuing/queueset` (its package comment has the reasons),
//! `util/shufflesharding`.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// The assumed service time of a request, until the real one is known.
const ESTIMATED_SERVICE_SECONDS: f64 = 0.003;

/// The `queuing` section of a priority level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct QueuingConfig {
    /// Number of queues; 0 rejects instead of queuing.
    pub(super) queues: usize,
    /// How many of them a flow is dealt.
    pub(super) hand_size: usize,
    /// Requests of a queue at most.
    pub(super) length_max: usize,
}

/// Identifies a request within its queue set.
pub(super) type Id = u64;

/// Work is in seat-seconds.
#[derive(Debug, Default)]
pub(super) struct QueueSet {
    config: QueuingConfig,
    /// The concurrency limit in seats; `None` for no limit.
    limit: Option<usize>,
    queues: Vec<Queue>,
    requests: HashMap<Id, Request>,
    /// Virtual time (upstream's R): the work that each active queue could have received so far.
    progress: f64,
    /// When that was brought up to date.
    at: Duration,
    /// The queue that was served last.
    last: usize,
    arrivals: Id,
    seats: Seats,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Seats {
    taken: usize,
    wanted: usize,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Id>,
    /// Estimated work of the waiting requests.
    work: f64,
    running: usize,
    /// The progress at which its next request is due.
    due: f64,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    /// None where there are no queues.
    queue: Option<usize>,
    seats: usize,
    /// The progress at its arrival.
    arrival: f64,
    /// Time of dispatch.
    since: Option<Duration>,
}

impl Request {
    fn work(&self) -> f64 {
        real(self.seats) * ESTIMATED_SERVICE_SECONDS
    }
}

fn real(count: usize) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

impl QueueSet {
    /// Seats taken and wanted.
    pub(super) fn demand(&self) -> usize {
        self.seats.taken + self.seats.wanted
    }

    /// Whether a request is executing.
    pub(super) fn is_running(&self, id: Id) -> bool {
        self.requests.get(&id).is_some_and(|request| request.since.is_some())
    }

    /// Applies a configuration. Surplus queues stay until they are empty.
    pub(super) fn set(&mut self, deal: QueuingConfig) {
        self.config = deal;
        let queues = self.queues.len().max(deal.queues);
        self.queues.resize_with(queues, Queue::default);
        self.trim();
    }

    /// Changes the number of seats.
    pub(super) fn limit(&mut self, now: Duration, seats: Option<usize>) {
        self.advance(now);
        self.limit = seats;
    }

    /// Enqueues a request; `None` if it is rejected. It runs once [`QueueSet::next`] has returned it.
    pub(super) fn arrive(&mut self, now: Duration, flow: u64, seats: usize) -> Option<Id> {
        self.advance(now);
        let id = self.arrivals;
        let mut request = Request { queue: None, seats, arrival: self.progress, since: None };
        if self.config.queues == 0 {
            if !self.fits(seats) {
                return None;
            }
            request.since = Some(now);
            self.seats.taken += seats;
        } else {
            let at = self.emptiest(flow);
            let queue = &mut self.queues[at];
            let is_full = self.limit.is_some_and(|limit| self.seats.taken >= limit);
            if is_full && queue.waiting.len() >= self.config.length_max {
                return None;
            }
            if queue.waiting.is_empty() && queue.running == 0 {
                queue.due = self.progress;
            }
            queue.waiting.push_back(id);
            queue.work += request.work();
            self.seats.wanted += seats;
            request.queue = Some(at);
        }
        self.arrivals += 1;
        self.requests.insert(id, request);
        Some(id)
    }

    /// Dispatches the next request, if any can run.
    pub(super) fn next(&mut self, now: Duration) -> Option<Id> {
        self.advance(now);
        if self.seats.wanted == 0 || self.limit == Some(0) {
            return None;
        }
        // Where the first one does not fit others do not overtake it: a wide request would wait for ever.
        let first = self.first(|_, _| true).filter(|(_, seats)| self.fits(*seats));
        let (at, seats) =
            first.or_else(|| self.first(|queue, request| queue.running == 0 && request.seats == 1))?;
        let id = *self.queues[at].waiting.front()?;
        self.last = at;
        let request = self.requests.get_mut(&id)?;
        request.since = Some(now);
        let work = request.work();
        self.seats.wanted -= seats;
        self.seats.taken += seats;
        let queue = &mut self.queues[at];
        queue.waiting.pop_front();
        queue.work = if queue.waiting.is_empty() { 0.0 } else { queue.work - work };
        queue.running += 1;
        queue.due += work;
        self.bound(at);
        Some(id)
    }

    /// Among the queues whose head satisfies `is_such`, the one due first, and the seats of its head.
    fn first(&self, is_such: impl Fn(&Queue, &Request) -> bool) -> Option<(usize, usize)> {
        let count = self.queues.len();
        let mut first: Option<(f64, usize, usize)> = None;
        for at in (1..=count).map(|step| (self.last + step) % count) {
            let queue = &self.queues[at];
            let Some(request) = queue.waiting.front().map(|id| &self.requests[id]) else { continue };
            let ends = queue.due + request.work();
            if is_such(queue, request) && first.is_none_or(|(earliest, _, _)| ends < earliest) {
                first = Some((ends, at, request.seats));
            }
        }
        first.map(|(_, at, seats)| (at, seats))
    }

    /// A request has ended, or does not wait any more.
    pub(super) fn leave(&mut self, now: Duration, id: Id) {
        self.advance(now);
        let Some(request) = self.requests.remove(&id) else { return };
        match request.since {
            Some(_) => self.seats.taken -= request.seats,
            None => self.seats.wanted -= request.seats,
        }
        let Some(at) = request.queue else { return };
        let queue = &mut self.queues[at];
        if let Some(since) = request.since {
            queue.running -= 1;
            // Corrects the estimate that was charged at dispatch.
            let took = now.saturating_sub(since).as_secs_f64();
            queue.due += real(request.seats) * (took - ESTIMATED_SERVICE_SECONDS);
        } else {
            queue.waiting.retain(|waiting| *waiting != id);
            queue.work = if queue.waiting.is_empty() { 0.0 } else { queue.work - request.work() };
        }
        self.bound(at);
        self.trim();
    }

    /// Whether enough seats are free. A request wider than the limit runs alone.
    fn fits(&self, seats: usize) -> bool {
        match self.limit {
            None => true,
            Some(limit) if seats > limit => self.seats.taken == 0 && limit > 0,
            Some(limit) => self.seats.taken + seats <= limit,
        }
    }

    /// Brings the progress up to date.
    fn advance(&mut self, now: Duration) {
        let passed = now.saturating_sub(self.at).as_secs_f64();
        self.at = now.max(self.at);
        let busy = self.queues.iter().filter(|queue| queue.running > 0 || !queue.waiting.is_empty()).count();
        if busy > 0 && passed > 0.0 {
            let seats = self.limit.map_or(self.demand(), |limit| limit.min(self.demand()));
            self.progress += passed * real(seats) / real(busy);
        }
    }

    /// A request is never due before its arrival, so a queue cannot save up unused time.
    fn bound(&mut self, at: usize) {
        if let Some(first) = self.queues[at].waiting.front() {
            let came = self.requests[first].arrival;
            self.queues[at].due = self.queues[at].due.max(came);
        }
    }

    /// The queue with the least work in a flow's hand. The starting point rotates, to break ties.
    fn emptiest(&self, flow: u64) -> usize {
        let hand = deal_hand(flow, self.config.queues, self.config.hand_size.max(1));
        let from = usize::try_from(self.arrivals % hand.len() as u64).unwrap_or_default();
        let turned = hand[from..].iter().chain(&hand[..from]).copied();
        turned
            .min_by(|one, other| self.queues[*one].work.total_cmp(&self.queues[*other].work))
            .unwrap_or_default()
    }

    fn trim(&mut self) {
        let is_idle = |queue: &Queue| queue.running == 0 && queue.waiting.is_empty();
        while self.queues.len() > self.config.queues && self.queues.last().is_some_and(is_idle) {
            self.queues.pop();
        }
        self.last = self.last.min(self.queues.len().saturating_sub(1));
    }
}

/// Deals distinct cards from a deck, deterministically from a hash.
pub(super) fn deal_hand(mut number: u64, deck: usize, hand: usize) -> Vec<usize> {
    let mut drawn: Vec<usize> = Vec::with_capacity(hand);
    for left in (deck.saturating_sub(hand) + 1..=deck).rev() {
        let left = left as u64;
        drawn.push(usize::try_from(number % left).unwrap_or_default());
        number /= left;
    }
    // Each number counts the cards that were left when it was drawn.
    (0..drawn.len())
        .map(|at| {
            drawn[..at].iter().rev().fold(drawn[at], |card, earlier| card + usize::from(card >= *earlier))
        })
        .collect()
}
