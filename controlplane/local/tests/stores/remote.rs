//! The client of an external store: the choice among its members, watches, compaction, and Events apart.
//!
//! Each member here has data of its own, so a response shows which one gave it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{pending, select};
use keelson_apiserver::server::{Ambient, Sleep};
use keelson_apiserver::store::remote::{Compactor, EventsApart, Remote};
use keelson_apiserver::store::{At, Committed, Keys, Store, StoreError, StoreEvent, Watch, WriteOp};
use keelson_proto::etcdserverpb::LeaseTimeToLiveRequest;
use keelson_raftstore::consensus::{ProposeError, TimeoutCause};
use tonic::transport::Channel;

use crate::common::members::{Member, soon, until};
use crate::stores::{kept, next, put, value, write};

/// A clock that stands still, and counts the waits.
#[derive(Default)]
struct Still(AtomicUsize);

impl Ambient for Still {
    fn now(&self) -> String {
        String::new()
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> Sleep {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(pending())
    }

    fn random(&self, _: &mut [u8]) {}
}

/// Members whose key `who` has their name, at revision 2.
async fn members<const N: usize>(names: [&'static str; N]) -> [Member; N] {
    let mut members = Vec::new();
    for name in names {
        let member = Member::alone().await;
        member.put("who", name).await;
        members.push(member);
    }
    members.try_into().ok().expect("one per name")
}

fn remote<'a>(channels: impl IntoIterator<Item = &'a Channel>) -> Remote {
    Remote::of_members(channels.into_iter().map(|channel| (String::new(), channel.clone())))
}

/// Lets the monitor probe each member once: it waits for the probe's timeout, then for the next turn.
async fn probe(store: &Remote, members: usize) {
    let clock = Still::default();
    let probed = until(|| clock.0.load(Ordering::Relaxed) == 2 * members);
    select(Box::pin(store.monitor(&clock)), Box::pin(probed)).await;
}

/// The members that answer a few reads.
async fn answering(store: &Remote, at: At) -> String {
    let mut names = BTreeSet::new();
    for _ in 0..6 {
        names.insert(soon(store.read("who", at)).await.unwrap().found.unwrap().value);
    }
    names.iter().map(|name| name.escape_ascii().to_string()).collect()
}

fn channel_to(socket: &std::net::TcpListener) -> Channel {
    Channel::from_shared(format!("http://{}", socket.local_addr().unwrap())).unwrap().connect_lazy()
}

/// The next event, while a member's time passes.
async fn next_with_time(watch: &mut Watch, member: &Member) -> Result<StoreEvent, StoreError> {
    let passing = until(|| {
        member.cluster.clock.advance(Duration::from_millis(500));
        false
    });
    tokio::select! {
        event = next(watch) => event,
        () = passing => unreachable!("it has no end"),
    }
}

fn revision_of(event: Result<StoreEvent, StoreError>) -> u64 {
    match event {
        Ok(StoreEvent::Change(change)) => change.revision,
        other => panic!("{other:?} is no change"),
    }
}

#[tokio::test]
async fn calls_go_to_all_members_that_have_a_leader() {
    let [a, b, c] = members(["a", "b", "c"]).await;
    let store = remote([&a.channel, &b.channel, &c.channel]);
    probe(&store, 3).await;
    assert_eq!(answering(&store, At::Newest).await, "abc");
    b.control().leader = None;
    assert_eq!(answering(&store, At::Any).await, "ac", "a member that is cut off has stale data");
    b.control().leader = Some(1);
    probe(&store, 3).await;
    assert_eq!(answering(&store, At::Newest).await, "abc");
    c.control().leader = None;
    for key in ["1", "2", "3"] {
        put(&store, key, 0, "").await;
    }
    (a.control().leader, b.control().leader) = (None, None);
    assert_eq!(answering(&store, At::Any).await, "a", "during an election one is asked all the same");
}

#[tokio::test]
async fn a_silent_or_absent_member_holds_up_no_call() {
    let [a] = members(["a"]).await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let folder = std::env::temp_dir().join("keelson-no-such-folder");
    let absent = tonic::transport::Endpoint::from_shared(format!("unix://{}/socket", folder.display()));
    let absent = absent.unwrap().connect_lazy();
    let store = remote([&channel_to(&silent), &absent, &a.channel]);
    soon(put(&store, "first", 0, "")).await;
    assert_eq!(answering(&store, At::Newest).await, "a");
    assert!(matches!(soon(remote([&absent, &absent]).get("who")).await, Err(StoreError::Failed(_))));
}

#[tokio::test]
async fn a_write_that_may_have_been_applied_is_not_repeated() {
    let [a, b] = members(["a", "b"]).await;
    let store = remote([&a.channel, &b.channel]);
    probe(&store, 2).await;
    a.control().refuse = Some(ProposeError::Timeout(TimeoutCause::LeaderFailed));
    let lost = store.put("key", 0, "".into()).await;
    assert!(matches!(lost, Err(StoreError::Timeout(_))), "{lost:?}");
    assert_eq!(b.get("key").await.count, 0);
}

#[tokio::test]
async fn a_serializable_read_of_a_lagging_member_is_confirmed() {
    let [ahead, behind] = members(["a", "b"]).await;
    ahead.put("more", "").await;
    // Only a linearizable read fails there, and goes on to the other member.
    behind.control().read_index =
        Some(keelson_raftstore::consensus::ReadIndexError::Timeout(TimeoutCause::LeaderFailed));
    let store = remote([&ahead.channel, &behind.channel]);
    probe(&store, 2).await;
    assert_eq!(answering(&store, At::Any).await, "a");
}

#[tokio::test]
async fn a_watch_leaves_a_member_that_has_lost_its_leader() {
    let [a, b] = members(["a", "b"]).await;
    let store = remote([&a.channel, &b.channel]);
    probe(&store, 2).await;
    let mut watch = store.watch(Keys::Single("key".to_owned()), 2).await.unwrap();
    a.put("key", "1").await;
    assert_eq!(revision_of(next(&mut watch).await), 3);
    a.control().leader = None;
    b.put("key", "1").await;
    b.put("key", "2").await;
    assert_eq!(revision_of(next_with_time(&mut watch, &a).await), 4, "nothing is lost or repeated");
    (watch.request_progress)();
    assert_eq!(next(&mut watch).await, Ok(StoreEvent::Progress(4)));
    b.control().leader = None;
    assert!(matches!(next_with_time(&mut watch, &b).await, Err(StoreError::NoLeader(_))));
    let refused = remote([&a.channel]).watch(Keys::Single("key".to_owned()), 2).await;
    assert!(matches!(refused, Err(StoreError::NoLeader(_))));
}

#[tokio::test]
async fn an_old_etcd_is_not_asked_for_progress() {
    for (version, is_asked) in [("3.5.13", true), ("3.5.12", false)] {
        let member = Member::alone_with(|options| options.server_version = version.to_owned()).await;
        let mut watch = remote([&member.channel]).watch(Keys::Single("key".to_owned()), 1).await.unwrap();
        member.put("key", "1").await;
        assert_eq!(revision_of(next(&mut watch).await), 2);
        (watch.request_progress)();
        if is_asked {
            assert_eq!(next(&mut watch).await, Ok(StoreEvent::Progress(2)));
            continue;
        }
        // An answer would be among these.
        for revision in 3..20 {
            member.put("key", "2").await;
            assert_eq!(revision_of(next(&mut watch).await), revision);
        }
        let ticking = until(|| {
            member.cluster.clock.advance(Duration::from_secs(60));
            member.hub.tick(keelson_api::clock::Clock::now(&*member.cluster.clock));
            false
        });
        tokio::select! {
            periodic = next(&mut watch) => assert_eq!(periodic, Ok(StoreEvent::Progress(19))),
            () = ticking => unreachable!("it has no end"),
        }
    }
}

#[tokio::test]
async fn servers_take_turns_in_compacting_what_is_one_interval_old() {
    let member = Member::alone().await;
    let store = remote([&member.channel]);
    let (mut one, mut other) = (Compactor::new(store.clone()), Compactor::new(store.clone()));
    let announced = async || member.get("compact_rev_key").await.kvs[0].value.clone();
    assert_eq!(one.round().await, Ok(None), "the first round only notes revision 2");
    assert_eq!((other.round().await, announced().await), (Ok(None), "0".into()));
    member.put("key", "").await;
    assert_eq!((one.round().await, announced().await), (Ok(Some(2)), "2".into()));
    assert_eq!(other.round().await, Ok(None), "it was not its turn");
    assert!(matches!(store.read("key", At::Exactly(1)).await, Err(StoreError::Compacted { .. })));
    store.read("key", At::Exactly(2)).await.unwrap();
    member.put("key", "").await;
    assert_eq!((other.round().await, announced().await), (Ok(Some(4)), "4".into()), "the first has stopped");
    store.delete("compact_rev_key", 6).await.unwrap();
    assert_eq!(other.round().await, Ok(None), "a restored store may lack the key");
    assert_eq!(other.round().await, Ok(Some(7)));
}

#[tokio::test]
async fn events_are_kept_apart_with_their_conditions_and_leases() {
    let (main, events) = (Member::alone().await, Member::alone().await);
    let store = EventsApart::new(remote([&main.channel]), remote([&events.channel]), "/p/");
    let (event, namespace) = ("/p/events/n/e", "/p/namespaces/n");
    put(&store, "/p/events.example.com/things/a", 0, "").await;
    let there = put(&store, namespace, 0, "n").await;
    let mut watch = store.watch(Keys::Prefix("/p/events/".to_owned()), 1).await.unwrap();
    let lease = store.lease(100).await.unwrap();
    let create = |namespace_at| {
        let put = write(event, 0, WriteOp::Put("e".into(), lease));
        store.commit(vec![put, write(namespace, namespace_at, WriteOp::Compare)])
    };
    let held = Some(kept(namespace, "n", there));
    assert_eq!(create(1).await, Ok(Committed::Conflict(vec![None, held.clone()])));
    assert_eq!(create(there).await, Ok(Committed::Done(2)));
    assert_eq!(create(there).await, Ok(Committed::Conflict(vec![Some(kept(event, "e", 2)), held])));
    assert_eq!(revision_of(next(&mut watch).await), 2);
    assert_eq!((main.get(event).await.count, events.get(event).await.kvs[0].lease), (0, lease));
    let copy = events.lease().lease_time_to_live(LeaseTimeToLiveRequest { id: lease, keys: false }).await;
    assert_eq!(copy.unwrap().into_inner().granted_ttl, 100);
    let charged = vec![write("/p/events/n/f", 0, value("")), write("/p/resourcequotas/n/q", 0, value(""))];
    assert_eq!(store.commit(charged).await, Ok(Committed::Done(3)));
    assert_eq!(main.get("/p/resourcequotas/n/q").await.count, 1);
}
