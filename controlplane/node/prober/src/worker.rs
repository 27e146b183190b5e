//! The schedule, thresholds and results of the probes of one container instance, without IO.
//!
//! Every time here is the age of the instance.
//!
//! # Invariants
//! - At most one probe of each kind is under way, however long it takes, and missed periods are not made up for.
//! - Liveness and readiness wait for the startup probe, which ends with its first result.
//! - The first startup or liveness probe comes after one period. The kubelet's comes about then, and users count on
//!   `failureThreshold` times `periodSeconds` before a kill.
//! - An error of the machinery changes no count.
//!
//! Source: kubernetes `pkg/kubelet/prober/worker.go`.

use std::time::Duration;

use crate::spec::Probe;
use crate::{Kind, Probes};

/// The kubelet notices a start a second or two late, and probes readiness then. We notice at once, when few programs
/// listen yet; so before this age a failure is not counted, and the probe is repeated early.
const WARM_UP: Duration = Duration::from_secs(2);
/// The first of those repetitions; each later one comes at twice the age.
const WARM_UP_STEP: Duration = Duration::from_millis(250);

/// `started` and `ready` of a container's status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Results {
    /// The startup probe has succeeded, or there is none.
    pub started: bool,
    /// The container is started, and its readiness probe succeeds or there is none.
    pub ready: bool,
}

/// A consequence of probing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The results have changed.
    Results(Results),
    /// The startup or liveness probe has reached its failure threshold, and the container is to be killed. It comes once.
    Failed(Kind),
    /// A warning event on the container.
    Event {
        /// `Unhealthy` or `ProbeWarning`.
        reason: &'static str,
        /// The event's message.
        message: String,
    },
}

/// The outcome of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The container has passed.
    Success,
    /// The container has passed, with a remark for an event.
    Warning(String),
    /// The container has failed; the text is its output, or the cause.
    Failure(String),
    /// The probe could not be performed, which says nothing about the container.
    Error(String),
}

/// The state of one kind of probe.
#[derive(Clone, Copy, Debug, Default)]
struct Track {
    /// The time of the next probe, or of the one under way; `None` while the probe is gated, or when it has ended.
    due: Option<Duration>,
    is_under_way: bool,
    was_success: bool,
    /// The number of outcomes in a row that were as the last.
    run: u32,
}

pub(crate) struct Worker<'a> {
    probes: &'a Probes,
    tracks: [Track; 3],
    results: Results,
}

