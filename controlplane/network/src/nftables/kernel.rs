//! Reads nftables objects from the kernel, and writes the difference to a wanted table.
//!
//! # Invariants
//! - Packets see all of a change or none of it.
//! - Nothing is written to a table that is as wanted, so sets that packets fill survive a restart.
//! - Unused chains and sets are deleted by a second transaction: before Linux 6.2 a chain cannot go with the element that names it.
//!
//! Source: Linux `include/uapi/linux/netfilter/nf_tables.h`, whose attribute numbers stand here without their names.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use ipnet::IpNet;

use super::rule::{COMMENT_PREFIX, put_verdict};
use super::{
    Chain, Changes, Data, Element, Field, Hook, Item, Point, Rule, Set, SetKind, Table, TableId, Tuple,
    Verdict, foreign, types,
};
use crate::error::unless_gone;
use crate::ip::Family;
use crate::netlink::{APPEND, Attributes, CREATE, DUMP, Reply, Socket, Writer};

/// The multicast group of nftables changes.
pub(crate) const CHANGE_GROUP: u32 = 1 << 6;

const SUBSYSTEM: u8 = 10;
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;
const NEW_TABLE: u16 = 0xa00;
const GET_TABLE: u16 = 0xa01;
const DELETE_TABLE: u16 = 0xa02;
const NEW_CHAIN: u16 = 0xa03;
const GET_CHAIN: u16 = 0xa04;
const DELETE_CHAIN: u16 = 0xa05;
const NEW_RULE: u16 = 0xa06;
const GET_RULE: u16 = 0xa07;
const DELETE_RULE: u16 = 0xa08;
const NEW_SET: u16 = 0xa09;
const GET_SET: u16 = 0xa0a;
const DELETE_SET: u16 = 0xa0b;
const NEW_ELEMENTS: u16 = 0xa0c;
const GET_ELEMENTS: u16 = 0xa0d;
const DELETE_ELEMENTS: u16 = 0xa0e;
const NEW_GENERATION: u16 = 0xa0f;

const SET_MAP: u32 = 0x8;
const SET_TIMEOUT: u32 = 0x10;
const SET_DYNAMIC: u32 = 0x20;
const VERDICT_TYPE: u32 = 0xffff_ff00;
const TARGET: &[Field] = &[Field::Address(super::Side::Destination), Field::Port];
/// An element takes less than 128 bytes, and a list of them must stay below 64 KiB.
const ELEMENTS_PER_MESSAGE: usize = 400;

/// A connection to nftables.
pub(crate) struct Nftables(Socket);

/// A chain of any table.
pub(crate) struct ListedChain {
    /// `NFPROTO_*`
    pub(crate) family: u8,
    pub(crate) table: String,
    pub(crate) name: String,
    pub(crate) hook: Option<Hook>,
    /// Whether its policy is drop.
    pub(crate) drops: bool,
}

struct ListedRule {
    chain: String,
    handle: Vec<u8>,
    comment: String,
}

impl Nftables {
    /// Connects to the calling thread's network namespace.
    pub(crate) fn open() -> io::Result<Nftables> {
        Socket::netfilter(0).map(Nftables)
    }

    /// The socket, which also serves conntrack.
    pub(crate) fn socket(&self) -> &Socket {
        &self.0
    }

    /// Makes the kernel's table equal to `table`, or deletes it if that is empty; true if anything was written.
    pub(crate) fn sync(&self, id: TableId<'_>, table: &mut Table) -> io::Result<bool> {
        if let Some(changes) = table.take_changes() {
            if changes.is_empty() {
                return Ok(false);
            }
            if table.items().next().is_some() && self.apply(id, &changes).is_ok() {
                return Ok(true);
            }
        }
        self.repair(id, table).inspect_err(|_| table.distrust())
    }

    /// Deletes a table, if it exists; true if it did.
    pub(crate) fn delete_table(&self, id: TableId<'_>) -> io::Result<bool> {
        if self.table_flags(id)?.is_none() {
            return Ok(false);
        }
        let mut batch = Batch::new(id);
        batch.message(DELETE_TABLE, 0, |message| message);
        unless_gone(batch.commit(&self.0)).map(|()| true)
    }

