//! The wanted content of an nftables table, as a set of items, and its changes since the last transaction.
//!
//! # Invariants
//! - Items are counted, so that services can share chains, sets and elements.
//! - Two wanted items never have the same name, or the same set and key.
//!
//! Source: Linux `include/uapi/linux/netfilter/nf_tables.h`.

mod foreign;
mod kernel;
mod rule;
mod types;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;

pub(crate) use kernel::{CHANGE_GROUP, ListedChain, Nftables, changed_table};
pub(crate) use rule::{Field, Rule, Side, State};
use sha2::{Digest, Sha256};

use crate::ip::{Family, Protocol, octets};

/// The name of a chain or set.
pub(crate) type Name = Cow<'static, str>;

/// Hook priorities, under nft's names.
pub(crate) mod priority {
    pub(crate) const RAW: i32 = -300;
    pub(crate) const MANGLE: i32 = -150;
    pub(crate) const DSTNAT: i32 = -100;
    pub(crate) const FILTER: i32 = 0;
    pub(crate) const SRCNAT: i32 = 100;
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    counts: BTreeMap<Item, u32>,
    /// Items that appeared (true) or disappeared since the last transaction; none while the kernel's content is unknown.
    pending: Option<BTreeMap<Item, bool>>,
}

/// The difference between two contents of a table. A chain in both lists gets new rules.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) added: Vec<Item>,
    pub(crate) removed: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Set(Set),
    Chain(Chain),
    Element(Element),
}

/// A set or a map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Set {
    pub(crate) name: Name,
    pub(crate) key: &'static [Field],
    pub(crate) kind: SetKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SetKind {
    Keys,
    Verdicts,
    /// A map to an address and a port.
    Targets,
    /// Filled by packets; an element expires after this many seconds.
    Expiring(u32),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Chain {
    pub(crate) name: Name,
    pub(crate) hook: Option<Hook>,
    pub(crate) rules: Vec<Rule>,
}

/// The attachment of a base chain, whose policy is always accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hook {
    pub(crate) is_nat: bool,
    pub(crate) point: Point,
    pub(crate) priority: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Point {
    Prerouting,
    Input,
    Forward,
    Output,
    Postrouting,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Element {
    pub(crate) set: Name,
    pub(crate) key: Tuple,
    pub(crate) data: Data,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Data {
    None,
    Value(Tuple),
    Verdict(Verdict),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(Name),
    Goto(Name),
}

/// Concatenated values, each padded to a 32-bit register.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tuple(Vec<u8>);

impl Table {
    pub(crate) fn add(&mut self, items: impl IntoIterator<Item = Item>) {
        for item in items {
            if let Some(count) = self.counts.get_mut(&item) {
                *count += 1;
            } else {
                self.note(&item, true);
                self.counts.insert(item, 1);
            }
        }
    }

    /// Takes back items that were added.
    pub(crate) fn remove(&mut self, items: impl IntoIterator<Item = Item>) {
        for item in items {
            let count = self.counts.get_mut(&item).expect("it was added");
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&item);
                self.note(&item, false);
            }
        }
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = &Item> {
        self.counts.keys()
    }

    /// Whether the kernel's content is unknown, or known to differ.
    pub(crate) fn has_changes(&self) -> bool {
        self.pending.as_ref().is_none_or(|pending| !pending.is_empty())
    }

    /// Makes the next synchronisation read the kernel's content.
    pub(crate) fn distrust(&mut self) {
        self.pending = None;
    }

    /// The changes since the last call; none if the kernel's content is unknown.
    pub(crate) fn take_changes(&mut self) -> Option<Changes> {
        let mut changes = Changes::default();
        for (item, is_added) in self.pending.replace(BTreeMap::new())? {
            if is_added { &mut changes.added } else { &mut changes.removed }.push(item);
        }
        Some(changes)
    }

    fn note(&mut self, item: &Item, is_added: bool) {
        if let Some(pending) = &mut self.pending
            && pending.remove(item).is_none()
        {
            pending.insert(item.clone(), is_added);
        }
    }
}

impl FromIterator<Item> for Table {
    fn from_iter<I: IntoIterator<Item = Item>>(items: I) -> Table {
        let mut table = Table::default();
        table.add(items);
        table
    }
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }
}

impl Item {
    pub(crate) fn set(name: impl Into<Name>, key: &'static [Field], kind: SetKind) -> Item {
        Item::Set(Set { name: name.into(), key, kind })
    }

    pub(crate) fn chain(name: impl Into<Name>, rules: Vec<Rule>) -> Item {
        Item::Chain(Chain { name: name.into(), hook: None, rules })
    }

    /// A base chain of type filter.
    pub(crate) fn filter(name: &'static str, point: Point, priority: i32, rules: Vec<Rule>) -> Item {
        Item::Chain(Chain { name: name.into(), hook: Some(Hook { is_nat: false, point, priority }), rules })
    }

    /// A base chain of type nat.
    pub(crate) fn nat(name: &'static str, point: Point, priority: i32, rules: Vec<Rule>) -> Item {
        Item::Chain(Chain { name: name.into(), hook: Some(Hook { is_nat: true, point, priority }), rules })
    }

    pub(crate) fn element(set: impl Into<Name>, key: Tuple, data: Data) -> Item {
        Item::Element(Element { set: set.into(), key, data })
    }
}

impl Tuple {
    pub(crate) fn address(self, address: IpAddr) -> Tuple {
        self.with(&octets(address))
    }

    pub(crate) fn protocol(self, protocol: Protocol) -> Tuple {
        self.with(&[protocol as u8, 0, 0, 0])
    }

    pub(crate) fn port(self, port: u16) -> Tuple {
        self.with(&[port.to_be_bytes(), [0, 0]].concat())
    }

    /// A value of [`Field::Random`].
    pub(crate) fn index(self, index: u32) -> Tuple {
        self.with(&index.to_ne_bytes())
    }

    fn with(mut self, bytes: &[u8]) -> Tuple {
        self.0.reserve_exact(bytes.len());
        self.0.extend_from_slice(bytes);
        self
    }
}

/// A name for some content. Users choose parts of the content, so the hash is one without practical collisions.
pub(crate) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.finalize()[..12].iter().flat_map(|byte| [byte >> 4, byte & 15]).map(hex_digit).collect()
}

fn hex_digit(value: u8) -> char {
    char::from_digit(value.into(), 16).expect("four bits")
}

/// A family's table under a name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableId<'a> {
    pub(crate) family: Family,
    pub(crate) name: &'a str,
}
