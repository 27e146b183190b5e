//! JSON merge patch: null deletes, objects merge, everything else is replaced.
//!
//! Source: gopkg.in/evanphx/json-patch.v4, merge.go.

use bytes::Bytes;

use super::node::Node;

/// The document after the patch. Both are objects whose syntax was checked.
pub fn merge(document: &Bytes, patch: &Bytes) -> Vec<u8> {
    let mut document = Node::new(document.clone());
    apply(&mut document, Node::new(patch.clone()));
    let mut out = Vec::with_capacity(1024);
    document.write(&mut out);
    out
}

fn apply(original: &mut Node, mut patch: Node) {
    patch.expand();
    match (original.expand(), patch) {
        (Node::Object(fields), Node::Object(changes)) => {
            for (name, change) in changes {
                if let Node::Null = change {
                    fields.remove(&name);
                    continue;
                }
                match fields.get_mut(&name) {
                    Some(original) if !matches!(original, Node::Null) => apply(original, change),
                    _ => drop(fields.insert(name, without_nulls(change))),
                }
            }
        }
        (Node::Object(_), patch) => *original = patch,
        (_, patch) => *original = without_nulls(patch),
    }
}

/// Removes null fields from an added value; null list items stay.
fn without_nulls(mut node: Node) -> Node {
    node.expand();
    match node {
        Node::Object(fields) => {
            let kept = fields.into_iter().filter(|(_, value)| !matches!(value, Node::Null));
            Node::Object(kept.map(|(name, value)| (name, without_nulls(value))).collect())
        }
        Node::List(items) => Node::List(items.into_iter().map(without_nulls).collect()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(document: &str, patch: &str) -> String {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        String::from_utf8(merge(&bytes(document), &bytes(patch))).unwrap()
    }

    #[test]
    fn nulls_remove_and_never_arrive() {
        assert_eq!(
            merged(r#"{"a":1,"b":{"c":1,"d":2}}"#, r#"{"a":null,"b":{"c":null}}"#),
            r#"{"b":{"d":2}}"#
        );
        assert_eq!(merged("{}", r#"{"a":{"b":null,"c":[null,{"d":null}]}}"#), r#"{"a":{"c":[null,{}]}}"#);
        assert_eq!(merged(r#"{"a":{"b":1}}"#, r#"{"a":[{"c":null}]}"#), r#"{"a":[{"c":null}]}"#);
    }

    #[test]
    fn what_is_not_touched_keeps_its_order() {
        assert_eq!(
            merged(r#"{"b":{"z":1,"a":2},"a":3}"#, r#"{"c":4}"#),
            r#"{"a":3,"b":{"z":1,"a":2},"c":4}"#
        );
    }
}
