//! Changes of the membership on real processes, by etcdctl of the pinned release.
//!
//! `cargo test -p keelson-tests --test processes membership::`. Every test runs on real etcd first, except where Keelson promises more.

use std::process::Command;
use std::time::Duration;

use keelson_tests::client::Client;
use keelson_tests::clock::{Deadline, pause_thread, until};
use keelson_tests::cluster::{Cluster, Kind, Options, READY_WAIT};
use keelson_tests::http::{get, sum};
use keelson_tests::peers::Program;
use keelson_tests::tools::Shell;
use serde_json::Value;

/// Servers without syncs, which cost leaders their place on a busy disk and are needed by none that is only killed.
fn options(kind: Kind, size: usize) -> Options {
    Options::new(kind, size).quick().flag("--unsafe-no-fsync").flag("--log-level=info")
}

async fn start(kind: Kind, size: usize) -> Cluster {
    println!("{kind:?}");
    Cluster::start(options(kind, size)).await.expect("the servers start")
}

/// etcdctl on some members.
fn shell(cluster: &Cluster, members: &[usize]) -> Shell {
    let endpoints: Vec<String> = members.iter().map(|index| cluster.member(*index).client_url()).collect();
    Shell::new(Program::Etcdctl.require(), endpoints.join(","))
}

/// Runs a command that has to succeed.
#[track_caller]
fn done(shell: &Shell, arguments: &[&str]) -> String {
    let (code, out, err) = shell.quiet(arguments, "");
    assert_eq!(code, Some(0), "etcdctl {arguments:?}: {out}{err}");
    out
}

/// Repeats a command until it succeeds.
#[track_caller]
fn eventually(shell: &Shell, arguments: &[&str]) -> String {
    let deadline = Deadline::after(READY_WAIT);
    loop {
        let (code, out, err) = shell.quiet(arguments, "");
        if code == Some(0) {
            return out;
        }
        assert!(!deadline.passed(), "etcdctl {arguments:?}: {out}{err}");
        pause_thread(Duration::from_millis(50));
    }
}

/// Repeats a change of the membership until it is made. `made`: the refusal of a change that is made already, a success where
/// the outcome of an earlier try is not known.
#[track_caller]
fn change(shell: &Shell, arguments: &[&str], made: &str) {
    let deadline = Deadline::after(READY_WAIT);
    let mut is_open = false;
    loop {
        let (code, out, err) = shell.quiet(arguments, "");
        if code == Some(0) || (is_open && err.lines().any(|line| line.ends_with(made))) {
            return;
        }
        assert!(!deadline.passed(), "etcdctl {arguments:?}: {out}{err}");
        is_open |= ["timed out", "deadline exceeded", "leader changed"].iter().any(|text| err.contains(text));
        pause_thread(Duration::from_millis(50));
    }
}

const ADDED: &str = "etcdserver: Peer URLs already exists";
const PROMOTED: &str = "etcdserver: can only promote a learner member";
const REMOVED: &str = "etcdserver: member not found";

/// Runs a command that has to fail with a text.
#[track_caller]
fn refused(shell: &Shell, arguments: &[&str], text: &str) {
    let (code, out, err) = shell.quiet(arguments, "");
    assert!(code != Some(0) && err.contains(text), "etcdctl {arguments:?}: {code:?} {out}{err}");
}

/// The members as the cluster lists them.
fn members(shell: &Shell) -> Vec<Value> {
    let list: Value =
        serde_json::from_str(&eventually(shell, &["member", "list", "-w", "json"])).expect("JSON");
    list["members"].as_array().expect("a list").clone()
}

/// The id of the member with this peer URL, as etcdctl takes it.
fn id(shell: &Shell, peer_url: &str) -> String {
    let found = members(shell).into_iter().find(|member| member["peerURLs"][0] == peer_url);
    format!("{:x}", found.unwrap_or_else(|| panic!("no member at {peer_url}"))["ID"].as_u64().expect("an id"))
}

/// A status that ends with the given revision on one member.
async fn caught_up(cluster: &Cluster, index: usize, revision: i64) {
    let client = Client::lazy(&cluster.member(index).client_url());
    until(READY_WAIT, || async {
        let seen = client.status().await?.header.map_or(0, |header| header.revision);
        if seen >= revision { Ok(()) } else { Err(tonic::Status::unavailable(format!("revision {seen}"))) }
    })
    .await
    .expect("a member that follows");
}

