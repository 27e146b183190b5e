//! Lists served from the store's index of terms, which is built on first use.
//!
//! # Invariants
//! - The result includes every match that a full scan would find, in the same order.
//! - Without an index, the range is scanned.
//! - A member without an API server has no index, and pays for none.

use std::sync::Arc;

use bytes::Bytes;
use keelson_api::AppState;
use keelson_api::backend::View;
use keelson_api::errors;
use keelson_apiserver::selector::terms::Terms;
use keelson_apiserver::store::steps::{Read, Step};
use keelson_apiserver::store::{IndexQuery, StoredObject};
use keelson_mvcc::types::KeyRange;
use keelson_mvcc::{Indexer, Selected, Selection, Term};
use tonic::Status;

use super::{read_revision, to_stored};

/// Adapts the API server's terms to the store's [`Indexer`].
struct TermIndexer(Arc<Terms>);

impl Indexer for TermIndexer {
    fn version(&self) -> u64 {
        self.0.version()
    }

    fn prefix(&self) -> &[u8] {
        self.0.prefix().as_bytes()
    }

    fn terms(&self, key: &[u8], value: &Bytes, terms: &mut Vec<Term>) -> bool {
        self.0.add(key, value, terms)
    }
}

/// Reads the candidates from the index; none if the range has to be scanned.
pub(super) fn read(
    state: &AppState,
    view: &dyn View,
    step: &Step,
    revision: u64,
    index_query: &IndexQuery,
) -> Result<Option<Read>, Status> {
    let range = KeyRange { key: step.from.clone(), end: step.end.clone() };
    let (at, terms) = (read_revision(view, revision), &index_query.terms);
    let wanted = keelson_mvcc::Sought { version: terms.version(), groups: index_query.groups.clone() };
    let Selected { kvs, more } =
        match view.select(&range, at, step.keys, &wanted).map_err(errors::from_read)? {
            Selection::Rows(rows) => rows,
            Selection::Scan => return Ok(None),
            Selection::Missing => {
                state.build_terms(Arc::new(TermIndexer(terms.clone())));
                return Ok(None);
            }
        };
    let items: Vec<StoredObject> = kvs.into_iter().map(to_stored).collect();
    let last = items.last().map(|items| items.key.clone());
    // A full page reports whether any key follows, as a scan does.
    let remaining = match &last {
        // At the current revision, every key in the index exists.
        Some(_) if more && at == 0 => 1,
        // The query matches every key.
        Some(_) if !more && index_query.groups.is_empty() => 0,
        Some(last) => {
            let behind = KeyRange { key: [last, &b"\0"[..]].concat().into(), end: range.end };
            view.count(&behind, at).map_err(errors::from_read)?.unsigned_abs()
        }
        None => 0,
    };
    Ok(Some(Read { items, last, remaining, is_over: !more, revision }))
}
