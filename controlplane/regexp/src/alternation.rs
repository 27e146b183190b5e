//! Builds alternations: neighbouring branches share their common beginning, and single characters merge into a class.
//!
//! `get|grant|put|x|y` becomes `g(?:et|rant)|put|[xy]`. A search then follows one branch of a long list of words, not all.
//!
//! # Invariants
//! - The order of preference among matches does not change.
//! - The result has the shape of Go's, because the limits of height and size apply to it.
//! - It does not recurse.
//!
//! Source: Go, `regexp/syntax/parse.go`, `factor`.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::class::Class;
use crate::error::Code;
use crate::limits::{Budget, HEIGHT_MAX};
use crate::tree::{Kind, Node};
use crate::unicode;

/// The alternation of one or more branches.
///
/// # Errors
/// It exceeds a limit.
pub(crate) fn build(branches: Vec<Node>, budget: &mut Budget) -> Result<Node, Code> {
    let mut level = Level::new(merge_characters(branches), budget)?;
    // The levels that wait for an alternation of tails, each with the beginning that those share.
    let mut waiting: Vec<(Level, Node)> = Vec::new();
    loop {
        if let Some((shared, tails)) = level.next_run() {
            // Each level adds to the height.
            if waiting.len() >= usize::from(HEIGHT_MAX) {
                return Err(Code::NestingDepth);
            }
            waiting.push((std::mem::replace(&mut level, Level::new(tails, budget)?), shared));
            continue;
        }
        let tails = level.finish()?;
        let Some((outer, shared)) = waiting.pop() else { return Ok(tails) };
        level = outer;
        level.done.push(Node::new(Kind::Concat([shared, tails].into()))?);
    }
}

/// A beginning that neighbouring branches share, and the rest of each.
type Run = (Node, Vec<Node>);

/// One alternation, whose branches are searched for runs twice: of literals, then of classes.
struct Level {
    unread: VecDeque<Node>,
    done: Vec<Node>,
    literals_done: bool,
}

impl Level {
    fn new(branches: Vec<Node>, budget: &mut Budget) -> Result<Level, Code> {
        let branches = if branches.len() > 1 { flatten(branches, budget)? } else { branches };
        Ok(Level { unread: branches.into(), done: Vec::new(), literals_done: false })
    }

    fn next_run(&mut self) -> Option<Run> {
        loop {
            if self.unread.is_empty() {
                if std::mem::replace(&mut self.literals_done, true) {
                    return None;
                }
                self.unread = std::mem::take(&mut self.done).into();
            }
            let split = if self.literals_done { split_class } else { split_literal };
            match split(&mut self.unread) {
                Some(run) => return Some(run),
                None => self.done.extend(self.unread.pop_front()),
            }
        }
    }

    fn finish(self) -> Result<Node, Code> {
        let mut branches = merge_characters(self.done);
        branches.dedup_by(|next, kept| next.kind == Kind::Empty && kept.kind == Kind::Empty);
        if branches.len() == 1 { Ok(branches.remove(0)) } else { Node::new(Kind::Alternate(branches)) }
    }
}

/// Replaces each branch that is an alternation with its branches.
fn flatten(branches: Vec<Node>, budget: &mut Budget) -> Result<Vec<Node>, Code> {
    let mut flat = Vec::with_capacity(branches.len());
    for branch in branches {
        match branch.kind {
            Kind::Alternate(inner) => {
                budget.hoist(inner.len())?;
                flat.extend(inner);
            }
            _ => flat.push(branch),
        }
    }
    Ok(flat)
}

/// If the first branches begin with the same characters, takes them as a run.
fn split_literal(branches: &mut VecDeque<Node>) -> Option<Run> {
    let Kind::Literal { characters: first, fold } = &branches[0].head().kind else { return None };
    let common = |branch: &Node, most: usize| match &branch.head().kind {
        Kind::Literal { characters, fold: other } if other == fold => {
            first.iter().zip(characters).take(most).take_while(|(one, other)| one == other).count()
        }
        _ => 0,
    };
    let count = 1 + branches.iter().skip(1).take_while(|branch| common(branch, 1) == 1).count();
    if count == 1 {
        return None;
    }
    let shortest = branches.range(..count).map(|branch| branch.head().measures.length_min).min()?;
    let length = branches.range(1..count).fold(shortest as usize, |length, branch| common(branch, length));
    let shared = Kind::Literal { characters: first.range(..length).copied().collect(), fold: *fold };
    let shared = Node::new(shared).expect("no larger than the first branch");
    let mut tails: Vec<Node> = branches.drain(..count).collect();
    tails.iter_mut().for_each(|tail| tail.skip_characters(length as u32));
    Some((shared, tails))
}

/// As [`split_literal`], for a class or a fixed number of its members. Sharing a head of variable length would change preferences.
fn split_class(branches: &mut VecDeque<Node>) -> Option<Run> {
    let first = branches[0].head();
    let is_fixed = match &first.kind {
        Kind::Repeat(inner, repeat) => repeat.max == Some(repeat.min) && inner.is_one_character(),
        _ => first.is_one_character(),
    };
    let count = 1 + branches.iter().skip(1).take_while(|branch| is_fixed && branch.head() == first).count();
    if count == 1 {
        return None;
    }
    let mut tails: Vec<Node> = branches.drain(..count).collect();
    let mut shared = Node::EMPTY;
    tails.iter_mut().for_each(|tail| shared = tail.take_head());
    Some((shared, tails))
}

/// Replaces each run of single characters and classes with their union.
fn merge_characters(branches: Vec<Node>) -> Vec<Node> {
    let mut merged = Vec::with_capacity(branches.len());
    let mut rest = branches.into_iter().peekable();
    while let Some(first) = rest.next() {
        let mut ranges = Vec::new();
        while let Some(next) = rest.next_if(|next| first.is_one_character() && next.is_one_character()) {
            if next != first {
                add_members(&mut ranges, &next);
            }
        }
        if ranges.is_empty() {
            merged.push(first);
        } else {
            add_members(&mut ranges, &first);
            merged.push(Node::class(Arc::new(Class::new(ranges))));
        }
    }
    merged
}

fn add_members(ranges: &mut Vec<(u32, u32)>, one_character: &Node) {
    match &one_character.kind {
        Kind::Class(class) => ranges.extend(class.ranges()),
        Kind::Literal { characters, fold } => {
            ranges.push((characters[0], characters[0]));
            if *fold {
                ranges.extend(unicode::other_cases(characters[0]).map(|other| (other, other)));
            }
        }
        _ => unreachable!("a class or a literal"),
    }
}
