//! `/metrics` beside etcd's after the same work: the same families with their types, labels and buckets, and a value where
//! etcd has one.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use keelson_proto::v3lockpb::{LockRequest, lock_client::LockClient};
use keelson_tests::clock;
use keelson_tests::http::get;

/// Families of etcd that have no meaning here, by the beginning of their names.
const ABSENT: &[(&str, &str)] = &[
    ("go_", "the runtime of another language"),
    ("etcd_server_go_version", "the same"),
    ("promhttp_", "the scrape handler of Go's client library, about itself"),
    ("etcd_grpc_proxy_", "a proxy that runs in the program etcd and not in a member; always 0 in a member"),
    ("etcd_debugging_store_", "the store of the v2 API, which etcd 3.7 keeps empty; always 0"),
    ("etcd_debugging_snap_save_", "files of the v2 store"),
    ("etcd_debugging_disk_backend_commit_", "steps of a commit inside bbolt; the whole commit is measured"),
];

/// What the same work leaves at zero here and not in etcd, or the other way round.
const UNFED: &[(&str, &str)] = &[
    ("etcd_server_slow_apply_total", "an opinion about the time a group took"),
    ("etcd_server_slow_read_indexes_total", "an opinion about time"),
    ("etcd_server_heartbeat_send_failures_total", "depends on the load of the machine"),
    ("etcd_debugging_mvcc_slow_watcher_total", "a gauge of the moment"),
    ("etcd_debugging_mvcc_pending_events_total", "a gauge of the moment"),
    ("etcd_server_proposals_pending", "a gauge of the moment"),
    (
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "the engine drops history in bulk and does not count versions",
    ),
    ("etcd_network_known_peers", "etcd counts itself as its peer once it has sent itself something"),
];

#[derive(Debug, Default, PartialEq)]
struct Family {
    kind: String,
    labels: BTreeSet<String>,
    buckets: BTreeSet<String>,
    /// Something has been counted, observed or set.
    moved: bool,
}

fn read(page: &str) -> BTreeMap<String, Family> {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    for line in page.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            families.entry(name.to_owned()).or_default().kind = kind.to_owned();
            continue;
        }
        let Some((series, value)) = line.rsplit_once(' ').filter(|_| !line.starts_with('#')) else {
            continue;
        };
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let base = ["_bucket", "_sum", "_count"].iter().filter_map(|end| name.strip_suffix(end));
        let base = base.into_iter().find(|base| families.contains_key(*base)).unwrap_or(name).to_owned();
        let family = families.entry(base).or_default();
        // No value of these pages holds a comma or a quotation mark.
        for (label, value) in labels.trim_end_matches('}').split(',').filter_map(|pair| pair.split_once('='))
        {
            match label {
                "le" => {
                    let bound: f64 = value.trim_matches('"').parse().expect("a bound");
                    family.buckets.insert(format!("{bound:e}"));
                }
                label => drop(family.labels.insert(label.to_owned())),
            }
        }
        let counts = !name.ends_with("_bucket") && !name.ends_with("_sum");
        family.moved |= counts && value.parse::<f64>().is_ok_and(|value| value != 0.0);
    }
    families
}

