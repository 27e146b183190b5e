//! Shared informers: one watch and one cache per resource for the whole process.
//!
//! # Invariants
//! - However many users a resource has, it is watched once, and each event is decoded once, into a shared view.
//! - A late subscriber first receives all cached objects, then each change, without a gap.
//! - An unused resource is neither watched nor cached.
//! - A handler finds the event's object, or a newer one, in the cache.
//!
//! Source: client-go `informers`, `tools/cache/shared_informer.go`.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::{Arc, Weak};

use futures::future::{self, BoxFuture};
use futures::stream::{FuturesUnordered, StreamExt};
use keelson_schema::selector::labels::Selector;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, oneshot};

use crate::client::Client;
use crate::clock::Clock;
use crate::discovery::Resource;
use crate::reflector::{Change, Reflector};
use crate::store::{Applied, Store};
use crate::views::{Object, Reader, Uid, View};
use crate::watched::Watched;

/// The objects of a list that are read before other tasks get a turn.
const LISTED_PER_TURN: usize = 32;
/// The same for changes: more than the other tasks can write in their turns, or the cache would fall ever further behind.
const CHANGES_PER_TURN: usize = 1024;

/// An informer notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// An object was added or updated.
    Applied {
        /// None if it was added.
        old: Option<Object>,
        new: Object,
    },
    /// An object was deleted; this is its last cached state.
    Deleted(Object),
    /// The initial list, or a relist, is complete.
    Synced,
}

impl Event {
    /// The object that it is about, as it is or was last.
    pub fn object(&self) -> Option<&Object> {
        match self {
            Event::Applied { new: object, .. } | Event::Deleted(object) => Some(object),
            Event::Synced => None,
        }
    }
}

/// An event handler. It must not block or subscribe.
type Handler = dyn Fn(&Event) + Send + Sync;

/// Server-side namespace and selectors of a watch: a node may read only its own pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selection {
    /// Empty for all.
    pub namespace: String,
    /// Such as `spec.nodeName=a`.
    pub fields: String,
    /// Such as `app=web`.
    pub labels: String,
}

impl Selection {
    /// One object.
    pub fn one(namespace: &str, name: &str) -> Selection {
        let (namespace, fields) = (namespace.to_owned(), format!("metadata.name={name}"));
        Selection { namespace, fields, labels: String::new() }
    }
}

pub struct Informers {
    client: Client,
    clock: Arc<dyn Clock>,
    known: Mutex<HashMap<(String, Selection), Weak<Informer>>>,
    /// Reflectors that have not been polled yet.
    unstarted: Mutex<Vec<BoxFuture<'static, ()>>>,
    informer_added: Notify,
    /// Locked by the caller that drives the reflectors.
    running: tokio::sync::Mutex<FuturesUnordered<BoxFuture<'static, ()>>>,
}

impl Informers {
    pub fn new(client: Client, clock: Arc<dyn Clock>) -> Arc<Informers> {
        Arc::new(Informers {
            client,
            clock,
            known: Mutex::default(),
            unstarted: Mutex::default(),
            informer_added: Notify::new(),
            running: tokio::sync::Mutex::default(),
        })
    }

    /// Drives all reflectors; never returns.
    ///
    /// Every user awaits this beside its own work: one of them drives for all, and another takes over when that one is dropped.
    pub async fn run(&self) {
        let mut running = self.running.lock().await;
        loop {
            running.extend(self.unstarted.lock().drain(..));
            tokio::select! {
                biased;
                () = self.informer_added.notified() => {}
                Some(()) = running.next() => {}
            }
        }
    }

    /// The cache of a kind; it fills while the informers run.
    pub fn cache<T: View>(&self) -> Cache<T> {
        self.cache_of(Selection::default())
    }

    /// The cache of a selection.
    pub fn cache_of<T: View>(&self, selection: Selection) -> Cache<T> {
        Cache { informer: self.informer(&Resource::of::<T>(), selection), kind: PhantomData }
    }

