//! Metrics from an extension server, in the place of metrics-server, prometheus-adapter and KEDA.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use keelson_tests::certificates::{Authority, Subject};
use keelson_tests::kubectl::Kubectl;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use super::{CPU_USAGE, REPLICAS, UTILIZATION, autoscale, await_rescale, cluster, deploy};

const RESOURCE: &str = "metrics.k8s.io/v1beta1";
const CUSTOM: &str = "custom.metrics.k8s.io/v1beta2";
const EXTERNAL: &str = "external.metrics.k8s.io/v1beta1";

/// Documents by path and query.
type Responses = Arc<Mutex<BTreeMap<String, Value>>>;

/// An extension server with scripted responses. It runs until the end of the program.
struct Adapter {
    port: u16,
    responses: Responses,
}

impl Adapter {
    fn start(kubectl: &Kubectl) -> Adapter {
        let pair =
            Authority::new("adapter").issue(Subject::local("adapter")).write(kubectl.folder(), "adapter");
        let chain = vec![CertificateDer::from_pem_file(&pair.cert).unwrap()];
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let key = PrivateKeyDer::from_pem_file(&pair.key).unwrap();
        let config = Arc::new(builder.with_no_client_auth().with_single_cert(chain, key).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let adapter =
            Adapter { port: listener.local_addr().unwrap().port(), responses: Responses::default() };
        let responses = Arc::clone(&adapter.responses);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (config, responses) = (Arc::clone(&config), Arc::clone(&responses));
                thread::spawn(move || respond(config, stream, &responses));
            }
        });
        adapter
    }

    /// Creates the APIService of a group version with one resource.
    fn register(&self, kubectl: &Kubectl, api: &str, (resource, kind): (&str, &str)) {
        let resources =
            [json!({ "name": resource, "kind": kind, "namespaced": true, "verbs": ["get", "list"] })];
        let list = json!({ "apiVersion": "v1", "kind": "APIResourceList", "groupVersion": api, "resources": resources });
        self.responses.lock().unwrap().insert(format!("/apis/{api}"), list);
        let (group, version) = api.split_once('/').unwrap();
        let said = kubectl.create(&json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": { "name": format!("{version}.{group}") },
            "spec": {
                "group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 100,
                "insecureSkipTLSVerify": true, "service": { "namespace": "kube-system", "name": "adapter", "port": self.port },
            },
        }));
        assert!(said.ends_with("created"), "{said}");
    }

    /// Sets the list at a path of the namespace `default`.
    fn serve(&self, api: &str, path: &str, kind: &str, items: &[Value]) {
        let list = json!({ "apiVersion": api, "kind": kind, "items": items });
        self.responses.lock().unwrap().insert(format!("/apis/{api}/namespaces/default/{path}"), list);
    }
}

fn respond(config: Arc<ServerConfig>, stream: TcpStream, responses: &Responses) -> io::Result<()> {
    let mut stream = StreamOwned::new(ServerConnection::new(config).unwrap(), stream);
    let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let target = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    // kubectl adds its timeout to each request.
    let target = target.split("timeout=").next().unwrap().trim_end_matches(['?', '&']);
    let found = responses.lock().unwrap().get(target).map(Value::to_string);
    let (status, body) = found.map_or(("404 Not Found", String::new()), |body| ("200 OK", body));
    let fields =
        format!("content-type: application/json\r\ncontent-length: {}\r\nconnection: close", body.len());
    stream.write_all(format!("HTTP/1.1 {status}\r\n{fields}\r\n\r\n{body}").as_bytes())?;
    stream.conn.send_close_notify();
    stream.flush()
}

fn create_service(kubectl: &Kubectl) {
    let said = kubectl.run("create service externalname adapter -n kube-system --external-name=localhost");
    assert_eq!(said, "service/adapter created");
}

/// One item for each pod.
fn of_pods(kubectl: &Kubectl, item: impl Fn(&str) -> Value) -> Vec<Value> {
    kubectl.run("get pods -o jsonpath={.items[*].metadata.name}").split(' ').map(item).collect()
}

