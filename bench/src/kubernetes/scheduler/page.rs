//! The tables of the scheduler comparison, in Markdown.
//!
//! # Invariants
//! - Whether a floor is reached and whether a placement is no worse is computed, never written by hand.
//! - A row is judged only if both schedulers ran it at the same size.

use super::THEIRS;
use super::rows::{Placement, Row};
use crate::compare::page::OURS;
use crate::compare::results::Results;
use crate::figures::Metric;

/// The factor by which deviation or used nodes may exceed kube-scheduler's, whose ties are broken by chance.
const CHANCE: f64 = 1.05;
/// The same for deviations near zero, in percentage points. One pod is 2.5 points of a node.
const CHANCE_POINTS: f64 = 0.1;
/// The skew between zones that the cases' constraints and the default constraints allow.
const SKEW_ALLOWED: f64 = 5.0;

/// The percentage of events that counts as all: those of churn may be on their way when a run ends.
const EVENTS_ALL: f64 = 99.0;

/// The figures of one row.
struct Pair<'a> {
    row: &'a Row,
    results: &'a Results,
}

impl Pair<'_> {
    fn median(&self, scheduler: &str, metric: Metric) -> Option<f64> {
        self.results.series(self.row.id, scheduler, metric).map(|series| series.median())
    }

    /// Ours and kube-scheduler's.
    fn both(&self, metric: Metric) -> Option<(f64, f64)> {
        Some((self.median(OURS, metric)?, self.median(THEIRS, metric)?))
    }

    fn is_comparable(&self) -> bool {
        let is_equal = |metric| self.both(metric).is_some_and(|(ours, theirs)| ours == theirs);
        is_equal(Metric::Nodes) && is_equal(Metric::PodsMeasured)
    }

    fn is_partial(&self, scheduler: &str) -> bool {
        self.median(scheduler, Metric::PodsPending).is_some_and(|pending| pending > 0.0)
    }

    /// A partial run of kube-scheduler is credited with all pods for the CPU time that it had used: it may have done most
    /// of their work, such as preemptions, without a binding to show for it. The ratio is then a lower bound.
    fn ratio(&self) -> Option<f64> {
        let (ours, theirs) = self.both(Metric::PodsPerCpuS).filter(|_| self.is_comparable())?;
        let measured = self.median(THEIRS, Metric::PodsMeasured)?;
        let theirs = theirs * measured / (measured - self.median(THEIRS, Metric::PodsPending).unwrap_or(0.0));
        // Rounded down, so that a ratio just below its floor is not shown as the floor.
        (theirs > 0.0).then(|| (10.0 * ours / theirs).floor() / 10.0)
    }

    /// A run of ours that did not finish, or that saved time by dropping events, reaches nothing.
    fn reaches_floor(&self) -> bool {
        let drops_events =
            self.both(Metric::EventsWritten).is_some_and(|(ours, theirs)| ours < theirs.min(EVENTS_ALL));
        !self.is_partial(OURS)
            && !drops_events
            && self.ratio().is_some_and(|ratio| ratio >= self.row.floor_and_goal().0)
    }

    /// `None` if kube-scheduler's placement is incomplete and so says nothing.
    fn places_no_worse(&self) -> Option<bool> {
        if self.is_partial(OURS) {
            return Some(false);
        }
        if !self.is_comparable() || self.is_partial(THEIRS) {
            return None;
        }
        let at_most = |metric, bound: fn(f64) -> f64| {
            self.both(metric).is_none_or(|(ours, theirs)| ours <= bound(theirs))
        };
        let shape = match self.row.placement {
            Placement::Timed => return Some(true),
            Placement::Even => at_most(Metric::NodeUseDeviation, |theirs| theirs * CHANCE + CHANCE_POINTS),
            Placement::Packed => at_most(Metric::NodesUsed, |theirs| theirs * CHANCE),
        };
        let skew = at_most(Metric::ZoneSkew, |theirs| theirs.max(SKEW_ALLOWED));
        Some(shape && skew && at_most(Metric::Victims, |theirs| theirs))
    }

    /// `ours / theirs`.
    fn cell(&self, metric: Metric) -> String {
        let is_count =
            [Metric::PodsPending, Metric::Victims, Metric::ZoneSkew, Metric::NodesUsed].contains(&metric);
        let show = |scheduler| match self.median(scheduler, metric) {
            None => "-".to_owned(),
            Some(value) if is_count => value.to_string(),
            Some(value) if metric == Metric::PodsPerS && self.is_partial(scheduler) => {
                format!("{} (partial)", metric.show(value))
            }
            Some(value) => metric.show(value),
        };
        format!("{} / {}", show(OURS), show(THEIRS))
    }

    fn size(&self, metric: Metric) -> String {
        let value = self.median(OURS, metric).or_else(|| self.median(THEIRS, metric));
        value.map_or("-".to_owned(), |value| value.to_string())
    }
}

