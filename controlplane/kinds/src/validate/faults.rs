//! A list of field errors, with a method for each common check.
//!
//! # Invariants
//! - Errors are in the order of upstream's checks, since a client sees them all.
//!
//! Source: k8s.io/apimachinery `util/validation`, k8s.io/kubernetes `pkg/apis/core/validation`.

use std::collections::HashSet;
use std::fmt::Display;

use keelson_schema::go::quoted;

use super::internal;
use super::ip;
use super::place::Place;
use crate::field::{Fault, FieldError};
use crate::names;

pub(crate) const IMMUTABLE: &str = "field is immutable";
const NEGATIVE: &str = "must be greater than or equal to 0";

/// The errors found so far.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    found: Vec<FieldError>,
}

/// Checks a string and returns the error messages.
pub(crate) type Form = fn(&str) -> Vec<String>;

impl Faults {
    /// The errors, deduplicated as upstream does.
    pub(crate) fn into_errors(self) -> Vec<FieldError> {
        let mut texts = HashSet::with_capacity(self.found.len());
        self.found.into_iter().filter(|error| texts.insert(error.to_string())).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.found.len()
    }

    pub(crate) fn push(&mut self, error: FieldError) {
        self.found.push(error);
    }

    pub(crate) fn append(&mut self, mut other: Faults) {
        self.found.append(&mut other.found);
    }

    /// A value is missing.
    pub(crate) fn required(&mut self, at: &Place, why: &str) {
        self.push(FieldError::new(Fault::Required, at.path.to_string(), why));
    }

    /// A value must not be here.
    pub(crate) fn forbidden(&mut self, at: &Place, why: &str) {
        self.push(FieldError::new(Fault::Forbidden, at.path.to_string(), why));
    }

    /// The field's string is invalid.
    pub(crate) fn invalid(&mut self, at: &Place, why: impl Into<String>) {
        self.invalid_text(at, at.text(), why);
    }

    /// The error shows another string than the field's.
    pub(crate) fn invalid_text(&mut self, at: &Place, text: &str, why: impl Into<String>) {
        self.push(FieldError::of_str(Fault::Invalid, at.path.to_string(), text, why));
    }

    /// The error shows a number, a boolean or JSON.
    pub(crate) fn invalid_shown(&mut self, at: &Place, shown: impl Display, why: impl Into<String>) {
        self.push(FieldError::of(Fault::Invalid, at.path.to_string(), shown, why));
    }

    /// The error shows the field as upstream's type of this name prints it.
    pub(crate) fn invalid_as(&mut self, at: &Place, name: &'static str, why: impl Into<String>) {
        self.invalid_shown(at, internal::json(name, at.value), why);
    }

    /// The value is a duplicate.
    pub(crate) fn duplicate(&mut self, at: &Place, text: &str) {
        self.push(FieldError::of_str(Fault::Duplicate, at.path.to_string(), text, ""));
    }

    /// There is nothing of this name.
    pub(crate) fn not_found(&mut self, at: &Place, text: &str, why: &str) {
        self.push(FieldError::of_str(Fault::NotFound, at.path.to_string(), text, why));
    }

    /// The text is none of `known`.
    pub(crate) fn not_supported(&mut self, at: &Place, known: &[&str]) {
        self.push(FieldError::not_supported(at.path.to_string(), at.text(), known));
    }

    /// The value is none of `known`; the error shows it as upstream's type of this name prints it.
    pub(crate) fn not_supported_as(&mut self, at: &Place, name: &'static str, known: &[&str]) {
        let known: Vec<_> = known.iter().map(|name| quoted(name)).collect();
        let why = format!("supported values: {}", known.join(", "));
        self.push(FieldError::of(
            Fault::NotSupported,
            at.path.to_string(),
            internal::json(name, at.value),
            why,
        ));
    }

    /// There are more bytes than allowed.
    pub(crate) fn too_long(&mut self, at: &Place, bytes_max: usize) {
        let why = format!("may not be more than {bytes_max} bytes");
        self.push(FieldError::new(Fault::TooLong, at.path.to_string(), why));
    }

    /// There are more items than allowed.
    pub(crate) fn too_many(&mut self, at: &Place, items_max: usize) {
        let why = format!("must have at most {items_max} items");
        self.push(FieldError::of(Fault::TooMany, at.path.to_string(), at.len(), why));
    }

    /// Requires a non-empty value. True if there is one.
    pub(crate) fn need(&mut self, at: &Place) -> bool {
        if at.is_empty() {
            self.required(at, "");
        }
        !at.is_empty()
    }

    /// Checks the format of the field's string.
    pub(crate) fn form(&mut self, at: &Place, form: Form) {
        self.form_of(at, at.text(), form);
    }

    /// Checks the format of `text`; errors are reported at `at`.
    pub(crate) fn form_of(&mut self, at: &Place, text: &str, form: Form) {
        for why in form(text) {
            self.invalid_text(at, text, why);
        }
    }

    /// Requires the string and checks its format.
    pub(crate) fn need_form(&mut self, at: &Place, form: Form) {
        if self.need(at) {
            self.form(at, form);
        }
    }

    /// Checks the format unless the string is empty.
    pub(crate) fn form_if_any(&mut self, at: &Place, form: Form) {
        if !at.is_empty() {
            self.form(at, form);
        }
    }

