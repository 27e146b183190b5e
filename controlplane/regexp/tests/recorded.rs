//! Replays the results of Go's regexp that `record/main.go` recorded, and checks the bounds on memory and stack.

use std::io::Read;
use std::sync::LazyLock;

use keelson_regexp::Regexp;
use serde_json::{Value as Json, json};

static LINES: LazyLock<Vec<Json>> = LazyLock::new(|| {
    let mut text = String::new();
    let packed = &include_bytes!("recorded/patterns.jsonl.gz")[..];
    flate2::read::GzDecoder::new(packed).read_to_string(&mut text).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
});

/// The first difference from a recorded line.
fn difference(line: &Json) -> Option<String> {
    let compiled = Regexp::new(line["pattern"].as_str().unwrap());
    let (ours, theirs) = (compiled.as_ref().err().map(ToString::to_string), line["error"].as_str());
    if ours.as_deref() != theirs {
        return Some(format!(
            "ours {:.99}, theirs {:.99}",
            json!(ours).to_string(),
            json!(theirs).to_string()
        ));
    }
    let compiled = compiled.ok()?;
    line["cases"].as_array().into_iter().flatten().find_map(|case| {
        let text = case["text"].as_str().unwrap();
        let pair = |found: std::ops::Range<usize>| json!([found.start, found.end]);
        let all: Vec<Json> = compiled.find_all(text).map(pair).collect();
        let ours = (compiled.is_match(text), compiled.find(text).map(pair), all);
        let all = case["all"].as_array().cloned().unwrap_or_default();
        let theirs = (case["matches"] == true, all.first().cloned(), all);
        (ours != theirs).then(|| format!("in {text:?}: ours {}, theirs {}", json!(ours), json!(theirs)))
    })
}

fn replay(set: &str, count_min: usize) {
    let lines: Vec<&Json> = LINES.iter().filter(|line| line["set"] == set).collect();
    assert!(lines.len() >= count_min, "only {} patterns", lines.len());
    let describe =
        |line: &&Json| Some(format!("{:.200} {:.600}", line["pattern"].to_string(), difference(line)?));
    let wrong: Vec<String> = lines.iter().filter_map(describe).collect();
    assert!(
        wrong.is_empty(),
        "{} of {}:\n{}",
        wrong.len(),
        lines.len(),
        wrong[..wrong.len().min(40)].join("\n")
    );
}

#[test]
fn written_patterns_are_accepted_refused_and_matched_as_in_go() {
    replay("written", 500);
}

#[test]
fn generated_patterns_are_accepted_refused_and_matched_as_in_go() {
    replay("generated", 3000);
}

#[test]
fn unicode_classes_have_the_names_and_members_of_go() {
    replay("unicode", 400);
}

/// On half of the stack that a server's thread has.
#[test]
fn counts_height_and_size_end_where_they_do_in_go() {
    let thread = std::thread::Builder::new().stack_size(1 << 20).spawn(|| replay("limits", 90));
    thread.unwrap().join().unwrap();
}

#[test]
fn copies_of_a_class_share_its_ranges() {
    let text = "é".repeat(1000);
    // The first Unicode class loads the tables.
    Regexp::new(r"\pN").unwrap();
    for (pattern, matches) in [(r"^\p{L}{1,256}$", false), (r"\p{L}{1000}", true)] {
        let used = allocation_counter::measure(|| {
            assert_eq!(Regexp::new(pattern).unwrap().is_match(&text), matches);
        });
        assert!(used.bytes_max < 100_000, "{pattern}: {} bytes", used.bytes_max);
    }
}

#[test]
fn a_program_of_millions_of_instructions_is_not_kept() {
    let mut compiled = None;
    let used = allocation_counter::measure(|| {
        let pattern = compiled.insert(Regexp::new(&"a{0,1000}".repeat(1600)).unwrap());
        assert_eq!(pattern.find("aa"), Some(0..2));
    });
    assert!(used.bytes_current < 1 << 20 && used.bytes_max < 128 << 20, "{used:?}");
}

/// Go accepts these: it takes gigabytes for the first, and quadratic time for the others.
#[test]
fn patterns_that_escape_the_limits_of_go_are_too_large() {
    let nested = |open: &str| open.repeat(6000) + "a" + &")".repeat(6000);
    for pattern in [format!("(?:{}){{1000}}", "a".repeat(100_000)), nested("(?:."), nested("(?:a*|")] {
        let error = Regexp::new(&pattern).err().map(|error| error.to_string());
        assert!(error == Some(format!("error parsing regexp: expression too large: `{pattern}`")));
    }
}
