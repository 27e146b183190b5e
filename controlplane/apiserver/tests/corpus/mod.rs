//! The corpus: more than 20,000 generated requests, what a real kube-apiserver answered, and what ours answers.
//!
//! How to use it, while you build a part of the API server:
//!
//! ```text
//! cargo test -p keelson-apiserver --test apiserver corpus::            # fails if less agrees than agreement.txt says
//! KEELSON_CORPUS=causes cargo test ...                     # what differs, by cause, the most frequent first
//! KEELSON_CORPUS=causes KEELSON_CORPUS_OF='apps/v1 dep' .. # of resources whose names begin so
//! KEELSON_CORPUS=differences KEELSON_CORPUS_OF=... ..      # each request that differs, with both answers
//! KEELSON_CORPUS=show KEELSON_CORPUS_OF=... ...            # all recorded exchanges, readable
//! KEELSON_CORPUS=update cargo test ...                     # more agrees: write that down, here and in the published table
//! ```
//!
//! `KEELSON_CORPUS_OF` takes a comma-separated list. `KEELSON_CORPUS_WHAT` selects the requests whose description contains a
//! string (`spec.replicas`).
//!
//! With a real server, which is built the first time (some minutes):
//!
//! ```text
//! KEELSON_CORPUS=live KEELSON_CORPUS_SEED=7 ...            # other requests, to both servers
//! KEELSON_CORPUS=record KEELSON_CORPUS_OF=... ...          # record again, after a change of the generator or a new release
//! ```
//!
//! Recordings are in `tests/fixtures/kubernetes/corpus`, one file per group and version.
//!
//! # Invariants
//! - A response agrees when code, headers and every byte of the body are equal, apart from run-dependent values (`mask.rs`).
//! - Every difference counts, including the known ones.

mod compare;
mod exchange;
mod generate;
mod mask;
mod peer;
mod replay;
mod report;

use std::collections::BTreeMap;
use std::io::Write;

use exchange::Exchange;
use replay::Outcome;
use report::Agreement;

const HEADING: &str = "# How many answers of the corpus agree with Kubernetes 1.37.0: agree+owners/all, where owners are those that differ in
# managedFields alone. Written by KEELSON_CORPUS=update (see main.rs); after a merge, write it again.
";
const SEED: u64 = 1;

/// Requests per field, compared with the usual: few in the live mode, which asks everything anew.
const LIVE_THOROUGHNESS: f64 = 0.2;

#[test]
fn answers_are_those_of_a_real_server_as_far_as_they_were() {
    let word = |name| std::env::var(name).unwrap_or_default();
    let (of, what) = (word("KEELSON_CORPUS_OF"), word("KEELSON_CORPUS_WHAT"));
    let mode = word("KEELSON_CORPUS");
    match mode.as_str() {
        "record" => return record(&of, word("KEELSON_CORPUS_SEED").parse().unwrap_or(SEED)),
        "live" => return live(&of, word("KEELSON_CORPUS_SEED").parse().unwrap_or(SEED + 1)),
        _ => {}
    }
    let exchanges = recorded(&of);
    let asked = |exchange: &Exchange| exchange.what.contains(&what);
    if mode == "show" {
        exchanges.iter().filter(|exchange| asked(exchange)).for_each(|exchange| say(&exchange.to_string()));
        return;
    }
    let mut outcomes = replay::replay(&exchanges);
    outcomes.retain(|outcome| asked(outcome.exchange));
    let found = Agreement::of(&outcomes);
    match mode.as_str() {
        "causes" => say(&format!("{}\n{}", summary(&found), report::causes(&outcomes, 12))),
        "differences" => outcomes.iter().for_each(differ),
        "update" => {
            assert!(of.is_empty() && what.is_empty(), "only the whole corpus is written down");
            write_down(&found);
        }
        "" => hold_against_expectations(&found, &outcomes),
        _ => panic!("KEELSON_CORPUS={mode} is no command; the head of this file names them"),
    }
}

