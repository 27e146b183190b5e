//! Caches of the Kubernetes API kept by kube-rs, for tests that kill the server under them.
//!
//! Six caches, of three kinds of watches in two ways each (LIST and WATCH, streaming lists). Each line on stdin is answered by
//! one line of JSON on stdout: what the caches hold, and what was wrong on the way.
//!
//!     KUBECONFIG=FILE keelson-kube-rust-client NAMESPACE

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

/// A server that is away is asked again after this: less than it takes to start.
const RETRY: Duration = Duration::from_millis(50);

/// What one watcher knows, by names of objects: their resource versions.
#[derive(Default)]
struct Cache {
    objects: BTreeMap<String, u64>,
    /// A list that is still coming in.
    next: BTreeMap<String, u64>,
    /// The newest version ever seen of each object, its deletion included.
    newest: HashMap<String, u64>,
    lies: Vec<String>,
    broken: usize,
}

impl Cache {
    /// Takes an object in; one that is older than what was seen of it before is a lie.
    fn see(&mut self, what: &str, object: &impl ResourceExt) -> (String, u64) {
        let name = object.name_any();
        let version = object.resource_version().and_then(|version| version.parse().ok()).unwrap_or(0);
        let newest = self.newest.entry(name.clone()).or_default();
        if version < *newest {
            self.lies.push(format!("{what} {name} at {version} after {newest}"));
        }
        *newest = version.max(*newest);
        (name, version)
    }

    fn take<K: ResourceExt>(&mut self, event: Event<K>) {
        match event {
            Event::Init => self.next.clear(),
            Event::InitApply(object) => {
                let (name, version) = self.see("listed", &object);
                self.next.insert(name, version);
            }
            Event::InitDone => self.objects = std::mem::take(&mut self.next),
            Event::Apply(object) => {
                let (name, version) = self.see("changed", &object);
                self.objects.insert(name, version);
            }
            Event::Delete(object) => {
                let (name, _) = self.see("deleted", &object);
                self.objects.remove(&name);
            }
        }
    }

    fn shown(&self) -> Value {
        json!({ "objects": self.objects, "lies": self.lies, "broken": self.broken })
    }
}

type Caches = Vec<(String, Arc<Mutex<Cache>>)>;

/// Keeps a cache for as long as the program runs.
fn keep<K>(caches: &mut Caches, name: &str, api: &Api<K>, config: Config)
where
    K: Resource + Clone + Debug + Send + serde::de::DeserializeOwned + 'static,
{
    let cache = Arc::new(Mutex::new(Cache::default()));
    caches.push((name.to_owned(), cache.clone()));
    let mut events = watcher(api.clone(), config).boxed();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            let failed = event.is_err();
            match event {
                Ok(event) => cache.lock().unwrap().take(event),
                Err(_) => cache.lock().unwrap().broken += 1,
            }
            if failed {
                tokio::time::sleep(RETRY).await;
            }
        }
    });
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let namespace = std::env::args().nth(1).ok_or("which namespace?")?;
    let client = Client::try_default().await?;
    let configmaps: Api<ConfigMap> = Api::namespaced(client.clone(), &namespace);
    let pods: Api<Pod> = Api::namespaced(client, &namespace);
    let mut caches = Caches::new();
    for (way, config) in [("lists", Config::default()), ("streams", Config::default().streaming_lists())] {
        keep(&mut caches, &format!("configmaps, {way}"), &configmaps, config.clone());
        keep(&mut caches, &format!("left, {way}"), &configmaps, config.clone().labels("side=left"));
        keep(&mut caches, &format!("pods, {way}"), &pods, config);
    }
    let mut lines = BufReader::new(stdin()).lines();
    while lines.next_line().await?.is_some() {
        let shown: serde_json::Map<String, Value> =
            caches.iter().map(|(name, cache)| (name.clone(), cache.lock().unwrap().shown())).collect();
        println!("{}", Value::Object(shown));
    }
    Ok(())
}
