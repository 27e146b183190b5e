//! Informers against scripted servers.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::stream::StreamExt;
use http::{Request, Response};
use keelson_client::views::Pod;
use keelson_client::{Api, ApiError, Body, Cache, Client, Clock, Event, Informers, Timestamp, User};
use parking_lot::Mutex;
use serde_json::json;

/// What is answered to the next request.
enum Step {
    /// A status and a body.
    Answer(u16, String),
    /// The lines of a watch, for as long as the sender is there.
    Watch(mpsc::UnboundedReceiver<Bytes>),
}

#[derive(Default)]
struct Script {
    steps: Mutex<VecDeque<Step>>,
    /// The queries of the requests so far.
    asked: Mutex<Vec<String>>,
}

impl Script {
    fn watch(&self) -> mpsc::UnboundedSender<Bytes> {
        let (lines, watch) = mpsc::unbounded();
        self.steps.lock().push_back(Step::Watch(watch));
        lines
    }

    fn answer(&self, status: u16, body: impl ToString) {
        self.steps.lock().push_back(Step::Answer(status, body.to_string()));
    }

    fn last(&self) -> String {
        self.asked.lock().last().cloned().unwrap_or_default()
    }
}

struct Server(Arc<Script>);

#[async_trait]
impl Api for Server {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        self.0.asked.lock().push(request.uri().query().unwrap_or_default().to_owned());
        let step = self.0.steps.lock().pop_front().expect("no request is expected");
        let (status, body) = match step {
            Step::Answer(status, body) => (status, Body::Full(body.into())),
            Step::Watch(lines) => (200, Body::Stream(lines.boxed())),
        };
        Ok(Response::builder().status(status).body(body).expect("an answer"))
    }
}

/// Nobody waits.
struct Hurried;

impl Clock for Hurried {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(0)
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

fn pod(name: &str, version: u64) -> serde_json::Value {
    json!({ "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": version.to_string() } })
}

fn line(kind: &str, name: &str, version: u64) -> Bytes {
    format!("{}\n", json!({ "type": kind, "object": pod(name, version) })).into()
}

fn end(version: u64) -> Bytes {
    let metadata = json!({
        "resourceVersion": version.to_string(), "annotations": { "k8s.io/initial-events-end": "true" },
    });
    format!("{}\n", json!({ "type": "BOOKMARK", "object": { "metadata": metadata } })).into()
}

type Told = Arc<Mutex<Vec<String>>>;

/// Notes what is told: `+a`, `~a` for a change, `-a`, and `.` at the end of all that exists.
fn note(told: &Told) -> impl Fn(&Event) + Send + Sync + 'static {
    let told = Arc::clone(told);
    move |event| {
        let name = event.object().map(|object| object.metadata().name.to_string()).unwrap_or_default();
        let sign = match event {
            Event::Applied { old: None, .. } => "+",
            Event::Applied { .. } => "~",
            Event::Deleted(_) => "-",
            Event::Synced => ".",
        };
        told.lock().push(format!("{sign}{name}"));
    }
}

fn informers(script: &Arc<Script>) -> Arc<Informers> {
    let client = Client::new(Arc::new(Server(Arc::clone(script))), User::new("test", []), "test/v1");
    Informers::new(client, Arc::new(Hurried))
}

/// Lets everybody do what there is to do.
fn settle(mut running: std::pin::Pin<&mut impl Future<Output = ()>>) {
    for _ in 0..100 {
        assert!(running.as_mut().now_or_never().is_none(), "it never ends");
    }
}

#[test]
fn late_subscribers_miss_nothing_and_unused_informers_stop() {
    let script = Arc::new(Script::default());
    let informers = informers(&script);
    let mut running = pin!(informers.run());
    let watch = script.watch();
    let pods: Cache<Pod> = informers.cache();
    let (first, late) = (Told::default(), Told::default());
    let subscription = pods.subscribe(note(&first));
    for line in [line("ADDED", "a", 1), line("ADDED", "b", 2), end(2), line("MODIFIED", "a", 3)] {
        watch.unbounded_send(line).unwrap();
    }
    settle(running.as_mut());
    assert_eq!(first.lock().join(""), "+a+b.~a");
    assert!(script.last().contains("sendInitialEvents=true"));

    let other: Cache<Pod> = informers.cache();
    let also = other.subscribe(note(&late));
    watch.unbounded_send(line("DELETED", "b", 4)).unwrap();
    settle(running.as_mut());
    assert_eq!((late.lock().join("").as_str(), script.asked.lock().len()), ("+a+b.-b", 1));
    assert_eq!((pods.len(), pods.revision()), (1, 4));

    drop((subscription, also, other));
    watch.unbounded_send(line("MODIFIED", "a", 5)).unwrap();
    settle(running.as_mut());
    assert_eq!((first.lock().len(), pods.revision()), (5, 5), "the cache is still used");
    drop(pods);
    settle(running.as_mut());
    assert!(watch.unbounded_send(Bytes::new()).is_err(), "nobody listens any more");
}

#[test]
fn missed_deletions_are_delivered_after_a_relist() {
    let script = Arc::new(Script::default());
    let informers = informers(&script);
    let mut running = pin!(informers.run());
    let (watch, again) = (script.watch(), script.watch());
    let pods: Cache<Pod> = informers.cache();
    let told = Told::default();
    let _subscription = pods.subscribe(note(&told));
    for line in [line("ADDED", "a", 1), line("ADDED", "b", 2), end(7)] {
        watch.unbounded_send(line).unwrap();
    }
    settle(running.as_mut());
    drop(watch);
    settle(running.as_mut());
    assert!(script.last().contains("resourceVersion=7"), "{}", script.last());

    let anew = script.watch();
    let expired =
        json!({ "type": "ERROR", "object": { "kind": "Status", "code": 410, "message": "too old" } });
    again.unbounded_send(format!("{expired}\n").into()).unwrap();
    settle(running.as_mut());
    assert!(script.last().contains("sendInitialEvents=true"));
    for line in [line("ADDED", "b", 2), line("ADDED", "c", 9), end(9)] {
        anew.unbounded_send(line).unwrap();
    }
    settle(running.as_mut());
    assert_eq!(told.lock().join(""), "+a+b.+c-a.");
}

