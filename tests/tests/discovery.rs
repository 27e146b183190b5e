//! First members that are not told of each other: by a discovery service, by DNS.
//!
//! `cargo test -p keelson-tests --test processes discovery::`. The service is a real etcd and a Keelson in turn, and so are the members
//! that ask it. DNS is Keelson's alone: etcd asks only the servers of `/etc/resolv.conf`, at port 53.

use std::process::Command;

use keelson_proto::etcdserverpb as pb;
use keelson_tests::client::Client;
use keelson_tests::cluster::{Cluster, Kind, Options, READY_WAIT};
use keelson_tests::dns::Dns;
use keelson_tests::peers::Program;
use keelson_tests::tools::PATIENCE;

const TOKEN: &str = "cluster-1";

async fn put(client: &Client, key: &str, value: &str) {
    let request =
        pb::PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() };
    client.kv().put(request).await.expect("a write");
}

async fn get(client: &Client, key: &str) -> Vec<(String, String)> {
    let end = format!("{key}~").into();
    let request = pb::RangeRequest { key: key.to_owned().into(), range_end: end, ..Default::default() };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let answer = client.kv().range(request).await.expect("a read").into_inner();
    answer.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect()
}

/// Names and peer URLs, as a member lists them.
async fn members(cluster: &Cluster, index: usize) -> Result<Vec<(String, String)>, String> {
    let client = Client::lazy(&cluster.member(index).client_url());
    let request = pb::MemberListRequest { linearizable: true };
    let answer =
        client.cluster().member_list(request).await.map_err(|status| status.to_string())?.into_inner();
    let mut members: Vec<(String, String)> =
        answer.members.into_iter().map(|member| (member.name, member.peer_ur_ls.join(","))).collect();
    members.sort();
    Ok(members)
}

fn expected(cluster: &Cluster, count: usize) -> Vec<(String, String)> {
    (0..count)
        .map(|index| (cluster.member(index).name().to_owned(), cluster.member(index).peer_url()))
        .collect()
}

/// Waits for three members that serve and have published their names, which everybody does when it is up.
async fn found_each_other(cluster: &Cluster) {
    for index in 0..3 {
        cluster.wait_member_ready(index, READY_WAIT).await.expect("the members find each other");
    }
    keelson_tests::clock::until(READY_WAIT, || async {
        let listed = members(cluster, 0).await?;
        if listed == expected(cluster, 3) { Ok(()) } else { Err(format!("{listed:?}")) }
    })
    .await
    .expect("three members with their names");
}

#[tokio::test]
async fn three_members_find_each_other_at_a_service_and_a_fourth_is_refused() {
    let kinds = Kind::each();
    for service_kind in &kinds {
        for kind in &kinds {
            println!("{kind:?} at {service_kind:?}");
            find_at_a_service(*service_kind, *kind).await;
        }
    }
}

