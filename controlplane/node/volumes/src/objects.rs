//! The cache of the Secrets and ConfigMaps that the node's pods use.
//!
//! # Invariants
//! - An object is watched once, by its name, while some pod holds its [`Entry`]; a node may not list them.
//! - The watch announces versions, and a GET reads the data: one request per change, however many pods use it.
//! - Every pod is told of a new version, whether the watch or another pod's GET finds it first.
//! - An immutable object is not watched. It is read again for each new pod, as it may have been recreated.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/util/manager/watch_based_manager.go`.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_client::{ApiError, Client, Clock, Event, Informers, Resource, Selection, Subscription};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Notify;

use crate::manifest::is_name;

/// A request that hangs must not hold up a pod's other volumes for ever.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A Secret or a ConfigMap.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Object {
    /// `data`, decoded.
    pub data: BTreeMap<String, Vec<u8>>,
    /// A ConfigMap's `binaryData`, decoded.
    pub binary_data: BTreeMap<String, Vec<u8>>,
    /// A Secret's `type`.
    pub secret_type: String,
    /// Its uid.
    pub uid: String,
    /// Whether its data cannot change.
    pub immutable: bool,
}

/// Shows no values, so that no secret reaches a log.
impl fmt::Debug for Object {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<&String> = self.data.keys().chain(self.binary_data.keys()).collect();
        out.debug_struct("Object").field("uid", &self.uid).field("keys", &keys).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    Secret,
    ConfigMap,
}

impl Kind {
    fn resource(self) -> Resource {
        match self {
            Kind::Secret => Resource::builtin(["", "v1", "secrets", "Secret"], true),
            Kind::ConfigMap => Resource::builtin(["", "v1", "configmaps", "ConfigMap"], true),
        }
    }
}

/// Requests to the API server, with a timeout.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) client: Client,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Api {
    pub(crate) async fn get(&self, path: &str) -> Result<Value, ApiError> {
        self.in_time(path, self.client.get(path)).await
    }

    pub(crate) async fn create(&self, path: &str, object: &Value) -> Result<Value, ApiError> {
        self.in_time(path, self.client.create(path, object)).await
    }

    async fn in_time(
        &self,
        path: &str,
        request: impl Future<Output = Result<Value, ApiError>>,
    ) -> Result<Value, ApiError> {
        tokio::select! {
            biased;
            response = request => response,
            () = self.clock.sleep(REQUEST_TIMEOUT) => {
                Err(ApiError::new(format!("no response from the API server for {path} within {REQUEST_TIMEOUT:?}")))
            }
        }
    }
}

/// The signals of one pod.
#[derive(Default)]
pub(crate) struct Listener {
    /// Its volumes may be out of date.
    pub(crate) refresh: Notify,
    /// One of its objects has changed.
    pub(crate) changed: Notify,
}

/// Kind, namespace and name.
type Key = (Kind, String, String);

pub(crate) struct Objects {
    api: Api,
    pub(crate) informers: Arc<Informers>,
    entries: Mutex<HashMap<Key, Weak<Entry>>>,
}

/// A cached object.
pub(crate) struct Entry {
    key: Key,
    state: Arc<Mutex<State>>,
    /// Locked while the object is read, so that its pods share the request.
    watch: tokio::sync::Mutex<Option<Subscription>>,
}

#[derive(Default)]
struct State {
    /// The last result of a GET.
    read: Option<Read>,
    /// The current resource version, or `Some(None)` if the object does not exist; `None` until the watch has synced.
    announced: Option<Option<u64>>,
    listeners: Vec<Weak<Listener>>,
}

/// An object with its resource version; `None` if it does not exist.
type Read = Option<(u64, Arc<Object>)>;

impl Objects {
    pub(crate) fn new(api: Api) -> Objects {
        let informers = Informers::new(api.client.clone(), Arc::clone(&api.clock));
        Objects { api, informers, entries: Mutex::default() }
    }

