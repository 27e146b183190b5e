//! The list of accepted differences from the kubelet.
//!
//! # Invariants
//! - Every entry stands below a comment that gives its reason.
//! - An entry that no longer occurs fails the test, unless `?` marks it as a matter of timing.

use std::fs;
use std::path::Path;

use regex::Regex;

pub(super) struct Differences(Vec<Entry>);

struct Entry {
    line: String,
    /// Matches `STORY KEY`.
    pattern: Regex,
    is_needed: bool,
}

impl Differences {
    pub(super) fn read(file: &Path) -> Differences {
        let text = fs::read_to_string(file).expect("the list of differences");
        let mut entries = Vec::new();
        for paragraph in text.split("\n\n") {
            assert!(paragraph.starts_with("# "), "a difference without a reason: {paragraph}");
            for line in paragraph.lines().filter(|line| !line.starts_with('#')) {
                let words = regex::escape(line.trim_start_matches("? ")).replace(r"\*", "[^ ]*");
                let pattern = Regex::new(&format!("^{words}$")).expect("a pattern");
                entries.push(Entry { line: line.to_owned(), pattern, is_needed: line.starts_with("? ") });
            }
        }
        Differences(entries)
    }

    pub(super) fn covers(&mut self, story: &str, key: &str) -> bool {
        let difference = format!("{story} {key}");
        let matching = self.0.iter_mut().filter(|entry| entry.pattern.is_match(&difference));
        matching.map(|entry| entry.is_needed = true).count() > 0
    }

    pub(super) fn unused(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|entry| !entry.is_needed).map(|entry| entry.line.as_str())
    }
}