#[test]
fn metrics_server_takes_the_api_over_and_gives_it_back() {
    let Some((_server, kubectl)) = cluster(&[]) else { return };
    deploy(&kubectl, 2, json!({ CPU_USAGE: "76m" }));
    autoscale(&kubectl);
    kubectl.becomes(UTILIZATION, "76");

    let adapter = Adapter::start(&kubectl);
    let pods = of_pods(&kubectl, |name| {
        let containers = [json!({ "name": "main", "usage": { "cpu": "77m", "memory": "5Mi" } })];
        json!({ "metadata": { "name": name }, "timestamp": "2999-01-01T00:00:00Z", "window": "15s", "containers": containers })
    });
    adapter.serve(RESOURCE, "pods?labelSelector=app%3Dkubia", "PodMetricsList", &pods);
    adapter.register(&kubectl, RESOURCE, ("pods", "PodMetrics"));
    kubectl.comes_to_say("get apiservice v1beta1.metrics.k8s.io", "ServiceNotFound");
    kubectl.comes_to_say(&format!("get --raw /apis/{RESOURCE}/nodes"), "ServiceUnavailable");

    create_service(&kubectl);
    kubectl.becomes(UTILIZATION, "77");
    kubectl.comes_to_say("top pods -l app=kubia", "77m");
    let versions = kubectl.run("api-versions");
    assert_eq!(versions.lines().filter(|line| line.starts_with("metrics.")).collect::<Vec<_>>(), [RESOURCE]);

    kubectl.run("delete apiservice v1beta1.metrics.k8s.io");
    kubectl.becomes(UTILIZATION, "76");
    kubectl.comes_to_say("top pods", "76m");
}

#[test]
fn custom_and_external_metrics_scale_a_deployment_up_and_to_zero_and_back() {
    let Some((_server, kubectl)) = cluster(&["--horizontal-pod-autoscaler-downscale-stabilization=0s"])
    else {
        return;
    };
    deploy(&kubectl, 2, json!({}));
    let target = json!({ "type": "AverageValue", "averageValue": "10" });
    let said = kubectl.create(&json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": { "name": "kubia" },
        "spec": {
            "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": "kubia" }, "maxReplicas": 10,
            "metrics": [{ "type": "Pods", "pods": { "metric": { "name": "requests" }, "target": target } }],
        },
    }));
    assert!(said.ends_with("created"), "{said}");
    kubectl.comes_to_say("describe hpa kubia", "no custom metrics API (custom.metrics.k8s.io) registered");

    let adapter = Adapter::start(&kubectl);
    let pods = of_pods(
        &kubectl,
        |name| json!({ "describedObject": { "kind": "Pod", "name": name }, "value": "20" }),
    );
    adapter.serve(CUSTOM, "pods/%2A/requests?labelSelector=app%3Dkubia", "MetricValueList", &pods);
    create_service(&kubectl);
    adapter.register(&kubectl, CUSTOM, ("pods/requests", "MetricValueList"));
    adapter.register(&kubectl, EXTERNAL, ("backlog", "ExternalMetricValueList"));
    await_rescale(&kubectl, "New size: 4; reason: pods metric requests above target");

    let backlog = |values: [&str; 2]| {
        let series = values.map(|value| json!({ "metricName": "backlog", "value": value }));
        adapter.serve(EXTERNAL, "backlog?labelSelector=queue%3Dmail", "ExternalMetricValueList", &series);
    };
    backlog(["25", "35"]);
    let metric = json!({ "name": "backlog", "selector": { "matchLabels": { "queue": "mail" } } });
    let metrics = [json!({ "type": "External", "external": { "metric": metric, "target": target } })];
    kubectl
        .run(&format!("patch hpa kubia -p {}", json!({ "spec": { "minReplicas": 0, "metrics": metrics } })));
    kubectl.becomes(REPLICAS, "6/6");
    backlog(["0", "0"]);
    kubectl.becomes(REPLICAS, "0/");
    kubectl.comes_to_say("describe hpa kubia", "the HPA controller scaled the workload to zero");
    backlog(["0", "25"]);
    kubectl.becomes(REPLICAS, "3/3");
}