    /// The chains of all tables.
    pub(crate) fn chains(&self) -> io::Result<Vec<ListedChain>> {
        self.0.dump(&Writer::request(GET_CHAIN, DUMP, &[0; 4], |_| ()), read_chain)
    }

    /// Whether a chain, or one that it leads to, has a rule that accepts all packets from `sources` on links with a prefix.
    pub(crate) fn accepts(&self, chain: &ListedChain, sources: IpNet, link_prefix: &str) -> io::Result<bool> {
        let request = Writer::request(GET_RULE, DUMP, &[chain.family, 0, 0, 0], |message| {
            message.text(1, &chain.table);
        });
        let rules = self.0.dump(&request, |payload| {
            let rule = Attributes::after(4, payload);
            let expressions = rule.nested(4)?;
            let accepts = foreign::accepts_all(expressions, sources, link_prefix) == Some(true);
            Some((rule.text(2)?.to_owned(), accepts, foreign::target(expressions).map(str::to_owned)))
        })?;
        let mut unvisited: BTreeMap<String, Vec<_>> = BTreeMap::new();
        rules
            .into_iter()
            .for_each(|(chain, accepts, target)| unvisited.entry(chain).or_default().push((accepts, target)));
        let mut reached = vec![chain.name.clone()];
        while let Some(name) = reached.pop() {
            for (accepts, target) in unvisited.remove(&name).into_iter().flatten() {
                if accepts {
                    return Ok(true);
                }
                reached.extend(target);
            }
        }
        Ok(false)
    }

    /// Makes `wanted` the only rules of ours in a foreign chain. They stand last, so that the owner's rules still decide first.
    pub(crate) fn sync_guest_rules(&self, id: TableId<'_>, chain: &str, wanted: &[Rule]) -> io::Result<()> {
        let mut ours = self.rules(id)?;
        ours.retain(|rule| rule.chain == chain && rule.comment.starts_with(COMMENT_PREFIX));
        if ours.iter().map(|rule| rule.comment.clone()).eq(wanted.iter().map(Rule::comment)) {
            return Ok(());
        }
        let mut batch = Batch::new(id);
        for rule in &ours {
            batch.message(DELETE_RULE, 0, |message| message.text(2, chain).put(3, &rule.handle));
        }
        wanted.iter().for_each(|rule| batch.add_rule(chain, rule));
        batch.commit(&self.0)
    }

    /// The number of transactions in this network namespace.
    #[cfg(test)]
    pub(crate) fn generation(&self) -> u32 {
        let request = Writer::request(NEW_GENERATION + 1, 0, &[0; 4], |_| ());
        self.0.dump(&request, |payload| Attributes::after(4, payload).big(1)).unwrap()[0]
    }

    fn apply(&self, id: TableId<'_>, changes: &Changes) -> io::Result<()> {
        let mut batch = Batch::new(id);
        batch.change(changes.added.iter(), &changes.removed);
        batch.commit(&self.0)?;

        let kept: BTreeSet<_> = chains(changes.added.iter()).map(|chain| &chain.name).collect();
        let mut batch = Batch::new(id);
        for chain in chains(changes.removed.iter()).filter(|chain| !kept.contains(&chain.name)) {
            batch.message(DELETE_CHAIN, 0, |message| message.text(3, &chain.name));
        }
        for set in sets(changes.removed.iter()) {
            batch.message(DELETE_SET, 0, |message| message.text(2, &set.name));
        }
        batch.commit(&self.0)
    }

    fn repair(&self, id: TableId<'_>, table: &Table) -> io::Result<bool> {
        if table.items().next().is_none() {
            return self.delete_table(id);
        }
        match self.compare(id, table)? {
            Some(changes) if changes.is_empty() => return Ok(false),
            Some(changes) if self.apply(id, &changes).is_ok() => return Ok(true),
            _ => {}
        }
        let mut batch = Batch::new(id);
        // Deleting fails unless the table exists.
        batch.message(NEW_TABLE, CREATE, |message| message);
        batch.message(DELETE_TABLE, 0, |message| message);
        batch.message(NEW_TABLE, CREATE, |message| message);
        batch.change(table.items(), &[]);
        batch.commit(&self.0).map(|()| true)
    }

