//! The fair queue: waiting tasks, and the thread time that each user has consumed. Pure: the time is passed in.
//!
//! # Invariants
//! - While a task waits, some task has been woken.
//! - An account lives as long as a connection is charged to it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use slab::Slab;

/// How long queuing stays on after two users alternated. Long enough that a crowd cannot outlast it before the
/// other one has had a step.
const SHARED_FOR: Duration = Duration::from_secs(60);
/// A user with less than one part in this many of the thread time never waits.
const LIGHT_PART: u64 = 50;
/// The most credit that an idle user can save.
const SAVED_NS_MAX: u64 = 2_000_000;
/// No step takes longer by itself: the rest was the kernel's, which let others run.
const STEP_NS_MAX: u64 = 500_000;
/// The time slice: several short steps fit in one turn.
pub(super) const TURN_NS: u64 = 25_000;

/// The results of [`Line::unasked`] for no known user, and for several.
pub(super) const EVERYBODY: usize = usize::MAX;
const NOBODY: usize = usize::MAX - 1;

/// The shared account of all unidentified connections: thousands may come at once.
const STRANGERS: usize = 0;
/// When they have had so much more than light use, a user who is alone otherwise is not alone: some hundred handshakes.
const STRANGERS_NS_MAX: u64 = 50_000_000;

/// The thread time charged to one user.
#[derive(Debug, Default)]
struct Account {
    had_ns: u64,
    /// Until then they go on with the turn they had.
    paid_ns: u64,
    connections: usize,
    user: Option<Arc<str>>,
    /// Its tasks in the line, by their numbers: the first goes first.
    waiting: BTreeMap<u32, Waker>,
}

/// A place in the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    account: u32,
    number: u32,
}

#[derive(Debug)]
pub(super) struct Line {
    accounts: Slab<Account>,
    users: HashMap<Arc<str>, usize>,
    /// The accounts with queued tasks, by charged time.
    order: BTreeSet<(u64, usize)>,
    /// Numbers given out so far.
    numbers: u32,
    /// The woken task, until it ends its turn.
    called: Option<Ticket>,
    /// The charged time of the account woken last.
    floor_ns: u64,
    /// Since when nobody is called, if nobody is.
    empty_since: Instant,
    /// The user's account that took a step last, and until when it is not alone.
    last_user: Option<usize>,
    shared_until: Instant,
    /// When the thread last looked at its sockets, as far as it is known here.
    pub(super) looked: Instant,
}

impl Line {
    pub(super) fn new(now: Instant) -> Line {
        let mut accounts = Slab::new();
        // One connection more than there are, so that it stays.
        let strangers = accounts.insert(Account { connections: 1, ..Account::default() });
        assert_eq!(strangers, STRANGERS);
        Line {
            accounts,
            users: HashMap::new(),
            order: BTreeSet::new(),
            numbers: 0,
            called: None,
            floor_ns: 0,
            empty_since: now,
            last_user: None,
            shared_until: now,
            looked: now,
        }
    }

    /// The account that a new connection pays with.
    pub(super) fn open(&mut self) -> usize {
        self.accounts[STRANGERS].connections += 1;
        STRANGERS
    }

    /// Gives an account back that a connection paid with.
    pub(super) fn close(&mut self, account: usize) {
        self.accounts[account].connections -= 1;
        self.forget(account);
    }

    /// Removes an account that nobody needs any more.
    fn forget(&mut self, account: usize) {
        let Account { connections, waiting, .. } = &self.accounts[account];
        if *connections == 0 && waiting.is_empty() && self.called.is_none_or(|called| called.of() != account)
        {
            let user = self.accounts.remove(account).user;
            user.map(|user| self.users.remove(&user));
        }
    }

    /// The account of a user, for a connection that has paid with another one so far.
    pub(super) fn transfer(&mut self, account: usize, user: &str) -> usize {
        if self.accounts[account].user.as_deref() == Some(user) {
            return account;
        }
        let own = self.users.get(user).copied().unwrap_or_else(|| {
            let name = Arc::<str>::from(user);
            // A new user has no credit, or reconnecting would pay.
            let account =
                Account { had_ns: self.floor_ns, user: Some(Arc::clone(&name)), ..Account::default() };
            let own = self.accounts.insert(account);
            self.users.insert(name, own);
            own
        });
        self.accounts[own].connections += 1;
        self.close(account);
        own
    }

    /// Accounts charged less than this go first. It rises while the queue is empty, so that light use stays free.
    fn floor(&self, now: Instant) -> u64 {
        if self.called.is_some() {
            return self.floor_ns;
        }
        self.floor_ns + now.saturating_duration_since(self.empty_since).as_nanos() as u64 / LIGHT_PART
    }

    /// The effective charged time: an idle user's credit is capped.
    fn had(&self, account: usize, now: Instant) -> u64 {
        self.accounts[account].had_ns.max(self.floor(now).saturating_sub(SAVED_NS_MAX))
    }

