//! Users of the Kubernetes API who go on during faults: a writer on each server, and one who changes Deployments.
//!
//! # Invariants
//! - Every write has a mark of its own, and none is repeated.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use keelson_tests::clock::pause_thread;
use keelson_tests::random::Random;
use serde_json::{Value, json};

use super::{DEPLOYMENTS, PODS, to_version};
use crate::harness::{Api, Machines, items, text};

/// The Deployment whose size never changes, so that any surplus pod is a doubled one. Its pods are deleted.
pub(super) const STEADY: &str = "steady";
/// The Deployment that is scaled and updated.
pub(super) const CHANGING: &str = "changing";

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// A server that is stopped or without power does not respond.
const REQUEST_WAIT: Duration = Duration::from_secs(5);
const WRITE_PAUSE: Duration = Duration::from_millis(250);
const CHANGE_PAUSE: Duration = Duration::from_secs(3);

/// An acknowledged write of the ConfigMap that is named after the server.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) server: &'static str,
    pub(super) revision: i64,
    pub(super) mark: String,
}

pub(super) struct Users {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    written: Mutex<Vec<Written>>,
}

impl Users {
    pub(super) fn start(machines: &Machines, seed: u64) -> Users {
        let shared = Arc::<Shared>::default();
        let mut threads = Vec::new();
        for server in Machines::SERVERS {
            let (api, shared) = (machines.api(server), Arc::clone(&shared));
            api.create(CONFIG_MAPS, &json!({"metadata": {"name": server}}));
            threads.push(thread::spawn(move || shared.write(&api, server)));
        }
        let (apis, changer) = (Machines::SERVERS.map(|server| machines.api(server)), Arc::clone(&shared));
        threads.push(thread::spawn(move || changer.change(&apis, Random::new(seed))));
        Users { shared, threads }
    }

    /// The number of writes that a server has acknowledged.
    pub(super) fn acknowledged(&self, server: &str) -> usize {
        self.shared.written.lock().unwrap().iter().filter(|written| written.server == server).count()
    }

    pub(super) fn stop(self) -> Vec<Written> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.threads.into_iter().for_each(|thread| thread.join().expect("no user panics"));
        self.shared.written.lock().unwrap().clone()
    }
}

impl Shared {
    /// Counts from 1, with a pause before each number, until the users are stopped.
    fn steps(&self, pause: Duration) -> impl Iterator<Item = u64> {
        (1..).take_while(move |_| {
            pause_thread(pause);
            !self.is_stopped.load(Ordering::Relaxed)
        })
    }

    fn write(&self, api: &Api, server: &'static str) {
        for step in self.steps(WRITE_PAUSE) {
            let mark = format!("{server}-{step}");
            let patch = json!({"data": {"mark": mark}});
            if let Ok(object) =
                api.send_within(REQUEST_WAIT, "PATCH", &format!("{CONFIG_MAPS}/{server}"), Some(&patch))
            {
                let revision = text(&object["metadata"]["resourceVersion"]).parse().expect("a revision");
                self.written.lock().unwrap().push(Written { server, revision, mark });
            }
        }
    }

    /// A request may fail, or take effect unacknowledged: the Deployments are judged by what the store has.
    fn change(&self, apis: &[Api], mut random: Random) {
        let changing = format!("{DEPLOYMENTS}/{CHANGING}");
        for step in self.steps(CHANGE_PAUSE) {
            let api = random.pick(apis);
            let send = |method, path: &str, body: Option<&Value>| {
                api.send_within(REQUEST_WAIT, method, path, body).ok()
            };
            match random.weighted(&[1, 1, 2]) {
                0 => send("PATCH", &changing, Some(&to_version(step))),
                1 => send("PATCH", &changing, Some(&json!({"spec": {"replicas": random.between(1, 3)}}))),
                _ => {
                    let list = send("GET", &format!("{PODS}?labelSelector=app%3D{STEADY}"), None)
                        .unwrap_or_default();
                    let pods = items(&list["items"]);
                    let pod = pods.get(random.below(pods.len().max(1)));
                    pod.and_then(|pod| {
                        send("DELETE", &format!("{PODS}/{}", text(&pod["metadata"]["name"])), None)
                    })
                }
            };
        }
    }
}
