//! The registry of Pod Security checks, by level and version.
//!
//! # Invariants
//! - Baseline checks come before restricted ones, both in the order of upstream's names.
//! - A restricted check may override a baseline check.
//!
//! Source: k8s.io/pod-security-admission `policy/registry.go`, `policy/checks.go`.

use super::policy::{Level, Target, Version};
use super::subject::Subject;
use super::{baseline, restricted};

/// A failed check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    /// A short summary.
    pub(super) reason: &'static str,
    /// Where, and what should be there; may be empty.
    pub(super) detail: String,
}

type Check = fn(&Subject<'_>) -> Option<Violation>;

/// A check as it applies from a minor version on.
struct VersionedCheck {
    minor: u32,
    check: Check,
}

const fn since(minor: u32, check: Check) -> VersionedCheck {
    VersionedCheck { minor, check }
}

/// One rule of a level.
struct Rule {
    versions: &'static [VersionedCheck],
    /// The minor version from which a restricted check overrides it at that level.
    replaced_since: Option<u32>,
}

const fn rule(forms: &'static [VersionedCheck]) -> Rule {
    Rule { versions: forms, replaced_since: None }
}

const fn replaced(since: u32, forms: &'static [VersionedCheck]) -> Rule {
    Rule { versions: forms, replaced_since: Some(since) }
}

const BASELINE: &[Rule] = &[
    rule(&[since(0, baseline::app_armor)]),
    replaced(22, &[since(0, baseline::capabilities)]),
    rule(&[since(0, baseline::host_namespaces)]),
    replaced(0, &[since(0, baseline::host_paths)]),
    rule(&[since(0, baseline::host_ports)]),
    rule(&[since(34, baseline::probe_hosts)]),
    rule(&[since(0, baseline::privileged)]),
    replaced(35, &[since(0, baseline::proc_mount), since(35, baseline::proc_mount_of_own_users)]),
    rule(&[since(0, baseline::se_linux), since(31, baseline::se_linux_with_engines)]),
    replaced(19, &[since(0, baseline::seccomp_annotations), since(19, baseline::seccomp)]),
    rule(&[
        since(0, baseline::sysctls::<0>),
        since(27, baseline::sysctls::<27>),
        since(29, baseline::sysctls::<29>),
        since(32, baseline::sysctls::<32>),
        since(37, baseline::sysctls::<37>),
    ]),
    rule(&[since(0, baseline::host_processes)]),
];
const RESTRICTED: &[Rule] = &[
    rule(&[since(8, restricted::escalation), since(25, restricted::escalation_but_windows)]),
    rule(&[since(22, restricted::capabilities), since(25, restricted::capabilities_but_windows)]),
    rule(&[since(35, baseline::proc_mount)]),
    rule(&[since(0, restricted::volumes)]),
    rule(&[since(0, restricted::non_root), since(35, restricted::non_root_but_own_users)]),
    rule(&[since(23, restricted::user), since(35, restricted::user_but_own_users)]),
    rule(&[since(19, restricted::seccomp), since(25, restricted::seccomp_but_windows)]),
];

/// All failed checks of a pod.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Violations(Vec<Violation>);

impl Violations {
    /// Evaluates a pod against a level and version.
    pub(super) fn of(target: Target, pod: &Subject<'_>) -> Violations {
        let minor = match target.version {
            Version::Minor(minor) => minor,
            Version::Latest => u32::MAX,
        };
        let is_restricted = target.level == Level::Restricted;
        let counts =
            |rule: &&Rule| !(is_restricted && rule.replaced_since.is_some_and(|since| minor >= since));
        let rules: Vec<&Rule> = match target.level {
            Level::Privileged => Vec::new(),
            Level::Baseline => BASELINE.iter().collect(),
            Level::Restricted => BASELINE.iter().filter(counts).chain(RESTRICTED).collect(),
        };
        let forms =
            rules.iter().filter_map(|rule| rule.versions.iter().rev().find(|form| form.minor <= minor));
        Violations(forms.filter_map(|form| (form.check)(pod)).collect())
    }

    /// Reasons and details in one line; `None` if the pod passes.
    pub(super) fn detail(&self) -> Option<String> {
        let each = self.0.iter().map(|Violation { reason, detail }| match detail.as_str() {
            "" => (*reason).to_owned(),
            detail => format!("{reason} ({detail})"),
        });
        (!self.0.is_empty()).then(|| each.collect::<Vec<_>>().join(", "))
    }

    /// The reasons alone.
    pub(super) fn reasons(&self) -> Option<String> {
        let reasons: Vec<&str> = self.0.iter().map(|fault| fault.reason).collect();
        (!reasons.is_empty()).then(|| reasons.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use keelson_schema::json;

    use super::*;

    /// Asserts the violations of a pod with this spec.
    fn check(level: Level, version: Version, spec: &str, expected: &str) {
        let pod = format!(r#"{{"metadata":{{}},"spec":{spec}}}"#);
        let pod = json::decode_untyped(&pod.into(), false).unwrap().object;
        let verdict = Violations::of(Target { level, version }, &Subject::of(&pod));
        assert_eq!(verdict.detail().unwrap_or_default(), expected, "{level}:{version} {spec}");
    }

    #[test]
    fn a_release_has_the_checks_it_had() {
        let open =
            r#"{"containers":[{"name":"a"}],"securityContext":{"sysctls":[{"name":"net.ipv4.tcp_rmem"}]}}"#;
        check(Level::Baseline, Version::Latest, open, "");
        check(Level::Baseline, Version::Minor(31), open, "forbidden sysctls (net.ipv4.tcp_rmem)");
        check(Level::Privileged, Version::Minor(31), open, "");
        let plain = r#"{"containers":[{"name":"a"}]}"#;
        let root = "runAsNonRoot != true (pod or container \"a\" must set securityContext.runAsNonRoot=true)";
        check(Level::Restricted, Version::Minor(7), plain, root);
    }

    #[test]
    fn a_restricted_check_stands_for_that_of_the_baseline() {
        let paths = r#"{"containers":[],"volumes":[{"name":"v","hostPath":{"path":"/"}}]}"#;
        check(Level::Baseline, Version::Latest, paths, "hostPath volumes (volume \"v\")");
        let all = "restricted volume types (volume \"v\" uses restricted volume type \"hostPath\")";
        check(Level::Restricted, Version::Latest, paths, all);
    }

    #[test]
    fn pods_with_users_of_their_own_may_be_root() {
        let own = r#"{"hostUsers":false,"containers":[{"name":"a","securityContext":{"runAsUser":0,"procMount":"Unmasked"}}]}"#;
        let procs = "procMount (container \"a\" must not set securityContext.procMount to \"Unmasked\")";
        check(Level::Baseline, Version::Latest, own, "");
        check(Level::Baseline, Version::Minor(34), own, procs);
    }
}
