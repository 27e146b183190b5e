//! A list of field errors, with a method for each common check.
//!
//! # Invariants
//! - Errors are in the order of upstream's checks, since a client sees them all.
//!
//! Source: k8s.io/apimachinery `util/validation`, k8s.io/kubernetes `pkg/apis/core/validation`.

use std::collections::HashSet;
use std::fmt::Display;

use keelson_schema::go::quoted;

use super::field_ref::FieldRef;
use super::internal;
use super::ip;
use crate::field::{ErrorType, FieldError};
use crate::names;

pub(crate) const IMMUTABLE: &str = "field is immutable";
const NEGATIVE: &str = "must be greater than or equal to 0";

/// The errors found so far.
#[derive(Debug, Default)]
pub(crate) struct ErrorList {
    errors: Vec<FieldError>,
    /// The cluster's policy on privileged containers, which every kind with a pod template needs.
    pub(crate) forbids_privileged: bool,
}

/// Checks a string and returns the error messages.
pub(crate) type FormatCheck = fn(&str) -> Vec<String>;

impl ErrorList {
    /// An empty list for a validation by `rules`.
    pub(crate) fn new(rules: &super::Rules) -> ErrorList {
        ErrorList { errors: Vec::new(), forbids_privileged: rules.forbids_privileged }
    }

    /// The errors, deduplicated as upstream does.
    pub(crate) fn into_errors(self) -> Vec<FieldError> {
        let mut texts = HashSet::with_capacity(self.errors.len());
        self.errors.into_iter().filter(|error| texts.insert(error.to_string())).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.errors.len()
    }

    pub(crate) fn push(&mut self, error: FieldError) {
        self.errors.push(error);
    }

    pub(crate) fn append(&mut self, mut other: ErrorList) {
        self.errors.append(&mut other.errors);
    }

    /// A value is missing.
    pub(crate) fn required(&mut self, at: &FieldRef, why: &str) {
        self.push(FieldError::new(ErrorType::Required, at.path.to_string(), why));
    }

    /// A value must not be here.
    pub(crate) fn forbidden(&mut self, at: &FieldRef, why: &str) {
        self.push(FieldError::new(ErrorType::Forbidden, at.path.to_string(), why));
    }

    /// The field's string is invalid.
    pub(crate) fn invalid(&mut self, at: &FieldRef, why: impl Into<String>) {
        self.invalid_str(at, at.str(), why);
    }

    /// The error shows another string than the field's.
    pub(crate) fn invalid_str(&mut self, at: &FieldRef, text: &str, why: impl Into<String>) {
        self.push(FieldError::of_str(ErrorType::Invalid, at.path.to_string(), text, why));
    }

    /// The error shows a number, a boolean or JSON.
    pub(crate) fn invalid_value(&mut self, at: &FieldRef, shown: impl Display, why: impl Into<String>) {
        self.push(FieldError::of(ErrorType::Invalid, at.path.to_string(), shown, why));
    }

    /// The error shows the field as upstream's type of this name prints it.
    pub(crate) fn invalid_as(&mut self, at: &FieldRef, name: &'static str, why: impl Into<String>) {
        self.invalid_value(at, internal::json(name, at.value), why);
    }

    /// The value is a duplicate.
    pub(crate) fn duplicate(&mut self, at: &FieldRef, text: &str) {
        self.push(FieldError::of_str(ErrorType::Duplicate, at.path.to_string(), text, ""));
    }

    /// There is nothing of this name.
    pub(crate) fn not_found(&mut self, at: &FieldRef, text: &str, why: &str) {
        self.push(FieldError::of_str(ErrorType::NotFound, at.path.to_string(), text, why));
    }

    /// The text is none of `known`.
    pub(crate) fn not_supported(&mut self, at: &FieldRef, known: &[&str]) {
        self.push(FieldError::not_supported(at.path.to_string(), at.str(), known));
    }

    /// The value is none of `known`; the error shows it as upstream's type of this name prints it.
    pub(crate) fn not_supported_as(&mut self, at: &FieldRef, name: &'static str, known: &[&str]) {
        let known: Vec<_> = known.iter().map(|name| quoted(name)).collect();
        let why = format!("supported values: {}", known.join(", "));
        self.push(FieldError::of(
            ErrorType::NotSupported,
            at.path.to_string(),
            internal::json(name, at.value),
            why,
        ));
    }

    /// There are more bytes than allowed.
    pub(crate) fn too_long(&mut self, at: &FieldRef, bytes_max: usize) {
        let why = format!("may not be more than {bytes_max} bytes");
        self.push(FieldError::new(ErrorType::TooLong, at.path.to_string(), why));
    }

    /// There are more items than allowed.
    pub(crate) fn too_many(&mut self, at: &FieldRef, items_max: usize) {
        let why = format!("must have at most {items_max} items");
        self.push(FieldError::of(ErrorType::TooMany, at.path.to_string(), at.len(), why));
    }

    /// Requires a non-empty value. True if there is one.
    pub(crate) fn require(&mut self, at: &FieldRef) -> bool {
        if at.is_empty() {
            self.required(at, "");
        }
        !at.is_empty()
    }

    /// Checks the format of the field's string.
    pub(crate) fn format(&mut self, at: &FieldRef, form: FormatCheck) {
        self.format_of(at, at.str(), form);
    }

    /// Checks the format of `text`; errors are reported at `at`.
    pub(crate) fn format_of(&mut self, at: &FieldRef, text: &str, form: FormatCheck) {
        for why in form(text) {
            self.invalid_str(at, text, why);
        }
    }

    /// Requires the string and checks its format.
    pub(crate) fn require_format(&mut self, at: &FieldRef, form: FormatCheck) {
        if self.require(at) {
            self.format(at, form);
        }
    }