#[test]
fn falls_back_to_lists_without_send_initial_events() {
    let script = Arc::new(Script::default());
    let informers = informers(&script);
    let mut running = pin!(informers.run());
    script.answer(422, json!({ "reason": "Invalid", "message": "sendInitialEvents: Forbidden" }));
    let list = |next: &str, pods: &[serde_json::Value]| json!({ "metadata": { "resourceVersion": "8", "continue": next }, "items": pods });
    script.answer(200, list("x", &[pod("a", 1)]));
    script.answer(200, list("", &[pod("b", 2)]));
    let watch = script.watch();
    let pods: Cache<Pod> = informers.cache();
    let told = Told::default();
    let _subscription = pods.subscribe(note(&told));
    watch.unbounded_send(line("DELETED", "a", 9)).unwrap();
    settle(running.as_mut());
    assert_eq!(told.lock().join(""), "+a+b.-a");
    let asked = script.asked.lock();
    assert!(
        asked[2].contains("continue=x") && asked[3].contains("watch=1") && asked[3].ends_with("=8"),
        "{asked:?}"
    );
}

#[test]
fn falls_back_to_a_list_after_any_error_of_a_streaming_list() {
    let error =
        json!({ "type": "ERROR", "object": { "code": 500, "message": "RequestWatchProgress is disabled" } });
    for (status, body) in [(200, format!("{error}\n")), (200, "nonsense\n".to_owned()), (500, String::new())]
    {
        let script = Arc::new(Script::default());
        let informers = informers(&script);
        script.answer(status, body);
        script.answer(200, json!({ "metadata": { "resourceVersion": "8" }, "items": [pod("a", 1)] }));
        let _watch = script.watch();
        let told = Told::default();
        let _subscription = informers.cache::<Pod>().subscribe(note(&told));
        settle(pin!(informers.run()));
        assert_eq!(told.lock().join(""), "+a.", "{:?}", script.asked.lock());
    }
}

#[test]
fn an_object_that_fits_no_view_hides_no_others() {
    let strange = || {
        let mut pod = pod("strange", 2);
        pod["spec"]["containers"] = "none".into();
        pod
    };
    let names = |pods: &Cache<Pod>| -> String {
        pods.list().iter().map(|pod| pod.metadata.name.to_string()).collect()
    };
    let script = Arc::new(Script::default());
    let informers = informers(&script);
    let mut running = pin!(informers.run());
    let watch = script.watch();
    let pods: Cache<Pod> = informers.cache();
    let told = Told::default();
    let _subscription = pods.subscribe(note(&told));
    let added: Bytes = format!("{}\n", json!({ "type": "ADDED", "object": strange() })).into();
    for line in [line("ADDED", "a", 1), added, line("ADDED", "b", 3), end(3), line("DELETED", "strange", 4)] {
        watch.unbounded_send(line).unwrap();
    }
    settle(running.as_mut());
    assert_eq!((told.lock().join("").as_str(), names(&pods).as_str()), ("+a+strange+b.-strange", "ab"));
    assert_eq!(script.asked.lock().len(), 1, "nothing is read anew");

    // The same where everything has to be listed.
    script.answer(410, "{}");
    script.answer(422, "{}");
    let all = json!({ "metadata": { "resourceVersion": "8" }, "items": [strange(), pod("c", 7)] });
    script.answer(200, all);
    let _again = script.watch();
    drop(watch);
    settle(running.as_mut());
    assert_eq!(names(&pods), "c");
}

#[test]
fn another_object_of_the_same_name_is_a_new_one() {
    let script = Arc::new(Script::default());
    let informers = informers(&script);
    let mut running = pin!(informers.run());
    let watch = script.watch();
    let pods: Cache<Pod> = informers.cache();
    let told = Told::default();
    let _subscription = pods.subscribe(note(&told));
    let mut other = pod("a", 9);
    other["metadata"]["uid"] = "other".into();
    let added: Bytes = format!("{}\n", json!({ "type": "ADDED", "object": other })).into();
    for line in [line("ADDED", "a", 1), end(1), added] {
        watch.unbounded_send(line).unwrap();
    }
    settle(running.as_mut());
    assert_eq!(told.lock().join(""), "+a.-a+a");
}

#[test]
fn a_list_is_read_in_short_turns_and_a_burst_of_changes_in_one() {
    let script = Arc::new(Script::default());
    let informers = informers(&script);
    let mut running = pin!(informers.run());
    let watch = script.watch();
    let pods: Cache<Pod> = informers.cache();
    let send = |kind, base: u64| {
        (1..=500).for_each(|at| watch.unbounded_send(line(kind, &at.to_string(), base + at)).unwrap())
    };
    send("ADDED", 0);
    watch.unbounded_send(end(500)).unwrap();
    assert!(running.as_mut().now_or_never().is_none());
    assert!((1..250).contains(&pods.len()), "{} objects in one turn", pods.len());
    settle(running.as_mut());
    send("MODIFIED", 500);
    assert!(running.as_mut().now_or_never().is_none());
    assert_eq!(pods.revision(), 1000);
}