async fn find_at_a_service(service_kind: Kind, kind: Kind) {
    // Syncs cost answers on a busy disk, and only a power cut would need them.
    let unsynced = "--unsafe-no-fsync";
    let service = Options::new(service_kind, 1).quick().flag(unsynced);
    let mut service = Cluster::start(service).await.expect("the service starts");
    let registry = Client::lazy(&service.member(0).client_url());
    let options = Options::new(kind, 4)
        .quick()
        .unlisted()
        .flag(unsynced)
        .flag(format!("--discovery-token={TOKEN}"))
        .flag(format!("--discovery-endpoints={}", service.endpoints()));
    let mut cluster = Cluster::prepare(options).expect("folders");

    // Nobody has said how many there are to be.
    cluster.member_mut(0).start().unwrap();
    assert_eq!(cluster.member_mut(0).wait_end(READY_WAIT).unwrap().code(), Some(1));
    let log = cluster.member(0).log_text();
    assert!(log.contains("discovery: size key not found"), "{log}");

    put(&registry, &format!("/_etcd/registry/{TOKEN}/_config/size"), "3").await;
    for index in 0..3 {
        cluster.member_mut(index).start().unwrap();
    }
    found_each_other(&cluster).await;
    let client = |index: usize| Client::lazy(&cluster.member(index).client_url());
    put(&client(0), "a", "1").await;
    assert_eq!(get(&client(2), "a").await, [("a".to_owned(), "1".to_owned())]);

    // The service has an entry for each, under its id.
    let entries = get(&registry, &format!("/_etcd/registry/{TOKEN}/members/")).await;
    let mut values: Vec<String> = entries.iter().map(|(_, value)| value.clone()).collect();
    values.sort();
    let wanted: Vec<String> =
        expected(&cluster, 3).into_iter().map(|(name, url)| format!("{name}={url}")).collect();
    assert_eq!(values, wanted);
    let status = client(0).status().await.unwrap();
    let id = format!("{:x}", status.header.unwrap().member_id);
    assert!(entries.iter().any(|(key, _)| key.ends_with(&format!("/{id}"))), "{id} is not in {entries:?}");

    cluster.member_mut(3).start().unwrap();
    assert_eq!(cluster.member_mut(3).wait_end(READY_WAIT).unwrap().code(), Some(1));
    let log = cluster.member(3).log_text();
    assert!(log.contains("discovery: cluster is full"), "{log}");
    assert_eq!(get(&registry, &format!("/_etcd/registry/{TOKEN}/members/")).await.len(), 3);

    // A member with data does not ask again.
    service.member_mut(0).kill();
    cluster.member_mut(1).kill();
    cluster.member_mut(1).start().unwrap();
    cluster.wait_member_ready(1, READY_WAIT).await.expect("a restart needs no service");
}

#[tokio::test]
async fn three_members_and_the_client_find_each_other_in_dns() {
    let kind = Kind::Keelson;
    const DOMAIN: &str = "cluster.test";
    let mut cluster =
        Cluster::prepare(Options::new(kind, 3).quick().unlisted().flag(format!("--discovery-srv={DOMAIN}")))
            .expect("folders");
    let port = |address: String| address.rsplit(':').next().unwrap().parse::<u16>().unwrap();
    let records = (0..3)
        .flat_map(|index| {
            let member = cluster.member(index);
            [
                (format!("_etcd-server._tcp.{DOMAIN}"), "127.0.0.1", port(member.peer_address())),
                (format!("_etcd-client._tcp.{DOMAIN}"), "127.0.0.1", port(member.client_address())),
            ]
        })
        .collect();
    let dns = Dns::start(records).expect("a socket");
    let nameserver = dns.address().to_string();
    for index in 0..3 {
        cluster.member_mut(index).set_variable("KEELSON_NAMESERVER", &nameserver);
        cluster.member_mut(index).start().unwrap();
    }
    found_each_other(&cluster).await;

    let ctl = |arguments: &[&str]| {
        let program = Program::Keelson.require();
        let mut command = Command::new(program);
        command.arg("ctl").args(PATIENCE).args(arguments).env("KEELSON_NAMESERVER", &nameserver);
        let output = command.output().expect("the client runs");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, out, err) = ctl(&["--discovery-srv", DOMAIN, "endpoint", "health"]);
    assert_eq!((code, (out.clone() + &err).matches("is healthy").count()), (Some(0), 3), "{out}{err}");
    let (code, out, err) = ctl(&["--discovery-srv", "nowhere.test", "get", "a"]);
    assert_eq!(code, Some(1), "{out}{err}");
    assert!(err.contains("dns lookup errors") && err.contains("_etcd-client-ssl._tcp.nowhere.test"), "{err}");

    // A member whose address no record has.
    let mut stranger = Cluster::prepare(
        Options::new(kind, 1)
            .unlisted()
            .variable("KEELSON_NAMESERVER", nameserver.as_str())
            .flag(format!("--discovery-srv={DOMAIN}")),
    )
    .expect("folders");
    stranger.member_mut(0).start().unwrap();
    assert_eq!(stranger.member_mut(0).wait_end(READY_WAIT).unwrap().code(), Some(1));
    let log = stranger.member(0).log_text();
    assert!(log.contains("no SRV record leads to"), "{log}");
}
