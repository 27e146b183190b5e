//! A list's items, indexed by path element.
//!
//! # Invariants
//! - Items without a valid key are left out; such lists do not pass validation.

use keelson_schema::{Schema, Value};

use super::atom::List;
use super::path_element::PathElement;

/// Each element once, sorted, with the values that have it.
pub(super) struct Index<'a>(Vec<(PathElement, Vec<&'a Value>)>);

impl<'a> Index<'a> {
    pub(super) fn new(schema: Schema, list: List, items: &'a [Value]) -> Index<'a> {
        let known = |item: &'a Value| Some((list.element(schema, item).ok()?, vec![item]));
        let mut found: Vec<_> = items.iter().filter_map(known).collect();
        found.sort_by(|one, other| one.0.cmp(&other.0));
        found.dedup_by(|next, one| {
            let same = next.0 == one.0;
            if same {
                one.1.append(&mut next.1);
            }
            same
        });
        Index(found)
    }

    /// The values of an element; none if there is no such element.
    pub(super) fn get(&self, element: &PathElement) -> &[&'a Value] {
        match self.0.binary_search_by(|(known, _)| known.cmp(element)) {
            Ok(at) => &self.0[at].1,
            Err(_) => &[],
        }
    }

    /// Whether there is such an element.
    pub(super) fn has(&self, element: &PathElement) -> bool {
        !self.get(element).is_empty()
    }

    /// How many elements there are.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// An element's sorted position; that of the next one if it is absent.
    pub(super) fn position(&self, element: &PathElement) -> usize {
        self.0.partition_point(|(known, _)| known < element)
    }

    /// All elements with their values.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&PathElement, &[&'a Value])> {
        self.0.iter().map(|(element, values)| (element, values.as_slice()))
    }
}