impl<'a> Worker<'a> {
    /// `spread`, from 0 to 1, places the first probes of a resumed instance within their period: after a restart of the
    /// agent all containers would otherwise be probed at once.
    pub(crate) fn new(
        probes: &'a Probes,
        now: Duration,
        resumed: Option<Results>,
        spread: f64,
    ) -> Worker<'a> {
        let mut worker = Worker { probes, tracks: Default::default(), results: probes.initial(resumed) };
        let kinds: &[Kind] =
            if worker.results.started { &[Kind::Liveness, Kind::Readiness] } else { &[Kind::Startup] };
        for &kind in kinds {
            worker.schedule(kind, |probe| {
                let usual = if kind == Kind::Readiness { Duration::ZERO } else { probe.period() };
                usual.max(if resumed.is_some() { now + probe.period().mul_f64(spread) } else { now })
            });
        }
        worker
    }

    /// The time of the next probe that is not under way.
    pub(crate) fn next_due(&self) -> Option<Duration> {
        self.tracks.iter().filter(|track| !track.is_under_way).filter_map(|track| track.due).min()
    }

    /// A probe to perform now, which then counts as under way.
    pub(crate) fn begin(&mut self, now: Duration) -> Option<Kind> {
        let is_due = |track: &Track| !track.is_under_way && track.due.is_some_and(|due| due <= now);
        let kind = Kind::ALL.into_iter().find(|kind| is_due(&self.tracks[*kind as usize]))?;
        let track = &mut self.tracks[kind as usize];
        (track.is_under_way, track.due) = (true, Some(now));
        Some(kind)
    }

    /// Takes the outcome of a probe that was under way.
    pub(crate) fn finish(&mut self, kind: Kind, now: Duration, outcome: Outcome) -> Vec<Report> {
        let track = &mut self.tracks[kind as usize];
        track.is_under_way = false;
        let (Some(began), Some(probe)) = (track.due, self.probes.get(kind)) else { return Vec::new() };
        let is_success = matches!(outcome, Outcome::Success | Outcome::Warning(_));
        if kind == Kind::Readiness && now < WARM_UP && !is_success && !self.results.ready && track.run == 0 {
            track.due = Some((now * 2).clamp(WARM_UP_STEP, WARM_UP).min(began + probe.period()));
            return Vec::new();
        }
        track.due = Some(began + probe.period());
        let mut reports = Vec::from_iter(event(kind, &outcome));
        if !matches!(outcome, Outcome::Error(_)) {
            track.run = if track.was_success == is_success { track.run.saturating_add(1) } else { 1 };
            track.was_success = is_success;
            if track.run >= probe.threshold(is_success) {
                reports.extend(self.conclude(kind, now, is_success));
            }
        }
        reports
    }

    /// The pod is being deleted: nothing may kill the container before its grace period ends.
    pub(crate) fn terminate(&mut self, now: Duration) -> Option<Report> {
        let is_starting = self.tracks[Kind::Startup as usize].due.is_some();
        let report = if is_starting { self.conclude(Kind::Startup, now, true) } else { None };
        self.tracks[Kind::Liveness as usize].due = None;
        report
    }

    /// Acts on a threshold that was reached.
    fn conclude(&mut self, kind: Kind, now: Duration, is_success: bool) -> Option<Report> {
        let before = self.results;
        match (kind, is_success) {
            (Kind::Readiness, _) => self.results.ready = is_success,
            (Kind::Liveness, true) => {}
            (Kind::Startup, true) => {
                self.tracks[kind as usize].due = None;
                self.results = self.probes.initial(Some(Results { started: true, ready: false }));
                self.schedule(Kind::Liveness, |probe| now + probe.period());
                self.schedule(Kind::Readiness, |_| now);
            }
            (Kind::Startup | Kind::Liveness, false) => {
                self.tracks[kind as usize].due = None;
                return Some(Report::Failed(kind));
            }
        }
        (self.results != before).then_some(Report::Results(self.results))
    }

    /// Sets the time of the first probe of a kind, not before its initial delay.
    fn schedule(&mut self, kind: Kind, first: impl Fn(&Probe) -> Duration) {
        self.tracks[kind as usize].due =
            self.probes.get(kind).map(|probe| first(probe).max(probe.initial_delay()));
    }
}

