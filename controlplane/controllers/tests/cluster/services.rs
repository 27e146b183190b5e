//! EndpointSlices, Endpoints and mirroring.

use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::service_cidrs::with_range;
use crate::world::run_scenario;

const CORE: &str = "/api/v1/namespaces/default";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";

async fn with_node(cluster: &Cluster) {
    with_range(cluster, "kubernetes", "10.96.0.0/24").await;
    let mut node = object("v1", "Node", "n");
    node["metadata"]["labels"] = json!({ "topology.kubernetes.io/zone": "z" });
    node["status"]["conditions"] = json!([{ "type": "Ready", "status": "True" }]);
    cluster.create("/api/v1/nodes", node).await;
}

async fn with_service(cluster: &Cluster, name: &str, spec: Value) -> Value {
    let mut service = object("v1", "Service", name);
    service["spec"] = spec;
    cluster.create(&format!("{CORE}/services"), service).await
}

/// A pod with the label `app`, which listens at `port` under the name `web`.
async fn with_pod(cluster: &Cluster, number: usize, port: u16) {
    let mut pod = object("v1", "Pod", &format!("p{number}"));
    pod["metadata"]["labels"] = json!({ "app": "web" });
    let ports = json!([{ "name": "web", "containerPort": port }]);
    pod["spec"] = json!({ "nodeName": "n", "containers": [{ "name": "c", "image": "i", "ports": ports }] });
    cluster.create(&format!("{CORE}/pods"), pod).await;
    set_ready(cluster, number, true).await;
}