/// The summary and the tables of the rows that were measured.
pub(super) fn tables(rows: &[Row], results: &Results) -> String {
    let (measured, missing): (Vec<Pair>, Vec<Pair>) =
        rows.iter().map(|row| Pair { row, results }).partition(|pair| results.has_row(pair.row.id));
    let those = |test: fn(&Pair) -> bool| measured.iter().filter(|pair| test(pair)).collect::<Vec<_>>();
    let mut text = format!(
        "{} of {} rows reach their floor of pods per CPU-second; {} place no worse than {THEIRS}.\n",
        those(|pair| pair.reaches_floor()).len(),
        measured.len(),
        those(|pair| pair.places_no_worse() == Some(true)).len(),
    );
    for (title, pairs) in [
        ("Floor not reached", those(|pair| !pair.reaches_floor())),
        ("Placement worse", those(|pair| pair.places_no_worse() == Some(false))),
        ("Placement not compared", those(|pair| pair.places_no_worse().is_none())),
        ("Not measured", missing.iter().collect()),
    ] {
        let names: Vec<String> = pairs.iter().map(|pair| format!("`{}`", pair.row.id)).collect();
        if !names.is_empty() {
            text += &format!("\n{title}: {}.\n", names.join(", "));
        }
    }
    text += &format!("\nA cell with two figures is {OURS} / {THEIRS}; of several runs it has the medians.\n");
    text + &speed(&measured) + &costs(&measured) + &placement(&measured)
}

fn speed(pairs: &[Pair]) -> String {
    let head = ["nodes", "measured pods", "pods/s", "pods/CPU-second", "ratio", "floor (goal)", "reached"];
    table("Speed", &head, pairs, |pair| {
        let bound = if pair.is_partial(THEIRS) { "at least " } else { "" };
        let (floor, goal) = pair.row.floor_and_goal();
        vec![
            pair.size(Metric::Nodes),
            pair.size(Metric::PodsMeasured),
            pair.cell(Metric::PodsPerS),
            pair.cell(Metric::PodsPerCpuS),
            pair.ratio().map_or("-".to_owned(), |ratio| format!("{bound}**{ratio:.1}**")),
            format!("{floor} ({goal})"),
            mark(Some(pair.reaches_floor())),
        ]
    })
}

fn costs(pairs: &[Pair]) -> String {
    let metrics = [Metric::LatencyP50, Metric::LatencyP99, Metric::SchedulerPeak, Metric::EventsWritten];
    table("From creation to binding, memory and events", &metrics.map(Metric::label), pairs, |pair| {
        metrics.map(|metric| pair.cell(metric)).to_vec()
    })
}

fn placement(pairs: &[Pair]) -> String {
    let metrics =
        [Metric::NodeUseDeviation, Metric::NodesUsed, Metric::ZoneSkew, Metric::PodsPending, Metric::Victims];
    let head = [&metrics.map(Metric::label)[..], &["judged as", "no worse"]].concat();
    table("Placement", &head, pairs, |pair| {
        let judged = match pair.row.placement {
            Placement::Even => "even",
            Placement::Packed => "packed",
            Placement::Timed => "pending only",
        };
        let cells = metrics.map(|metric| pair.cell(metric));
        cells.into_iter().chain([judged.to_owned(), mark(pair.places_no_worse())]).collect()
    })
}