    /// The string must be one of `known`.
    pub(crate) fn one_of(&mut self, at: &Place, known: &[&str]) {
        if !known.contains(&at.text()) {
            self.not_supported(at, known);
        }
    }

    /// As [`Self::one_of`], for an optional field.
    pub(crate) fn one_of_if_set(&mut self, at: &Place, known: &[&str]) {
        if at.is_set() {
            self.one_of(at, known);
        }
    }

    /// Requires the string, which must be one of `known`.
    pub(crate) fn need_one_of(&mut self, at: &Place, known: &[&str]) {
        if self.need(at) {
            self.one_of(at, known);
        }
    }

    /// The number is not negative; an absent one is zero.
    pub(crate) fn not_negative(&mut self, at: &Place) {
        if at.number() < 0 {
            self.invalid_shown(at, at.number(), NEGATIVE);
        }
    }

    /// The number is not above another.
    pub(crate) fn at_most(&mut self, at: &Place, most: i64) {
        if at.number() > most {
            self.invalid_shown(at, at.number(), format!("must be less than or equal to {most}"));
        }
    }

    /// There are no more bytes than allowed.
    pub(crate) fn bytes_at_most(&mut self, at: &Place, bytes_max: usize) {
        if at.len() > bytes_max {
            self.too_long(at, bytes_max);
        }
    }

    /// The number must be in an inclusive range.
    pub(crate) fn within(&mut self, at: &Place, least: i64, most: i64) {
        if !(least..=most).contains(&at.number()) {
            self.invalid_shown(at, at.number(), range(least, most));
        }
    }

    /// The number of a port.
    pub(crate) fn port(&mut self, at: &Place) {
        self.within(at, 1, 65535);
    }

    /// The number or the name of a port.
    pub(crate) fn port_or_name(&mut self, at: &Place) {
        match at.text_if_set() {
            Some(_) => self.form(at, names::port_name),
            None => self.port(at),
        }
    }

    /// The id of a user or group.
    pub(crate) fn id_if_set(&mut self, at: &Place) {
        if at.is_set() {
            self.within(at, 0, i64::from(i32::MAX));
        }
    }

    /// The bits of a file's mode.
    pub(crate) fn mode_if_set(&mut self, at: &Place) {
        if at.is_set() && !(0..=0o777).contains(&at.number()) {
            self.invalid_shown(
                at,
                at.number(),
                "must be a number between 0 and 0777 (octal), both inclusive",
            );
        }
    }

    /// An IP address, unless the old object had the same.
    pub(crate) fn ip(&mut self, at: &Place, kept: &[&str]) {
        if !kept.contains(&at.text()) {
            self.form(at, ip::address);
        }
    }

    /// The key of a label.
    pub(crate) fn label_key(&mut self, at: &Place) {
        self.form(at, names::label_key);
    }

    /// The name of a driver, in the words of upstream's declarative rules.
    pub(crate) fn driver_name(&mut self, at: &Place) {
        const LETTERS_MAX: usize = 63;
        self.form(at, names::long_name_caseless);
        if at.text().chars().count() > LETTERS_MAX {
            let why = format!("may not be more than {LETTERS_MAX} characters");
            self.push(FieldError::new(Fault::TooLong, at.path.to_string(), why));
        }
    }

    /// A domain, a slash and a path.
    pub(crate) fn domain_prefixed_path(&mut self, at: &Place) {
        if !self.need(at) {
            return;
        }
        match at.text().split_once('/') {
            Some((domain, path)) if !domain.is_empty() && !path.is_empty() => {
                self.form_of(at, domain, names::dns_subdomain);
                self.form_of(at, path, names::http_path);
            }
            _ => self.invalid(at, "must be a domain-prefixed path (such as \"acme.io/foo\")"),
        }
    }

    /// A path that is relative and does not leave its folder.
    pub(crate) fn local_path(&mut self, at: &Place) {
        if at.text().starts_with('/') {
            self.invalid(at, "must be a relative path");
        }
        self.no_backsteps(at);
    }

    /// As [`Self::local_path`]; names that begin with `..` are reserved.
    pub(crate) fn free_local_path(&mut self, at: &Place) {
        self.local_path(at);
        if at.text().starts_with("..") && !at.text().starts_with("../") {
            self.invalid(at, "must not start with '..'");
        }
    }

    /// A path without `..` segments.
    pub(crate) fn no_backsteps(&mut self, at: &Place) {
        if goes_up(at.text()) {
            self.invalid(at, "must not contain '..'");
        }
    }

    /// As [`Self::immutable`], for upstream's declarative rules, which show no value.
    pub(crate) fn fixed(&mut self, at: &Place, old: &Place, name: &'static str) {
        if !internal::same(name, at.value, old.value) {
            self.invalid_shown(at, "null", IMMUTABLE);
        }
    }

    /// An immutable field; `name` is upstream's type.
    pub(crate) fn immutable(&mut self, at: &Place, old: &Place, name: &'static str) {
        if !internal::same(name, at.value, old.value) {
            self.invalid_as(at, name, IMMUTABLE);
        }
    }
}

/// Whether a path has a `..` segment.
pub(crate) fn goes_up(path: &str) -> bool {
    path.split('/').any(|part| part == "..")
}

/// The message for a number out of range.
pub(crate) fn range(least: i64, most: i64) -> String {
    format!("must be between {least} and {most}, inclusive")
}
