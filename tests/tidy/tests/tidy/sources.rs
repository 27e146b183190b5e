//! Sources begin with their header, stay short, and hold nothing left over.

use keelson_tidy::repository::{self, File};

use super::report;

const LINES_MAX: usize = 800;

/// Written in pieces, so that this file does not find itself.
const LEFTOVERS: &[&str] = &[
    concat!("FIX", "ME"),
    concat!("XX", "X"),
    concat!("TO", "DO"),
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
    concat!("dbg", "!("),
];

/// Beginnings of paths that exist on one machine only.
const MACHINE_PATHS: &[&str] =
    &[concat!("/ro", "ot/"), concat!("/wo", "rk/"), concat!("/ho", "me/"), concat!("/Us", "ers/")];

fn rust() -> Vec<File> {
    repository::files(&[".rs"])
}

#[test]
fn every_source_begins_with_a_header() {
    // A crate whose header is its design document includes it.
    let has_header =
        |file: &File| file.text.starts_with("//! ") || file.text.starts_with("#![doc = include_str!(");
    let findings = rust().into_iter().filter(|file| !has_header(file)).map(|file| {
        format!("{}: begin with `//! `, say what the file is, then list its invariants", file.path)
    });
    report(findings.collect());
}

#[test]
fn sources_stay_short() {
    let long = repository::files(&[".rs", ".sh", ".go", ".py"]).into_iter().filter_map(|file| {
        let lines = file.text.lines().count();
        (lines > LINES_MAX)
            .then(|| format!("{}: {lines} lines, {LINES_MAX} are the limit: split it by noun", file.path))
    });
    report(long.collect());
}

#[test]
fn nothing_is_left_over() {
    let mut findings = Vec::new();
    for file in repository::files(&[".rs", ".sh", ".toml", ".md", ".proto", ".go", ".py", ".yml"]) {
        for (index, line) in file.text.lines().enumerate() {
            for marker in LEFTOVERS.iter().filter(|marker| has_word(line, marker)) {
                findings.push(format!(
                    "{}:{} has {marker}: do it now, or describe it in the documents as not finished",
                    file.path,
                    index + 1
                ));
            }
        }
    }
    report(findings);
}

#[test]
fn comments_and_errors_stand_on_their_own() {
    // Written in pieces, so that this file does not find itself.
    let in_comments = [
        (concat!("Called", " by"), "drop it, lists of callers go stale"),
        (concat!("See the", " module."), "say what the item is"),
    ];
    let anywhere = [(concat!("see the", " cause"), "say what to check")];
    let mut findings = Vec::new();
    for file in repository::files(&[".rs", ".go"]) {
        for (index, line) in file.text.lines().enumerate() {
            let comment = line.split_once("//").map_or("", |(_, comment)| comment);
            for (text, phrases) in [(comment, &in_comments[..]), (line, &anywhere[..])] {
                for (phrase, remedy) in phrases.iter().filter(|(phrase, _)| text.contains(*phrase)) {
                    findings.push(format!("{}:{} has {phrase:?}: {remedy}", file.path, index + 1));
                }
            }
        }
    }
    report(findings);
}

#[test]
fn no_path_of_one_machine_is_written_down() {
    let mut findings = Vec::new();
    for file in repository::files(&[
        ".rs", ".sh", ".toml", ".md", ".proto", ".go", ".py", ".yml", ".service", "run", "up",
    ]) {
        for (index, line) in file.text.lines().enumerate() {
            for path in MACHINE_PATHS.iter().filter(|path| has_path(line, path)) {
                findings.push(format!(
                    "{}:{} has a path below {path}: write it relative to the clone, or take it from a variable",
                    file.path,
                    index + 1
                ));
            }
        }
    }
    report(findings);
}

/// Clones share their build folder, and cargo compiles such a crate again for each.
#[test]
fn nothing_compiled_remembers_its_clone() {
    let findings =
        rust().into_iter().filter(|file| file.text.contains(concat!("env!(\"CARGO_", "MANIFEST_DIR")));
    report(
        findings.map(|file| format!("{}: use a path relative to the package's folder", file.path)).collect(),
    );
}

/// As a word of its own: markers are not looked for inside longer words.
fn has_word(line: &str, marker: &str) -> bool {
    line.match_indices(marker).any(|(start, _)| {
        let before = line[..start].chars().next_back();
        let after = line[start + marker.len()..].chars().next();
        let joins = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
        !joins(before) && (marker.ends_with('(') || !joins(after))
    })
}

/// At the start of a path: `a/work/b` is not a path of a machine.
fn has_path(line: &str, path: &str) -> bool {
    line.match_indices(path).any(|(start, _)| {
        !line[..start]
            .chars()
            .next_back()
            .is_some_and(|c| c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '}' | ')' | '/' | '*'))
    })
}

#[test]
fn words_and_paths_are_found_where_they_stand_alone() {
    let marker = LEFTOVERS[0];
    assert!(has_word(&format!("// {marker}: later"), marker));
    assert!(!has_word(&format!("let A{marker} = 1;"), marker));
    let path = MACHINE_PATHS[1];
    assert!(has_path(&format!("cd {path}main"), path));
    assert!(!has_path(&format!("cd a{path}main"), path));
}
