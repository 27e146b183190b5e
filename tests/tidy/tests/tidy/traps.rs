//! Each known trap of a node agent has a test that carries its number, or a reason why it has none.

use keelson_tidy::repository;

use super::report;

const TABLE: &str = "tests/node/traps.md";
/// The folders of the node's code and tests; the store's traps have numbers of their own.
const FOLDERS: [&str; 3] = ["controlplane/node/", "controlplane/network/", "tests/tests/node/"];

#[test]
fn every_trap_of_a_node_has_a_test_or_a_reason() {
    let mut sources = repository::files(&[".rs"]);
    sources.retain(|file| FOLDERS.iter().any(|folder| file.path.starts_with(folder)));
    let table = std::fs::read_to_string(repository::root().join(TABLE)).expect("the table of traps");
    let findings = (1..=24).filter_map(|number| {
        let Some(row) = table.lines().find(|line| line.starts_with(&format!("| {number} |"))) else {
            return Some(format!("{TABLE} has no row {number}: describe the trap"));
        };
        let name = format!("fn trap_{number:02}_");
        match (sources.iter().any(|file| file.text.contains(&name)), row.contains("No test: ")) {
            (false, false) => {
                Some(format!("no `{name}…`: write the test, or add `No test: REASON` to its row in {TABLE}"))
            }
            (true, true) => Some(format!("trap {number} has a test now: remove the reason from {TABLE}")),
            _ => None,
        }
    });
    report(findings.collect());
}
