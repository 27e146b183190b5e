//! The whole task, against a scripted API server.

use std::io::Read;
use std::sync::mpsc as queue;

use async_trait::async_trait;
use bytes::Bytes;
use futures::channel::mpsc;
use futures::{StreamExt, stream};
use http::{Request, Response};
use keelson_client::{Api, ApiError, Body, Client, Clock, Informers, User};
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::clock::StoppedClock;
use super::objects::{node, service, slice};
use super::*;
use crate::nftables::{Nftables, TableId};
use crate::{Network, pods, proxy};

const KINDS: [(&str, &str); 3] =
    [("Node", "nodes"), ("Service", "services"), ("EndpointSlice", "endpointslices")];

struct Server {
    /// By resource.
    watches: Mutex<BTreeMap<&'static str, mpsc::UnboundedReceiver<Bytes>>>,
    /// The reason of each recorded Event.
    reasons: queue::Sender<String>,
}

#[async_trait]
impl Api for Server {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let body = match request.uri().path().rsplit('/').next().unwrap() {
            "servicecidrs" => json!({ "items": [{ "spec": { "cidrs": ["10.96.0.0/12"] } }] }),
            "events" => {
                let event: Value = serde_json::from_slice(request.body()).unwrap();
                drop(self.reasons.send(event["reason"].as_str().unwrap().to_owned()));
                event
            }
            // The watch of all Nodes.
            "nodes" if !request.uri().query().unwrap().contains("fieldSelector") => {
                let metadata =
                    json!({ "resourceVersion": "1", "annotations": { "k8s.io/initial-events-end": "true" } });
                let end = format!("{}\n", json!({ "type": "BOOKMARK", "object": { "metadata": metadata } }));
                let lines = stream::iter([Bytes::from(end)]).chain(stream::pending());
                return Ok(Response::new(Body::Stream(lines.boxed())));
            }
            resource => match self.watches.lock().remove(resource) {
                Some(lines) => return Ok(Response::new(Body::Stream(lines.boxed()))),
                None => json!({}),
            },
        };
        Ok(Response::new(Body::Full(body.to_string().into())))
    }
}

/// A running [`Network`], whose threads have the node's namespace from the test's.
struct Agent {
    runtime: Runtime,
    watches: BTreeMap<&'static str, mpsc::UnboundedSender<Bytes>>,
    readiness: watch::Receiver<Result<(), String>>,
    reasons: queue::Receiver<String>,
}

impl Agent {
    fn start(lab: &Lab) -> Agent {
        let (mut senders, mut receivers) = (BTreeMap::new(), BTreeMap::new());
        for (kind, resource) in KINDS {
            let (sender, receiver) = mpsc::unbounded();
            senders.insert(kind, sender);
            receivers.insert(resource, receiver);
        }
        let (reasons, recorded) = queue::channel();
        let server = Arc::new(Server { watches: Mutex::new(receivers), reasons });
        let (client, clock) =
            (Client::new(server, User::new("test", []), "test"), Arc::new(StoppedClock::default()));
        let informers = Informers::new(client.clone(), clock.clone());
        let network = Network::new(&client, &informers, clock, lab.options.clone());
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let readiness = network.readiness();
        runtime.spawn(network.run());
        Agent { runtime, watches: senders, readiness, reasons: recorded }
    }

    fn send(&self, kind: &str, event: &Value) {
        self.watches[kind].unbounded_send(format!("{event}\n").into()).unwrap();
    }

    fn apply(&self, version: u32, mut object: Value) {
        object["metadata"]["resourceVersion"] = version.to_string().into();
        self.send(object["kind"].as_str().unwrap(), &json!({ "type": "MODIFIED", "object": object }));
    }

    /// Completes the initial list of the object's kind with it.
    fn list(&self, object: Value) {
        let metadata =
            json!({ "resourceVersion": "1", "annotations": { "k8s.io/initial-events-end": "true" } });
        self.apply(1, object.clone());
        self.send(
            object["kind"].as_str().unwrap(),
            &json!({ "type": "BOOKMARK", "object": { "metadata": metadata } }),
        );
    }

    fn wait_for(&mut self, accepts: impl Fn(&Result<(), String>) -> bool) {
        let waited = self.runtime.block_on(async {
            tokio::time::timeout(PATIENCE, self.readiness.wait_for(accepts)).await.is_ok()
        });
        assert!(waited, "{:?}", self.readiness.borrow());
    }

    fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let pause = || self.runtime.block_on(StoppedClock::default().sleep(PATIENCE / 3000));
        assert!((0..3000).any(|_| holds() || (pause(), false).1), "{what}");
    }
}

fn web(spec: Value) -> Value {
    service("web", "10.96.0.80", 30080, spec)
}

fn ready_agent(lab: &Lab, service: Value) -> Agent {
    let mut agent = Agent::start(lab);
    for object in [node(&["10.244.0.0/24"], &[NODE_IP]), service, slice("web", &["10.244.0.1"])] {
        agent.list(object);
    }
    agent.wait_for(Result::is_ok);
    agent
}

