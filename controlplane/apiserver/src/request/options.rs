//! Parsing and validation of query options: [`ListOptions`], [`WriteOptions`] and [`DeleteOptions`].
//!
//! # Invariants
//! - Unknown parameters are ignored.
//! - The first value of a repeated parameter counts, except for `dryRun`.
//! - Errors have upstream's messages and order.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1`, `apis/meta/internalversion` (conversion and validation of options).

use crate::field::{ErrorType, FieldError};
use crate::selector::{fields, labels};
use keelson_schema::go::{is_printable, quoted};

use super::query::Query;

/// Bytes of a field manager's name at most.
const MANAGER_BYTES_MAX: usize = 128;

/// The options of a list, watch or deletecollection.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListOptions {
    /// The label selector.
    pub labels: labels::Selector,
    /// The field selector.
    pub fields: fields::Selector,
    /// Whether this is a watch rather than a list.
    pub watch: bool,
    /// `allowWatchBookmarks`.
    pub bookmarks: bool,
    /// Unparsed; empty for the most recent.
    pub resource_version: String,
    /// `Exact`, `NotOlderThan` or empty.
    pub resource_version_match: String,
    /// The timeout of the list or watch.
    pub timeout_seconds: Option<i64>,
    /// Objects at most; 0 for all.
    pub limit: i64,
    /// Token of the page before.
    pub continue_token: String,
    /// `sendInitialEvents`.
    pub initial_events: Option<bool>,
}

impl ListOptions {
    /// Reads the options.
    ///
    /// # Errors
    /// A number or a selector that is malformed.
    pub fn parse(query: Query<'_>) -> Result<ListOptions, String> {
        let text = |name| query.first(name).unwrap_or_default().to_owned();
        let timeout_seconds = query.number("timeoutSeconds")?;
        let limit = query.number("limit")?.unwrap_or_default();
        Ok(ListOptions {
            labels: labels::Selector::parse(&text("labelSelector"))?,
            fields: fields::Selector::parse(&text("fieldSelector"))?,
            watch: query.flag("watch").unwrap_or_default(),
            bookmarks: query.flag("allowWatchBookmarks").unwrap_or_default(),
            resource_version: text("resourceVersion"),
            resource_version_match: text("resourceVersionMatch"),
            timeout_seconds,
            limit,
            continue_token: text("continue"),
            initial_events: query.flag("sendInitialEvents"),
        })
    }

    /// Validates the combination of options.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut forbid =
            |path: &str, why: &str| errors.push(FieldError::new(ErrorType::Forbidden, path, why));
        let matching = self.resource_version_match.as_str();
        let path = "resourceVersionMatch";
        let with_continue = "resourceVersionMatch is forbidden when continue is provided";
        if self.watch {
            if self.initial_events.is_some() && matching != "NotOlderThan" {
                forbid(path, "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan");
            }
            if matching.is_empty() {
                return errors;
            }
            if self.initial_events.is_none() {
                forbid(
                    path,
                    "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
                );
            }
            if matching != "NotOlderThan" {
                errors.push(FieldError::not_supported(path, matching, &["NotOlderThan"]));
            }
            if !self.continue_token.is_empty() {
                errors.push(FieldError::new(ErrorType::Forbidden, path, with_continue));
            }
            return errors;
        }
        if !matching.is_empty() {
            if self.resource_version.is_empty() {
                forbid(path, "resourceVersionMatch is forbidden unless resourceVersion is provided");
            }
            if !self.continue_token.is_empty() {
                forbid(path, with_continue);
            }
            if !matches!(matching, "Exact" | "NotOlderThan") {
                let known = ["Exact", "NotOlderThan", ""];
                errors.push(FieldError::not_supported(path, matching, &known));
            }
            if matching == "Exact" && self.resource_version == "0" {
                let why = "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"";
                errors.push(FieldError::new(ErrorType::Forbidden, path, why));
            }
        }
        if self.initial_events.is_some() {
            let why = "sendInitialEvents is forbidden for list";
            errors.push(FieldError::new(ErrorType::Forbidden, "sendInitialEvents", why));
        }
        errors
    }
}

/// The options of a create, update or patch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// Unparsed; `All` is the only valid value.
    pub dry_run: Vec<String>,
    /// The manager of the written fields.
    pub field_manager: String,
    /// `Ignore`, `Warn` or `Strict`; empty for the default.
    pub field_validation: String,
    /// Whether an apply takes over conflicting fields from other managers.
    pub force: Option<bool>,
}

/// The kind of write, which determines the valid options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// Create or update.
    CreateOrUpdate,
    /// Any patch other than an apply.
    Patch,
    /// A server-side apply.
    Apply,
}

impl WriteOptions {
    /// Reads the options.
    pub fn parse(query: Query<'_>) -> WriteOptions {
        WriteOptions {
            dry_run: query.all("dryRun"),
            field_manager: query.first("fieldManager").unwrap_or_default().to_owned(),
            field_validation: query.first("fieldValidation").unwrap_or_default().to_owned(),
            force: query.flag("force"),
        }
    }

    /// Whether nothing is to be stored.
    pub fn is_dry_run(&self) -> bool {
        !self.dry_run.is_empty()
    }

