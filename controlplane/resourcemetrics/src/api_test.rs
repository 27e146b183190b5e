//! The API in a cluster in memory, whose real nodes are scripted kubelets behind a network without sockets.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use http::{Request, header};
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::aggregation;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::streams::{Kubelets, Network, Nowhere, Peer, Stream, Streams};
use keelson_client::{Clock, Timestamp};
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use keelson_simulation::{Cluster, World, object};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::ResourceMetrics;

const ROOT: &str = "/apis/metrics.k8s.io/v1beta1";
const NODES: &str = "/apis/metrics.k8s.io/v1beta1/nodes";
const PODS: &str = "/apis/metrics.k8s.io/v1beta1/namespaces/default/pods";
const JSON: &str = "application/json";

/// The last byte of a node's address chooses how its port behaves.
const AGENT: u8 = 1;
const SAMPLES_EVERY_TEN_SECONDS: u8 = 2;
const HANGS: u8 = 3;
const FORBIDS: u8 = 4;
const UNREACHABLE: u8 = 5;

/// Nodes that use two cores, of which the container `main` of the pod `web` uses a quarter of one.
struct Ports {
    world: Arc<World>,
    dials: Mutex<usize>,
}

impl Network for Ports {
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>> {
        *self.dials.lock() += 1;
        let kind: u8 = peer.host.rsplit('.').next().unwrap().parse().unwrap();
        let uptime = self.world.uptime().as_secs();
        let (status, seconds) = match kind {
            AGENT => ("200 OK", uptime),
            SAMPLES_EVERY_TEN_SECONDS => ("200 OK", uptime - uptime % 10),
            HANGS => return Box::pin(future::pending()),
            FORBIDS => ("403 Forbidden", 0),
            _ => return Nowhere.connect(peer),
        };
        let (time, labels) =
            ((1_000_000 + seconds) * 1000, r#"{container="main",namespace="default",pod="web"}"#);
        let body = format!(
            "node_cpu_usage_seconds_total {} {time}\nnode_memory_working_set_bytes 1.073741824e+09 {time}\n\
             container_cpu_usage_seconds_total{labels} {} {time}\ncontainer_memory_working_set_bytes{labels} 4096 {time}\n\
             container_start_time_seconds{labels} 1000\n",
            2 * seconds,
            seconds as f64 / 4.0,
        );
        let (near, mut far) = tokio::io::duplex(4096);
        tokio::spawn(async move {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(far.read_u8().await.unwrap());
            }
            assert!(head.starts_with(b"GET /metrics/resource "));
            let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            far.write_all(response.as_bytes()).await.unwrap();
        });
        Box::pin(future::ready(Ok(Box::new(near) as Box<dyn Stream>)))
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>> {
        Nowhere.resolve(host)
    }
}

fn run<F: Future<Output = ()>>(scenario: impl FnOnce(Cluster, Arc<Ports>) -> F) {
    Cluster::run(|mut cluster| async move {
        let ports = Arc::new(Ports { world: Arc::clone(&cluster.world), dials: Mutex::default() });
        let options =
            Options { served_versions: Default::default(), address: String::new(), version: "{}".into() };
        let server =
            Server::new(Schema::current(), Arc::new(cluster.store.clone()), cluster.world.clone(), options)
                .with_streams(Streams::new(ports.clone(), Kubelets::default()));
        server.set_extension(Arc::new(ResourceMetrics::new(cluster.world.clone())));
        cluster.server = Arc::new(server);
        cluster
            .create("/api/v1/namespaces/default/serviceaccounts", object("v1", "ServiceAccount", "default"))
            .await;
        scenario(cluster, ports).await;
    });
}

async fn add_node(cluster: &Cluster, name: &str, port: u8) {
    let mut node = object("v1", "Node", name);
    node["status"] = json!({ "addresses": [{ "type": "InternalIP", "address": format!("192.0.2.{port}") }] });
    cluster.create("/api/v1/nodes", node).await;
}

async fn add_simulated_node(cluster: &Cluster, name: &str) {
    let mut node = object("v1", "Node", name);
    node["metadata"]["labels"] = json!({ "simulation.keelson.dev/node": "true" });
    cluster.create("/api/v1/nodes", node).await;
}

/// A pod whose containers `main` and `side` have just started.
async fn add_pod(cluster: &Cluster, name: &str, node: &str, annotations: Value) {
    let (pods, names) = ("/api/v1/namespaces/default/pods", ["main", "side"]);
    let mut pod = object("v1", "Pod", name);
    (pod["metadata"]["labels"], pod["metadata"]["annotations"]) = (json!({ "app": name }), annotations);
    pod["spec"] =
        json!({ "nodeName": node, "containers": names.map(|name| json!({ "name": name, "image": "i" })) });
    cluster.create(pods, pod).await;
    let state = json!({ "running": { "startedAt": cluster.world.now() } });
    let statuses = names.map(|name| json!({ "name": name, "state": state }));
    let status = json!({ "status": { "phase": "Running", "containerStatuses": statuses } });
    cluster.patch(&format!("{pods}/{name}/status"), status).await;
}

/// The status, body and warnings of a GET by a member of a group.
async fn get_as(cluster: &Cluster, group: &str, path: &str, accept: &str) -> (u16, Bytes, Vec<String>) {
    let request = Request::get(path)
        .header(header::ACCEPT, accept)
        .extension(Identity::new("user", [group.to_owned()]));
    let response = cluster.server.handle(&request.body(Bytes::new()).unwrap()).await;
    let warnings = response.headers().get_all(header::WARNING).iter();
    let warnings = warnings.map(|warning| warning.to_str().unwrap().replace('\\', "")).collect();
    (response.status().as_u16(), response.into_body().collected().await, warnings)
}

async fn get(cluster: &Cluster, path: &str, accept: &str) -> Value {
    serde_json::from_slice(&get_as(cluster, MASTERS, path, accept).await.1).unwrap()
}

/// One field of each element of an array, with blanks between them.
fn each(array: &Value, pointer: &str) -> String {
    let texts = array.as_array().unwrap().iter().map(|item| item.pointer(pointer).unwrap().as_str().unwrap());
    texts.collect::<Vec<_>>().join(" ")
}

async fn names(cluster: &Cluster, path: &str) -> String {
    each(&cluster.get(path).await["items"], "/metadata/name")
}

#[test]
fn the_first_request_has_rates_and_later_ones_share_a_scrape() {
    run(async |cluster, ports| {
        add_node(&cluster, "real", AGENT).await;
        add_pod(&cluster, "web", "real", json!({})).await;
        add_pod(&cluster, "unreported", "real", json!({})).await;
        cluster.advance(3600).await;
        assert_eq!(*ports.dials.lock(), 0, "nobody has asked");
        let (nodes, pods) = future::join(cluster.get(NODES), cluster.get(PODS)).await;
        assert_eq!(nodes["items"][0]["usage"], json!({ "cpu": "2", "memory": "1Gi" }));
        let expected = json!([{
            "metadata": { "name": "web", "namespace": "default", "labels": { "app": "web" }, "creationTimestamp": cluster.world.now() },
            "timestamp": Timestamp::from_seconds(1_003_601),
            "window": "1s",
            "containers": [{ "name": "main", "usage": { "cpu": "250m", "memory": "4Ki" } }],
        }]);
        assert_eq!((&pods["kind"], &pods["items"]), (&json!("PodMetricsList"), &expected));
        cluster.advance(9).await;
        cluster.get(NODES).await;
        assert_eq!(*ports.dials.lock(), 2);
        cluster.advance(6).await;
        assert_eq!(cluster.get(&format!("{PODS}/web")).await["window"], "15s");
        assert_eq!(*ports.dials.lock(), 3);
    });
}

#[test]
fn a_kubelet_is_asked_until_it_has_a_second_sample() {
    run(async |cluster, _| {
        add_node(&cluster, "kubelet", SAMPLES_EVERY_TEN_SECONDS).await;
        let node = cluster.get(&format!("{NODES}/kubelet")).await;
        assert_eq!((&node["window"], &node["usage"]["cpu"]), (&json!("10s"), &json!("2")));
    });
}

#[test]
fn nodes_that_fail_are_left_out_and_named_in_warnings() {
    run(async |cluster, ports| {
        for (name, port) in [("a", HANGS), ("b", FORBIDS), ("c", UNREACHABLE), ("d", AGENT), ("good", AGENT)]
        {
            add_node(&cluster, name, port).await;
        }
        let silent = json!({ "status": { "conditions": [{ "type": "Ready", "status": "Unknown" }] } });
        cluster.patch("/api/v1/nodes/d/status", silent).await;
        let (_, _, warnings) = get_as(&cluster, MASTERS, NODES, JSON).await;
        let expected = [
            r#"node "a": no response from its /metrics/resource within 5s"#,
            r#"node "b": Get "https://192.0.2.4:10250/metrics/resource": 403 Forbidden"#,
            "network is unreachable",
            r#"node "d": it has stopped posting its status"#,
        ];
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        warnings
            .iter()
            .zip(expected)
            .for_each(|(warning, part)| assert!(warning.contains(part), "{warning}"));
        assert_eq!(cluster.world.uptime(), Duration::from_secs(5), "nodes are read at the same time");
        assert_eq!(names(&cluster, NODES).await, "good");
        assert_eq!(*ports.dials.lock(), 5, "failures are remembered too");
        for number in 0..9 {
            add_node(&cluster, &format!("gone-{number}"), UNREACHABLE).await;
        }
        let (_, _, warnings) = get_as(&cluster, MASTERS, NODES, JSON).await;
        assert!(warnings.len() == 6 && warnings[5].contains("8 more"), "{warnings:?}");
    });
}

#[test]
fn simulated_pods_use_what_their_annotations_say_and_nodes_the_sum() {
    run(async |cluster, ports| {
        let key = |name: &str| format!("simulation.keelson.dev/{name}");
        for name in ["one", "two"] {
            add_simulated_node(&cluster, name).await;
        }
        let busy = json!({ key("cpu-usage"): "0.2", format!("side.{}", key("cpu-usage")): "50m", key("memory-usage"): "64Mi" });
        add_pod(&cluster, "busy", "one", busy).await;
        add_pod(&cluster, "idle", "one", json!({})).await;
        add_pod(&cluster, "late", "two", json!({ key("usage-delay"): "60s" })).await;
        add_pod(&cluster, "wrong", "two", json!({ key("cpu-usage"): "-1" })).await;
        add_pod(&cluster, "orphan", "deleted", json!({})).await;
        assert_eq!(each(&cluster.get(&format!("{PODS}/busy")).await["containers"], "/usage/cpu"), "200m 50m");
        let nodes = cluster.get(NODES).await;
        assert_eq!(
            [each(&nodes["items"], "/usage/cpu"), each(&nodes["items"], "/usage/memory")],
            ["252m 0", "130Mi 0"]
        );
        assert_eq!(cluster.get(&format!("{NODES}/one")).await["usage"]["cpu"], "252m");
        cluster.advance(59).await;
        assert_eq!(names(&cluster, PODS).await, "busy idle");
        cluster.advance(1).await;
        assert_eq!(names(&cluster, PODS).await, "busy idle late");
        let (code, _, warnings) = get_as(&cluster, MASTERS, &format!("{PODS}/wrong"), JSON).await;
        let why = r#"annotation simulation.keelson.dev/cpu-usage is "-1"; give a quantity such as 250m"#;
        assert!(code == 404 && warnings[0].contains(why), "{warnings:?}");
        assert_eq!(*ports.dials.lock(), 0, "simulated nodes are never dialed");
    });
}

#[test]
fn lists_are_selected_by_labels_name_and_namespace_over_many_pages() {
    run(async |cluster, _| {
        add_simulated_node(&cluster, "node").await;
        for number in 0..510 {
            add_pod(&cluster, &format!("p{number}"), "node", json!({})).await;
        }
        assert_eq!(cluster.get(&format!("{ROOT}/pods")).await["items"].as_array().unwrap().len(), 510);
        for (path, expected) in [
            (format!("{PODS}?labelSelector=app+in+(p1,p99)"), "p1 p99"),
            (format!("{PODS}?labelSelector=app+in+(p1,p99)&fieldSelector=metadata.name!=p1"), "p99"),
            (format!("{ROOT}/pods?fieldSelector=metadata.namespace=default,metadata.name=p7"), "p7"),
            (format!("{ROOT}/namespaces/kube-system/pods"), ""),
            (format!("{NODES}?labelSelector=other"), ""),
        ] {
            assert_eq!(names(&cluster, &path).await, expected, "{path}");
        }
    });
}

#[test]
fn other_requests_are_refused() {
    run(async |cluster, _| {
        add_simulated_node(&cluster, "node").await;
        add_pod(&cluster, "late", "node", json!({ "simulation.keelson.dev/usage-delay": "1h" })).await;
        let unknown = "the server could not find the requested resource";
        for (method, path, code, message) in [
            ("GET", format!("{PODS}/none"), 404, r#"pods "none" not found"#),
            ("GET", format!("{PODS}/late"), 404, r#"podmetrics.metrics.k8s.io "default/late" not found"#),
            ("GET", format!("{PODS}/late%3Fwatch=1"), 404, r#"pods "late?watch=1" not found"#),
            ("GET", format!("{PODS}/late/log"), 404, unknown),
            ("GET", format!("{ROOT}/pods/late"), 404, unknown),
            ("GET", format!("{ROOT}/namespaces/default/nodes/node"), 404, unknown),
            ("GET", format!("{ROOT}/secrets"), 404, unknown),
            ("GET", format!("{PODS}?fieldSelector=spec.nodeName=node"), 400, "is not a known field selector"),
            ("GET", format!("{PODS}?labelSelector=a+b"), 400, "unable to parse requirement"),
            ("GET", format!("{PODS}?watch=1"), 405, "watch is not supported"),
            ("DELETE", format!("{PODS}/late"), 405, "does not allow this method"),
        ] {
            let (found, status) = cluster.send(method, &path, Value::Null).await;
            assert!(
                found == code && status["message"].as_str().unwrap().contains(message),
                "{path}: {status}"
            );
        }
        assert_eq!(get_as(&cluster, "strangers", PODS, JSON).await.0, 403);
    });
}

#[test]
fn both_versions_come_as_protobuf_table_and_metadata() {
    run(async |cluster, _| {
        add_simulated_node(&cluster, "node").await;
        add_pod(&cluster, "web", "node", json!({})).await;
        for version in ["v1", "v1beta1"] {
            for end in ["pods", "nodes", "nodes/node", "namespaces/default/pods/web"] {
                let path = format!("/apis/metrics.k8s.io/{version}/{end}");
                let (_, body, _) =
                    get_as(&cluster, MASTERS, &path, "application/vnd.kubernetes.protobuf").await;
                let decoded = codec::decode(Schema::current(), Format::Protobuf, &body, None, false).unwrap();
                let text = codec::encode(Schema::current(), Format::Json, decoded.id, &decoded.object);
                let (decoded, plain): (Value, _) =
                    (serde_json::from_slice(&text).unwrap(), cluster.get(&path).await);
                assert_eq!(plain["apiVersion"], format!("metrics.k8s.io/{version}"));
                for field in ["items", "usage", "containers", "window"] {
                    assert_eq!(decoded[field], plain[field], "{path}");
                }
            }
        }
        let shape = |kind: &str| format!("application/json;g=meta.k8s.io;v=v1;as={kind}");
        let table = get(&cluster, PODS, &shape("Table")).await;
        assert_eq!(each(&table["columnDefinitions"], "/name"), "Name cpu memory Window");
        assert_eq!(table["rows"][0]["cells"], json!(["web", "2m", "2Mi", "1s"]));
        assert_eq!(each(&table["rows"], "/object/metadata/namespace"), "default");
        let table = get(&cluster, &format!("{NODES}/node?includeObject=Object"), &shape("Table")).await;
        assert_eq!(each(&table["rows"], "/object/usage/cpu"), "2m");
        let partial = get(&cluster, PODS, &shape("PartialObjectMetadataList")).await;
        assert_eq!(each(&partial["items"], "/metadata/labels/app"), "web");
        assert_eq!(get(&cluster, PODS, &shape("PartialObjectMetadata")).await["code"], 406);
    });
}

#[test]
fn an_apiservice_takes_the_whole_group_over_and_gives_it_back() {
    run(async |cluster, _| {
        let services = "/apis/apiregistration.k8s.io/v1/apiservices";
        let versions = async || each(&cluster.get("/apis/metrics.k8s.io").await["versions"], "/version");
        let is_served = async || {
            let groups = each(&cluster.get("/apis").await["groups"], "/name");
            assert!(groups.ends_with(" metrics.k8s.io"), "{groups}");
            let aggregated = get(
                &cluster,
                "/apis",
                "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
            )
            .await;
            let group = aggregated["items"].as_array().unwrap().last().unwrap();
            assert_eq!(each(&group["versions"], "/freshness"), "Current Current");
            assert_eq!(
                each(&group["versions"][1]["resources"], "/responseKind/kind"),
                "NodeMetrics PodMetrics"
            );
            assert_eq!(each(&cluster.get(ROOT).await["resources"], "/name"), "nodes pods");
            assert_eq!(
                (versions().await.as_str(), names(&cluster, NODES).await.as_str()),
                ("v1 v1beta1", "")
            );
        };
        is_served().await;
        assert_eq!(get_as(&cluster, MASTERS, "/apis/metrics.k8s.io/v2/nodes", JSON).await.0, 404);

        let mut service = object("apiregistration.k8s.io/v1", "APIService", "v1beta1.metrics.k8s.io");
        service["spec"] = json!({
            "group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100,
            "service": { "namespace": "kube-system", "name": "metrics-server" },
        });
        cluster.create(services, service.clone()).await;
        // One without a Service delegates nothing.
        service["metadata"]["name"] = "v1.metrics.k8s.io".into();
        (service["spec"]["version"], service["spec"]["service"]) = (json!("v1"), Value::Null);
        cluster.create(services, service).await;
        aggregation::begin(&cluster.server).await.unwrap();
        assert_eq!(versions().await, "v1beta1");
        assert_eq!(get_as(&cluster, MASTERS, NODES, JSON).await.0, 503, "metrics-server is not there yet");
        assert_eq!(get_as(&cluster, MASTERS, "/apis/metrics.k8s.io/v1/nodes", JSON).await.0, 404);

        cluster.delete(&format!("{services}/v1beta1.metrics.k8s.io"), "Background").await;
        aggregation::begin(&cluster.server).await.unwrap();
        is_served().await;
    });
}