    /// Calls `on_event` for all existing objects and each change, while the subscription is held.
    pub fn subscribe(
        &self,
        resource: &Resource,
        on_event: impl Fn(&Event) + Send + Sync + 'static,
    ) -> Subscription {
        self.subscribe_to(resource, Selection::default(), on_event)
    }

    /// Like [`Self::subscribe`], for a selection.
    pub fn subscribe_to(
        &self,
        resource: &Resource,
        selection: Selection,
        on_event: impl Fn(&Event) + Send + Sync + 'static,
    ) -> Subscription {
        self.informer(resource, selection).subscribe(Arc::new(on_event))
    }

    fn informer(&self, resource: &Resource, selection: Selection) -> Arc<Informer> {
        let mut known = self.known.lock();
        // Sweeping only before the map grows keeps the start of an informer per custom resource linear.
        if known.len() == known.capacity() {
            known.retain(|_, informer| informer.strong_count() > 0);
        }
        let key = (resource.path(&selection.namespace, ""), selection);
        if let Some(informer) = known.get(&key).and_then(Weak::upgrade) {
            return informer;
        }
        let (path, Selection { fields, labels, .. }) = &key;
        let mut query = String::new();
        for (name, text) in [("fieldSelector", fields), ("labelSelector", labels)] {
            if !text.is_empty() {
                let text: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
                query.push_str(&format!("&{name}={text}"));
            }
        }
        let reader = Reader::of(&resource.group, &resource.version, &resource.name);
        let reflector =
            Reflector::new(self.client.clone(), Arc::clone(&self.clock), path.clone(), query, reader);
        let (is_used, unused) = oneshot::channel();
        let informer = Arc::new(Informer {
            store: RwLock::default(),
            handlers: Mutex::default(),
            is_synced: Watched::new(false),
            _is_used: is_used,
        });
        self.unstarted.lock().push(Box::pin(reflect(reflector, Arc::downgrade(&informer), unused)));
        self.informer_added.notify_one();
        known.insert(key, Arc::downgrade(&informer));
        informer
    }
}

/// Feeds an informer until it is dropped.
async fn reflect(mut reflector: Reflector, informer: Weak<Informer>, unused: oneshot::Receiver<()>) {
    let forward = async {
        let (mut turn, mut taken) = (LISTED_PER_TURN, 0);
        loop {
            let change = reflector.next().await;
            match change {
                Change::Restarted => turn = LISTED_PER_TURN,
                Change::Synced => turn = CHANGES_PER_TURN,
                Change::Applied(_) | Change::Deleted(_) => {}
            }
            let Some(informer) = informer.upgrade() else { return };
            informer.process(change);
            taken += 1;
            if taken >= turn {
                taken = 0;
                tokio::task::yield_now().await;
            }
        }
    };
    future::select(Box::pin(forward), unused).await;
}

/// The cache of a resource and its event handlers.
struct Informer {
    store: RwLock<Store>,
    /// Locked during a notification, so that all handlers see one order.
    handlers: Mutex<Vec<Arc<Handler>>>,
    is_synced: Watched<bool>,
    /// Stops the reflector when dropped.
    _is_used: oneshot::Sender<()>,
}

impl Informer {
    fn process(&self, change: Change) {
        let handlers = self.handlers.lock();
        let notify = |event: &Event| handlers.iter().for_each(|on_event| on_event(event));
        match change {
            Change::Restarted => self.store.write().begin_relist(),
            Change::Applied(new) => {
                let applied = self.store.write().apply(new.clone());
                match applied {
                    Applied::Added => notify(&Event::Applied { old: None, new }),
                    // Deleted and recreated while the watch was down.
                    Applied::Replaced(old) if old.metadata().uid != new.metadata().uid => {
                        notify(&Event::Deleted(old));
                        notify(&Event::Applied { old: None, new });
                    }
                    Applied::Replaced(old) => notify(&Event::Applied { old: Some(old), new }),
                    Applied::Same => {}
                }
            }
            Change::Deleted(gone) => {
                let known = self.store.write().remove(gone.metadata());
                known.into_iter().for_each(|known| notify(&Event::Deleted(known)));
            }
            Change::Synced => {
                let gone = self.store.write().finish_relist();
                gone.into_iter().for_each(|gone| notify(&Event::Deleted(gone)));
                self.is_synced.set(true);
                notify(&Event::Synced);
            }
        }
    }

