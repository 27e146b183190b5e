//! Sets of fields, as trees.
//!
//! # Invariants
//! - The nodes of a level are sorted and unique.
//! - A node is a member or has children.
//!
//! Cost: an object can have thousands of managers, so intersecting a small set with a large one walks only the small one,
//! and many sets are united in one step.
//!
//! Source: sigs.k8s.io/structured-merge-diff `fieldpath/set.go`.

use super::path_element::PathElement;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Set {
    nodes: Vec<Node>,
}

/// A path element and its children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) element: PathElement,
    /// Whether the element itself belongs to the set, not only something below it.
    pub(super) member: bool,
    pub(super) children: Set,
}

impl Node {
    /// A node; none if it would be empty.
    fn new(element: &PathElement, member: bool, below: Set) -> Option<Node> {
        (member || !below.is_empty()).then(|| Node { element: element.clone(), member, children: below })
    }
}

impl Set {
    /// The set of some paths.
    pub fn from_paths(paths: &[&[&'static str]]) -> Set {
        let mut set = Set::default();
        for path in paths {
            set.insert(path.iter().copied().map(PathElement::field));
        }
        set
    }

    /// A set of nodes in any order; equal ones become one.
    pub(super) fn from_nodes(mut nodes: Vec<Node>) -> Set {
        nodes.retain(|node| node.member || !node.children.is_empty());
        nodes.sort_by(|one, other| one.element.cmp(&other.element));
        if nodes.is_sorted_by(|one, next| one.element < next.element) {
            return Set { nodes };
        }
        Set::joined(nodes.iter().collect())
    }

    /// The union of many sets.
    pub(super) fn union_all<'a>(sets: impl IntoIterator<Item = &'a Set>) -> Set {
        Set::joined(sets.into_iter().flat_map(|set| &set.nodes).collect())
    }

    fn joined(mut nodes: Vec<&Node>) -> Set {
        nodes.sort_by(|one, other| one.element.cmp(&other.element));
        let join = |same: &[&Node]| match same {
            [only] => (*only).clone(),
            _ => Node {
                element: same[0].element.clone(),
                member: same.iter().any(|node| node.member),
                children: Set::union_all(same.iter().map(|node| &node.children)),
            },
        };
        Set { nodes: nodes.chunk_by(|one, next| one.element == next.element).map(join).collect() }
    }

    /// Adds the field at a path, without those above it.
    pub fn insert(&mut self, path: impl IntoIterator<Item = PathElement>) {
        let mut path = path.into_iter().peekable();
        let mut set = self;
        while let Some(element) = path.next() {
            let at = match set.nodes.binary_search_by(|node| node.element.cmp(&element)) {
                Ok(at) => at,
                Err(at) => {
                    set.nodes.insert(at, Node { element, member: false, children: Set::default() });
                    at
                }
            };
            let node = &mut set.nodes[at];
            node.member |= path.peek().is_none();
            set = &mut node.children;
        }
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(super) fn find(&self, element: &PathElement) -> Option<&Node> {
        let at = self.nodes.binary_search_by(|node| node.element.cmp(element)).ok()?;
        Some(&self.nodes[at])
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Whether the field at a path belongs to it.
    pub fn has(&self, path: &[PathElement]) -> bool {
        let Some((last, parents)) = path.split_last() else { return false };
        let parent = parents.iter().try_fold(self, |set, element| Some(&set.find(element)?.children));
        parent.and_then(|set| set.find(last)).is_some_and(|node| node.member)
    }

    /// The fields in either set.
    #[must_use]
    pub fn union(&self, other: &Set) -> Set {
        Set::union_all([self, other])
    }

    /// The fields in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Set) -> Set {
        self.against(other, |one, other| {
            let other = other?;
            Node::new(&one.element, one.member && other.member, one.children.intersection(&other.children))
        })
    }

    /// This set without the other's members; their children stay.
    #[must_use]
    pub fn difference(&self, other: &Set) -> Set {
        self.against(other, |one, other| match other {
            None => Some(one.clone()),
            Some(other) => {
                Node::new(&one.element, one.member && !other.member, one.children.difference(&other.children))
            }
        })
    }

    /// This set without the other's members and their children.
    #[must_use]
    pub fn recursive_difference(&self, other: &Set) -> Set {
        self.against(other, |one, other| match other {
            None => Some(one.clone()),
            Some(other) if other.member => None,
            Some(other) => {
                Node::new(&one.element, one.member, one.children.recursive_difference(&other.children))
            }
        })
    }

    /// Maps or drops each node, given its counterpart in the other set.
    fn against(&self, other: &Set, left: impl Fn(&Node, Option<&Node>) -> Option<Node>) -> Set {
        Set { nodes: self.nodes.iter().filter_map(|node| left(node, other.find(&node.element))).collect() }
    }

    /// All fields of the set: those of a level before those below it.
    pub(super) fn paths(&self) -> Vec<Vec<PathElement>> {
        fn collect(set: &Set, path: &mut Vec<PathElement>, out: &mut Vec<Vec<PathElement>>) {
            let at = |path: &[PathElement], node: &Node| [path, std::slice::from_ref(&node.element)].concat();
            out.extend(set.nodes.iter().filter(|node| node.member).map(|node| at(path, node)));
            for node in set.nodes.iter().filter(|node| !node.children.is_empty()) {
                path.push(node.element.clone());
                collect(&node.children, path, out);
                path.pop();
            }
        }
        let mut out = Vec::new();
        collect(self, &mut Vec::new(), &mut out);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_know_parents_from_children() {
        let one = Set::from_paths(&[&["a"], &["a", "b"], &["a", "b", "c"], &["d"]]);
        let other = Set::from_paths(&[&["a", "b"], &["d", "e"]]);
        assert_eq!(one.difference(&other), Set::from_paths(&[&["a"], &["a", "b", "c"], &["d"]]));
        assert_eq!(one.recursive_difference(&other), Set::from_paths(&[&["a"], &["d"]]));
        assert_eq!(one.intersection(&other), Set::from_paths(&[&["a", "b"]]));
        assert_eq!(
            one.union(&other),
            Set::from_paths(&[&["a"], &["a", "b"], &["a", "b", "c"], &["d"], &["d", "e"]])
        );
    }
}