    /// Keeps an object cached, and a pod informed of its changes, while the result is held.
    pub(crate) fn register(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        listener: &Arc<Listener>,
    ) -> Arc<Entry> {
        let key = (kind, namespace.to_owned(), name.to_owned());
        let mut entries = self.entries.lock();
        let entry = entries.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let entry = Arc::new(Entry {
                key: key.clone(),
                state: Arc::default(),
                watch: tokio::sync::Mutex::default(),
            });
            entries.retain(|_, entry| entry.strong_count() > 0);
            entries.insert(key, Arc::downgrade(&entry));
            entry
        });
        let mut state = entry.state.lock();
        state.listeners.retain(|listener| listener.strong_count() > 0);
        state.listeners.push(Arc::downgrade(listener));
        if state.object().is_some_and(|object| object.immutable) {
            state.announced = None;
        }
        drop(state);
        entry
    }

    /// The current object, or the last known one if the server cannot be asked.
    pub(crate) async fn last_known(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<Object>>, ApiError> {
        let key = (kind, namespace.to_owned(), name.to_owned());
        let entry = self.entries.lock().get(&key).and_then(Weak::upgrade);
        let Some(entry) = entry else { return Ok(self.read(&key).await?.map(|(_, object)| object)) };
        self.current(&entry).await.or_else(|error| {
            let state = entry.state.lock();
            if state.read.is_some() { Ok(state.object()) } else { Err(error) }
        })
    }

    /// The current object.
    pub(crate) async fn current(&self, entry: &Entry) -> Result<Option<Arc<Object>>, ApiError> {
        let mut watch = entry.watch.lock().await;
        {
            let state = entry.state.lock();
            if state.is_current() {
                return Ok(state.object());
            }
        }
        let read = self.read(&entry.key).await;
        let last = read.as_ref().ok().cloned().or_else(|| entry.state.lock().read.clone());
        let immutable = last.flatten().filter(|(_, object)| object.immutable).map(|(version, _)| version);
        // Neither under the state's lock, which the handler takes.
        if immutable.is_some() {
            *watch = None;
        } else if watch.is_none() && is_name(&entry.key.2) {
            *watch = Some(self.subscribe(entry));
        }
        let mut state = entry.state.lock();
        let read = read?;
        let is_new = state.read.as_ref().is_some_and(|before| version(before) != version(&read));
        state.read = Some(read);
        if watch.is_none() {
            state.announced = Some(immutable);
        } else if is_new && !state.is_current() {
            // This read is ahead of the watch, whose event will then look like no change.
            state.notify();
        }
        Ok(state.object())
    }

    fn subscribe(&self, entry: &Entry) -> Subscription {
        let (kind, namespace, name) = &entry.key;
        let state = Arc::clone(&entry.state);
        state.lock().announced = None;
        let on_event = move |event: &Event| state.lock().announce(event);
        self.informers.subscribe_to(&kind.resource(), Selection::one(namespace, name), on_event)
    }

    async fn read(&self, (kind, namespace, name): &Key) -> Result<Read, ApiError> {
        if !is_name(name) {
            return Ok(None);
        }
        let path = kind.resource().path(namespace, name);
        match self.api.get(&path).await {
            Ok(object) => match decode(*kind, &object) {
                Some(read) => Ok(Some(read)),
                None => Err(ApiError::new(format!("cannot decode the response from {path}"))),
            },
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl State {
    fn object(&self) -> Option<Arc<Object>> {
        self.read.clone().flatten().map(|(_, object)| object)
    }

    fn is_current(&self) -> bool {
        self.read.as_ref().is_some_and(|read| Some(version(read)) == self.announced)
    }

    fn announce(&mut self, event: &Event) {
        self.announced = Some(match event {
            Event::Applied { new, .. } => Some(new.metadata().resource_version),
            Event::Deleted(_) => None,
            Event::Synced => self.announced.flatten(),
        });
        if !self.is_current() {
            self.notify();
        }
    }

    fn notify(&self) {
        for listener in self.listeners.iter().filter_map(Weak::upgrade) {
            listener.refresh.notify_one();
            listener.changed.notify_one();
        }
    }
}

fn version(read: &Read) -> Option<u64> {
    read.as_ref().map(|(version, _)| *version)
}

fn decode(kind: Kind, object: &Value) -> Read {
    let entries = |field: &str, is_base64: bool| -> Option<BTreeMap<String, Vec<u8>>> {
        let texts = Option::<BTreeMap<String, Option<String>>>::deserialize(&object[field]).ok()?;
        let bytes =
            |text: String| if is_base64 { STANDARD.decode(text).ok() } else { Some(text.into_bytes()) };
        texts.into_iter().flatten().map(|(key, text)| Some((key, bytes(text.unwrap_or_default())?))).collect()
    };
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let version = text(&object["metadata"]["resourceVersion"]).parse().unwrap_or_default();
    let object = Object {
        data: entries("data", kind == Kind::Secret)?,
        binary_data: entries("binaryData", true)?,
        secret_type: text(&object["type"]),
        uid: text(&object["metadata"]["uid"]),
        immutable: object["immutable"] == true,
    };
    Some((version, Arc::new(object)))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use keelson_client::User;
    use serde_json::json;

    use super::*;
    use crate::testing::{Server, TestClock};

    #[tokio::test]
    async fn a_version_that_is_read_before_the_watch_announces_it_wakes_the_pods() {
        let clock = TestClock::new();
        let server = Server::new(&clock);
        let client = Client::new(server.clone(), User::new("system:node:node-1", []), "kubelet");
        // Its informers do not run, so the watch announces nothing.
        let objects = Objects::new(Api { client, clock });
        let listener = Arc::<Listener>::default();
        let entry = objects.register(Kind::ConfigMap, "n", "c", &listener);
        let woken = async || {
            objects.current(&entry).await.unwrap();
            [&listener.refresh, &listener.changed].map(|signal| signal.notified().now_or_never().is_some())
        };
        assert_eq!(woken().await, [false; 2]);
        server.put("namespaces/n/configmaps/c", json!({ "data": { "a": "1" } }));
        assert_eq!(woken().await, [true; 2]);
        assert_eq!(woken().await, [false; 2]);
    }
}