fn table(title: &str, head: &[&str], pairs: &[Pair], cells: impl Fn(&Pair) -> Vec<String>) -> String {
    let mut text =
        format!("\n## {title}\n\n| row | {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len() + 1));
    for pair in pairs {
        text += &format!("| `{}` | {} |\n", pair.row.id, cells(pair).join(" | "));
    }
    text
}

fn mark(verdict: Option<bool>) -> String {
    match verdict {
        Some(true) => "yes",
        Some(false) => "**no**",
        None => "-",
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::rows::ROWS;
    use super::*;

    type Figure = (Metric, f64, f64);

    const BASIC: &str = "SchedulingBasic";

    /// A row of equal size on both sides with these figures, ours first.
    fn results(id: &str, figures: &[Figure]) -> Results {
        let sizes = [(Metric::Nodes, 5.0, 5.0), (Metric::PodsMeasured, 10.0, 10.0)];
        let lines = sizes.iter().chain(figures).map(|(metric, ours, theirs)| {
            format!("{id},{OURS},0,{0},{ours}\n{id},{THEIRS},0,{0},{theirs}\n", metric.name())
        });
        Results::parse(&lines.collect::<String>()).expect("figures")
    }

    fn judge(id: &str, figures: &[Figure]) -> (bool, Option<bool>) {
        let row = ROWS.iter().find(|row| row.id == id).expect("a row");
        let pair = Pair { row, results: &results(id, figures) };
        (pair.reaches_floor(), pair.places_no_worse())
    }

    #[test]
    fn the_floor_is_five_times_and_twenty_with_affinity_or_spreading() {
        let reaches = |id, ours| judge(id, &[(Metric::PodsPerCpuS, ours, 100.0)]).0;
        assert!(reaches(BASIC, 500.0) && !reaches(BASIC, 499.0));
        for id in ["SchedulingPodAffinity", "TopologySpreading"] {
            assert!(reaches(id, 2000.0) && !reaches(id, 1999.0), "{id}");
        }
    }

    #[test]
    fn runs_that_are_cut_off_drop_events_or_differ_in_size_prove_less() {
        let fast = (Metric::PodsPerCpuS, 900.0, 100.0);
        assert_eq!(judge(BASIC, &[fast, (Metric::PodsPending, 1.0, 0.0)]), (false, Some(false)));
        assert_eq!(judge(BASIC, &[fast, (Metric::PodsPending, 0.0, 1.0)]), (true, None));
        assert_eq!(judge(BASIC, &[fast, (Metric::PodsPending, 0.0, 5.0)]), (false, None));
        assert_eq!(judge(BASIC, &[fast, (Metric::EventsWritten, 90.0, 100.0)]), (false, Some(true)));
        assert_eq!(judge(BASIC, &[fast, (Metric::EventsWritten, 90.0, 80.0)]), (true, Some(true)));
        assert_eq!(judge(BASIC, &[fast, (Metric::Nodes, 5.0, 500.0)]), (false, None));
    }

    #[test]
    fn placement_is_judged_by_what_the_case_asks_for() {
        for (id, figure, expected) in [
            (BASIC, (Metric::NodeUseDeviation, 2.1, 2.0), true),
            (BASIC, (Metric::NodeUseDeviation, 2.3, 2.0), false),
            ("SchedulingPreferredPodAffinity", (Metric::NodeUseDeviation, 9.0, 2.0), true),
            ("SchedulingPreferredPodAffinity", (Metric::NodesUsed, 106.0, 100.0), false),
            ("TopologySpreading", (Metric::ZoneSkew, 5.0, 1.0), true),
            ("TopologySpreading", (Metric::ZoneSkew, 6.0, 1.0), false),
            ("PreemptionBasic", (Metric::Victims, 41.0, 40.0), false),
            ("PreemptionAsync", (Metric::Victims, 41.0, 40.0), true),
        ] {
            assert_eq!(judge(id, &[figure]).1, Some(expected), "{id} {figure:?}");
        }
    }

    #[test]
    fn the_page_marks_partial_rates_and_names_what_is_missing() {
        let figures = [
            (Metric::PodsPerS, 900.0, 200.0),
            (Metric::PodsPerCpuS, 800.0, 200.0),
            (Metric::PodsPending, 0.0, 3.0),
        ];
        let text = tables(&ROWS[..2], &results(BASIC, &figures));
        for line in [
            "| `SchedulingBasic` | 5 | 10 | 900 / 200 (partial) | 800 / 200 | at least **2.8** | 5 (10) | **no** |",
            "Floor not reached: `SchedulingBasic`.",
            "Placement not compared: `SchedulingBasic`.",
            "Not measured: `SchedulingPodAntiAffinity`.",
        ] {
            assert!(text.lines().any(|known| known == line), "{line}\n{text}");
        }
    }
}