    /// The changes that the kernel's table needs; none if it is missing or must be replaced.
    fn compare(&self, id: TableId<'_>, table: &Table) -> io::Result<Option<Changes>> {
        if self.table_flags(id)? != Some(0) {
            return Ok(None);
        }
        let mut found_chains = BTreeMap::new();
        for chain in self.chains()? {
            if chain.family == id.family.number() && chain.table == id.name {
                found_chains.insert(chain.name, (chain.hook, chain.drops, Vec::new()));
            }
        }
        for rule in self.rules(id)? {
            found_chains.entry(rule.chain).or_default().2.push(rule.comment);
        }
        let found_sets = self.0.dump(&request(id, GET_SET, DUMP, |message| message), |payload| {
            let set = Attributes::after(4, payload);
            Some((set.text(2)?.to_owned(), [3, 5, 7].map(|kind| set.big(kind).unwrap_or(0))))
        })?;
        let mut found_sets = BTreeMap::from_iter(found_sets);

        let (mut changes, mut found_elements) = (Changes::default(), BTreeSet::new());
        // Sets come first in the order of items.
        for item in table.items() {
            let is_there = match item {
                Item::Set(set) => match found_sets.remove(&*set.name) {
                    Some(shape) if shape != shape_of(set, id.family) => return Ok(None),
                    Some(_) if matches!(set.kind, SetKind::Expiring(_)) => true,
                    Some(_) => {
                        found_elements.extend(self.elements(id, set)?.into_iter().flatten());
                        true
                    }
                    None => false,
                },
                Item::Chain(chain) => match found_chains.remove(&*chain.name) {
                    Some((hook, drops, _)) if drops || hook != chain.hook => return Ok(None),
                    Some((.., comments))
                        if chain.rules.iter().map(Rule::comment).eq(comments.iter().cloned()) =>
                    {
                        true
                    }
                    Some(_) => {
                        changes.removed.push(item.clone());
                        false
                    }
                    None => false,
                },
                Item::Element(element) => found_elements.remove(element),
            };
            if !is_there {
                changes.added.push(item.clone());
            }
        }
        changes.removed.extend(found_sets.into_keys().map(|name| Item::set(name, &[], SetKind::Keys)));
        changes.removed.extend(found_chains.into_keys().map(|name| Item::chain(name, Vec::new())));
        changes.removed.extend(found_elements.into_iter().map(Item::Element));
        Ok(Some(changes))
    }

    /// None if there is no such table.
    fn table_flags(&self, id: TableId<'_>) -> io::Result<Option<u32>> {
        let request = request(id, GET_TABLE, 0, |message| message);
        match self.0.dump(&request, |payload| Attributes::after(4, payload).big(2)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => Ok(found?.pop()),
        }
    }

    fn rules(&self, id: TableId<'_>) -> io::Result<Vec<ListedRule>> {
        self.0.dump(&request(id, GET_RULE, DUMP, |message| message), |payload| {
            let rule = Attributes::after(4, payload);
            // The user data are a list of type, length and value; type 0 is the comment.
            let comment = match rule.get(7) {
                Some([0, _, rest @ ..]) => rest.split(|byte| *byte == 0).next()?,
                _ => &[],
            };
            let comment = String::from_utf8_lossy(comment).into_owned();
            Some(ListedRule { chain: rule.text(2)?.to_owned(), handle: rule.get(3)?.to_vec(), comment })
        })
    }

    fn elements(&self, id: TableId<'_>, set: &Set) -> io::Result<Vec<Vec<Element>>> {
        self.0.dump(&request(id, GET_ELEMENTS, DUMP, |message| message.text(2, &set.name)), |payload| {
            let list = Attributes::after(4, payload).nested(3)?;
            Some(list.iter().filter_map(|(_, element)| read_element(set, Attributes(element))).collect())
        })
    }
}

/// The name of the table that a notification is about.
pub(crate) fn changed_table<'a>(notification: &Reply<'a>) -> Option<&'a str> {
    // The table is the first attribute of every kind of object.
    Attributes::after(4, notification.payload).text(1).filter(|_| notification.kind != NEW_GENERATION)
}