async fn set_ready(cluster: &Cluster, number: usize, is_ready: bool) {
    let ip = format!("10.1.{}.{}", number / 250, number % 250 + 1);
    let status = if is_ready { "True" } else { "False" };
    let ready = json!({ "type": "Ready", "status": status, "lastTransitionTime": "2026-01-02T03:04:06Z" });
    let status = json!({ "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }], "conditions": [ready] });
    cluster.patch(&format!("{CORE}/pods/p{number}/status"), json!({ "status": status })).await;
}

/// The slices of a service, the longest first.
async fn slices(cluster: &Cluster, service: &str) -> Vec<Value> {
    let path = format!("{SLICES}?labelSelector=kubernetes.io%2Fservice-name%3D{service}");
    let mut slices = cluster.get(&path).await["items"].as_array().unwrap().clone();
    slices.sort_by_key(|slice| std::cmp::Reverse(slice["endpoints"].as_array().map_or(0, Vec::len)));
    slices
}

/// Of each endpoint of a service the pod and whether it is ready, serving and terminating.
async fn conditions(cluster: &Cluster, service: &str) -> Vec<(String, [bool; 3])> {
    let slices = slices(cluster, service).await;
    let endpoints = slices.iter().filter_map(|slice| slice["endpoints"].as_array()).flatten();
    let of = |endpoint: &Value| {
        let conditions = ["ready", "serving", "terminating"];
        let conditions = conditions.map(|name| endpoint["conditions"][name].as_bool().unwrap());
        (endpoint["targetRef"]["name"].as_str().unwrap().to_owned(), conditions)
    };
    let mut all: Vec<_> = endpoints.map(of).collect();
    all.sort();
    all
}

/// The addresses of Endpoints that are ready, and those that are not.
async fn addresses(cluster: &Cluster, service: &str) -> [Vec<String>; 2] {
    let endpoints = cluster.get(&format!("{CORE}/endpoints/{service}")).await;
    ["addresses", "notReadyAddresses"].map(|list| {
        let subsets = endpoints["subsets"].as_array().into_iter().flatten();
        let addresses = subsets.filter_map(|subset| subset[list].as_array()).flatten();
        addresses.map(|address| address["ip"].as_str().unwrap().to_owned()).collect()
    })
}

#[test]
fn slices_that_a_backup_brought_back_without_their_owner_go() {
    run_scenario(async |cluster| {
        with_node(&cluster).await;
        with_pod(&cluster, 0, 8080).await;
        let mut old = object("discovery.k8s.io/v1", "EndpointSlice", "web-old");
        old["metadata"]["labels"] = json!({
            "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io", "kubernetes.io/service-name": "web",
        });
        old["addressType"] = "IPv4".into();
        old["endpoints"] = json!([{ "addresses": ["10.9.9.9"], "conditions": { "ready": true } }]);
        cluster.create(SLICES, old).await;
        let ports = json!([{ "port": 80, "targetPort": "web" }]);
        with_service(&cluster, "web", json!({ "selector": { "app": "web" }, "ports": ports })).await;
        cluster.advance(2).await;
        assert_eq!(conditions(&cluster, "web").await, [("p0".to_owned(), [true, true, false])]);
    });
}

#[test]
fn a_service_leads_to_the_pods_that_it_selects() {
    run_scenario(async |cluster| {
        with_node(&cluster).await;
        let ports = json!([{ "name": "http", "port": 80, "targetPort": "web" }]);
        with_service(&cluster, "web", json!({ "selector": { "app": "web" }, "ports": ports })).await;
        cluster.advance(1).await;
        let empty = slices(&cluster, "web").await;
        assert_eq!(
            (empty.len(), &empty[0]["ports"], &empty[0]["endpoints"]),
            (1, &Value::Null, &Value::Null)
        );

        with_pod(&cluster, 0, 8080).await;
        with_pod(&cluster, 1, 8080).await;
        with_pod(&cluster, 2, 9090).await;
        set_ready(&cluster, 1, false).await;
        cluster.advance(1).await;
        let both = slices(&cluster, "web").await;
        let port = |slice: &Value| slice["ports"][0]["port"].as_u64();
        assert_eq!(both.iter().map(port).collect::<Vec<_>>(), [Some(8080), Some(9090)], "each has its port");
        let labels = json!({
            "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io", "kubernetes.io/service-name": "web",
        });
        assert_eq!(both[0]["metadata"]["labels"], labels);
        let first = both[0]["endpoints"]
            .as_array()
            .unwrap()
            .iter()
            .find(|endpoint| endpoint["targetRef"]["name"] == "p0");
        let mut first = first.unwrap().clone();
        first["targetRef"].as_object_mut().unwrap().remove("uid");
        let expected = json!({
            "addresses": ["10.1.0.1"], "nodeName": "n", "zone": "z",
            "conditions": { "ready": true, "serving": true, "terminating": false },
            "targetRef": { "kind": "Pod", "namespace": "default", "name": "p0" },
        });
        assert_eq!(first, expected);
        let [serving, waiting] = [[true, true, false], [false, false, false]];
        let pod = |name: &str, conditions| (name.to_owned(), conditions);
        let expected = [pod("p0", serving), pod("p1", waiting), pod("p2", serving)];
        assert_eq!(conditions(&cluster, "web").await, expected);
        let ip = |number: u8| format!("10.1.0.{number}");
        let mut ready = addresses(&cluster, "web").await;
        ready[0].sort();
        assert_eq!(ready, [vec![ip(1), ip(3)], vec![ip(2)]]);

        // One that goes still serves; in Endpoints it is gone.
        cluster.delete(&format!("{CORE}/pods/p0"), "Background").await;
        cluster.advance(1).await;
        assert_eq!(conditions(&cluster, "web").await[0], pod("p0", [false, true, true]));
        assert_eq!(addresses(&cluster, "web").await, [vec![ip(3)], vec![ip(2)]]);
        let now = json!({ "kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 0 });
        cluster.send("DELETE", &format!("{CORE}/pods/p0"), now).await;
        cluster.advance(1).await;
        assert_eq!(conditions(&cluster, "web").await.len(), 2);

        cluster.delete(&format!("{CORE}/services/web"), "Background").await;
        cluster.advance(5).await;
        assert!(slices(&cluster, "web").await.is_empty());
        assert!(!cluster.exists(&format!("{CORE}/endpoints/web")).await);
        assert!(cluster.forbidden.lock().is_empty(), "{:?}", cluster.forbidden.lock());
    });
}

#[test]
fn a_headless_service_may_name_pods_that_are_not_ready() {
    run_scenario(async |cluster| {
        with_node(&cluster).await;
        let spec =
            json!({ "clusterIP": "None", "selector": { "app": "web" }, "publishNotReadyAddresses": true });
        with_service(&cluster, "peers", spec).await;
        with_pod(&cluster, 0, 80).await;
        set_ready(&cluster, 0, false).await;
        cluster.delete(&format!("{CORE}/pods/p0"), "Background").await;
        cluster.advance(1).await;
        assert_eq!(conditions(&cluster, "peers").await, [("p0".to_owned(), [true, false, true])]);
        assert_eq!(addresses(&cluster, "peers").await, [vec!["10.1.0.1".to_owned()], vec![]]);
        let slice = &slices(&cluster, "peers").await[0];
        assert_eq!(slice["metadata"]["labels"]["service.kubernetes.io/headless"], "");
        assert_eq!(slice["ports"], Value::Null, "it needs none");
        let endpoints = cluster.get(&format!("{CORE}/endpoints/peers")).await;
        let labels = json!({ "endpoints.kubernetes.io/managed-by": "endpoint-controller", "service.kubernetes.io/headless": "" });
        assert_eq!(endpoints["metadata"]["labels"], labels);
    });
}

#[test]
fn a_slice_has_at_most_a_hundred_endpoints() {
    run_scenario(async |cluster| {
        with_node(&cluster).await;
        let spec = json!({ "selector": { "app": "web" }, "ports": [{ "port": 80 }] });
        with_service(&cluster, "web", spec).await;
        for number in 0..250 {
            with_pod(&cluster, number, 80).await;
        }
        cluster.advance(2).await;
        let slices = slices(&cluster, "web").await;
        let sizes: Vec<_> = slices.iter().map(|slice| slice["endpoints"].as_array().unwrap().len()).collect();
        assert!(sizes.iter().all(|size| *size <= 100) && sizes.iter().sum::<usize>() == 250, "{sizes:?}");
        let known: std::collections::BTreeSet<_> =
            conditions(&cluster, "web").await.into_iter().map(|(pod, _)| pod).collect();
        assert_eq!(known.len(), 250, "each pod is there once");
        assert_eq!(addresses(&cluster, "web").await[0].len(), 250);
    });
}

/// A controller that compares with an older object than the one it has written leaves a ready pod out for hours
/// (kubernetes/kubernetes 125638, 127370).
#[test]
fn a_pod_that_flips_a_thousand_times_ends_as_it_is() {
    run_scenario(async |cluster| {
        with_node(&cluster).await;
        let spec = json!({ "selector": { "app": "web" }, "ports": [{ "port": 80 }] });
        with_service(&cluster, "web", spec).await;
        with_pod(&cluster, 0, 80).await;
        for last in [false, true] {
            for flip in 0..500 {
                set_ready(&cluster, 0, (flip % 2 == 1) == last).await;
                // Sometimes the controllers come in between, and at another place each time.
                for _ in 0..flip % 7 {
                    cluster.advance(0).await;
                }
            }
            cluster.advance(1).await;
            assert_eq!(conditions(&cluster, "web").await, [("p0".to_owned(), [last, last, false])]);
            assert_eq!(addresses(&cluster, "web").await[usize::from(!last)], ["10.1.0.1"]);
        }
    });
}

#[test]
fn endpoints_that_a_user_writes_are_mirrored() {
    run_scenario(async |cluster| {
        with_node(&cluster).await;
        with_service(&cluster, "db", json!({ "ports": [{ "port": 5432 }] })).await;
        let mut endpoints = object("v1", "Endpoints", "db");
        endpoints["metadata"]["annotations"] = json!({ "example.com/by": "hand" });
        endpoints["subsets"] = json!([{ "addresses": [{ "ip": "192.0.2.7" }], "ports": [{ "port": 5432 }] }]);
        cluster.create(&format!("{CORE}/endpoints"), endpoints).await;
        cluster.advance(1).await;
        let mirrored = slices(&cluster, "db").await;
        assert_eq!(mirrored.len(), 1, "{mirrored:?}");
        let slice = &mirrored[0];
        assert_eq!(
            slice["endpoints"],
            json!([{ "addresses": ["192.0.2.7"], "conditions": { "ready": true } }])
        );
        assert_eq!(slice["metadata"]["annotations"], json!({ "example.com/by": "hand" }));
        let manager = "endpointslicemirroring-controller.k8s.io";
        assert_eq!(slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"], manager);

        let path = format!("{CORE}/endpoints/db");
        let subsets = json!([{ "notReadyAddresses": [{ "ip": "192.0.2.8" }], "ports": [{ "port": 5432 }] }]);
        cluster.patch(&path, json!({ "subsets": subsets })).await;
        cluster.advance(1).await;
        let changed = slices(&cluster, "db").await;
        assert_eq!(changed[0]["endpoints"][0]["conditions"]["ready"], false);
        assert_eq!(changed[0]["metadata"]["name"], slice["metadata"]["name"], "it is the same slice");

        let skip = json!({ "metadata": { "labels": { "endpointslice.kubernetes.io/skip-mirror": "true" } } });
        cluster.patch(&path, skip).await;
        cluster.advance(1).await;
        assert!(slices(&cluster, "db").await.is_empty());
        assert!(cluster.forbidden.lock().is_empty(), "{:?}", cluster.forbidden.lock());
    });
}
