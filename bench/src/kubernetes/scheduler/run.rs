//! One plan carried out against one scheduler, on an API server of its own.
//!
//! # Invariants
//! - The scheduler's CPU time is read after its `Scheduled` events are written, unless the limit cuts the run off.
//! - Work from before the measured span is not charged to it, unless the case leaves that work running.
//! - A failed request or watch, or the end of the scheduler, ends the run with an error.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::task::JoinSet;

use super::cases::{ChurnMode, Stage};
use super::measure::{self, Span};
use super::objects::{self, Write};
use super::observer::{Frames, Observed, Subject};
use super::plan::{Churning, Job, Plan, Step};
use super::process::{Launch, Scheduler};
use crate::client::{CallError, Connection};
use crate::clock::{Clock, pause};
use crate::compare::servers::StartError;
use crate::counters::Usage;
use crate::figures::Figures;
use crate::kubernetes::client::{self, PROTOBUF, Prepared};
use crate::kubernetes::servers::Servers;

/// Requests in flight, as in upstream's benchmark.
const WORKERS: usize = 30;
/// The time between two looks at what was observed. Times of bindings do not depend on it.
const POLL: Duration = Duration::from_millis(5);
/// The time for the steps before the measured span, as a multiple of that span's limit.
const PREPARATION: u32 = 3;

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RunError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("the scheduler ended; its log ends with:\n{0}")]
    Ended(String),
    #[error(
        "the steps before the measurement took over {seconds} s and bound {bound} pods: raise --limit, or see the \
         scheduler's log, which ends with:\n{log}"
    )]
    Unprepared { seconds: u64, bound: usize, log: String },
}

/// The state that the steps, the watches and the background work share.
struct Shared {
    clock: Clock,
    observed: RefCell<Observed>,
    /// The time at which the creation of each pod of the plan was sent.
    created: RefCell<Vec<Option<Duration>>>,
}

struct Run<'a> {
    plan: &'a Plan,
    servers: &'a Servers,
    launch: &'a Launch<'a>,
    connection: Connection,
    shared: Rc<Shared>,
    /// Watches and background work.
    tasks: JoinSet<Result<(), CallError>>,
    /// Absent while a backlog is built.
    scheduler: Option<Scheduler>,
    /// Background work of the case has begun, so the scheduler will not come to rest.
    is_disturbed: bool,
}

/// Runs the plan. With `backlog` the scheduler starts only when the measured pods exist.
pub(super) async fn run(
    plan: &Plan,
    servers: &Servers,
    launch: &Launch<'_>,
    backlog: bool,
    limit: Duration,
) -> Result<Figures, RunError> {
    let shared = Rc::new(Shared {
        clock: Clock::start(),
        observed: RefCell::default(),
        created: RefCell::new(vec![None; plan.pods.len()]),
    });
    let connection = Connection::open(&servers.target().endpoints[0]).await?;
    let tasks = JoinSet::new();
    let mut run =
        Run { plan, servers, launch, connection, shared, tasks, scheduler: None, is_disturbed: false };
    run.watch().await?;

    let position = |wanted: fn(&Step) -> bool| plan.steps.iter().position(wanted).expect("a plan has a span");
    let stop = position(|step| matches!(step, Step::Stop));
    // A backlog's span is only the last step, which waits for the measured pods.
    let start = if backlog { stop - 1 } else { position(|step| matches!(step, Step::Start)) };
    let prepare = async {
        if !backlog {
            run.launch()?;
            run.probe().await?;
        }
        run.steps(&plan.steps[..start]).await?;
        run.settle().await
    };
    if !within(limit * PREPARATION, prepare).await? {
        let bound = run.shared.observed.borrow().bindings;
        let log = run.scheduler.as_ref().map(Scheduler::log).unwrap_or_default();
        return Err(RunError::Unprepared { seconds: (limit * PREPARATION).as_secs(), bound, log });
    }

    let (began, before, bindings, events) = run.reading();
    if backlog {
        run.launch()?;
    }
    let is_whole = within(limit, run.steps(&plan.steps[start..stop])).await?;
    if is_whole {
        run.events_written().await?;
    }
    let (ended, after, all_bindings, all_events) = run.reading();
    let span = Span {
        began,
        cut_off_at: (!is_whole).then_some(ended),
        cpu: after.cpu.saturating_sub(before.cpu),
        peak_bytes: after.peak_bytes,
        bindings: all_bindings - bindings,
        events: all_events - events,
    };
    Ok(measure::figures(plan, &run.shared.observed.borrow(), &run.shared.created.borrow(), &span))
}

