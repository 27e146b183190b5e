//! The names of upstream's internal Go types, which some of its error messages contain.
//!
//! Events of both API groups are one internal type, in the core group.
//!
//! Source: k8s.io/kubernetes `pkg/apis`.

/// The API group of a kind's internal type.
pub fn group<'a>(group: &'a str, kind: &str) -> &'a str {
    if kind == "Event" { "" } else { group }
}

/// The internal type with its package: `apps.Deployment`.
pub fn name(group: &str, kind: &str) -> String {
    let package = match group.split('.').next().unwrap_or_default() {
        "" | "events" => "core",
        package => package,
    };
    format!("{package}.{kind}")
}
