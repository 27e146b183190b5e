//! Reads that the index of terms answers.
//!
//! Owns the way from what a selector seeks to the store's index, and the order to build it.
//!
//! # Invariants
//! - What is read holds everything that reading the whole range would give to the filter, in the same order.
//! - Who finds no index reads the range. A member without an API server has no index, and pays for none.

use std::sync::Arc;

use bytes::Bytes;
use keelson_api::AppState;
use keelson_api::backend::View;
use keelson_api::errors;
use keelson_apiserver::selector::terms::Terms;
use keelson_apiserver::store::steps::{Read, Step};
use keelson_apiserver::store::{Kept, Sought};
use keelson_mvcc::types::KeyRange;
use keelson_mvcc::{Indexer, Selected, Selection, Term};
use tonic::Status;

use super::{asked_of, kept};

/// The terms of the API server, as the store asks for them.
struct Definition(Arc<Terms>);

impl Indexer for Definition {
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

/// Reads what may be sought; none where the range has to be read.
pub(super) fn read(
    state: &AppState,
    view: &dyn View,
    step: &Step,
    revision: u64,
    sought: &Sought,
) -> Result<Option<Read>, Status> {
    let range = KeyRange { key: step.from.clone(), end: step.end.clone() };
    let (at, terms) = (asked_of(view, revision), &sought.terms);
    let wanted = keelson_mvcc::Sought { version: terms.version(), groups: sought.groups.clone() };
    let Selected { kvs, more } =
        match view.select(&range, at, step.keys, &wanted).map_err(errors::from_read)? {
            Selection::Rows(rows) => rows,
            Selection::Scan => return Ok(None),
            Selection::Missing => {
                state.build_terms(Arc::new(Definition(terms.clone())));
                return Ok(None);
            }
        };
    let kept: Vec<Kept> = kvs.into_iter().map(kept).collect();
    let last = kept.last().map(|kept| kept.key.clone());
    // A page that is full says whether any key follows, as it does where all are read.
    let left = match &last {
        // What the newest index names is there.
        Some(_) if more && at == 0 => 1,
        // Every key was sought.
        Some(_) if !more && sought.groups.is_empty() => 0,
        Some(last) => {
            let behind = KeyRange { key: [last, &b"\0"[..]].concat().into(), end: range.end };
            view.count(&behind, at).map_err(errors::from_read)?.unsigned_abs()
        }
        None => 0,
    };
    Ok(Some(Read { kept, last, left, is_over: !more, revision }))
}
