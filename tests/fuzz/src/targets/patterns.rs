//! Regular expressions of schemas and CEL, each with a text: the input is the pattern, a line feed, and the text.
//!
//! Holds: an error quotes a piece of the pattern. Otherwise the matches are in order, a capturing group around the pattern
//! changes none, and the lazy DFA for long texts agrees with the Pike VM. A quoted text finds itself.

use std::ops::Range;

use keelson_regexp::Regexp;

use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "patterns",
    rule: "a pattern is refused with a piece of it, or all ways to search with it agree",
    seeds,
    run,
    input_bytes_max: 160,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// Enough bytes for the lazy DFA.
const LONG_TEXT_BYTES: usize = 256;

fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        (r"^\${[a-z]+}$", "${home}"),
        (r"^\p{L}{1,256}$", "é世a"),
        (r"(?i)[^\P{Greek}[:upper:]\d-]k+?|\x{17f}\101", "σKsA"),
        (r"(?m)^(?P<name>get|grant|g[ab]{2}x|g[ab]{2}y|)\b.$", "get \ngaby-"),
        (r"(?sU:(a*|\B)*\Q.*\E){2,}\z", "aa.*.*"),
        (r"a**[z-a](?=b)", ""),
    ];
    seeds.map(|(pattern, text)| format!("{pattern}\n{text}").into_bytes()).into()
}

fn run(bytes: &[u8]) {
    let input = String::from_utf8_lossy(bytes);
    let (pattern, text) = input.split_once('\n').unwrap_or((&input, ""));
    if !text.contains(r"\E") {
        let quoted = Regexp::new(&format!(r"\Q{text}\E")).expect("any text can be quoted");
        assert_eq!(quoted.find(text), Some(0..text.len()));
    }
    let compiled = match Regexp::new(pattern) {
        Ok(compiled) => compiled,
        Err(error) => {
            let message = error.to_string();
            let part = message.split_once('`').and_then(|(_, rest)| rest.strip_suffix('`'));
            assert!(part.is_some_and(|part| pattern.contains(part)), "{pattern}: {message}");
            return;
        }
    };
    let all: Vec<Range<usize>> = compiled.find_all(text).collect();
    assert_eq!(compiled.is_match(text), !all.is_empty(), "{pattern} in {text:?}");
    assert!(all.iter().all(|found| text.get(found.clone()).is_some()), "{pattern} in {text:?}: {all:?}");
    assert!(all.is_sorted_by(|one, next| one.end <= next.start && one.end < next.end), "{all:?}");
    // An open `\Q` would quote the closing parenthesis.
    if !pattern.contains(r"\Q") {
        let grouped = Regexp::new(&format!("({pattern})")).expect("a valid pattern in a group");
        assert_eq!(grouped.find_all(text).collect::<Vec<_>>(), all, "{pattern} in {text:?}");
    }
    let ascii = text.chars().filter(char::is_ascii);
    let long: String = ascii.cycle().take(LONG_TEXT_BYTES + text.len()).collect();
    assert_eq!(compiled.is_match(&long), compiled.find(&long).is_some(), "{pattern} in {long:?}");
}
