//! Who may do what: users, roles and ranges at random, single keys beside ranges without an end, transactions that nest.
//!
//! Holds: the store's decision about a write, and its answer about a read, is that of a model which asks, for every key
//! there could be, whether one permission covers it. Here would show a range that reaches further than it was granted
//! (CVE-2026-73499) or a part of a transaction nobody looks at (CVE-2026-33343, -44283).

use bytes::Bytes;
use keelson_mvcc::auth::{Access, check_txn};
use keelson_mvcc::{
    ApplyError, AuthCommand, AuthError, Caller, Command, Compare, CompareResult, CompareTarget, DeleteRange,
    KeyRange, MemoryEngine, Permission, Put, RangeOptions, Txn, TxnOp,
};

use super::store::Driver;
use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "auth-rules",
    rule: "a request is allowed exactly if every key of every part of it is",
    seeds: noises,
    run,
    input_bytes_max: 512,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// Limits of ranges are drawn from these; a model key lies between any two of them.
const KEYS: [&[u8]; 9] = [b"\0", b"a", b"a\0", b"aa", b"ab", b"b", b"ba", b"\xff", b"\xff\xff"];
const USERS: [&str; 3] = ["alice", "bob", "carol"];
const ROLES: [&str; 4] = ["reader", "writer", "other", "root"];
const LEASE: i64 = 7;

/// What the model knows.
#[derive(Default)]
struct Rules {
    /// Roles of each user, permissions of each role.
    granted: Vec<(usize, usize)>,
    permissions: Vec<(usize, Permission)>,
    /// Keys attached to the lease.
    leased: Vec<Bytes>,
}

impl Rules {
    fn is_root(&self, user: usize) -> bool {
        self.granted.iter().any(|(of, role)| *of == user && ROLES[*role] == "root")
    }

    fn may(&self, user: usize, access: Access, wanted: &KeyRange) -> bool {
        let kinds: [i32; 2] = if access == Access::Read { [0, 2] } else { [1, 2] };
        let held: Vec<&KeyRange> = self
            .permissions
            .iter()
            .filter(|(role, permission)| {
                self.granted.contains(&(user, *role)) && kinds.contains(&permission.kind)
            })
            .map(|(_, permission)| &permission.range)
            .collect();
        // The first key counts also for a range that ends before it begins.
        let covered = |key: &[u8]| held.iter().any(|range| range.contains(key));
        self.is_root(user)
            || (covered(&wanted.key)
                && all_keys().iter().filter(|key| wanted.contains(key)).all(|key| covered(key)))
    }

    fn put(&self, user: usize, put: &Put) -> bool {
        let key = KeyRange::single(put.key.clone());
        self.may(user, Access::Write, &key)
            && (!put.prev_kv || self.may(user, Access::Read, &key))
            && (put.lease == 0
                || self
                    .leased
                    .iter()
                    .all(|key| self.may(user, Access::Write, &KeyRange::single(key.clone()))))
    }

    fn delete(&self, user: usize, delete: &DeleteRange) -> bool {
        self.may(user, Access::Write, &delete.range)
            && (!delete.prev_kv || self.may(user, Access::Read, &delete.range))
    }

    fn txn(&self, user: usize, txn: &Txn) -> bool {
        txn.compare.iter().all(|compare| self.may(user, Access::Read, &compare.range))
            && txn.success.iter().chain(&txn.failure).all(|op| match op {
                TxnOp::Range(options) => self.may(user, Access::Read, &options.range),
                TxnOp::Put(put) => self.put(user, put),
                TxnOp::DeleteRange(delete) => self.delete(user, delete),
                TxnOp::Txn(nested) => self.txn(user, nested),
            })
    }
}