    fn subscribe(self: Arc<Informer>, on_event: Arc<Handler>) -> Subscription {
        let mut handlers = self.handlers.lock();
        let known: Vec<Object> = self.store.read().iter().cloned().collect();
        known.into_iter().for_each(|new| on_event(&Event::Applied { old: None, new }));
        if self.is_synced.get() {
            on_event(&Event::Synced);
        }
        handlers.push(Arc::clone(&on_event));
        drop(handlers);
        Subscription { informer: self, on_event }
    }
}

/// A registered event handler. Dropping it unregisters the handler.
#[must_use]
pub struct Subscription {
    informer: Arc<Informer>,
    on_event: Arc<Handler>,
}

impl Subscription {
    /// Waits for the cache to sync.
    pub async fn synced(&self) {
        synced(&self.informer).await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        // The handler is dropped after the lock: it may own other subscriptions.
        self.informer.handlers.lock().retain(|handler| !Arc::ptr_eq(handler, &self.on_event));
    }
}

async fn synced(informer: &Informer) {
    informer.is_synced.until(|is_synced| is_synced).await;
}

/// The cached objects of a kind (client-go's lister). Cheap to clone; objects are shared.
pub struct Cache<T> {
    informer: Arc<Informer>,
    kind: PhantomData<fn() -> T>,
}

impl<T> Clone for Cache<T> {
    fn clone(&self) -> Cache<T> {
        Cache { informer: Arc::clone(&self.informer), kind: PhantomData }
    }
}

impl<T: View> Cache<T> {
    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<T>> {
        self.informer.store.read().get(namespace, name).and_then(T::of).cloned()
    }

    pub fn list(&self) -> Vec<Arc<T>> {
        self.informer.store.read().iter().filter_map(T::of).cloned().collect()
    }

    /// Those of a namespace whose labels a selector matches; the empty one matches all.
    pub fn select(&self, namespace: &str, selector: &Selector) -> Vec<Arc<T>> {
        self.informer.store.read().select(namespace, selector).filter_map(T::of).cloned().collect()
    }

    /// Objects with this controller reference.
    pub fn controlled_by(&self, owner: &Uid) -> Vec<Arc<T>> {
        self.informer.store.read().controlled_by(owner).filter_map(T::of).cloned().collect()
    }

    /// Those on a node.
    pub fn on_node(&self, node: &str) -> Vec<Arc<T>> {
        self.informer.store.read().on_node(node).filter_map(T::of).cloned().collect()
    }

    /// Pods that mount a PersistentVolumeClaim of their namespace.
    pub fn using_claim(&self, namespace: &str, claim: &str) -> Vec<Arc<T>> {
        self.informer.store.read().using_claim(namespace, claim).filter_map(T::of).cloned().collect()
    }

    pub fn len(&self) -> usize {
        self.informer.store.read().iter().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The newest resource version observed. A controller that wrote at a later one must not decide by this cache yet: the event
    /// of that write requeues the key.
    pub fn revision(&self) -> u64 {
        self.informer.store.read().revision()
    }

    /// Waits for the cache to sync.
    pub async fn synced(&self) {
        synced(&self.informer).await;
    }

    /// Calls `on_event` for all cached objects and each change, while the subscription is held.
    pub fn subscribe(&self, on_event: impl Fn(&Event) + Send + Sync + 'static) -> Subscription {
        Arc::clone(&self.informer).subscribe(Arc::new(on_event))
    }
}
