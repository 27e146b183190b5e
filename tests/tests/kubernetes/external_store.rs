//! `--etcd-servers` before real etcds: members that fail, compaction beside a real kube-apiserver, and a store for Events.

use std::sync::Arc;

use futures::StreamExt;
use keelson_apiserver::store::remote::{Compactor, Remote};
use keelson_apiserver::store::{At, Keys, Range, Store, StoreError, StoreEvent};
use keelson_tests::clock::until;
use keelson_tests::cluster::{Cluster, Kind, Options, READY_WAIT};
use keelson_tests::control_plane::ControlPlane;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::kubernetes::RealApiServer;
use keelson_tests::peers::Program;
use keelson_tests::recording::Recording;
use serde_json::json;

use super::World;

async fn etcd(size: usize) -> Cluster {
    let options = Options::new(Kind::Etcd, size).quick().flag("--unsafe-no-fsync");
    Cluster::start(options).await.expect("etcd starts")
}

fn client(cluster: &Cluster) -> Remote {
    Remote::new(&cluster.endpoints().split(',').map(str::to_owned).collect::<Vec<_>>()).unwrap()
}

/// Waits until a revision is compacted.
async fn compacted(store: &Remote, revision: u64) {
    let is_gone = || async {
        match store.read("any", At::Exactly(revision)).await {
            Err(StoreError::Compacted { .. }) => Ok(()),
            other => Err(other),
        }
    };
    until(READY_WAIT, is_gone).await.expect("a compaction");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_writes_go_on_when_a_member_of_etcd_dies() {
    let mut cluster = etcd(3).await;
    let store = Arc::new(client(&cluster));
    let monitored = Arc::clone(&store);
    tokio::spawn(async move { monitored.monitor(&World).await });
    let follower = (cluster.leader(READY_WAIT).await.unwrap() + 1) % 3;
    // Some of them are on the member that dies.
    let mut watches = Vec::new();
    for _ in 0..30 {
        let open = || store.watch(Keys::Prefix("/".to_owned()), 1);
        watches.push(until(READY_WAIT, open).await.expect("a watch"));
    }
    for key in ["/before", "/after"] {
        // A repeated write finds its own key.
        until(READY_WAIT, || store.put(key, 0, "".into())).await.expect("a write");
        for watch in &mut watches {
            let event = tokio::time::timeout(READY_WAIT, watch.changes.next()).await.expect("an event");
            assert!(
                matches!(&event, Some(Ok(StoreEvent::Change(change))) if change.key() == key),
                "{event:?}"
            );
        }
        cluster.member_mut(follower).kill();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage kubernetes"]
async fn compaction_takes_turns_with_a_real_kube_apiserver() {
    let real = RealApiServer::start(&["--etcd-compaction-interval=1s"]);
    let store = Remote::new(&[real.etcd_url().to_owned()]).unwrap();
    compacted(&store, 1).await;
    let mut ours = Compactor::new(store.clone());
    assert_eq!(ours.round().await, Ok(None), "upstream has had the last round");
    let mut turn = None;
    for _ in 0..100 {
        turn = ours.round().await.unwrap();
        if turn.is_some() {
            break;
        }
    }
    let revision = turn.expect("a turn of ours");
    assert!(matches!(store.read("any", At::Exactly(revision - 1)).await, Err(StoreError::Compacted { .. })));
    // Upstream takes over again.
    compacted(&store, revision).await;
}

/// The first announcements of a compactor: their revisions, and the revisions that they name.
const ROUNDS: Recording = Recording("compactions");
const ROUND_KEY: &str = "compact_rev_key";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage kubernetes"]
async fn compactions_are_announced_as_by_a_real_kube_apiserver() {
    // Long enough to read the first announcement before it is compacted.
    let real = RealApiServer::start(&["--etcd-compaction-interval=20s"]);
    let store = Remote::new(&[real.etcd_url().to_owned()]).unwrap();
    let mut watch = store.watch(Keys::Prefix(ROUND_KEY.to_owned()), 1).await.unwrap();
    let mut rounds = Vec::new();
    while rounds.len() < 3 {
        let event = tokio::time::timeout(READY_WAIT, watch.changes.next()).await.expect("a round");
        if let StoreEvent::Change(change) = event.unwrap().unwrap() {
            rounds.push(announcement(&store, change.revision).await);
        }
    }
    ROUNDS.offer(&rounds);
    assert_rounds(rounds).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compactions_are_announced_as_recorded() {
    assert_rounds(ROUNDS.read()).await;
}

async fn announcement(store: &Remote, revision: u64) -> (u64, String) {
    let found = store.read(ROUND_KEY, At::Exactly(revision)).await.unwrap().found.unwrap();
    (revision, String::from_utf8_lossy(&found.value).into_owned())
}

/// Runs our rounds at the revisions of upstream's.
async fn assert_rounds(rounds: Vec<(u64, String)>) {
    assert_eq!(rounds.len(), 3);
    let cluster = etcd(1).await;
    let store = client(&cluster);
    let (mut ours, mut newest) = (Compactor::new(store.clone()), 1);
    for round in rounds {
        for revision in newest + 1..round.0 {
            store.put(&format!("/{revision}"), 0, "".into()).await.unwrap();
        }
        newest = round.0;
        let target = ours.round().await.unwrap();
        assert_eq!(announcement(&store, newest).await, round);
        assert_eq!(target.unwrap_or(0).to_string(), round.1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_program_compacts_its_stores_and_keeps_events_apart() {
    let kubectl = Program::Kubectl.require();
    let main = etcd(1).await;
    let events = etcd(1).await;
    let flags = [
        format!("--etcd-servers={}", main.endpoints()),
        format!("--etcd-servers-overrides=/events#{}", events.endpoints()),
        "--etcd-compaction-interval=1s".to_owned(),
        "--etcd-healthcheck-timeout=2m".to_owned(),
        "--etcd-readycheck-timeout=2m".to_owned(),
    ];
    let server = ControlPlane::start_with_flags(&flags);
    let kubectl = Kubectl::new(&kubectl, &server.access());
    let about = json!({ "namespace": "default", "kind": "Pod", "name": "p" });
    let event =
        json!({ "apiVersion": "v1", "kind": "Event", "metadata": { "name": "e" }, "involvedObject": about });
    assert_eq!(kubectl.create(&event), "event/e created");
    kubectl.becomes("get events.events.k8s.io --output=name", "event.events.k8s.io/e");
    kubectl.comes_to_say(
        "get --raw /readyz?verbose",
        "[+]etcd-override-0 ok\n[+]etcd-override-readiness-0 ok\n",
    );
    for (cluster, count) in [(&main, 0), (&events, 1)] {
        let store = client(cluster);
        let stored = store.list(Range::of(Keys::Prefix("/registry/events/".to_owned()))).await.unwrap();
        assert_eq!(stored.found.items.len(), count);
        compacted(&store, 1).await;
    }
}