    /// Records that an account takes a step.
    pub(super) fn sees(&mut self, account: usize, now: Instant) {
        let counts =
            account != STRANGERS || self.accounts[STRANGERS].had_ns > self.floor(now) + STRANGERS_NS_MAX;
        if !counts || self.last_user == Some(account) {
            return;
        }
        if self.last_user.is_some() {
            if now >= self.shared_until {
                // Time used while the queue was empty delayed nobody; charged, it would make them wait as long.
                self.set(STRANGERS, self.accounts[STRANGERS].had_ns.min(self.floor(now)));
            }
            self.shared_until = now + SHARED_FOR;
        }
        self.last_user = Some(account);
    }

    /// The account that bypasses the queue until another one asks for a turn.
    pub(super) fn unasked(&self, now: Instant) -> usize {
        match self.last_user {
            _ if now < self.shared_until => NOBODY,
            Some(user) => user,
            None => EVERYBODY,
        }
    }

    /// Whether an account may run without queuing. Where one user is alone there is nobody to protect, and steps that are taken
    /// together cost less; the store, which does not identify its connections' users, keeps tokio's order.
    pub(super) fn passes(&mut self, account: usize, now: Instant) -> bool {
        self.sees(account, now);
        if now >= self.shared_until {
            return true;
        }
        let had = self.had(account, now);
        had < self.floor(now) || had < self.accounts[account].paid_ns
    }

    /// Takes a place in the line.
    pub(super) fn enter(&mut self, account: usize, waker: &Waker, now: Instant) -> Ticket {
        self.numbers = self.numbers.wrapping_add(1);
        let ticket =
            Ticket { account: u32::try_from(account).expect("fewer than sockets"), number: self.numbers };
        self.set(account, self.had(account, now));
        self.insert(ticket, waker);
        if self.called.is_none() {
            self.call(now);
        }
        ticket
    }

    pub(super) fn is_called(&self, ticket: Ticket) -> bool {
        self.called == Some(ticket)
    }

    /// A task woken from an otherwise empty queue yields to later arrivals with less charged time.
    pub(super) fn lets_another_go_first(&mut self, ticket: Ticket, waker: &Waker, now: Instant) -> bool {
        let had = self.accounts[ticket.of()].had_ns;
        if self.order.first().is_none_or(|(least, _)| *least >= had) {
            return false;
        }
        self.call(now);
        self.insert(ticket, waker);
        true
    }

    /// Begins the turn of this ticket.
    pub(super) fn begin(&mut self, ticket: Ticket) {
        let account = &mut self.accounts[ticket.of()];
        self.floor_ns = self.floor_ns.max(account.had_ns);
        account.paid_ns = account.had_ns + TURN_NS;
    }

    /// Charges the step that ends now.
    pub(super) fn charge(&mut self, account: usize, taken_ns: u64, now: Instant) {
        self.set(account, self.had(account, now) + taken_ns.min(STEP_NS_MAX));
    }

    /// Ends the turn of this ticket, or its wait for one.
    pub(super) fn leave(&mut self, ticket: Ticket, now: Instant) {
        match self.is_called(ticket) {
            true => self.call(now),
            false => drop(self.remove(ticket.of(), Some(ticket.number))),
        }
        self.forget(ticket.of());
    }

    /// Wakes the first task of the account with the least charged time.
    fn call(&mut self, now: Instant) {
        self.called = None;
        self.empty_since = now;
        if let Some((_, account)) = self.order.first().copied()
            && let Some((ticket, waker)) = self.remove(account, None)
        {
            self.called = Some(ticket);
            waker.wake();
        }
    }

    fn insert(&mut self, ticket: Ticket, waker: &Waker) {
        let account = &mut self.accounts[ticket.of()];
        self.order.insert((account.had_ns, ticket.of()));
        account.waiting.insert(ticket.number, waker.clone());
    }

    /// Takes a task of an account out of the line: the one with this number, or the first.
    fn remove(&mut self, at: usize, number: Option<u32>) -> Option<(Ticket, Waker)> {
        let account = &mut self.accounts[at];
        let (number, waker) = match number {
            Some(number) => (number, account.waiting.remove(&number)?),
            None => account.waiting.pop_first()?,
        };
        if account.waiting.is_empty() {
            self.order.remove(&(account.had_ns, at));
        }
        Some((Ticket { account: u32::try_from(at).ok()?, number }, waker))
    }

    /// Sets an account's charged time, and its place in the order.
    fn set(&mut self, at: usize, had_ns: u64) {
        let account = &mut self.accounts[at];
        if !account.waiting.is_empty() {
            self.order.remove(&(account.had_ns, at));
            self.order.insert((had_ns, at));
        }
        account.had_ns = had_ns;
    }
}

impl Ticket {
    /// The account that it is of.
    fn of(self) -> usize {
        self.account as usize
    }
}

#[cfg(test)]
#[path = "line_test.rs"]
mod line_test;
