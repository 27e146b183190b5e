//! Limits alias expansion, in a precheck before conversion and again for every converted node.
//!
//! # Invariants
//! - The precheck is linear in the input, however far its aliases would expand.
//! - A document that the precheck rejects would be rejected by the conversion too.
//!
//! Source: go.yaml.in/yaml/v2, decode.go, `allowedAliasRatio`.

use super::node::{Document, Kind, Node, Tag};

/// The error of a document beyond the limit.
pub(super) const EXCESSIVE: &str = "yaml: document contains excessive aliasing";

/// How much text aliases may repeat: more than an object can have. Go's library counts only nodes.
const REPEATED_MAX: u64 = 4 << 20;

/// A node's size with all aliases expanded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weight {
    nodes: u64,
    text_bytes: u64,
    /// It may contain other errors, which the conversion must report in order.
    may_fail: bool,
}

impl Weight {
    /// The weight of a node that is not complete: an alias of it stands within it.
    pub(super) const UNKNOWN: Weight = Weight { nodes: 0, text_bytes: 0, may_fail: true };

    pub(super) fn of(kind: &Kind<'_>, document: &Document<'_>) -> Weight {
        let one = Weight { nodes: 1, ..Weight::default() };
        match kind {
            Kind::Scalar { text, tag } => {
                Weight { text_bytes: text.len() as u64, may_fail: may_be_violated(*tag), ..one }
            }
            Kind::List(items) => items.iter().fold(one, |sum, &item| sum.and(document[item].weight)),
            Kind::Map(entries) => entries.iter().fold(one, |sum, &(key, value)| {
                let sum = sum.and(document[key].weight).and(document[value].weight);
                Weight { may_fail: sum.may_fail || is_unusual(&document[key]), ..sum }
            }),
            Kind::Alias { target, .. } => one.and(document[*target].weight),
        }
    }

    fn and(self, other: Weight) -> Weight {
        Weight {
            nodes: self.nodes.saturating_add(other.nodes),
            text_bytes: self.text_bytes.saturating_add(other.text_bytes),
            may_fail: self.may_fail || other.may_fail,
        }
    }
}

fn may_be_violated(tag: Tag) -> bool {
    matches!(tag, Tag::Binary | Tag::Typed(_))
}

/// Whether a key is a merge key or may be invalid.
fn is_unusual(key: &Node<'_>) -> bool {
    !matches!(&key.kind, Kind::Scalar { text, .. } if text != "<<")
}

/// The nodes built so far, and how many of them only because of aliases.
pub(super) struct AliasCounter {
    built: u64,
    aliased: u64,
    repeated_bytes: u64,
}

impl AliasCounter {
    /// The count before the root: to Go's library the document is a node.
    pub(super) fn new() -> AliasCounter {
        AliasCounter { built: 1, aliased: 0, repeated_bytes: 0 }
    }

    /// Counts a node; `text_bytes` are those of a scalar.
    pub(super) fn count(&mut self, is_aliased: bool, text_bytes: usize) {
        self.built += 1;
        if is_aliased {
            self.aliased += 1;
            self.repeated_bytes += text_bytes as u64;
        }
    }

    pub(super) fn is_excessive(&self) -> bool {
        let ratio = match self.built {
            ..=400_000 => 0.99,
            4_000_000.. => 0.10,
            built => 0.99 - 0.89 * ((built - 400_000) as f64 / 3_600_000.0),
        };
        let excessive =
            self.aliased > 100 && self.built > 1000 && self.aliased as f64 / self.built as f64 > ratio;
        excessive || self.repeated_bytes > REPEATED_MAX
    }
}

/// The precheck: whether converting a document would certainly exceed the alias limit.
pub(super) fn are_excessive(document: &Document<'_>) -> bool {
    let mut tally = AliasCounter::new();
    let mut left = Vec::from_iter(document.root());
    while let Some(id) = left.pop() {
        match &document[id].kind {
            // Within an alias the share of aliased nodes only grows, so its end shows whether it went too far.
            Kind::Alias { target, .. } if !document[*target].weight.may_fail => {
                let Weight { nodes, text_bytes, .. } = document[*target].weight;
                tally.built = tally.built.saturating_add(nodes).saturating_add(1);
                tally.aliased = tally.aliased.saturating_add(nodes);
                tally.repeated_bytes = tally.repeated_bytes.saturating_add(text_bytes);
            }
            Kind::Scalar { tag, .. } if !may_be_violated(*tag) => tally.count(false, 0),
            Kind::List(items) => {
                tally.count(false, 0);
                left.extend(items.iter().rev());
            }
            Kind::Map(entries) if !entries.iter().any(|&(key, _)| is_unusual(&document[key])) => {
                tally.count(false, 0);
                left.extend(entries.iter().rev().flat_map(|&(key, value)| [value, key]));
            }
            _ => return false,
        }
        if tally.is_excessive() {
            return true;
        }
    }
    false
}
