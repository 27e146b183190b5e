//! Rolling updates while clients make 200 requests a second, each on a new connection and never repeated.
//!
//! # Invariants
//! - No request fails.
//! - Every client gets a response from every version, so none of them is idle.
//!
//! `KEELSON_TEST_UPDATES` is the number of updates.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use keelson_cri::v1;
use keelson_tests::clock::{now, pause_thread};
use keelson_tests::environment::sized;
use serde_json::Value;

use super::{DEPLOYMENTS, PODS, SERVICES, await_rollout, deploy, to_version};
use crate::harness::{Api, Machines, block_on, has_condition, pod, text, until, weighted_world};

/// Among the three tests. A pod waits only 2 s for the other nodes, so these must get a processor when they need one.
const WEIGHT: u32 = 2;
/// Four clients at this pace make 200 requests a second.
const INTERVAL: Duration = Duration::from_millis(20);
/// A request to a pod that is gone gets no response at all.
const REQUEST_WAIT: Duration = Duration::from_secs(30);

/// A thread that makes requests from a network namespace.
struct Client {
    name: &'static str,
    tally: Arc<Tally>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Tally {
    is_stopped: AtomicBool,
    responses: AtomicU64,
    /// The highest version that has responded.
    version: AtomicU64,
    errors: Mutex<Vec<String>>,
}

impl Client {
    /// Starts once the Service responds.
    fn start(name: &'static str, namespace: PathBuf, target: &str) -> Client {
        let target: SocketAddr = target.parse().expect("an address and a port");
        let tally = Arc::<Tally>::default();
        let shared = Arc::clone(&tally);
        let thread = thread::spawn(move || {
            let namespace = File::open(namespace).expect("a network namespace");
            // SAFETY: a descriptor that stays open during the call, and no memory. Only this thread moves.
            let result = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) };
            assert_eq!(result, 0, "{}", io::Error::last_os_error());
            until(name, || request(target).map_err(|error| error.to_string()));
            shared.count(target);
        });
        until(name, || {
            if tally.responses.load(Ordering::Relaxed) > 0 { Ok(()) } else { Err("no response".to_owned()) }
        });
        Client { name, tally, thread }
    }

    #[track_caller]
    fn await_version(&self, version: u64) {
        until(&format!("version {version} for {}", self.name), || {
            let found = self.tally.version.load(Ordering::Relaxed);
            if found == version { Ok(()) } else { Err(format!("{found}; {:?}", self.tally.errors)) }
        });
    }

    /// The number of responses, and the errors.
    fn stop(self) -> (u64, Vec<String>) {
        self.tally.is_stopped.store(true, Ordering::Relaxed);
        self.thread.join().expect("no client panics");
        let errors = self.tally.errors.lock().unwrap();
        (
            self.tally.responses.load(Ordering::Relaxed),
            errors.iter().map(|error| format!("{}: {error}", self.name)).collect(),
        )
    }
}

impl Tally {
    /// Makes requests until it is stopped. Those that a slow response has delayed are made up for.
    fn count(&self, target: SocketAddr) {
        let mut due = now();
        while !self.is_stopped.load(Ordering::Relaxed) {
            match request(target) {
                Ok(version) => {
                    self.responses.fetch_add(1, Ordering::Relaxed);
                    self.version.fetch_max(version, Ordering::Relaxed);
                }
                Err(error) => {
                    let version = self.version.load(Ordering::Relaxed);
                    self.errors.lock().unwrap().push(format!("after version {version}: {error}"));
                }
            }
            due += INTERVAL;
            pause_thread(due.saturating_duration_since(now()));
        }
    }
}

/// The version of the pod that responds.
fn request(target: SocketAddr) -> io::Result<u64> {
    let mut stream = TcpStream::connect_timeout(&target, REQUEST_WAIT)?;
    stream.set_read_timeout(Some(REQUEST_WAIT))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    let version = body.split_once(" web-").and_then(|(version, _)| version.parse().ok());
    version.ok_or_else(|| io::Error::other(format!("the response is {response:?}")))
}

/// Runs the first pod of a node, and returns the path of its network namespace.
fn client_pod(machines: &Machines, api: &Api, node: &str) -> PathBuf {
    let mut client = pod("client", "exec idle");
    client["spec"]["nodeName"] = node.into();
    until("the creation of a pod", || api.send("POST", PODS, Some(&client)));
    until("a Ready pod", || {
        let found = api.get(&format!("{PODS}/client"));
        if has_condition(&found, "Ready") { Ok(()) } else { Err(found["status"].to_string()) }
    });
    let sandboxes =
        block_on(machines.cri(node).list_pod_sandbox(Default::default())).expect("sandboxes").items;
    let ready = sandboxes.into_iter().find(|one| one.state() == v1::PodSandboxState::SandboxReady);
    let request =
        v1::PodSandboxStatusRequest { pod_sandbox_id: ready.expect("a ready sandbox").id, verbose: true };
    let info = block_on(machines.cri(node).pod_sandbox_status(request)).expect("its status").info;
    let pause = serde_json::from_str::<Value>(&info["info"]).expect("JSON")["pid"].to_string();
    machines.process(node).join(format!("root/proc/{pause}/ns/net"))
}

#[test]
#[ignore = "stage machines"]
fn no_request_is_lost_in_rolling_updates() {
    weighted_world(WEIGHT, || {
        // With the long election timeout, a request outlasts a busy machine.
        let machines = Machines::five(&["--heartbeat-interval=1000", "--election-timeout=10000"], None);
        let api = machines.api("m2");
        let in_pod = client_pod(&machines, &api, "w1");
        let service = deploy(&api, "web", 2);
        await_rollout(&api, "web");
        // These servers run no pods, and have no route to any.
        until("a response through the API server", || {
            api.send("GET", &format!("{SERVICES}/web:80/proxy/"), None)
        });

        let cluster_ip = format!("{}:80", text(&service["spec"]["clusterIP"]));
        let node_port =
            |node| format!("{}:{}", machines.address(node), service["spec"]["ports"][0]["nodePort"]);
        let outside = PathBuf::from("/proc/self/ns/net");
        let clients = [
            Client::start("the ClusterIP from a pod on w1", in_pod, &cluster_ip),
            Client::start("the ClusterIP from w2", machines.process("w2").join("ns/net"), &cluster_ip),
            Client::start("the node port of w1", outside.clone(), &node_port("w1")),
            Client::start("the node port of w2", outside, &node_port("w2")),
        ];
        let (updates, begun) = (sized("KEELSON_TEST_UPDATES", 6, 20), now());
        for version in 1..=updates {
            api.patch(&format!("{DEPLOYMENTS}/web"), &to_version(version));
            await_rollout(&api, "web");
            clients.iter().for_each(|client| client.await_version(version));
        }
        let (responses, errors): (Vec<u64>, Vec<Vec<String>>) = clients.into_iter().map(Client::stop).unzip();
        let took = now() - begun;
        let rate = responses.iter().sum::<u64>() as f64 / took.as_secs_f64();
        println!("{updates} updates in {took:.0?}; {rate:.0} responses a second, by client {responses:?}");
        let errors = errors.concat();
        assert!(
            errors.is_empty(),
            "{} requests failed, first: {:#?}",
            errors.len(),
            &errors[..errors.len().min(10)]
        );
        machines.assert_no_panic();
    });
}