/// Whether the work ended within the limit; otherwise it is dropped.
async fn within(limit: Duration, work: impl Future<Output = Result<(), RunError>>) -> Result<bool, RunError> {
    tokio::select! {
        result = work => result.map(|()| true),
        () = pause(limit) => Ok(false),
    }
}

impl Run<'_> {
    async fn watch(&mut self) -> Result<(), CallError> {
        for subject in [Subject::Pods, Subject::Nodes, Subject::Events] {
            let mut frames = Frames::open(&mut self.connection, subject).await?;
            let shared = Rc::clone(&self.shared);
            self.tasks.spawn_local(async move {
                loop {
                    let frame = frames.next().await?;
                    shared.observed.borrow_mut().note(subject, frame, shared.clock.elapsed())?;
                }
            });
        }
        Ok(())
    }

    fn launch(&mut self) -> Result<(), StartError> {
        self.scheduler = Some(Scheduler::start(self.launch, &self.servers.kubeconfig())?);
        Ok(())
    }

    /// The time, the scheduler's usage, and the numbers of bindings and events.
    fn reading(&self) -> (Duration, Usage, usize, usize) {
        let observed = self.shared.observed.borrow();
        (self.shared.clock.elapsed(), self.usage(), observed.bindings, observed.events)
    }

    fn usage(&self) -> Usage {
        self.scheduler.as_ref().map(Scheduler::usage).unwrap_or_default()
    }

    /// Waits until the scheduler works: it must refuse a pod, since there is no node yet.
    async fn probe(&mut self) -> Result<(), RunError> {
        const NAMESPACE: &str = "default";
        let (collection, pod) = (objects::pods(NAMESPACE), objects::named(objects::pod(), 0, 0));
        let name = objects::name(&pod);
        send(&mut self.connection, &Write::create(&collection, &pod)).await?;
        self.until(|observed| observed.pod(NAMESPACE, name).is_some_and(|pod| pod.is_attempted)).await?;
        send(&mut self.connection, &Write::delete(&collection, name)).await?;
        self.until(|observed| observed.pod(NAMESPACE, name).is_some_and(|pod| pod.is_deleted)).await
    }

    async fn steps(&mut self, steps: &[Step]) -> Result<(), RunError> {
        for step in steps {
            match step {
                Step::Rapid(jobs) => self.shared.rapidly(&self.connection, jobs).await?,
                Step::Paced { jobs, interval, in_background: false } => {
                    self.shared.paced(self.connection.clone(), jobs, *interval).await?;
                }
                Step::Paced { jobs, interval, in_background: true } => {
                    let (shared, connection) = (Rc::clone(&self.shared), self.connection.clone());
                    let (jobs, interval) = (jobs.clone(), *interval);
                    self.background(async move { shared.paced(connection, &jobs, interval).await });
                }
                Step::Churn(churning) => {
                    self.settle().await?;
                    let (shared, connection) = (Rc::clone(&self.shared), self.connection.clone());
                    let churning = churning.clone();
                    self.background(async move { shared.churn(connection, &churning).await });
                }
                Step::Wait(pods, stage) if self.scheduler.is_some() => self.wait(pods, *stage).await?,
                Step::Wait(..) | Step::Start | Step::Stop => {}
            }
        }
        Ok(())
    }

    fn background(&mut self, work: impl Future<Output = Result<(), CallError>> + 'static) {
        self.is_disturbed = true;
        self.tasks.spawn_local(work);
    }

    async fn wait(&mut self, mut pods: &[usize], stage: Stage) -> Result<(), RunError> {
        let plan = self.plan;
        self.until(|observed| {
            let has_arrived = |&&position: &&usize| {
                let planned = &plan.pods[position];
                observed.pod(&planned.namespace, &planned.name).is_some_and(|pod| {
                    pod.bound.is_some() || pod.is_deleted || (stage == Stage::Attempted && pod.is_attempted)
                })
            };
            pods = &pods[pods.iter().take_while(has_arrived).count()..];
            pods.is_empty()
        })
        .await
    }

    /// Waits until every binding so far has its event, or none has come for a second: schedulers may drop events.
    async fn events_written(&mut self) -> Result<(), RunError> {
        const SILENCE: Duration = Duration::from_secs(1);
        let wanted = self.shared.observed.borrow().bindings;
        let (mut seen, mut since) = (0, Clock::start());
        self.until(|observed| {
            if observed.events != seen {
                (seen, since) = (observed.events, Clock::start());
            }
            seen >= wanted || since.elapsed() >= SILENCE
        })
        .await
    }

    /// Waits until the scheduler has dealt with all that came so far: its events are written and it is idle.
    async fn settle(&mut self) -> Result<(), RunError> {
        const LOOK: Duration = Duration::from_millis(40);
        const IDLE: Duration = Duration::from_millis(1);
        const LOOKS_MAX: usize = 100;
        if self.is_disturbed {
            return Ok(());
        }
        self.events_written().await?;
        for _ in 0..LOOKS_MAX {
            let before = self.usage().cpu;
            pause(LOOK).await;
            if self.usage().cpu.saturating_sub(before) < IDLE {
                break;
            }
        }
        Ok(())
    }

    async fn until(&mut self, mut holds: impl FnMut(&Observed) -> bool) -> Result<(), RunError> {
        loop {
            while let Some(ended) = self.tasks.try_join_next() {
                ended.expect("a load task does not panic")?;
            }
            if let Some(scheduler) = &mut self.scheduler
                && scheduler.has_ended()
            {
                return Err(RunError::Ended(scheduler.log()));
            }
            if holds(&self.shared.observed.borrow()) {
                return Ok(());
            }
            pause(POLL).await;
        }
    }
}

