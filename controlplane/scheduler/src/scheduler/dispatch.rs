//! The loop between the core and the requests in flight.
//!
//! # Invariants
//! - Each sort of request has a bound of its own, so none starves another.
//! - A turn takes all responses that have come, and then makes all requests that may be made.
//! - Events yield to bindings until many wait; then bindings yield to them. They are lost only if the server does not take them.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use keelson_client::{ApiError, Timestamp};

use super::advice::Adviser;
use super::watches::Shared;
use super::writes::Writer;
use crate::core::{Binding, Core, Preemption, Report};
use crate::events::Record;

/// Reports in flight. Few, so that they do not delay bindings.
const REPORTS_MAX: usize = 16;
/// Preemptions in flight.
const PREEMPTIONS_MAX: usize = 16;
/// Events in flight, besides those in the places that bindings leave free.
const EVENTS_MIN: usize = 16;
/// From so many waiting Events on, bindings get a quarter of their places.
const BACKLOG_HIGH: usize = 30_000;
/// Waiting Events, 8 MiB in all; older ones are dropped.
const BACKLOG_MAX: usize = 1 << 16;
/// The room for Events that is kept when none waits.
const BACKLOG_KEPT: usize = 256;

/// The outcome of a request.
enum Done {
    Binding(Binding, Result<(), ApiError>),
    /// The resource versions of the changed claims and volumes.
    Claims(Binding, Result<Vec<u64>, ApiError>),
    Report(Report, Result<(), ApiError>),
    Preemption(Preemption, Result<(), ApiError>),
    Event,
}

/// The numbers of requests in flight.
#[derive(Default)]
struct InFlight {
    bindings: usize,
    reports: usize,
    preemptions: usize,
    events: usize,
}

pub(super) struct Dispatcher<'a> {
    writer: &'a Writer,
    bindings_max: usize,
    requests: FuturesUnordered<BoxFuture<'a, Done>>,
    in_flight: InFlight,
    backlog: VecDeque<Record>,
    adviser: Adviser,
    /// The timer, and when it ends. It is replaced only by an earlier one: ending too early costs one idle turn.
    timer: Option<(Duration, BoxFuture<'static, ()>)>,
}

