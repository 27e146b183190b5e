//! What is known to differ from the real server, from `differences.txt`.
//!
//! A line "# reason" stands before the commands it is about, each behind the generations of kubectl that show it: `1.25,1.37
//! reading: kubectl get pods`.
//!
//! # Invariants
//! - A command is listed once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

/// The reason of what [`Differences::renew`] adds, until somebody gives another.
const UNKNOWN: &str = "not looked at yet";

/// The whole list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Differences(Vec<Group>);

#[derive(Debug, PartialEq, Eq)]
struct Group {
    reason: String,
    /// Generations by names of commands.
    commands: BTreeMap<String, BTreeSet<String>>,
}

impl Differences {
    /// Reads the file.
    pub(super) fn read(text: &str) -> Self {
        let mut groups: Vec<Group> = Vec::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            if let Some(reason) = line.strip_prefix("# ") {
                groups.push(Group { reason: reason.to_owned(), commands: BTreeMap::new() });
                continue;
            }
            let (minors, name) = line.split_once(' ').expect("generations and a command");
            let known = groups.iter().any(|group| group.commands.contains_key(name));
            assert!(!known, "{name}: is listed twice");
            let group = groups.last_mut().expect("a reason comes first");
            group.commands.insert(name.to_owned(), minors.split(',').map(str::to_owned).collect());
        }
        Self(groups)
    }

    /// The reasons of one generation, by names of commands.
    pub(super) fn of(&self, minor: &str) -> BTreeMap<&str, &str> {
        let entries = self.0.iter().flat_map(|group| {
            let shown = group.commands.iter().filter(|(_, minors)| minors.contains(minor));
            shown.map(|(name, _)| (name.as_str(), group.reason.as_str()))
        });
        entries.collect()
    }

    /// Makes the list true for one generation, whose differing commands are given. Reasons stay.
    pub(super) fn renew(&mut self, minor: &str, different: &BTreeSet<String>) {
        let mut new = different.clone();
        for group in &mut self.0 {
            for (name, minors) in &mut group.commands {
                minors.remove(minor);
                if new.remove(name) {
                    minors.insert(minor.to_owned());
                }
            }
            group.commands.retain(|_, minors| !minors.is_empty());
        }
        if !new.is_empty() && self.0.last().is_none_or(|group| group.reason != UNKNOWN) {
            self.0.push(Group { reason: UNKNOWN.to_owned(), commands: BTreeMap::new() });
        }
        let added = new.into_iter().map(|name| (name, [minor.to_owned()].into()));
        if let Some(last) = self.0.last_mut() {
            last.commands.extend(added);
        }
        self.0.retain(|group| !group.commands.is_empty());
    }

    /// The text of the file.
    pub(super) fn show(&self) -> String {
        let mut text = String::new();
        for group in &self.0 {
            writeln!(text, "{}# {}", if text.is_empty() { "" } else { "\n" }, group.reason).unwrap();
            for (name, minors) in &group.commands {
                let minors: Vec<&str> = minors.iter().map(String::as_str).collect();
                writeln!(text, "{} {name}", minors.join(",")).unwrap();
            }
        }
        text
    }
}

#[test]
fn a_list_is_renewed_for_one_generation_and_keeps_its_reasons() {
    let text = "# waits\n1.25,1.37 a: one\n1.37 a: two\n";
    let mut list = Differences::read(text);
    assert_eq!((list.show().as_str(), list.of("1.25")), (text, [("a: one", "waits")].into()));
    list.renew("1.37", &["a: one".to_owned(), "a: new".to_owned()].into());
    assert_eq!(list.show(), "# waits\n1.25,1.37 a: one\n\n# not looked at yet\n1.37 a: new\n");
    list.renew("1.25", &BTreeSet::new());
    assert_eq!(list.of("1.25"), BTreeMap::new());
}
