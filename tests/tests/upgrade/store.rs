//! The folder of a store with users, leases and a compacted past, partly in the engine and partly in the log alone.

use std::path::PathBuf;

use keelson_proto::etcdserverpb as pb;
use keelson_tests::client::Client;
use keelson_tests::cluster::{Cluster, Kind, Options, READY_WAIT};
use keelson_tests::environment::switch;
use keelson_tests::seen::{LEASES, await_locked, login, look, with_token, write, write_more};

use crate::upgrade::fixture::Fixture;
use crate::upgrade::{assert_too_old, earlier_levels, new_program, old_program, restart_as, upgrade};

struct Store {
    cluster: Cluster,
    /// The compaction mark.
    mark: i64,
}

impl Store {
    fn prepare() -> Self {
        let options = Options::new(Kind::Keelson, 1).flag("--auto-compaction-retention=0");
        Store { cluster: Cluster::prepare(options).expect("a folder"), mark: 0 }
    }

    fn url(&self) -> String {
        self.cluster.member(0).client_url()
    }

    fn client(&self) -> Client {
        Client::for_streams(&self.url())
    }

    async fn restart_as(&mut self, program: PathBuf) {
        restart_as(self.cluster.member_mut(0), program);
        self.cluster.wait_ready(READY_WAIT).await.expect("ready");
    }

    /// Starts a program on data with authentication on.
    async fn start_locked(&mut self, program: PathBuf) {
        restart_as(self.cluster.member_mut(0), program);
        await_locked(&self.client(), READY_WAIT).await;
    }

    async fn unlock(&self) {
        let root = login(&self.client(), "root").await;
        self.client().auth().auth_disable(with_token(pb::AuthDisableRequest {}, &root)).await.unwrap();
    }

    /// The mark on the first line, then everything that clients see.
    async fn responses(&self) -> String {
        format!("{}\n{:#?}\n", self.mark, look(&self.client(), self.mark).await)
    }

    /// Writes a key, and gives the responses after that.
    async fn put(&self, key: &'static str) -> String {
        let put = pb::PutRequest { key: key.into(), lease: LEASES[0], ..Default::default() };
        self.client().kv().put(put).await.unwrap();
        let responses = self.responses().await;
        assert!(responses.contains(key));
        responses
    }

    /// An orderly stop, which flushes the engine.
    fn terminate(&mut self) {
        self.cluster.member_mut(0).terminate(READY_WAIT).expect("it stops");
    }
}

async fn record(level: u8) {
    let (fixture, mut store) = (Fixture::empty("store", level), Store::prepare());
    store.restart_as(old_program(level)).await;
    store.mark = write(&store.client()).await;
    store.terminate();
    store.restart_as(old_program(level)).await;
    write_more(&store.client()).await;
    store.cluster.member_mut(0).kill();
    fixture.copy_from(store.cluster.member(0).data());
    store.start_locked(old_program(level)).await;
    store.unlock().await;
    fixture.save(&store.responses().await);
}

/// The new program on the recorded folder, which responds as the old one did.
async fn open(level: u8) -> Store {
    let (fixture, mut store) = (Fixture::open("store", level), Store::prepare());
    let recorded = fixture.responses();
    store.mark = recorded.lines().next().and_then(|line| line.parse().ok()).expect("the mark");
    fixture.copy_to(store.cluster.member(0).data());
    store.start_locked(new_program()).await;
    upgrade("check", &store.url(), 1, "user name is empty");
    upgrade("finish --user=bob:secret", &store.url(), 1, "permission denied");
    upgrade("check --user=root:secret", &store.url(), 0, &format!("is at format level {level};"));
    store.unlock().await;
    assert_eq!(store.responses().await, recorded);
    store
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_an_earlier_level_responds_the_same_and_is_upgraded() {
    for level in earlier_levels() {
        if switch("KEELSON_TEST_RECORD") {
            record(level).await;
        }
        let mut store = open(level).await;
        store.put("before-finish").await;
        upgrade("finish", &store.url(), 0, "no longer start");
        let written = store.put("after-finish").await;
        store.restart_as(new_program()).await;
        assert_eq!(store.responses().await, written);
        upgrade("finish", &store.url(), 0, "nothing to finish");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage rollback"]
async fn the_old_program_opens_the_store_again_until_the_upgrade_is_finished() {
    for level in earlier_levels() {
        let mut store = open(level).await;
        store.put("new-in-the-engine").await;
        store.terminate();
        store.restart_as(new_program()).await;
        let written = store.put("new-in-the-log").await;
        store.restart_as(old_program(level)).await;
        assert_eq!(store.responses().await, written);
        let written = store.put("old-again").await;
        store.restart_as(new_program()).await;
        upgrade("finish", &store.url(), 0, "no longer start");
        // First with the raise in the log alone, then with it in the engine.
        for _ in 0..2 {
            assert_too_old(store.cluster.member_mut(0), level);
            store.restart_as(new_program()).await;
            assert_eq!(store.responses().await, written);
            store.terminate();
        }
    }
}
