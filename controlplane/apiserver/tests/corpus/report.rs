//! The [`Agreement`] per resource and kind of request: the file of expectations, the published table, and what to fix next.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::corpus::compare::Cause;
use crate::corpus::exchange::Part;
use crate::corpus::replay::Outcome;

/// Counts of one resource and kind of request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) all: usize,
    /// Equal in every byte.
    pub(crate) agree: usize,
    /// Equal but for `managedFields`.
    pub(crate) but_for_owners: usize,
}

impl Count {
    fn add(&mut self, other: Count) {
        self.all += other.all;
        self.agree += other.agree;
        self.but_for_owners += other.but_for_owners;
    }

    fn per_cent(self) -> String {
        (self.agree * 100).checked_div(self.all).map_or(String::new(), |share| format!("{share} %"))
    }
}

/// The counts of each resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Agreement(pub(crate) BTreeMap<String, BTreeMap<Part, Count>>);

impl Agreement {
    pub(crate) fn of(outcomes: &[Outcome<'_>]) -> Agreement {
        let mut counts = Agreement::default();
        for outcome in outcomes.iter().filter(|outcome| outcome.exchange.part != Part::Setup) {
            let parts = counts.0.entry(outcome.exchange.of.clone()).or_default();
            let cause = outcome.difference.as_ref().map(|difference| difference.cause);
            parts.entry(outcome.exchange.part).or_default().add(Count {
                all: 1,
                agree: usize::from(cause.is_none()),
                but_for_owners: usize::from(cause == Some(Cause::Owners)),
            });
        }
        counts
    }

    pub(crate) fn total(&self) -> Count {
        sum(self.0.values().flat_map(BTreeMap::values))
    }

    /// The file of expectations: `apps/v1 deployments create=12+3/40 ...` says that 12 of 40 agree, and 3 more but for the
    /// owners of fields.
    pub(crate) fn text(&self, heading: &str) -> String {
        let mut text = heading.to_owned();
        for (of, parts) in &self.0 {
            text.push_str(of);
            for (part, Count { all, agree, but_for_owners }) in parts {
                let _ = write!(text, " {}={agree}+{but_for_owners}/{all}", part.name());
            }
            text.push('\n');
        }
        text
    }

    pub(crate) fn parse(text: &str) -> Agreement {
        let mut counts = Agreement::default();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let words: Vec<&str> = line.split(' ').collect();
            let parts = counts.0.entry(words[..2].join(" ")).or_default();
            for word in &words[2..] {
                let (name, numbers) = word.split_once('=').expect("part=agree+owners/all");
                let part = Part::COUNTED.into_iter().find(|part| part.name() == name).expect("a part");
                let numbers: Vec<usize> =
                    numbers.split(['+', '/']).map(|word| word.parse().expect("a number")).collect();
                parts.insert(part, Count { agree: numbers[0], but_for_owners: numbers[1], all: numbers[2] });
            }
        }
        counts
    }

    /// The lines of the published table.
    pub(crate) fn table(&self) -> String {
        let mut table = "| resource | requests | agree | create | get | list | watch | update | patch | delete | subresources |\n".to_owned();
        table.push_str("|---|---|---|---|---|---|---|---|---|---|---|\n");
        let mut line = |name: &str, parts: &BTreeMap<Part, Count>| {
            let all = sum(parts.values());
            let _ = write!(table, "| {name} | {} | {} |", all.all, all.per_cent());
            for part in Part::COUNTED {
                let cell = parts.get(&part).copied().unwrap_or_default().per_cent();
                let _ = write!(table, "{}{cell} |", if cell.is_empty() { "" } else { " " });
            }
            table.push('\n');
        };
        let mut whole: BTreeMap<Part, Count> = BTreeMap::new();
        for (part, count) in self.0.values().flatten() {
            whole.entry(*part).or_default().add(*count);
        }
        line("**all**", &whole);
        for (of, parts) in &self.0 {
            line(of, parts);
        }
        table
    }
}

fn sum<'a>(counts: impl Iterator<Item = &'a Count>) -> Count {
    let mut all = Count::default();
    counts.for_each(|count| all.add(*count));
    all
}

/// What differs, by cause, the most frequent first; `details` of each.
pub(crate) fn causes(outcomes: &[Outcome<'_>], details: usize) -> String {
    let mut causes: BTreeMap<Cause, BTreeMap<&str, Vec<&Outcome<'_>>>> = BTreeMap::new();
    for outcome in outcomes.iter().filter(|outcome| outcome.exchange.part != Part::Setup) {
        if let Some(difference) = &outcome.difference {
            causes.entry(difference.cause).or_default().entry(&difference.detail).or_default().push(outcome);
        }
    }
    let mut text = String::new();
    for (cause, all) in causes {
        let _ = writeln!(text, "{:6} {cause}", all.values().map(Vec::len).sum::<usize>());
        let mut all: Vec<_> = all.into_iter().collect();
        all.sort_by_key(|(_, outcomes)| std::cmp::Reverse(outcomes.len()));
        for (detail, outcomes) in all.iter().take(details).filter(|(detail, _)| !detail.is_empty()) {
            let example = outcomes[0].exchange;
            let _ = writeln!(text, "       {:5} {detail}", outcomes.len());
            let _ = writeln!(
                text,
                "             as in {}, {}: {}",
                example.of,
                example.part.name(),
                example.what
            );
        }
    }
    text
}