/// A little of everything. The watch that it gives back goes on: the gauges of watches count while there are some.
async fn work(client: &Client) -> impl Sized {
    for number in 0..3 {
        put(client, &format!("k{number}"), "v").await;
    }
    range(client, key("k1")).await.unwrap();
    range(client, all()).await.unwrap();
    delete(client, "k1").await;
    txn(client, success(vec![put_op("a", "b"), put_op("c", "d"), range_op(key("a"))])).await.unwrap();
    txn(client, success(vec![range_op(key("a"))])).await.unwrap();
    let lease = pb::LeaseGrantRequest { id: 7, ttl: 600 };
    client.lease().lease_grant(lease).await.unwrap();
    let alive = tokio_stream::once(pb::LeaseKeepAliveRequest { id: 7 });
    let mut alive = client.lease().lease_keep_alive(alive).await.unwrap().into_inner();
    alive.message().await.unwrap().expect("a renewal");
    client.lease().lease_revoke(pb::LeaseRevokeRequest { id: 7 }).await.unwrap();
    let (requests, queue) = tokio::sync::mpsc::channel(8);
    let watch = |union| pb::WatchRequest { request_union: Some(union) };
    let create = pb::WatchCreateRequest { key: "w".into(), ..Default::default() };
    requests.send(watch(pb::watch_request::RequestUnion::CreateRequest(create))).await.unwrap();
    let queue = tokio_stream::wrappers::ReceiverStream::new(queue);
    let mut events = client.watch().watch(queue).await.unwrap().into_inner();
    assert!(events.message().await.unwrap().expect("a confirmation").created);
    put(client, "w", "v").await;
    assert_eq!(events.message().await.unwrap().expect("an event").events.len(), 1);
    client.kv().compact(pb::CompactionRequest { revision: 3, physical: true }).await.unwrap();
    client.maintenance().hash_kv(pb::HashKvRequest { revision: 0 }).await.unwrap();
    client.maintenance().hash(pb::HashRequest {}).await.unwrap();
    let mut snapshot = client.maintenance().snapshot(pb::SnapshotRequest {}).await.unwrap().into_inner();
    while snapshot.message().await.unwrap().is_some() {}
    client.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
    let alarm = |action| pb::AlarmRequest { action, member_id: 5, alarm: 1 };
    client.maintenance().alarm(alarm(1)).await.unwrap();
    client.maintenance().alarm(alarm(2)).await.unwrap();
    LockClient::new(client.channel()).lock(LockRequest { name: "n".into(), lease: 0 }).await.unwrap();
    let user = pb::AuthUserAddRequest { name: "u".into(), password: "x".into(), ..Default::default() };
    client.auth().user_add(user).await.unwrap();
    (requests, events)
}

#[tokio::test]
async fn metrics_have_etcds_names_types_labels_and_move_with_the_same_work() {
    let mut etcd: Option<BTreeMap<String, Family>> = None;
    for kind in Kind::each() {
        let options = Options::new(kind, 1).quick().flag("--log-level=error").flag("--metrics=extensive");
        let cluster = Cluster::start(options).await.expect("the server starts");
        let client = Client::for_streams(&cluster.member(0).client_url());
        let _watch = work(&client).await;
        let page = async || read(&get(&cluster.member(0).client_address(), "/metrics").await.unwrap().body);
        let Some(etcd) = &etcd else {
            // The family of the cluster's version appears when etcd settles that, some time after the start.
            let settled = clock::until(READY_WAIT, || async {
                let families = page().await;
                if families.contains_key("etcd_cluster_version") { Ok(families) } else { Err("no version") }
            });
            etcd = Some(settled.await.unwrap());
            continue;
        };
        // Some are counted in the background, such as the end of a compaction.
        let compared = clock::until(READY_WAIT, || async {
            let differences = differences(etcd, &page().await);
            if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
        });
        compared.await.unwrap_or_else(|differences| panic!("{differences}"));
        println!("{} families compared", etcd.len());
    }
}

fn differences(etcd: &BTreeMap<String, Family>, here: &BTreeMap<String, Family>) -> Vec<String> {
    let mut differences = Vec::new();
    for (name, expected) in etcd {
        if ABSENT.iter().any(|(absent, _)| name.starts_with(absent)) {
            continue;
        }
        let unfed = UNFED.iter().any(|(unfed, _)| unfed == name);
        let Some(found) = here.get(name) else {
            if !unfed {
                differences.push(format!("{name} is missing"));
            }
            continue;
        };
        if (&found.kind, &found.labels, &found.buckets)
            != (&expected.kind, &expected.labels, &expected.buckets)
        {
            differences.push(format!("{name}: {found:?} and not {expected:?}"));
        }
        if expected.moved && !found.moved && !unfed {
            differences.push(format!("{name} stays at zero"));
        }
    }
    for name in here.keys().filter(|name| !etcd.contains_key(*name)) {
        if !name.starts_with("keelson_") {
            differences.push(format!("{name} is no family of etcd's"));
        }
    }
    differences
}