    /// Validates the options.
    pub fn validate(&self, kind: WriteKind) -> Vec<FieldError> {
        let mut errors = Vec::new();
        match kind {
            WriteKind::Apply if self.field_manager.is_empty() => {
                errors.push(FieldError::new(
                    ErrorType::Required,
                    "fieldManager",
                    "is required for apply patch",
                ));
            }
            WriteKind::Patch if self.force.is_some() => {
                let why = "may not be specified for non-apply patch";
                errors.push(FieldError::new(ErrorType::Forbidden, "force", why));
            }
            _ => {}
        }
        if self.field_manager.len() > MANAGER_BYTES_MAX {
            let why = format!("may not be more than {MANAGER_BYTES_MAX} bytes");
            errors.push(FieldError::new(ErrorType::TooLong, "fieldManager", why));
        }
        for (at, hidden) in
            self.field_manager.char_indices().filter(|(_, character)| !is_printable(*character))
        {
            let why = format!("invalid character U+{:04X} (at position {at})", u32::from(hidden));
            errors.push(FieldError::of_str(ErrorType::Invalid, "fieldManager", &self.field_manager, why));
        }
        errors.extend(validate_dry_run(&self.dry_run));
        if !matches!(self.field_validation.as_str(), "" | "Ignore" | "Warn" | "Strict") {
            let known = ["", "Ignore", "Strict", "Warn"];
            errors.push(FieldError::not_supported("fieldValidation", &self.field_validation, &known));
        }
        errors
    }
}

/// The options of a delete, from its query or its body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOptions {
    /// The grace period.
    pub grace_period_seconds: Option<i64>,
    /// The deprecated form of `propagation_policy`.
    pub orphan_dependents: Option<bool>,
    /// `Orphan`, `Background` or `Foreground`.
    pub propagation_policy: Option<String>,
    /// As in [`WriteOptions`].
    pub dry_run: Vec<String>,
    /// A precondition on the UID.
    pub uid: Option<String>,
    /// A precondition on the resource version.
    pub resource_version: Option<String>,
    /// Whether an object that cannot be read may be deleted nevertheless.
    pub ignore_store_read_error: Option<bool>,
}

impl DeleteOptions {
    /// Reads the options of a query.
    ///
    /// # Errors
    /// A number that is malformed.
    pub fn parse(query: Query<'_>) -> Result<DeleteOptions, String> {
        let some = |name| query.first(name).filter(|value| !value.is_empty()).map(str::to_owned);
        Ok(DeleteOptions {
            grace_period_seconds: query.number("gracePeriodSeconds")?,
            orphan_dependents: query.flag("orphanDependents"),
            propagation_policy: query.first("propagationPolicy").map(str::to_owned),
            dry_run: query.all("dryRun"),
            uid: some("uid"),
            resource_version: some("resourceVersion"),
            ignore_store_read_error: query.flag("ignoreStoreReadErrorWithClusterBreakingPotential"),
        })
    }

    /// Whether nothing is to be stored.
    pub fn is_dry_run(&self) -> bool {
        !self.dry_run.is_empty()
    }

    /// Validates the options.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        if let Some(policy) = &self.propagation_policy {
            let path = "propagationPolicy";
            if self.orphan_dependents.is_some() {
                let why = "orphanDependents and deletionPropagation cannot be both set";
                errors.push(FieldError::of(ErrorType::Invalid, path, quoted(policy), why));
            }
            let known = ["Foreground", "Background", "Orphan", "nil"];
            if !known[..3].contains(&policy.as_str()) {
                errors.push(FieldError::not_supported(path, policy, &known));
            }
        }
        errors.extend(validate_dry_run(&self.dry_run));
        errors.extend(self.validate_unsafe_delete());
        errors
    }

    /// The unsafe deletion of a corrupt object excludes all other options.
    fn validate_unsafe_delete(&self) -> Vec<FieldError> {
        let path = "ignoreStoreReadErrorWithClusterBreakingPotential";
        if self.ignore_store_read_error != Some(true) {
            return Vec::new();
        }
        let others = [
            (self.dry_run.iter().any(|value| value == "All"), ".dryRun"),
            (self.propagation_policy.is_some(), ".propagationPolicy"),
            (self.orphan_dependents.is_some(), ".orphanDependents"),
            (self.grace_period_seconds.is_some(), ".gracePeriodSeconds"),
            (self.uid.is_some() || self.resource_version.is_some(), ".preconditions"),
        ];
        let fault = |(_, other): &(bool, &str)| {
            FieldError::of(ErrorType::Invalid, path, true, format!("cannot be set together with {other}"))
        };
        others.iter().filter(|(set, _)| *set).map(fault).collect()
    }
}

fn validate_dry_run(values: &[String]) -> Option<FieldError> {
    if values.iter().all(|value| value == "All") {
        return None;
    }
    let shown: Vec<_> =
        values.iter().map(|value| serde_json::Value::from(value.as_str()).to_string()).collect();
    let list = format!("[{}]", shown.join(","));
    Some(FieldError::of(ErrorType::NotSupported, "dryRun", list, "supported values: \"All\""))
}
