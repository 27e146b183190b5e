//! Pagination of lists, and continue tokens.
//!
//! # Invariants
//! - All pages show one revision.
//! - Objects that a selector leaves out count for no page.
//!
//! Source: k8s.io/apiserver `storage/continue.go`, `storage/etcd3/store.go`, `errors.go`.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use keelson_schema::go::quoted;
use serde_json::json;

use crate::StatusError;
use crate::request::options::ListOptions;
use crate::request::query::unsigned;
use crate::rest::Call;
use crate::rest::read::corrupt;
use crate::selector::predicate::SelectionPredicate;
use crate::store::{At, Filter, Found, IndexQuery, Keys, Range, StoreError, StoredObject};

pub(in crate::rest) struct Page {
    /// The objects that are selected, in order.
    pub(in crate::rest) items: Vec<StoredObject>,
    /// The revision it shows.
    pub(in crate::rest) revision: u64,
    /// The start of the next page; empty on the last.
    pub(super) continue_token: String,
    /// `remainingItemCount`; known only without a selector.
    pub(super) remaining: Option<i64>,
}

impl Page {
    pub(super) fn empty(revision: u64) -> Page {
        Page { items: Vec::new(), revision, continue_token: String::new(), remaining: None }
    }
}

/// The content of a continue token.
#[derive(Debug, PartialEq, Eq)]
struct Continue {
    /// The next key, relative to the list's prefix.
    start: String,
    /// 0 for whatever the newest is by then.
    revision: u64,
}

impl Call<'_> {
    /// The page that the options ask for.
    pub(in crate::rest) async fn page(&self, options: &ListOptions) -> Result<Page, StatusError> {
        let range = self.range(options)?;
        let read = self.read_when_fresh(|| self.store.list(range.clone())).await;
        let Found { found, revision } = read.map_err(|error| match error {
            StoreError::Compacted { .. } if !range.from.is_empty() => continue_expired(&range),
            error => corrupt::list_error(&error, self.served.qualified()),
        })?;
        let mut page = Page { items: found.items, revision, continue_token: String::new(), remaining: None };
        if let Some(last) = page.items.last().filter(|_| found.remaining > 0) {
            let next = Continue { start: next_start(&range, &last.key), revision };
            page.continue_token = next.token();
            page.remaining =
                range.filter.is_none().then(|| i64::try_from(found.remaining).unwrap_or(i64::MAX));
        }
        Ok(page)
    }

    /// The range of the store that a list reads.
    pub(super) fn range(&self, options: &ListOptions) -> Result<Range, StatusError> {
        let prefix = self.key("");
        let is_first = options.continue_token.is_empty();
        let mut range = Range::of(if is_first { self.keys(options) } else { Keys::Prefix(prefix.clone()) });
        range.filter = self.filter(options);
        // Any revision will do: upstream answers such a list from memory, whole.
        let any = options.resource_version == "0";
        range.limit = if any { 0 } else { u64::try_from(options.limit).unwrap_or_default() };
        let version = resource_version(&options.resource_version)?;
        if is_first {
            let exact = options.resource_version_match == "Exact"
                || (options.resource_version_match.is_empty() && range.limit > 0);
            range.at = match version {
                0 if any => At::Any,
                0 => At::Newest,
                version if exact => At::Exactly(version),
                version => At::NotOlderThan(version),
            };
            return Ok(range);
        }
        if version > 0 {
            return Err(StatusError::bad_request(
                "specifying resource version is not allowed when using continue",
            ));
        }
        let token = Continue::parse(&options.continue_token)
            .map_err(|why| StatusError::bad_request(format!("invalid continue token: {why}")))?;
        range.from = Bytes::from(format!("{prefix}{}", token.start));
        range.at = if token.revision == 0 { At::Newest } else { At::Exactly(token.revision) };
        Ok(range)
    }

    /// The keys to read: a single one if the field selector fixes the name, else the request's prefix.
    pub(in crate::rest) fn keys(&self, options: &ListOptions) -> Keys {
        // Across namespaces, a name may occur once in each.
        let is_one_place = !self.served.resource.namespaced || !self.namespace().is_empty();
        match options.fields.exact("metadata.name") {
            Some(name) if is_one_place && !name.is_empty() => Keys::Single(self.key(name)),
            _ => Keys::Prefix(self.key("")),
        }
    }

    /// The selectors as a store filter. An undecodable value passes it, so that the list reports the error.
    pub(in crate::rest) fn filter(&self, options: &ListOptions) -> Option<Filter> {
        let known = self.served.selectable();
        let choice = SelectionPredicate::new(self.schema, self.served.kind, &self.stored, known, options)?;
        let groups = choice.required_terms();
        let sought = (!groups.is_empty())
            .then(|| IndexQuery { terms: self.server.terms.clone(), groups: groups.into() });
        Some(Filter {
            index_query: sought,
            ..Filter::new(move |value| choice.matches(value).unwrap_or(true))
        })
    }
}