#[test]
#[ignore = "stage unit"]
fn the_cni_configuration_waits_for_the_pod_cidr_and_yields_to_a_foreign_one() {
    let Some(lab) = Lab::new() else { return };
    let Paths { state_dir, cni_conf_dir, .. } = &lab.options.paths;
    fs::create_dir(state_dir).and(fs::create_dir(cni_conf_dir)).and(fs::write(lab.conflist(), "{}")).unwrap();
    let record = json!({ "bootId": "earlier", "sysctls": [], "bridges": [], "addresses": [] });
    fs::write(state_dir.join("changes.json"), record.to_string()).unwrap();
    let mut agent = Agent::start(&lab);
    assert!(!lab.conflist().exists(), "the configuration of an earlier boot");
    for object in [node(&[], &[NODE_IP]), web(Value::Null), slice("web", &["10.244.0.1"])] {
        agent.list(object);
    }
    agent.wait_for(|state| {
        state.as_ref().is_err_and(|why| why.starts_with("the Node here has no spec.podCIDR"))
    });
    assert!(!lab.conflist().exists());
    agent.apply(2, node(&["10.244.0.0/24"], &[NODE_IP]));
    agent.wait_for(Result::is_ok);
    let _a = lab.pod("a");
    assert_eq!(lab.node.ask("10.96.0.80:80"), "a 192.0.2.10");
    fs::write(lab.options.paths.cni_conf_dir.join("10-calico.conflist"), "{}").unwrap();
    agent.until("our configuration is withdrawn", || !lab.conflist().exists());
}

#[test]
#[ignore = "stage unit"]
fn network_trap_21_flushed_rules_are_restored_with_an_event() {
    let Some(lab) = Lab::new() else { return };
    let agent = ready_agent(&lab, web(Value::Null));
    let _a = lab.pod_with_ports("a", json!([{ "hostPort": 81, "containerPort": 8080 }]));
    let nftables = Nftables::open().unwrap();
    for (name, address) in [(pods::TABLE, "192.0.2.10:81"), (proxy::TABLE, "192.0.2.10:30080")] {
        assert!(nftables.delete_table(TableId { family: Family::V4, name }).unwrap());
        agent.until(name, || lab.outside.ask(address).starts_with("a "));
    }
    assert_eq!(agent.reasons.recv_timeout(PATIENCE).unwrap(), "RulesRestored");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_25_old_rules_stay_until_all_objects_are_listed() {
    let Some(lab) = Lab::new() else { return };
    drop(ready_agent(&lab, web(Value::Null)));
    let [_a, _b] = ["a", "b"].map(|name| lab.pod(name));
    let mut agent = Agent::start(&lab);
    agent.list(node(&["10.244.0.0/24"], &[NODE_IP]));
    agent.list(web(Value::Null));
    for _ in 0..10 {
        assert_eq!(lab.node.answers("10.96.0.80:80"), set(["a 192.0.2.10"]));
    }
    assert!(agent.readiness.borrow().is_err());
    agent.list(slice("web", &["10.244.0.2"]));
    agent.wait_for(Result::is_ok);
    assert_eq!(lab.node.ask("10.96.0.80:80"), "b 192.0.2.10");
}

#[test]
#[ignore = "stage unit"]
fn network_trap_13_the_health_check_fails_while_the_last_endpoint_terminates_and_serves() {
    let Some(lab) = Lab::new() else { return };
    let spec = |port| json!({ "type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": port });
    let agent = ready_agent(&lab, web(spec(31000)));
    let _a = lab.pod("a");
    let check = || -> io::Result<String> {
        let (mut stream, mut response) =
            (lab.outside.enter(|| TcpStream::connect("192.0.2.10:31000"))?, String::new());
        stream.write_all(b"GET /any HTTP/1.1\r\nHost: node\r\n\r\n")?;
        stream.read_to_string(&mut response).map(|_| response)
    };
    let (head, body) = check()
        .unwrap()
        .split_once("\r\n\r\n")
        .map(|(head, body)| (head.to_owned(), body.to_owned()))
        .unwrap();
    assert!(
        head.starts_with("HTTP/1.1 200 ") && head.contains("X-Load-Balancing-Endpoint-Weight: 1\r\n"),
        "{head}"
    );
    let service = json!({ "namespace": "default", "name": "web" });
    let expected = json!({ "service": service, "localEndpoints": 1, "serviceProxyHealthy": true });
    assert_eq!(body.parse::<Value>().unwrap(), expected);

    agent.apply(2, slice("web", &["10.244.0.1 terminating", "10.244.1.1 away"]));
    agent.until("503", || check().unwrap().starts_with("HTTP/1.1 503 "));
    assert_eq!(lab.outside.answers("192.0.2.10:30080"), set(["a 192.0.2.1"]));

    let _taken = TcpListener::bind("0.0.0.0:31001").unwrap();
    agent.apply(2, web(spec(31001)));
    assert_eq!(agent.reasons.recv_timeout(PATIENCE).unwrap(), "FailedToStartServiceHealthcheck");
    agent.until("the old port is closed", || check().is_err());
}

#[test]
#[ignore = "stage unit"]
fn deleted_routes_are_restored_without_waiting_for_the_period() {
    let Some(lab) = Lab::new() else { return };
    let agent = ready_agent(&lab, web(Value::Null));
    let _a = lab.pod("a");
    // The sync for the new pod may restore them once.
    for _ in 0..3 {
        ip("route delete 10.96.0.80\nroute delete 10.244.0.1");
        agent.until("both routes", || ip("route show proto 107").lines().count() == 2);
    }
    assert_eq!(lab.node.ask("10.96.0.80:80"), "a 192.0.2.10");
}