/// Kills a member and waits until `others`, who are asked for changes of the membership, count it as lost.
async fn kill_noticed(cluster: &mut Cluster, killed: usize, others: &[usize]) {
    let client = Client::lazy(&cluster.member(killed).client_url());
    let id = client.status().await.expect("a status").header.expect("a header").member_id;
    cluster.member_mut(killed).kill();
    if cluster.options().kind == Kind::Keelson {
        // The leader asks every member before a change.
        return;
    }
    // There it is lost for each member when its connections to that one break, which is what the metric counts.
    for index in others {
        let address = cluster.member(*index).client_address();
        let noticed = until(READY_WAIT, || async {
            let page = get(&address, "/metrics").await.map_err(|error| error.to_string())?.body;
            match sum(&page, "etcd_network_active_peers", &format!("Remote=\"{id:x}\"")) {
                Some(0.0) => Ok(()),
                other => Err(format!("{other:?} connections to {id:x}")),
            }
        });
        noticed.await.expect("a lost member is noticed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_follows_and_is_promoted_when_it_has_caught_up() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let three = shell(&cluster, &[0, 1, 2]);
        for number in 0..20 {
            done(&three, &["put", &format!("k{number}"), "value"]);
        }
        let index = cluster.prepare_joining().expect("one more");
        let url = cluster.member(index).peer_url();
        // etcd wants its members to have been connected for some seconds.
        change(&three, &["member", "add", "m4", "--learner", &format!("--peer-urls={url}")], ADDED);
        let learner = id(&three, &url);
        let behind = "etcdserver: can only promote a learner member which is in sync with leader";
        refused(&three, &["member", "promote", &learner], behind);

        cluster.member_mut(index).start().expect("a start");
        caught_up(&cluster, index, 21).await;
        let fourth = shell(&cluster, &[index]);
        assert_eq!(
            done(&fourth, &["get", "k19", "--consistency=s"]),
            "k19\nvalue\n",
            "broken promise: an acknowledged write is lost"
        );
        refused(&fourth, &["get", "k19"], "etcdserver: rpc not supported for learner");
        refused(&fourth, &["put", "k19", "x"], "etcdserver: rpc not supported for learner");

        change(&three, &["member", "promote", &learner], PROMOTED);
        refused(&three, &["member", "promote", &learner], PROMOTED);
        cluster.wait_member_ready(index, READY_WAIT).await.expect("a voter");
        assert_eq!(
            done(&fourth, &["get", "k19"]),
            "k19\nvalue\n",
            "broken promise: an acknowledged write is lost"
        );
        assert!(members(&fourth).iter().all(|member| member["isLearner"].is_null() && member["name"] != ""));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_ends_and_does_not_come_back() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let (removed, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let rest = shell(&cluster, &[leader, other]);
        let gone = id(&rest, &cluster.member(removed).peer_url());
        done(&rest, &["put", "before", "1"]);
        change(&rest, &["member", "remove", &gone], REMOVED);
        assert_eq!(members(&rest).len(), 2);
        cluster.member_mut(removed).wait_end(READY_WAIT).expect("a removed member ends");
        done(&rest, &["put", "after", "1"]);
        refused(&rest, &["member", "remove", &gone], REMOVED);
        // It has its data still, and is not wanted.
        cluster.member_mut(removed).start().expect("a start");
        cluster.member_mut(removed).wait_end(READY_WAIT).expect("it ends again");
        assert_eq!(members(&rest).len(), 2);
        done(&rest, &["put", "still", "served"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_can_be_removed() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
        let rest = shell(&cluster, &others);
        done(&rest, &["put", "a", "1"]);
        let gone = id(&rest, &cluster.member(leader).peer_url());
        change(&rest, &["member", "remove", &gone], REMOVED);
        cluster.member_mut(leader).wait_end(READY_WAIT).expect("the removed leader ends");
        eventually(&rest, &["put", "a", "2"]);
        assert_eq!(done(&rest, &["get", "a"]), "a\n2\n", "broken promise: an acknowledged write is lost");
        assert!(others.contains(&cluster.leader(READY_WAIT).await.expect("a leader")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_member_is_replaced_by_a_new_one() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let dead = (leader + 1) % 3;
        cluster.member_mut(dead).kill();
        let others: Vec<usize> = (0..3).filter(|index| *index != dead).collect();
        let rest = shell(&cluster, &others);
        done(&rest, &["put", "a", "1"]);
        let gone = id(&rest, &cluster.member(dead).peer_url());
        change(&rest, &["member", "remove", &gone], REMOVED);

        let index = cluster.prepare_joining().expect("one more");
        let url = cluster.member(index).peer_url();
        change(&rest, &["member", "add", "m4", &format!("--peer-urls={url}")], ADDED);
        cluster.member_mut(index).start().expect("a start");
        cluster.wait_member_ready(index, READY_WAIT).await.expect("a voter");
        let fourth = shell(&cluster, &[index]);
        assert_eq!(done(&fourth, &["get", "a"]), "a\n1\n", "broken promise: an acknowledged write is lost");
        // The new one counts: with it, one of the old ones may fail.
        cluster.member_mut(leader).kill();
        eventually(&fourth, &["put", "a", "2"]);
        assert_eq!(members(&fourth).len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_moves_to_another_address() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let moved = (leader + 1) % 3;
        let rest = shell(&cluster, &[leader, (leader + 2) % 3]);
        let mover = id(&rest, &cluster.member(moved).peer_url());
        cluster.member_mut(moved).terminate(READY_WAIT).expect("a stop");
        let url = cluster.member_mut(moved).move_peer_port();
        done(&rest, &["member", "update", &mover, &format!("--peer-urls={url}")]);
        done(&rest, &["put", "a", "1"]);
        cluster.member_mut(moved).start().expect("a start");
        cluster.wait_member_ready(moved, READY_WAIT).await.expect("it is reached at its new address");
        assert_eq!(
            done(&shell(&cluster, &[moved]), &["get", "a"]),
            "a\n1\n",
            "broken promise: an acknowledged write is lost"
        );
        assert_eq!(id(&rest, &url), mover);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_hands_over_first() {
    for kind in Kind::each() {
        // An election would come three seconds after the end; a handover is over before it.
        let options = Options { heartbeat_ms: 500, election_ms: 3000, ..Options::new(kind, 3) };
        let mut cluster = Cluster::start(options).await.expect("the servers start");
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
        let rest = shell(&cluster, &others);
        done(&rest, &["put", "a", "1"]);
        let clients = others.iter().map(|index| Client::lazy(&cluster.member(*index).client_url()));
        let clients: Vec<Client> = clients.collect();
        for client in &clients {
            client.status().await.expect("a connection");
        }
        cluster.member_mut(leader).terminate(READY_WAIT).expect("a graceful stop");
        // A successor leads once its first heartbeat is answered, long before an election could have taken place.
        let led = until(Duration::from_millis(500), || async {
            for client in &clients {
                let status = client.status().await.expect("a status");
                if status.leader == status.header.expect("a header").member_id {
                    return Ok(());
                }
            }
            Err(())
        });
        assert!(led.await.is_ok(), "{kind:?}: the leader has ended, and nobody else leads");
        done(&rest, &["put", "a", "2"]);
        cluster.member_mut(leader).start().expect("a start");
        cluster.wait_member_ready(leader, READY_WAIT).await.expect("it follows again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_would_cost_the_quorum_is_refused() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let (dead, other) = ((leader + 1) % 3, (leader + 2) % 3);
        kill_noticed(&mut cluster, dead, &[leader, other]).await;
        let rest = shell(&cluster, &[leader, other]);
        // Two of three are up; removing one of them would leave one of two.
        let alive = id(&rest, &cluster.member(other).peer_url());
        refused(&rest, &["member", "remove", &alive], "etcdserver: unhealthy cluster");
        done(&rest, &["put", "a", "1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_while_one_is_down_is_refused_unless_the_check_is_off() {
    for kind in Kind::each() {
        for strict in [true, false] {
            let flag = format!("--strict-reconfig-check={strict}");
            let mut cluster = Cluster::start(options(kind, 3).flag(flag)).await.expect("the servers start");
            let leader = cluster.leader(READY_WAIT).await.expect("a leader");
            let others = [leader, (leader + 2) % 3];
            let rest = shell(&cluster, &others);
            kill_noticed(&mut cluster, (leader + 1) % 3, &others).await;
            let add = ["member", "add", "m4", "--peer-urls=http://127.0.0.1:9"];
            if strict {
                refused(&rest, &add, "etcdserver: unhealthy cluster");
            } else {
                done(&rest, &add);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_not_added_within_five_seconds_of_the_start() {
    for kind in Kind::each() {
        // A lower bound only: a slow machine makes it later.
        let earliest = Deadline::after(Duration::from_secs(5));
        let cluster = start(kind, 3).await;
        let three = shell(&cluster, &[0, 1, 2]);
        change(&three, &["member", "add", "m4", "--learner", "--peer-urls=http://127.0.0.1:9"], ADDED);
        assert!(earliest.passed(), "{kind:?}");
    }
}

/// etcd ends such a member by a panic, and lets it in again under the next leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_put_back_from_an_older_copy_is_named_and_stays_stopped() {
    let kind = Kind::Keelson;
    // Only the leader that got the acknowledgement knows of it, so it has to stay.
    let mut cluster = Cluster::start(options(kind, 3).steady()).await.expect("the servers start");
    let leader = cluster.leader(READY_WAIT).await.expect("a leader");
    let (victim, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let rest = shell(&cluster, &[leader]);
    let victim_id = id(&rest, &cluster.member(victim).peer_url());
    let (data, copy) = (cluster.member(victim).data().to_owned(), cluster.folder().join("copy"));
    cluster.member_mut(victim).terminate(READY_WAIT).expect("a stop");
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp").success());
    cluster.member_mut(victim).start().expect("a start");
    cluster.wait_member_ready(victim, READY_WAIT).await.expect("it follows again");
    // Without the third member, the write needs this one's acknowledgement.
    cluster.member_mut(other).kill();
    done(&rest, &["put", "a", "1"]);
    cluster.member_mut(other).start().expect("a start");
    cluster.wait_member_ready(other, READY_WAIT).await.expect("it follows again");
    cluster.member_mut(victim).kill();
    std::fs::remove_dir_all(&data).expect("its data goes");
    std::fs::rename(&copy, &data).expect("the copy takes its place");

    let refuses = |cluster: &mut Cluster| {
        let logged = cluster.member(victim).log_text().len();
        cluster.member_mut(victim).start().expect("a start");
        let status = cluster.member_mut(victim).wait_end(READY_WAIT).expect("it ends");
        let log = cluster.member(victim).log_text().split_off(logged);
        assert_eq!(status.code(), Some(1), "{log}");
        assert!(log.contains("older copy") && log.contains(&format!("member remove {victim_id}")), "{log}");
    };
    refuses(&mut cluster);
    assert_eq!(done(&rest, &["get", "a"]), "a\n1\n", "broken promise: an acknowledged write is lost");
    cluster.member_mut(leader).kill();
    refuses(&mut cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_another_cluster_is_not_listened_to() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 3).await;
        let leader = cluster.leader(READY_WAIT).await.expect("a leader");
        let lost = (leader + 1) % 3;
        let rest = shell(&cluster, &[leader, (leader + 2) % 3]);
        done(&rest, &["put", "a", "1"]);
        // The same addresses with another token are another cluster.
        cluster.member_mut(lost).kill();
        std::fs::remove_dir_all(cluster.member(lost).data()).expect("its data goes");
        cluster.member_mut(lost).add_flag("--initial-cluster-token=another");
        cluster.member_mut(lost).start().expect("a start");
        let told = until(READY_WAIT, || async {
            let logs: String = (0..3).map(|index| cluster.member(index).log_text().to_lowercase()).collect();
            if logs.contains("cluster id mismatch") { Ok(()) } else { Err(logs) }
        });
        told.await.expect("it is told that it is a stranger");
        let stranger = Client::lazy(&cluster.member(lost).client_url());
        assert!(stranger.ping(Duration::from_millis(500)).await.is_err(), "{kind:?}: it serves");
        done(&rest, &["put", "a", "2"]);
        assert_eq!(members(&rest).len(), 3);
    }
}

/// etcd starts such a member, with an empty log and its old vote forgotten (it relies on the operator).
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_data_is_told_to_be_replaced() {
    let kind = Kind::Keelson;
    let mut cluster = start(kind, 3).await;
    let leader = cluster.leader(READY_WAIT).await.expect("a leader");
    let lost = (leader + 1) % 3;
    done(&shell(&cluster, &[leader]), &["put", "a", "1"]);
    cluster.member_mut(lost).kill();
    std::fs::remove_dir_all(cluster.member(lost).data()).expect("its data goes");
    cluster.member_mut(lost).start().expect("a start");
    let status = cluster.member_mut(lost).wait_end(READY_WAIT).expect("it refuses");
    assert_eq!(status.code(), Some(1));
    let log = cluster.member(lost).log_text();
    assert!(log.contains("already been bootstrapped") && log.contains("etcdctl member remove"), "{log}");
}

/// etcd begins such a member, and two of them beside a cluster of one are a second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn members_that_a_running_cluster_does_not_know_found_no_other() {
    let kind = Kind::Keelson;
    let mut cluster = start(kind, 1).await;
    done(&shell(&cluster, &[0]), &["put", "a", "1"]);
    let index = cluster.prepare_joining().expect("one more");
    cluster.member_mut(index).add_flag("--initial-cluster-state=new");
    cluster.member_mut(index).start().expect("a start");
    let status = cluster.member_mut(index).wait_end(READY_WAIT).expect("it refuses");
    assert_eq!(status.code(), Some(1));
    let log = cluster.member(index).log_text();
    assert!(log.contains("does not know this member") && log.contains("etcdctl member add"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_needs_to_be_announced() {
    for kind in Kind::each() {
        let mut cluster = start(kind, 1).await;
        let index = cluster.prepare_joining().expect("one more");
        cluster.member_mut(index).start().expect("a start");
        let status = cluster.member_mut(index).wait_end(READY_WAIT).expect("it refuses");
        assert!(!status.success());
        if kind == Kind::Keelson {
            let log = cluster.member(index).log_text();
            assert!(log.contains("etcdctl member add"), "{log}");
        }
        done(&shell(&cluster, &[0]), &["put", "a", "1"]);
    }
}
