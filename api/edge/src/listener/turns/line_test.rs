//! The user with the least thread time goes first, and none starves.

use std::sync::mpsc;
use std::task::Wake;
use std::time::Duration;

use super::*;
use crate::clock;

/// Notes that it was woken.
struct Called(mpsc::Sender<&'static str>, &'static str);

impl Wake for Called {
    fn wake(self: Arc<Self>) {
        self.0.send(self.1).unwrap();
    }
}

/// The account of a user with one connection.
fn user(line: &mut Line, name: &str) -> usize {
    let account = line.open();
    line.transfer(account, name)
}

#[test]
fn whoever_had_least_is_called_first_and_who_leaves_has_the_next_called() {
    let now = clock::now();
    let mut line = Line::new(now);
    let (calls, called) = mpsc::channel();
    let mut enter = |name, had_us: u64| {
        let account = user(&mut line, name);
        line.charge(account, had_us * 1000, now);
        line.enter(account, &Waker::from(Arc::new(Called(calls.clone(), name))), now)
    };
    // Nobody else waits: the first is called at once.
    let (first, _heavy, light, lightest) =
        (enter("first", 900), enter("heavy", 700), enter("light", 300), enter("lightest", 200));
    assert_eq!(called.try_iter().collect::<Vec<_>>(), ["first"]);
    line.leave(light, now); // it gives up while it waits
    assert_eq!(called.try_iter().count(), 0, "another one has the turn");
    line.leave(first, now);
    assert_eq!(called.try_iter().collect::<Vec<_>>(), ["lightest"]);
    line.leave(lightest, now);
    assert_eq!(called.try_iter().collect::<Vec<_>>(), ["heavy"]);
}

#[test]
fn a_fiftieth_of_the_time_is_free_and_little_is_saved() {
    let begin = clock::now();
    let mut line = Line::new(begin);
    let (light, other) = (user(&mut line, "light"), user(&mut line, "other"));
    let step = Duration::from_millis(10);
    let part = |part: u64| step.as_nanos() as u64 / part;
    for at in 1..100 {
        line.passes(other, begin + step * at);
        assert!(line.passes(light, begin + step * at), "after {at} steps");
        line.charge(light, part(60), begin + step * at);
    }
    for _ in 0..6 {
        line.charge(light, part(20), begin + step * 100);
    }
    assert!(!line.passes(light, begin + step * 100), "3 ms at once are more than can be saved");
}

#[test]
fn a_user_who_is_alone_does_not_ask_until_another_one_has_come() {
    let now = clock::now();
    let mut line = Line::new(now);
    assert_eq!(line.unasked(now), EVERYBODY);
    let (one, two) = (user(&mut line, "a"), user(&mut line, "b"));
    assert!(line.passes(one, now));
    assert_eq!(line.unasked(now), one);
    line.passes(two, now);
    assert_eq!(line.unasked(now), NOBODY);
    let later = now + SHARED_FOR;
    assert!(line.passes(two, later));
    assert_eq!(line.unasked(later), two);
}

#[test]
fn a_crowd_of_strangers_counts_as_one_more_user() {
    let now = clock::now();
    let mut line = Line::new(now);
    let one = user(&mut line, "a");
    line.passes(one, now);
    let stranger = line.open();
    let handshakes = STRANGERS_NS_MAX / STEP_NS_MAX;
    for _ in 0..=handshakes {
        line.passes(stranger, now);
        assert_eq!(line.unasked(now), one, "some handshakes disturb nobody");
        line.charge(stranger, STEP_NS_MAX, now);
    }
    line.passes(stranger, now);
    assert_eq!(line.unasked(now), NOBODY);
    assert_eq!(line.accounts[stranger].had_ns, line.floor(now), "what was free is not owed");
}

#[test]
fn who_comes_anew_has_saved_nothing() {
    let now = clock::now();
    let mut line = Line::new(now);
    let other = user(&mut line, "other");
    let waker = Waker::noop();
    for _ in 0..10 {
        let ticket = line.enter(other, waker, now);
        line.begin(ticket);
        line.charge(other, STEP_NS_MAX, now);
        line.leave(ticket, now);
    }
    line.passes(other, now);
    let new = user(&mut line, "new");
    line.enter(other, waker, now);
    assert!(!line.passes(new, now), "it waits for its turn like everybody");
}

#[test]
fn connections_of_one_user_pay_together_and_leave_nothing_behind() {
    let now = clock::now();
    let mut line = Line::new(now);
    let (one, two, other) = (user(&mut line, "a"), user(&mut line, "a"), user(&mut line, "b"));
    assert!(one == two && one != other);
    assert_eq!(line.transfer(two, "a"), one, "said again");
    line.close(one);
    line.charge(two, 1, now);
    line.close(two);
    line.close(other);
    assert!(line.accounts.len() == 1 && line.users.is_empty());
}

/// A user's tasks are ordered by the user's current charged time, not by that at their arrival.
#[test]
fn a_crowd_does_not_keep_its_place_while_it_is_served() {
    let now = clock::now();
    let mut line = Line::new(now);
    let (crowd, light) = (user(&mut line, "crowd"), user(&mut line, "light"));
    let (calls, called) = mpsc::channel();
    let waker = |name| Waker::from(Arc::new(Called(calls.clone(), name)));
    let mut first = line.enter(crowd, &waker("crowd"), now);
    let rest: Vec<Ticket> = (0..9).map(|_| line.enter(crowd, &waker("crowd"), now)).collect();
    line.charge(light, 300_000, now);
    let light = line.enter(light, &waker("light"), now);
    for next in rest {
        line.begin(first);
        line.charge(crowd, 200_000, now);
        line.leave(first, now);
        if line.is_called(light) {
            assert_eq!(called.try_iter().last(), Some("light"));
            return;
        }
        first = next;
    }
    panic!("all others went first");
}
