//! The items and branches of a group while it is read.
//!
//! # Invariants
//! - The last item stays separate, because a repetition operator may follow. Literals before it are joined.
//! - A literal or class is counted each time that it becomes an item, a branch or a group's result, as Go counts it.
//!
//! Source: Go, `regexp/syntax/parse.go`.

use std::collections::VecDeque;

use crate::alternation;
use crate::error::Code;
use crate::limits::Budget;
use crate::tree::{Kind, Node};
use crate::unicode;

/// An open group.
#[derive(Default)]
pub(super) struct Group {
    branches: Vec<Node>,
    /// The items of the current branch.
    items: Vec<Node>,
}

impl Group {
    /// Appends an item to the current branch.
    pub(super) fn push(&mut self, item: Node, budget: &mut Budget) -> Result<(), Code> {
        self.join_literals()?;
        self.items.push(admit(item, budget)?);
        Ok(())
    }

    /// The operand of a repetition operator.
    pub(super) fn last_item(&mut self) -> Option<&mut Node> {
        self.items.last_mut()
    }

    /// Ends the current branch, at a `|`.
    pub(super) fn end_branch(&mut self, budget: &mut Budget) -> Result<(), Code> {
        self.join_literals()?;
        let branch = if self.items.len() > 1 {
            concatenation(std::mem::take(&mut self.items), budget)?
        } else {
            self.items.pop().unwrap_or(Node::EMPTY)
        };
        self.branches.push(admit(branch, budget)?);
        Ok(())
    }

    /// Ends the group and leaves it empty.
    pub(super) fn finish(&mut self, budget: &mut Budget) -> Result<Node, Code> {
        self.end_branch(budget)?;
        admit(alternation::build(std::mem::take(&mut self.branches), budget)?, budget)
    }

    fn join_literals(&mut self) -> Result<(), Code> {
        if let [.., before, last] = &mut self.items[..]
            && let Kind::Literal { characters, fold } = &mut before.kind
            && let Kind::Literal { characters: more, fold: other } = &mut last.kind
            && fold == other
        {
            characters.append(more);
            *before = Node::new(std::mem::replace(&mut before.kind, Kind::Empty))?;
            self.items.pop();
        }
        Ok(())
    }
}

/// Counts a node's characters. A class such as `[a]` or `[Aa]` becomes a literal.
fn admit(node: Node, budget: &mut Budget) -> Result<Node, Code> {
    match &node.kind {
        Kind::Literal { characters, .. } => budget.hold(characters.len())?,
        Kind::Class(class) => {
            budget.hold(2 * class.ranges().len())?;
            let mut members = class.ranges().iter().flat_map(|(first, last)| *first..=*last);
            match (members.next(), members.next(), members.next()) {
                (Some(only), None, _) => return Ok(Node::character(only, false)),
                (Some(one), Some(other), None) if unicode::other_cases(one).eq([other]) => {
                    return Ok(Node::character(one, true));
                }
                _ => {}
            }
        }
        _ => {}
    }
    Ok(node)
}

fn concatenation(items: Vec<Node>, budget: &mut Budget) -> Result<Node, Code> {
    let mut flat = VecDeque::with_capacity(items.len());
    for item in items {
        match item.kind {
            Kind::Concat(mut inner) => {
                budget.hoist(inner.len())?;
                flat.append(&mut inner);
            }
            _ => flat.push_back(item),
        }
    }
    Node::new(Kind::Concat(flat))
}