/// The smallest key after `last`, relative to the list's prefix.
fn next_start(range: &Range, last: &[u8]) -> String {
    let rest = last.get(range.keys.start().len()..).unwrap_or_default();
    format!("{}\0", String::from_utf8_lossy(rest))
}

/// The error for a revision that was compacted between two pages; its token continues at the newest revision.
fn continue_expired(range: &Range) -> StatusError {
    let mut error = StatusError::expired(
        "The provided continue parameter is too old to display a consistent list result. You can start a new list \
         without the continue parameter, or use the continue token in this response to retrieve the remainder of the \
         results. Continuing with the provided token results in an inconsistent list - objects that were created, \
         modified, or deleted between the time the first chunk was returned and now may show up in the list.",
    );
    let start = range.from.get(range.keys.start().len()..).unwrap_or_default();
    error.continue_token =
        Continue { start: String::from_utf8_lossy(start).into_owned(), revision: 0 }.token();
    error
}

/// A resource version; 0 for none.
fn resource_version(text: &str) -> Result<u64, StatusError> {
    unsigned(text).map_err(|why| {
        let why = format!("resourceVersion: Invalid value: {}: {why}", quoted(text));
        StatusError::bad_request(format!("invalid resource version: {why}"))
    })
}

impl Continue {
    fn token(&self) -> String {
        // -1: whatever the newest is by then.
        let revision = if self.revision == 0 { -1 } else { i64::try_from(self.revision).unwrap_or(i64::MAX) };
        let said = json!({ "v": "meta.k8s.io/v1", "rv": revision, "start": self.start });
        URL_SAFE_NO_PAD.encode(said.to_string())
    }

    fn parse(token: &str) -> Result<Continue, String> {
        let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|error| {
            let at = match error {
                base64::DecodeError::InvalidByte(at, _)
                | base64::DecodeError::InvalidLastSymbol { offset: at, .. } => at,
                _ => token.len() / 4 * 4,
            };
            format!("continue key is not valid: illegal base64 data at input byte {at}")
        })?;
        keelson_schema::json::check(&bytes).map_err(|error| format!("continue key is not valid: {error}"))?;
        let said: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|error| format!("continue key is not valid: {error}"))?;
        if said["v"] != "meta.k8s.io/v1" {
            let version = said["v"].as_str().unwrap_or_default();
            return Err(format!(
                "continue key is not valid: server does not recognize this encoded version {version}"
            ));
        }
        let start = said["start"].as_str().unwrap_or_default();
        // -1: go on at the newest revision, since that of the pages before is gone.
        let revision =
            if said["rv"] == -1 { Some(0) } else { said["rv"].as_u64().filter(|revision| *revision > 0) };
        let Some(revision) = revision else {
            return Err(
                "continue key is not valid: incorrect encoded start resourceVersion (version meta.k8s.io/v1)"
                    .into(),
            );
        };
        if start.is_empty() {
            return Err("continue key is not valid: encoded start key empty (version meta.k8s.io/v1)".into());
        }
        // A token must not escape the list's prefix.
        if start.split('/').any(|part| part == "." || part == "..") {
            return Err(format!("continue key is not valid: {start}"));
        }
        Ok(Continue { start: start.to_owned(), revision })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_back() {
        let said = Continue { start: "default/a\0".to_owned(), revision: 7 };
        assert_eq!(Continue::parse(&said.token()), Ok(said));
        let error = Continue::parse("x").unwrap_err();
        assert_eq!(error, "continue key is not valid: illegal base64 data at input byte 0");
    }
}
