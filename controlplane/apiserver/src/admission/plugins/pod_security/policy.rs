//! A namespace's Pod Security policy, parsed from its labels.
//!
//! # Invariants
//! - An invalid level label means `restricted` for enforce, and `privileged` for audit and warn.
//!
//! Source: k8s.io/pod-security-admission `api/helpers.go`.

use std::fmt;

use keelson_schema::{Object, Value};

use crate::field::{ErrorType, FieldError};

const PREFIX: &str = "pod-security.kubernetes.io/";

/// A Pod Security Standard, from least to most restrictive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Unrestricted.
    #[default]
    Privileged,
    /// Prevents known privilege escalations.
    Baseline,
    /// Follows hardening best practices.
    Restricted,
}

impl Level {
    /// # Errors
    /// The level is unknown.
    pub(in crate::admission) fn read(text: &str) -> Result<Level, String> {
        Ok(match text {
            "privileged" => Level::Privileged,
            "baseline" => Level::Baseline,
            "restricted" => Level::Restricted,
            _ => return Err("must be one of privileged, baseline, restricted".to_owned()),
        })
    }
}

impl fmt::Display for Level {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Level::Privileged => "privileged",
            Level::Baseline => "baseline",
            Level::Restricted => "restricted",
        })
    }
}

/// The Kubernetes version whose checks apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// 1.x.
    Minor(u32),
    /// The newest.
    #[default]
    Latest,
}

impl Version {
    /// # Errors
    /// The version is malformed.
    pub(in crate::admission) fn read(text: &str) -> Result<Version, String> {
        if text == "latest" {
            return Ok(Version::Latest);
        }
        let digits = text.strip_prefix("v1.");
        let is_number = |digits: &&str| {
            !digits.is_empty()
                && digits.bytes().all(|byte| byte.is_ascii_digit())
                && (digits.len() == 1 || !digits.starts_with('0'))
        };
        let minor = digits.filter(is_number).and_then(|digits| digits.parse().ok());
        minor.map(Version::Minor).ok_or_else(|| "must be \"latest\" or \"v1.x\"".to_owned())
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Minor(minor) => write!(out, "v1.{minor}"),
            Version::Latest => out.write_str("latest"),
        }
    }
}

/// A level at a version (upstream's `LevelVersion`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The level.
    pub level: Level,
    /// The release.
    pub version: Version,
}

impl Target {
    /// Equality, except that the version is irrelevant for `privileged`.
    fn is_equivalent(&self, other: &Target) -> bool {
        self == other || self.level == Level::Privileged && other.level == Level::Privileged
    }
}

impl fmt::Display for Target {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.level, self.version)
    }
}

/// The level and version of each mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Violating pods are rejected.
    pub enforce: Target,
    /// Violations become audit annotations.
    pub audit: Target,
    /// Violations become warnings for the client.
    pub warn: Target,
}

impl Policy {
    /// Parses a namespace's labels, with `self` as the defaults; also returns their errors.
    pub(super) fn of(mut self, namespace: &Object) -> (Policy, Vec<FieldError>) {
        let label = |name: &str| {
            let value = namespace.at(&["metadata", "labels", &format!("{PREFIX}{name}")]);
            value.and_then(Value::as_str)
        };
        let mut errors = Vec::new();
        let mut wrong = |name: &str, value: &str, why: String| {
            let path = format!("metadata.labels[{PREFIX}{name}]");
            errors.push(FieldError::of_str(ErrorType::Invalid, path, value, why));
        };
        let mut is_enforced = false;
        let modes =
            [("enforce", Level::Restricted), ("audit", Level::Privileged), ("warn", Level::Privileged)];
        for (mode, otherwise) in modes {
            let target = match mode {
                "enforce" => &mut self.enforce,
                "audit" => &mut self.audit,
                _ => &mut self.warn,
            };
            if let Some(level) = label(mode) {
                target.level = Level::read(level).unwrap_or_else(|why| {
                    wrong(mode, level, why);
                    otherwise
                });
                is_enforced |= mode == "enforce" && Level::read(level).is_ok();
            }
            let name = format!("{mode}-version");
            if let Some(version) = label(&name) {
                target.version = Version::read(version).unwrap_or_else(|why| {
                    wrong(&name, version, why);
                    Version::Latest
                });
            }
        }
        // Warn at the enforced level by default, since workloads themselves are never rejected.
        if label("warn").is_none() && is_enforced && self.enforce.level > self.warn.level {
            self.warn.level = self.enforce.level;
            if label("warn-version").is_none() {
                self.warn.version = self.enforce.version;
            }
        }
        (self, errors)
    }

    /// Whether all modes are `privileged`.
    pub(super) fn allows_all(&self) -> bool {
        [self.enforce, self.audit, self.warn].iter().all(|one| one.level == Level::Privileged)
    }

    pub(super) fn is_equivalent(&self, other: &Policy) -> bool {
        self.enforce.is_equivalent(&other.enforce)
            && self.audit.is_equivalent(&other.audit)
            && self.warn.is_equivalent(&other.warn)
    }

    /// The modes that a namespace's labels set above `privileged`, for a warning.
    pub(super) fn describe_labels(&self, namespace: &Object) -> String {
        let is_said = |name: &str| {
            let said =
                |suffix| namespace.at(&["metadata", "labels", &format!("{PREFIX}{name}{suffix}")]).is_some();
            said("") || said("-version")
        };
        let modes = [("enforce", self.enforce), ("audit", self.audit), ("warn", self.warn)];
        let said = modes.into_iter().filter(|(name, one)| one.level != Level::Privileged && is_said(name));
        said.map(|(name, one)| format!("{name}={one}")).collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn namespace(labels: &[(&str, &str)]) -> Object {
        let mut namespace = Object::new();
        for (name, value) in labels {
            let labels = namespace.child("metadata").child("labels");
            labels.set(format!("{PREFIX}{name}"), Value::from(*value));
        }
        namespace
    }

    #[test]
    fn warn_defaults_to_the_enforced_level() {
        let target = |level, version| Target { level, version };
        let (policy, errors) =
            Policy::default().of(&namespace(&[("enforce", "baseline"), ("enforce-version", "v1.9")]));
        assert!(errors.is_empty());
        assert_eq!(policy.warn, target(Level::Baseline, Version::Minor(9)));
        let (policy, _) =
            Policy::default().of(&namespace(&[("enforce", "baseline"), ("warn", "privileged")]));
        assert_eq!(policy.warn, Target::default());
    }

    #[test]
    fn labels_that_mean_nothing_are_named() {
        let (policy, errors) =
            Policy::default().of(&namespace(&[("enforce", "x"), ("warn-version", "v1.01")]));
        assert_eq!((policy.enforce.level, policy.warn.level), (Level::Restricted, Level::Privileged));
        assert_eq!(errors.len(), 2);
    }
}