/// A transaction on one table.
struct Batch<'a> {
    id: TableId<'a>,
    messages: Writer,
    is_empty: bool,
}

impl<'a> Batch<'a> {
    const HEADER: [u8; 4] = [0, 0, 0, SUBSYSTEM];

    fn new(id: TableId<'a>) -> Batch<'a> {
        Batch { id, messages: Writer::request(BATCH_BEGIN, 0, &Batch::HEADER, |_| ()), is_empty: true }
    }

    fn commit(mut self, socket: &Socket) -> io::Result<()> {
        self.messages.message(BATCH_END, 0, &Batch::HEADER, |_| ());
        if self.is_empty { Ok(()) } else { socket.execute(&self.messages) }
    }

    fn message(&mut self, kind: u16, flags: u16, fill: impl FnOnce(&mut Writer) -> &mut Writer) {
        self.messages.raw(request(self.id, kind, flags, fill).bytes());
        self.is_empty = false;
    }

    /// Everything but the deletion of chains and sets, with each object before those that name it.
    fn change<'i>(&mut self, added: impl Iterator<Item = &'i Item>, removed: &[Item]) {
        let added: Vec<&Item> = added.collect();
        let added = || added.iter().copied();
        let mut existing = BTreeSet::new();
        for chain in chains(removed.iter()) {
            self.message(DELETE_RULE, 0, |message| message.text(2, &chain.name));
            existing.insert(&*chain.name);
        }
        self.put_elements(DELETE_ELEMENTS, removed.iter());
        (1..).zip(sets(added())).for_each(|(number, set)| self.add_set(number, set));
        chains(added())
            .filter(|chain| !existing.contains(&*chain.name))
            .for_each(|chain| self.add_chain(chain));
        for chain in chains(added()) {
            chain.rules.iter().for_each(|rule| self.add_rule(&chain.name, rule));
        }
        self.put_elements(NEW_ELEMENTS, added());
    }

    fn add_set(&mut self, number: u32, set: &Set) {
        let family = self.id.family;
        let [flags, key_bytes, data_bytes] = shape_of(set, family);
        self.message(NEW_SET, CREATE, |message| {
            message.text(2, &set.name).big(3, flags).big(10, number);
            message.big(4, types::number(set.key, family)).big(5, key_bytes);
            if let Some(declaration) = types::declaration(set.key, TARGET, family) {
                message.put(13, &declaration);
            }
            match set.kind {
                SetKind::Keys => message,
                SetKind::Verdicts => message.big(6, VERDICT_TYPE),
                SetKind::Targets => message.big(6, types::number(TARGET, family)).big(7, data_bytes),
                SetKind::Expiring(seconds) => message.put(11, &(u64::from(seconds) * 1000).to_be_bytes()),
            }
        });
    }

    fn add_chain(&mut self, chain: &Chain) {
        self.message(NEW_CHAIN, CREATE, |message| {
            message.text(3, &chain.name);
            let Some(Hook { is_nat, point, priority }) = chain.hook else { return message };
            message.nest(4, |hook| hook.big(1, point as u32).big(2, priority.cast_unsigned()));
            message.text(7, if is_nat { "nat" } else { "filter" })
        });
    }

    fn add_rule(&mut self, chain: &str, rule: &Rule) {
        let user_data = types::entry(0, format!("{}\0", rule.comment()).as_bytes());
        self.message(NEW_RULE, CREATE | APPEND, |message| {
            message.text(2, chain).nest(4, |list| list.raw(rule.bytes())).put(7, &user_data)
        });
    }

    fn put_elements<'i>(&mut self, kind: u16, items: impl Iterator<Item = &'i Item>) {
        let elements: Vec<&Element> = items
            .filter_map(|item| if let Item::Element(element) = item { Some(element) } else { None })
            .collect();
        let is_new = kind == NEW_ELEMENTS;
        for part in elements.chunk_by(|a, b| a.set == b.set).flat_map(|set| set.chunks(ELEMENTS_PER_MESSAGE))
        {
            self.message(kind, if is_new { CREATE } else { 0 }, |message| {
                message.text(2, &part[0].set).nest(3, |list| {
                    part.iter()
                        .fold(list, |list, element| list.nest(1, |to| put_element(to, element, is_new)))
                })
            });
        }
    }
}