/// Past the harness, which keeps what a test prints.
fn say(text: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Whether a resource is one of those that are asked for: `apps/v1,v1 pods`; all if nothing is said.
fn is_chosen(of: &str, name: &str) -> bool {
    of.split(',').any(|begin| name.starts_with(begin))
}

fn recorded(of: &str) -> Vec<Exchange> {
    let entries = std::fs::read_dir(exchange::folder()).expect("the recordings");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.retain(|path| path.to_string_lossy().ends_with(".jsonl.zst"));
    paths.sort();
    let mut all: Vec<Exchange> = paths.iter().flat_map(|path| exchange::read(path)).collect();
    all.retain(|exchange| is_chosen(of, &exchange.of));
    all
}

fn summary(found: &Agreement) -> String {
    let report::Count { all, agree, but_for_owners } = found.total();
    format!("{agree} of {all} answers agree, {but_for_owners} more but for the owners of fields")
}

fn differ(outcome: &Outcome<'_>) {
    if let Some(difference) = &outcome.difference {
        let Outcome { exchange, ours, .. } = outcome;
        say(&format!("{exchange}--- ours, {}: {}\n{ours}", difference.cause, difference.detail));
    }
}

fn agreement_file() -> std::path::PathBuf {
    "tests/corpus/agreement.txt".into()
}

fn page() -> std::path::PathBuf {
    "../../docs/compatibility.md".into()
}

/// The page with another table between its two marks.
fn with_table(page: &str, table: &str) -> String {
    let (begin, end) = ("<!-- corpus: begin -->\n", "<!-- corpus: end -->");
    let (head, rest) = page.split_once(begin).expect("the page has the mark");
    let (_, tail) = rest.split_once(end).expect("the page has the other mark");
    format!("{head}{begin}{table}{end}{tail}")
}

fn write_down(found: &Agreement) {
    std::fs::write(agreement_file(), found.text(HEADING)).expect("write the expectations");
    let text = std::fs::read_to_string(page()).expect("read the page");
    std::fs::write(page(), with_table(&text, &found.table())).expect("write the page");
    say(&summary(found));
}

fn hold_against_expectations(found: &Agreement, outcomes: &[Outcome<'_>]) {
    let expected =
        Agreement::parse(&std::fs::read_to_string(agreement_file()).expect("read the expectations"));
    let (mut worse, mut better) = (Vec::new(), 0);
    for (of, parts) in &expected.0 {
        for (part, before) in parts {
            let now = found.0.get(of).and_then(|parts| parts.get(part)).copied().unwrap_or_default();
            let sum = |count: &report::Count| count.agree + count.but_for_owners;
            if now.all != before.all {
                worse.push(format!("{of} {}: {} requests instead of {}", part.name(), now.all, before.all));
            } else if now.agree < before.agree || sum(&now) < sum(before) {
                worse.push(format!("{of} {}: {now:?} after {before:?}", part.name()));
            }
            better += usize::from(now.agree > before.agree || sum(&now) > sum(before));
        }
    }
    let panics = outcomes.iter().filter(|outcome| outcome.ours.status == 0).count();
    assert!(panics == 0, "{panics} requests make the server panic: KEELSON_CORPUS=causes names them");
    let advice =
        "KEELSON_CORPUS=differences shows them; if they are right, KEELSON_CORPUS=update writes them down";
    assert!(worse.is_empty(), "less agrees than before; {advice}\n{}", worse.join("\n"));
    let page = std::fs::read_to_string(page()).expect("read the page");
    assert!(
        with_table(&page, &expected.table()) == page,
        "the published table is old: KEELSON_CORPUS=update"
    );
    if better > 0 {
        say(&format!(
            "{}: {better} counts are better than agreement.txt says; KEELSON_CORPUS=update writes it down",
            summary(found)
        ));
    }
}

/// Scenes of the generator, made with a real server.
fn generated(of: &str, seed: u64, thoroughness: f64) -> Vec<Exchange> {
    let bases = generate::bases();
    let mut peer = peer::Peer::start();
    let mut all = Vec::new();
    for bases in bases.chunk_by(|one, next| one.of == next.of).filter(|bases| is_chosen(of, &bases[0].of)) {
        let scene = generate::scene(&mut peer, seed, thoroughness, bases);
        say(&format!("{}: {} requests", bases[0].of, scene.len()));
        all.extend(scene);
        // Among what is deleted there is the range that services get their addresses from.
        if bases[0].of.ends_with(" servicecidrs") {
            peer = peer::Peer::start();
        }
    }
    all
}

fn record(of: &str, seed: u64) {
    let all = generated(of, seed, 1.0);
    let mut files: BTreeMap<String, Vec<Exchange>> = BTreeMap::new();
    for exchange in all {
        files.entry(exchange::file_of(&exchange.of)).or_default().push(exchange);
    }
    for (name, mut exchanges) in files {
        let path = exchange::folder().join(name);
        // What is not recorded now stays.
        let old = if path.exists() { exchange::read(&path) } else { Vec::new() };
        exchanges.extend(old.into_iter().filter(|exchange| !is_chosen(of, &exchange.of)));
        exchanges.sort_by(|one, other| one.of.cmp(&other.of));
        exchange::write(&path, &exchanges);
        say(&format!("{}: {} exchanges", path.display(), exchanges.len()));
    }
    say("KEELSON_CORPUS=update comes next");
}

/// Other requests than the recorded ones agree about as often.
fn live(of: &str, seed: u64) {
    let exchanges = generated(of, seed, LIVE_THOROUGHNESS);
    let outcomes = replay::replay(&exchanges);
    let found = Agreement::of(&outcomes);
    say(&format!("seed {seed}: {}\n{}", summary(&found), report::causes(&outcomes, 12)));
    let mut expected =
        Agreement::parse(&std::fs::read_to_string(agreement_file()).expect("read the expectations"));
    expected.0.retain(|name, _| is_chosen(of, name));
    let rate = |agreement: &Agreement| {
        let count = agreement.total();
        (count.agree + count.but_for_owners) * 100 / count.all.max(1)
    };
    // Few requests of each field differ more from the average than many do.
    let (now, before) = (rate(&found), rate(&expected));
    assert!(now + 10 >= before, "{now} % agree, of the recorded ones {before} %");
}