fn event(kind: Kind, outcome: &Outcome) -> Option<Report> {
    let (reason, message) = match outcome {
        Outcome::Success => return None,
        Outcome::Warning(text) => ("ProbeWarning", format!("{kind} probe warning: {text}")),
        Outcome::Failure(text) => ("Unhealthy", format!("{kind} probe failed: {text}")),
        Outcome::Error(text) => {
            ("Unhealthy", format!("{kind} probe errored and resulted in unknown state: {text}"))
        }
    };
    Some(Report::Event { reason, message })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Answers the probes in turn with `+` (success), `-` (failure) or `?` (error); `T` begins the pod's deletion.
    /// Each step is shown as time, kind and answer, with `!` for an event and the other reports after it.
    fn transcript(container: Value, resumed: Option<(u32, Results)>, answers: &str) -> String {
        let probes = Probes::decode(&container).unwrap();
        let mut now = resumed.map_or(Duration::ZERO, |(age, _)| SECOND * age);
        let mut worker = Worker::new(&probes, now, resumed.map(|(_, results)| results), 0.5);
        let mut steps = Vec::new();
        for answer in answers.chars() {
            let (mut step, reports) = if answer == 'T' {
                ("T".to_owned(), Vec::from_iter(worker.terminate(now)))
            } else if let Some(due) = worker.next_due() {
                now = now.max(due);
                let kind = worker.begin(now).unwrap();
                let outcome = match answer {
                    '+' => Outcome::Success,
                    '-' => Outcome::Failure(String::new()),
                    _ => Outcome::Error(String::new()),
                };
                (
                    format!("{}{}{answer}", now.as_secs_f64(), &kind.to_string()[..1]),
                    worker.finish(kind, now, outcome),
                )
            } else {
                ("end".to_owned(), Vec::new())
            };
            step.extend(reports.iter().map(|report| match report {
                Report::Event { .. } => "!",
                Report::Failed(_) => " kill",
                Report::Results(Results { ready: true, .. }) => " ready",
                Report::Results(_) => " unready",
            }));
            steps.push(step);
        }
        steps.join(", ")
    }

    #[test]
    fn thresholds_count_outcomes_in_a_row() {
        let probe = json!({"initialDelaySeconds": 5, "successThreshold": 2, "failureThreshold": 2});
        assert_eq!(
            transcript(json!({"readinessProbe": probe}), None, "+-++-+-?-"),
            "5R+, 15R-!, 25R+, 35R+ ready, 45R-!, 55R+, 65R-!, 75R?!, 85R-! unready"
        );
    }

    #[test]
    fn a_failed_liveness_probe_ends_and_readiness_goes_on() {
        let container = json!({"livenessProbe": {}, "readinessProbe": {"periodSeconds": 35}});
        assert_eq!(transcript(container, None, "+---++"), "0R+ ready, 10L-!, 20L-!, 30L-! kill, 35R+, 70R+");
    }

    #[test]
    fn the_startup_probe_gates_the_others() {
        let container =
            json!({"startupProbe": {"periodSeconds": 3}, "livenessProbe": {}, "readinessProbe": {}});
        assert_eq!(transcript(container.clone(), None, "-++++"), "3S-!, 6S+ unready, 6R+ ready, 16L+, 16R+");
        assert_eq!(transcript(container, None, "---+"), "3S-!, 6S-!, 9S-! kill, end");
        assert_eq!(transcript(json!({"startupProbe": {}}), None, "++"), "10S+ ready, end");
    }

    #[test]
    fn a_program_that_listens_late_is_ready_soon_and_without_events() {
        let container = json!({"readinessProbe": {}});
        assert_eq!(transcript(container.clone(), None, "--+-"), "0R-, 0.25R-, 0.5R+ ready, 10.5R-!");
        assert_eq!(transcript(container, None, "------"), "0R-, 0.25R-, 0.5R-, 1R-, 2R-!, 12R-!");
    }

    #[test]
    fn deletion_ends_all_but_readiness() {
        let mut container = json!({"livenessProbe": {}, "readinessProbe": {}});
        assert_eq!(transcript(container.clone(), None, "+T++"), "0R+ ready, T, 10R+, 20R+");
        container["startupProbe"] = json!({});
        assert_eq!(transcript(container, None, "-T++"), "10S-!, T unready, 10R+ ready, 20R+");
    }

    #[test]
    fn a_failure_that_arrives_during_deletion_kills_nothing() {
        let probes = Probes::decode(&json!({"livenessProbe": {"failureThreshold": 1}})).unwrap();
        let mut worker = Worker::new(&probes, Duration::ZERO, None, 0.0);
        let kind = worker.begin(SECOND * 10).unwrap();
        worker.terminate(SECOND * 10);
        assert_eq!(worker.finish(kind, SECOND * 11, Outcome::Failure(String::new())), []);
    }

    #[test]
    fn trap_01_results_survive_a_restart_of_the_agent() {
        let container = json!({"startupProbe": {}, "readinessProbe": {"initialDelaySeconds": 60}});
        let ready = Results { started: true, ready: true };
        assert_eq!(
            transcript(container.clone(), Some((100, ready)), "+---"),
            "105R+, 115R-!, 125R-!, 135R-! unready"
        );
        assert_eq!(transcript(container, Some((20, Results::default())), "++"), "25S+ unready, 60R+ ready");
    }

    #[test]
    fn trap_10_a_probe_under_way_is_not_begun_again() {
        let probes = Probes::decode(&json!({"readinessProbe": {"periodSeconds": 1}})).unwrap();
        let mut worker = Worker::new(&probes, Duration::ZERO, None, 0.0);
        assert_eq!(worker.begin(Duration::ZERO), Some(Kind::Readiness));
        assert_eq!((worker.next_due(), worker.begin(SECOND * 1000)), (None, None));
    }

    #[test]
    fn trap_20_missed_periods_are_not_made_up_for() {
        let probes = Probes::decode(&json!({"livenessProbe": {}})).unwrap();
        let mut worker = Worker::new(&probes, Duration::ZERO, None, 0.0);
        let kind = worker.begin(SECOND * 3600).unwrap();
        worker.finish(kind, SECOND * 3600, Outcome::Failure(String::new()));
        assert_eq!(worker.next_due(), Some(SECOND * 3610));
    }
}