#[cfg(test)]
impl Nftables {
    /// Sets the policy of a base chain to drop, as a firewall does.
    pub(crate) fn drop_by_default(&self, id: TableId<'_>, chain: &str) {
        let mut batch = Batch::new(id);
        batch.message(NEW_CHAIN, 0, |message| message.text(3, chain).big(5, 0));
        batch.commit(&self.0).unwrap();
    }
}

fn request(id: TableId<'_>, kind: u16, flags: u16, fill: impl FnOnce(&mut Writer) -> &mut Writer) -> Writer {
    Writer::request(kind, flags, &[id.family.number(), 0, 0, 0], |message| {
        fill(message.text(1, id.name));
    })
}

fn chains<'a>(items: impl Iterator<Item = &'a Item>) -> impl Iterator<Item = &'a Chain> {
    items.filter_map(|item| if let Item::Chain(chain) = item { Some(chain) } else { None })
}

fn sets<'a>(items: impl Iterator<Item = &'a Item>) -> impl Iterator<Item = &'a Set> {
    items.filter_map(|item| if let Item::Set(set) = item { Some(set) } else { None })
}

/// Flags, key length and data length, as the kernel lists them.
fn shape_of(set: &Set, family: Family) -> [u32; 3] {
    let width = |fields: &[Field]| fields.iter().map(|field| field.width(family)).sum::<u32>();
    let (flags, data_bytes) = match set.kind {
        SetKind::Keys => (0, 0),
        // The size of the kernel's `struct nft_verdict`.
        SetKind::Verdicts => (SET_MAP, 2 * size_of::<usize>() as u32),
        SetKind::Targets => (SET_MAP, width(TARGET)),
        SetKind::Expiring(_) => (SET_TIMEOUT | SET_DYNAMIC, 0),
    };
    [flags, width(set.key), data_bytes]
}

fn put_element<'a>(to: &'a mut Writer, element: &Element, with_data: bool) -> &'a mut Writer {
    to.nest(1, |key| key.put(1, &element.key.0));
    match &element.data {
        Data::Value(value) if with_data => to.nest(2, |data| data.put(1, &value.0)),
        Data::Verdict(verdict) if with_data => to.nest(2, |data| put_verdict(data, verdict)),
        _ => to,
    }
}

fn read_element(set: &Set, element: Attributes<'_>) -> Option<Element> {
    let key = Tuple(element.nested(1)?.get(1)?.to_vec());
    let data = match element.nested(2).map(|data| (data.get(1), data.nested(2))) {
        Some((Some(value), _)) => Data::Value(Tuple(value.to_vec())),
        Some((_, Some(verdict))) => Data::Verdict(match verdict.big(1)?.cast_signed() {
            libc::NF_DROP => Verdict::Drop,
            libc::NF_ACCEPT => Verdict::Accept,
            libc::NFT_JUMP => Verdict::Jump(verdict.text(2)?.to_owned().into()),
            libc::NFT_GOTO => Verdict::Goto(verdict.text(2)?.to_owned().into()),
            _ => Verdict::Return,
        }),
        _ => Data::None,
    };
    Some(Element { set: set.name.clone(), key, data })
}

fn read_chain(payload: &[u8]) -> Option<ListedChain> {
    let chain = Attributes::after(4, payload);
    let points = [Point::Prerouting, Point::Input, Point::Forward, Point::Output, Point::Postrouting];
    let hook = chain.nested(4).and_then(|hook| {
        let (point, priority) = (*points.get(hook.big(1)? as usize)?, hook.big(2)?.cast_signed());
        Some(Hook { is_nat: chain.text(7)? == "nat", point, priority })
    });
    Some(ListedChain {
        family: *payload.first()?,
        table: chain.text(1)?.to_owned(),
        name: chain.text(3)?.to_owned(),
        hook,
        drops: chain.big(5) == Some(0),
    })
}