/// A key at every limit, right behind it, and beyond all: what is true of these is true of all.
fn all_keys() -> &'static [Vec<u8>] {
    static ALL: std::sync::OnceLock<Vec<Vec<u8>>> = std::sync::OnceLock::new();
    ALL.get_or_init(|| {
        let mut keys: Vec<Vec<u8>> = KEYS.iter().map(|key| key.to_vec()).collect();
        keys.extend(
            KEYS.iter()
                .flat_map(|key| [[*key, &[0]].concat(), [*key, &[1]].concat(), [*key, b"zz"].concat()]),
        );
        keys.push(vec![0xff; 6]);
        keys
    })
}

fn key(input: &mut Input<'_>) -> Bytes {
    Bytes::from_static(KEYS[input.below(KEYS.len())])
}

fn range(input: &mut Input<'_>) -> KeyRange {
    let first = key(input);
    match input.below(5) {
        0 | 1 => KeyRange::single(first),
        2 => KeyRange { key: first, end: Bytes::from_static(&[0]) },
        _ => KeyRange { key: first, end: key(input) },
    }
}

fn put(input: &mut Input<'_>) -> Put {
    let flags = input.byte();
    let lease = if flags & 6 == 6 { LEASE } else { 0 };
    Put { key: key(input), value: Bytes::from_static(b"v"), prev_kv: flags & 1 != 0, lease, ..Put::default() }
}

fn delete(input: &mut Input<'_>) -> DeleteRange {
    DeleteRange { range: range(input), prev_kv: input.flag() }
}

fn txn(input: &mut Input<'_>, depth: usize) -> Txn {
    let compare = |input: &mut Input<'_>| Compare {
        range: range(input),
        result: CompareResult::Equal,
        target: CompareTarget::Version(input.below(2) as i64),
    };
    let op = |input: &mut Input<'_>| match input.below(5) {
        0 => TxnOp::Put(put(input)),
        1 => TxnOp::DeleteRange(delete(input)),
        2 if depth < 3 => TxnOp::Txn(txn(input, depth + 1)),
        _ => TxnOp::Range(RangeOptions { range: range(input), ..RangeOptions::default() }),
    };
    Txn {
        compare: (0..input.below(3)).map(|_| compare(input)).collect(),
        success: (0..input.below(4)).map(|_| op(input)).collect(),
        failure: (0..input.below(3)).map(|_| op(input)).collect(),
    }
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut driver = Driver::open(MemoryEngine::default());
    let mut rules = Rules::default();
    setup(&mut driver, &mut rules, &mut input);
    for _ in 0..8 {
        let user = input.below(USERS.len());
        let revision = driver.store.view().auth().revision();
        let caller = Caller { user: USERS[user].to_owned(), auth_revision: revision };
        let (command, allowed) = match input.below(6) {
            0 => {
                let put = put(&mut input);
                let allowed = rules.put(user, &put);
                (Command::Put(put), allowed)
            }
            1 => {
                let delete = delete(&mut input);
                let allowed = rules.delete(user, &delete);
                (Command::DeleteRange(delete), allowed)
            }
            2 => {
                let allowed = rules
                    .leased
                    .iter()
                    .all(|key| rules.may(user, Access::Write, &KeyRange::single(key.clone())));
                (Command::LeaseRevoke { id: LEASE, term: None }, allowed)
            }
            3 => {
                let range = range(&mut input);
                let found = driver.store.view().auth().check(Some(&caller), Access::Read, &range);
                assert_eq!(
                    found.is_ok(),
                    rules.may(user, Access::Read, &range),
                    "{} reads {range:?}",
                    caller.user
                );
                continue;
            }
            _ => {
                let txn = txn(&mut input, 0);
                let allowed = rules.txn(user, &txn);
                let read_only = check_txn(driver.store.view().auth(), Some(&caller), &txn);
                assert!(!allowed || read_only.is_ok(), "{txn:?}");
                (Command::Txn(txn), allowed)
            }
        };
        decide(&mut driver, &mut rules, caller, command, allowed);
        if input.is_empty() {
            break;
        }
    }
}

