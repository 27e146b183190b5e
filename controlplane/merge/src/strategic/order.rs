//! The order of a merged list: elements of the patch as it orders them, others where they stood among them.
//!
//! Source: k8s.io/apimachinery `util/strategicpatch/patch.go` (`normalizeElementOrder`, `mergeSortedSlice`).

use hashbrown::HashMap;
use keelson_schema::Value;

use super::scalar::Scalar;

/// Each element's index in a list; the first of duplicates.
pub(super) struct Positions(HashMap<Scalar, usize>);

impl Positions {
    pub(super) fn new(list: &[Value], key: &str) -> Positions {
        let mut places = HashMap::with_capacity(list.len());
        for (at, element) in list.iter().enumerate() {
            if let Some(found) = Scalar::of_element(element, key) {
                places.entry(found).or_insert(at);
            }
        }
        Positions(places)
    }

    pub(super) fn find(&self, element: &Value, key: &str) -> Option<usize> {
        self.0.get(&Scalar::of_element(element, key)?).copied()
    }
}

/// Orders a merged list. `wanted` is the patch's order, `original` that of the old list.
pub(super) fn normalize_element_order(
    merged: Vec<Value>,
    wanted: &Positions,
    original: &Positions,
    key: &str,
) -> Vec<Value> {
    let (mut patched, mut others): (Vec<_>, Vec<_>) =
        merged.into_iter().partition(|element| wanted.find(element, key).is_some());
    patched.sort_by_key(|element| wanted.find(element, key));
    others.sort_by_key(|element| original.find(element, key));
    let mut out = Vec::with_capacity(patched.len() + others.len());
    let mut patched = patched.into_iter().peekable();
    for other in others {
        let place = original.find(&other, key);
        // The old order decides only between two that it has.
        let first = |next: &Value| !matches!((place, original.find(next, key)), (Some(one), Some(next)) if one < next);
        while let Some(next) = patched.next_if(|next| first(next)) {
            out.push(next);
        }
        out.push(other);
    }
    out.extend(patched);
    out
}