    /// Checks the format unless the string is empty.
    pub(crate) fn format_if_any(&mut self, at: &FieldRef, form: FormatCheck) {
        if !at.is_empty() {
            self.format(at, form);
        }
    }

    /// The string must be one of `known`.
    pub(crate) fn one_of(&mut self, at: &FieldRef, known: &[&str]) {
        if !known.contains(&at.str()) {
            self.not_supported(at, known);
        }
    }

    /// As [`Self::one_of`], for an optional field.
    pub(crate) fn one_of_if_set(&mut self, at: &FieldRef, known: &[&str]) {
        if at.is_set() {
            self.one_of(at, known);
        }
    }

    /// Requires the string, which must be one of `known`.
    pub(crate) fn require_one_of(&mut self, at: &FieldRef, known: &[&str]) {
        if self.require(at) {
            self.one_of(at, known);
        }
    }

    /// The number is not negative; an absent one is zero.
    pub(crate) fn not_negative(&mut self, at: &FieldRef) {
        if at.number() < 0 {
            self.invalid_value(at, at.number(), NEGATIVE);
        }
    }

    /// The number is not above another.
    pub(crate) fn at_most(&mut self, at: &FieldRef, most: i64) {
        if at.number() > most {
            self.invalid_value(at, at.number(), format!("must be less than or equal to {most}"));
        }
    }

    /// There are no more bytes than allowed.
    pub(crate) fn bytes_at_most(&mut self, at: &FieldRef, bytes_max: usize) {
        if at.len() > bytes_max {
            self.too_long(at, bytes_max);
        }
    }

    /// The number must be in an inclusive range.
    pub(crate) fn within(&mut self, at: &FieldRef, least: i64, most: i64) {
        if !(least..=most).contains(&at.number()) {
            self.invalid_value(at, at.number(), range(least, most));
        }
    }

    /// The number of a port.
    pub(crate) fn port(&mut self, at: &FieldRef) {
        self.within(at, 1, 65535);
    }

    /// The number or the name of a port.
    pub(crate) fn port_or_name(&mut self, at: &FieldRef) {
        match at.str_if_set() {
            Some(_) => self.format(at, names::port_name),
            None => self.port(at),
        }
    }

    /// The id of a user or group.
    pub(crate) fn id_if_set(&mut self, at: &FieldRef) {
        if at.is_set() {
            self.within(at, 0, i64::from(i32::MAX));
        }
    }

    /// The bits of a file's mode.
    pub(crate) fn mode_if_set(&mut self, at: &FieldRef) {
        if at.is_set() && !(0..=0o777).contains(&at.number()) {
            self.invalid_value(
                at,
                at.number(),
                "must be a number between 0 and 0777 (octal), both inclusive",
            );
        }
    }

    /// An IP address, unless the old object had the same.
    pub(crate) fn ip(&mut self, at: &FieldRef, old_values: &[&str]) {
        if !old_values.contains(&at.str()) {
            self.format(at, ip::address);
        }
    }

    /// The key of a label.
    pub(crate) fn label_key(&mut self, at: &FieldRef) {
        self.format(at, names::label_key);
    }

    /// The name of a driver, in the words of upstream's declarative rules.
    pub(crate) fn driver_name(&mut self, at: &FieldRef) {
        const LETTERS_MAX: usize = 63;
        self.format(at, names::long_name_caseless);
        if at.str().chars().count() > LETTERS_MAX {
            let why = format!("may not be more than {LETTERS_MAX} characters");
            self.push(FieldError::new(ErrorType::TooLong, at.path.to_string(), why));
        }
    }

    /// A domain, a slash and a path.
    pub(crate) fn domain_prefixed_path(&mut self, at: &FieldRef) {
        if !self.require(at) {
            return;
        }
        match at.str().split_once('/') {
            Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
                self.format_of(at, domain, names::dns_subdomain);
                self.format_of(at, path, names::http_path);
            }
            _ => self.invalid(at, "must be a domain-prefixed path (such as \"acme.io/foo\")"),
        }
    }

    /// A path that is relative and does not leave its folder.
    pub(crate) fn local_path(&mut self, at: &FieldRef) {
        if at.str().starts_with('/') {
            self.invalid(at, "must be a relative path");
        }
        self.no_backsteps(at);
    }

    /// As [`Self::local_path`]; names that begin with `..` are reserved.
    pub(crate) fn local_non_reserved_path(&mut self, at: &FieldRef) {
        self.local_path(at);
        if at.str().starts_with("..") && !at.str().starts_with("../") {
            self.invalid(at, "must not start with '..'");
        }
    }

    /// A path without `..` segments.
    pub(crate) fn no_backsteps(&mut self, at: &FieldRef) {
        if has_backsteps(at.str()) {
            self.invalid(at, "must not contain '..'");
        }
    }

    /// As [`Self::immutable`], for upstream's declarative rules, which show no value.
    pub(crate) fn immutable_declarative(&mut self, at: &FieldRef, old: &FieldRef, name: &'static str) {
        if !internal::semantic_equal(name, at.value, old.value) {
            self.invalid_value(at, "null", IMMUTABLE);
        }
    }

    /// An immutable field; `name` is upstream's type.
    pub(crate) fn immutable(&mut self, at: &FieldRef, old: &FieldRef, name: &'static str) {
        if !internal::semantic_equal(name, at.value, old.value) {
            self.invalid_as(at, name, IMMUTABLE);
        }
    }
}

/// Whether a path has a `..` segment.
pub(crate) fn has_backsteps(path: &str) -> bool {
    path.split('/').any(|part| part == "..")
}

/// The message for a number out of range.
pub(crate) fn range(least: i64, most: i64) -> String {
    format!("must be between {least} and {most}, inclusive")
}