/// Applies the command as this caller and compares the decision; without a caller, nobody may.
fn decide(
    driver: &mut Driver<MemoryEngine>,
    rules: &mut Rules,
    caller: Caller,
    command: Command,
    allowed: bool,
) {
    let nobody = driver.one(Command::As { caller: Caller::default(), command: Box::new(command.clone()) });
    let revoke = matches!(command, Command::LeaseRevoke { .. });
    // Whose lease it is, is seen from its keys: without any, there is nothing to protect. Nor in a transaction of nothing.
    let open =
        (revoke && rules.leased.is_empty()) || matches!(&command, Command::Txn(txn) if is_nothing(txn));
    assert!(matches!(nobody.outcome, Err(ApplyError::Auth(_))) || open, "nobody may: {command:?}");
    let state = |driver: &Driver<MemoryEngine>| {
        let view = driver.store.view();
        (view.revision(), view.auth().revision(), view.hash_kv(0).expect("the engine works"), view.leases())
    };
    let before = state(driver);
    let reply = driver.one(Command::As { caller: caller.clone(), command: Box::new(command.clone()) });
    let refused = matches!(reply.outcome, Err(ApplyError::Auth(AuthError::PermissionDenied)));
    if !open {
        assert_eq!(!refused, allowed, "{} asks for {command:?}: {:?}", caller.user, reply.outcome);
    }
    if refused {
        assert_eq!(state(driver), before, "what is refused changes nothing");
    }
    rules.leased = driver.store.view().lease_keys(LEASE).expect("the engine works");
}

fn is_nothing(txn: &Txn) -> bool {
    txn.compare.is_empty()
        && txn
            .success
            .iter()
            .chain(&txn.failure)
            .all(|op| matches!(op, TxnOp::Txn(nested) if is_nothing(nested)))
}

fn setup(driver: &mut Driver<MemoryEngine>, rules: &mut Rules, input: &mut Input<'_>) {
    let mut must = |command: AuthCommand| driver.must(Command::Auth(command));
    let name = |text: &str| text.to_owned();
    must(AuthCommand::UserAdd { name: name("root"), password: Some("hash".into()) });
    for role in ROLES {
        must(AuthCommand::RoleAdd { name: name(role) });
    }
    must(AuthCommand::UserGrantRole { user: name("root"), role: name("root") });
    for user in USERS {
        must(AuthCommand::UserAdd { name: name(user), password: None });
    }
    for _ in 0..input.below(6) {
        // Root is rare, or every question is answered by it.
        let (user, role) = (input.below(USERS.len()), input.below(16) * 3 / 15);
        must(AuthCommand::UserGrantRole { user: name(USERS[user]), role: name(ROLES[role.min(3)]) });
        rules.granted.push((user, role.min(3)));
    }
    for _ in 0..input.below(7) {
        let permission = Permission { kind: input.below(4) as i32, range: range(input) };
        let role = input.below(3);
        let grant = AuthCommand::RoleGrant { role: name(ROLES[role]), permission: Some(permission.clone()) };
        match driver.one(Command::Auth(grant)).outcome {
            Ok(_) => {
                // The same range again changes its kind, but only if it was the first one given of its key: as in etcd,
                // which compares no other and then holds a range twice.
                let same_key = |given: &&mut (usize, Permission)| {
                    given.0 == role && given.1.range.key == permission.range.key
                };
                match rules.permissions.iter_mut().find(same_key) {
                    Some((_, first)) if first.range == permission.range => *first = permission,
                    _ => rules.permissions.push((role, permission)),
                }
            }
            Err(error) => assert_eq!(error, ApplyError::Auth(AuthError::InvalidManagement)),
        }
    }
    driver.must(Command::LeaseGrant { id: LEASE, ttl_s: 60 });
    for _ in 0..input.below(3) {
        let put = Put { key: key(input), lease: LEASE, ..Put::default() };
        driver.must(Command::Put(put));
    }
    rules.leased = driver.store.view().lease_keys(LEASE).expect("the engine works");
    driver.must(Command::Auth(AuthCommand::Enable));
}
