//! Keeps the names of kinds out of the generic request code.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use keelson_schema::Schema;

/// Folders below `src` whose files serve every kind alike.
const GENERIC: [&str; 6] = ["", "rest", "rest/read", "rest/write", "rest/list", "rest/watch"];
/// Names the Lease that guards a write, whatever kind is written.
const EXEMPT: &str = "rest/fence.rs";

/// The stored kinds, their resources and their groups that a source file has as string literals, outside comments and tests.
fn names_in(source: &str) -> BTreeSet<&'static str> {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    let code: String = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
    let schema = Schema::current();
    let stored = schema.resources().filter(|resource| resource.attribute("path").is_some());
    let names = stored.flat_map(|resource| [resource.kind, resource.name, resource.group]);
    names.filter(|name| !name.is_empty() && code.contains(&format!("\"{name}\""))).collect()
}

#[test]
fn generic_code_names_no_kind() {
    let root = Path::new("src");
    for entry in GENERIC.iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap()) {
        let path = entry.unwrap().path();
        if path.is_dir() || path.ends_with(EXEMPT) || path.to_string_lossy().ends_with("_test.rs") {
            continue;
        }
        let names = names_in(&fs::read_to_string(&path).unwrap());
        assert!(
            names.is_empty(),
            "{} names {names:?}: add a word to controlplane/kinds/src/strategy/kinds.txt and ask the Strategy",
            path.display()
        );
    }
}

#[test]
fn a_special_case_is_found() {
    let source = "// \"Node\"\nif kind == \"Pod\" || (group, name) == (\"batch\", \"jobs\") {}";
    assert_eq!(names_in(source), BTreeSet::from(["Pod", "batch", "jobs"]));
}
