//! Amounts, ages, lists and tables as text.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

/// Names beyond these are only counted.
const LISTED_MAX: usize = 3;

/// A text with escapes for the characters that move a terminal's cursor or turn the direction of writing.
pub fn printable(text: &str) -> Cow<'_, str> {
    let is_active =
        |one: char| one.is_control() || matches!(one, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if !text.contains(is_active) {
        return text.into();
    }
    let mut escaped = String::new();
    for one in text.chars() {
        if is_active(one) {
            escaped.extend(one.escape_default());
        } else {
            escaped.push(one);
        }
    }
    escaped.into()
}

/// Whether a resource is counted in bytes.
pub(super) fn is_bytes(resource: &str) -> bool {
    matches!(resource, "memory" | "ephemeral-storage") || resource.starts_with("hugepages-")
}

/// An amount as an exact quantity, in the largest unit that divides it.
pub(super) fn quantity(resource: &str, amount: i64) -> String {
    const UNITS: [(i64, &str); 7] = [
        (1 << 40, "Ti"),
        (1 << 30, "Gi"),
        (1_000_000_000, "G"),
        (1 << 20, "Mi"),
        (1_000_000, "M"),
        (1 << 10, "Ki"),
        (1_000, "k"),
    ];
    match resource {
        "cpu" if amount % 1000 == 0 => (amount / 1000).to_string(),
        "cpu" => format!("{amount}m"),
        _ => match UNITS.iter().find(|(unit, _)| is_bytes(resource) && amount != 0 && amount % unit == 0) {
            Some((unit, suffix)) => format!("{}{suffix}", amount / unit),
            None => amount.to_string(),
        },
    }
}

/// A duration in its one or two largest units.
pub(super) fn age(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..7200 => format!("{}m", seconds / 60),
        seconds @ ..172_800 => format!("{}h{}m", seconds / 3600, seconds % 3600 / 60),
        seconds => format!("{}d{}h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// `1 pod`, `2 pods`.
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// `a, b, c and 4 more`.
pub(super) fn listed(names: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(LISTED_MAX).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Rows with aligned columns; those for which `is_number` holds are aligned right.
pub(super) fn table(rows: &[Vec<String>], is_number: impl Fn(usize) -> bool) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| printable(&row[column]).chars().count()).max();
    let cell = |(column, text): (usize, &String)| {
        let (text, width) = (printable(text), width(column).unwrap_or_default());
        let blanks = " ".repeat(width - text.chars().count());
        if is_number(column) { format!("{blanks}{text}") } else { format!("{text}{blanks}") }
    };
    let line = |row: &Vec<String>| row.iter().enumerate().map(cell).collect::<Vec<_>>().join("  ");
    rows.iter().map(|row| line(row).trim_end().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_exact() {
        let cases = [
            ("cpu", 200, "200m"),
            ("cpu", 2000, "2"),
            ("memory", 3 << 29, "1536Mi"),
            ("memory", 2_000_000_000, "2G"),
            ("memory", 1025, "1025"),
            ("memory", 0, "0"),
            ("example.com/gpu", 1024, "1024"),
        ];
        for (resource, amount, expected) in cases {
            assert_eq!(quantity(resource, amount), expected);
        }
    }

    #[test]
    fn control_characters_are_escaped_and_letters_stay() {
        assert_eq!(printable("é\u{1b}[2J\n\u{9b}\u{202e}"), "é\\u{1b}[2J\\n\\u{9b}\\u{202e}");
    }
}