impl<'a> Dispatcher<'a> {
    pub(super) fn new(writer: &'a Writer, bindings_max: usize) -> Dispatcher<'a> {
        Dispatcher {
            writer,
            bindings_max,
            requests: FuturesUnordered::new(),
            in_flight: InFlight::default(),
            backlog: VecDeque::new(),
            adviser: Adviser::default(),
            timer: None,
        }
    }

    /// Carries out the decisions of a core; never returns.
    pub(super) async fn run(mut self, shared: &Shared) {
        let mut finished = Vec::new();
        loop {
            self.turn(&mut shared.core.lock(), &mut finished);
            let mut changed = pin!(shared.changed.notified());
            let ready = poll_fn(|context| {
                while let Poll::Ready(Some(done)) = self.requests.poll_next_unpin(context) {
                    finished.push(done);
                }
                let is_due = self.timer.take_if(|(_, sleep)| sleep.poll_unpin(context).is_ready()).is_some();
                let is_changed = changed.poll_unpin(context).is_ready();
                if is_due || is_changed || !finished.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            });
            ready.await;
        }
    }

    fn turn(&mut self, core: &mut Core, finished: &mut Vec<Done>) {
        let now = self.writer.clock.uptime();
        if !finished.is_empty() {
            let time = self.writer.clock.now();
            finished.drain(..).for_each(|done| self.finish(core, done, now, time));
        }
        self.start_bindings(core, now);
        self.start_reports(core);
        self.start_preemptions(core);
        while let Some((pod, advice)) = self.adviser.next(core, now) {
            self.record(Record::advice(&pod, advice, self.writer.clock.now()));
        }
        self.start_events();
        // At the limit of bindings in flight, the next response ends the wait.
        let next = core
            .next_wakeup()
            .filter(|_| self.may_bind())
            .into_iter()
            .chain(self.adviser.next_wakeup())
            .min();
        if let Some(at) = next.filter(|at| self.timer.as_ref().is_none_or(|(set, _)| at < set)) {
            self.timer = Some((at, self.writer.clock.sleep(at.saturating_sub(now))));
        }
    }

    fn may_bind(&self) -> bool {
        let is_behind = self.backlog.len() >= BACKLOG_HIGH;
        self.in_flight.bindings < if is_behind { self.bindings_max.div_ceil(4) } else { self.bindings_max }
    }

    fn start_bindings(&mut self, core: &mut Core, now: Duration) {
        let writer = self.writer;
        while self.may_bind()
            && let Some(binding) = core.next_binding(now)
        {
            self.in_flight.bindings += 1;
            self.adviser.remove(&binding.pod.metadata.uid);
            self.requests.push(if binding.claims.is_empty() {
                Box::pin(async move {
                    let result = writer.bind(&binding).await;
                    Done::Binding(binding, result)
                })
            } else {
                Box::pin(async move {
                    let versions = writer.prebind(&binding).await;
                    Done::Claims(binding, versions)
                })
            });
        }
    }

    fn start_reports(&mut self, core: &mut Core) {
        let writer = self.writer;
        while self.in_flight.reports < REPORTS_MAX
            && let Some(report) = core.next_report()
        {
            self.in_flight.reports += 1;
            self.requests.push(Box::pin(async move {
                let result = writer.report(&report).await;
                Done::Report(report, result)
            }));
        }
    }

    fn start_preemptions(&mut self, core: &mut Core) {
        let writer = self.writer;
        while self.in_flight.preemptions < PREEMPTIONS_MAX
            && let Some(preemption) = core.next_preemption()
        {
            self.in_flight.preemptions += 1;
            self.requests.push(Box::pin(async move {
                let result = writer.preempt(&preemption).await;
                Done::Preemption(preemption, result)
            }));
        }
    }

    fn start_events(&mut self) {
        while self.in_flight.events + self.in_flight.bindings < EVENTS_MIN + self.bindings_max
            && let Some(record) = self.backlog.pop_front()
        {
            self.in_flight.events += 1;
            self.requests.push(Box::pin(self.writer.events.write(record).map(|()| Done::Event)));
        }
        if self.backlog.is_empty() {
            self.backlog.shrink_to(BACKLOG_KEPT);
        }
    }

    fn record(&mut self, record: Record) {
        if self.backlog.len() == BACKLOG_MAX {
            self.backlog.pop_front();
        }
        self.backlog.push_back(record);
    }

    fn finish(&mut self, core: &mut Core, done: Done, now: Duration, time: Timestamp) {
        match done {
            Done::Binding(Binding { pod, node, .. }, result) => {
                self.in_flight.bindings -= 1;
                match result {
                    Ok(()) => {
                        core.bound(&pod.metadata.uid, now);
                        self.record(Record::scheduled(&pod, node, time));
                    }
                    Err(error) => {
                        tracing::info!(pod = %pod.metadata.key(), node = &*node, %error, "cannot bind pod");
                        core.not_bound(&pod.metadata.uid, &error.message, now);
                    }
                }
            }
            Done::Claims(Binding { pod, .. }, versions) => {
                self.in_flight.bindings -= 1;
                match versions {
                    Ok(versions) => core.claims_written(&pod.metadata.uid, versions, now),
                    Err(error) => core.claims_not_written(&pod.metadata.uid, &error.message, now),
                }
            }
            Done::Report(Report { pod, reason, message, nominated_node, .. }, result) => {
                self.in_flight.reports -= 1;
                let Err(error) = result else {
                    // A nominated pod only waits for its victims.
                    return match (reason, nominated_node) {
                        ("Unschedulable", None) => self.adviser.add(&pod.metadata.uid, message, now),
                        _ => self.adviser.remove(&pod.metadata.uid),
                    };
                };
                tracing::debug!(pod = %pod.metadata.key(), %error, "cannot update the PodScheduled condition");
                if error.is_conflict() {
                    core.mark_stale(&pod.metadata.uid, pod.metadata.resource_version);
                } else {
                    core.not_reported(&pod.metadata.uid);
                }
            }
            Done::Preemption(Preemption { pod, node, .. }, result) => {
                self.in_flight.preemptions -= 1;
                if let Err(error) = &result {
                    tracing::warn!(pod = %pod.metadata.key(), node = &*node, %error, "cannot preempt pods");
                }
                core.preempted(&pod.metadata.uid, result.map_err(|error| error.message), now);
            }
            Done::Event => self.in_flight.events -= 1,
        }
    }
}