impl Shared {
    async fn job(&self, connection: &mut Connection, job: &Job) -> Result<(), CallError> {
        for write in &job.writes {
            if let Some(position) = job.pod {
                self.created.borrow_mut()[position] = Some(self.clock.elapsed());
            }
            send(connection, write).await?;
        }
        Ok(())
    }

    async fn rapidly(&self, connection: &Connection, jobs: &[Job]) -> Result<(), CallError> {
        let next = Cell::new(0);
        let worker = async |mut connection: Connection| {
            while let Some(job) = jobs.get(next.replace(next.get() + 1)) {
                self.job(&mut connection, job).await?;
            }
            Ok(())
        };
        try_join_all((0..WORKERS).map(|_| worker(connection.clone()))).await.map(drop)
    }

    async fn paced(
        &self,
        mut connection: Connection,
        jobs: &[Job],
        interval: Duration,
    ) -> Result<(), CallError> {
        let clock = Clock::start();
        for (tick, job) in (1..).zip(jobs) {
            clock.sleep_until(interval * tick).await;
            self.job(&mut connection, job).await?;
        }
        Ok(())
    }

    async fn churn(&self, mut connection: Connection, churning: &Churning) -> Result<(), CallError> {
        let Churning { op, mode, number, interval, objects } = churning;
        let ticks = if *mode == ChurnMode::Create && *number > 0 { *number } else { usize::MAX };
        let clock = Clock::start();
        for tick in 0..ticks {
            clock.sleep_until(interval.mul_f64((tick + 1) as f64)).await;
            let deletes = *mode == ChurnMode::Recreate && !(tick / number).is_multiple_of(2);
            for (collection, object) in objects {
                let object = objects::named(object.clone(), *op, if deletes { tick - number } else { tick });
                let write = match deletes {
                    true => Write::delete(collection, objects::name(&object)),
                    false => Write::create(collection, &object),
                };
                send(&mut connection, &write).await?;
            }
        }
        Ok(())
    }
}

async fn send(connection: &mut Connection, write: &Write) -> Result<(), CallError> {
    let request = Prepared::send(connection, write.method.clone(), &write.path, write.body.clone());
    client::call_and_drop(connection, &request.accepting(PROTOBUF)).await.map(drop)
}
