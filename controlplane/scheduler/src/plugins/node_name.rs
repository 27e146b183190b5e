//! NodeName: the node that the pod itself names.
//!
//! A pending pod names none. Those that do are explained (`Core::explain`), never scheduled.

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) didn't match the requested node name";

/// Whether a pod may run on a node.
pub(crate) fn fits(wanted: Option<&str>, name: &str) -> bool {
    wanted.is_none_or(|wanted| wanted == name)
}

#[cfg(test)]
mod tests {
    use super::fits;

    #[test]
    fn a_named_node_is_the_only_one() {
        assert_eq!([fits(None, "a"), fits(Some("a"), "a"), fits(Some("b"), "a")], [true, true, false]);
    }
}
