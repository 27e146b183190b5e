//! The aggregation layer: API groups that an APIService delegates to an extension server.
//!
//! | file | content |
//! |---|---|
//! | `remote.rs` | an extension server: its APIService spec and client |
//! | `autoregister.rs` | the APIServices of built-in groups and CRDs |
//! | `availability.rs` | the Available condition |
//! | `proxy.rs` | request proxying |
//! | `discovery.rs`, `legacy_discovery.rs` | merging of discovery documents |
//! | `openapi_v2.rs` | download of OpenAPI v2 specs |
//! | `in_process.rs` | a group that this process serves until an APIService takes it over |
//!
//! # Invariants
//! - Without extension servers, a request costs one load of a flag.
//! - An APIService is written as any client would write it, and only where something changes, so several servers may do it at
//!   once.
//! - Only the APIServices and CRDs that have changed are read and decoded.
//!
//! Source: k8s.io/kube-aggregator `pkg/apiserver`, `pkg/controllers`.

mod autoregister;
mod availability;
mod discovery;
mod in_process;
mod legacy_discovery;
mod openapi_v2;
mod proxy;
mod remote;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::{self, Either};
use keelson_schema::Object;
use parking_lot::RwLock;
use tokio::task::yield_now;

use crate::StatusError;
use crate::catalog::Kind;
use crate::crd::{self, is_condition_true};
use crate::outgoing::Login;
use crate::reflector::{Delta, Reflector};
use crate::request_head::RequestHead;
use crate::server::Server;
use crate::storage_codec;
use crate::store::{Keys, StoreError, StoreEvent, StoredObject, Watch};
use autoregister::AutoRegister;
use in_process::InProcess;
pub use in_process::{Extension, ExtensionRequest};
pub(crate) use proxy::forward;
use remote::ExtensionServer;

/// The storage prefix of APIServices.
const FOLDER: &str = "/registry/apiregistration.k8s.io/apiservices/";
const GROUP: &str = "apiregistration.k8s.io";
const KIND: Kind = Kind { group: GROUP, version: "v1", kind: "APIService" };
/// The URL path of the collection.
const PATH: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
/// The delay after a store error.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Installers write many objects in a row; one sync handles them together.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// All extension servers.
type Remotes = Arc<[Arc<ExtensionServer>]>;

/// All APIServices, by name.
type ApiServices = BTreeMap<String, Object>;

#[derive(Default)]
pub(crate) struct Aggregation {
    /// Whether there are any.
    any: AtomicBool,
    remotes: RwLock<Remotes>,
    /// The client certificate that this server presents to them.
    login: RwLock<Arc<Login>>,
    in_process: OnceLock<InProcess>,
}

impl Aggregation {
    /// Whether any group is served elsewhere.
    pub(crate) fn is_used(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    /// The extension server that a request is delegated to, if any.
    pub(crate) fn find(&self, asked: &RequestHead) -> Option<Arc<ExtensionServer>> {
        if !self.is_used() {
            return None;
        }
        if asked.info.is_resource {
            return self.of(&asked.info.group, &asked.info.version);
        }
        let parts: Vec<&str> = asked.path.trim_matches('/').split('/').collect();
        match parts.as_slice() {
            ["api", ..] => self.of("", "v1"),
            ["apis", group, version, ..] => self.of(group, version),
            ["openapi", "v3", name @ ..] => {
                let name = name.join("/");
                self.remotes().iter().find(|remote| remote.discovery().has_document(&name)).cloned()
            }
            _ => None,
        }
    }

    fn of(&self, group: &str, version: &str) -> Option<Arc<ExtensionServer>> {
        let remotes = self.remotes.read();
        remotes.iter().find(|remote| remote.spec.group == group && remote.spec.version == version).cloned()
    }

    fn remotes(&self) -> Remotes {
        Arc::clone(&self.remotes.read())
    }

    /// Updates the extension servers from APIServices. Those with an unchanged spec keep their state.
    fn update(&self, services: &ApiServices) {
        let known = self.remotes();
        let found: Vec<Arc<ExtensionServer>> =
            services.values().filter_map(|service| ExtensionServer::read(service, &known)).collect();
        let is_same = found.len() == known.len() && found.iter().zip(&*known).all(|(a, b)| Arc::ptr_eq(a, b));
        if !is_same {
            self.any.store(!found.is_empty(), Ordering::Relaxed);
            *self.remotes.write() = found.into();
        }
    }
}

impl Server {
    /// Sets the client certificate for extension servers, from the next request on.
    pub fn set_proxy_client_certificate(&self, login: Login) {
        let login = Arc::new(login);
        if **self.aggregation.login.read() != *login {
            *self.aggregation.login.write() = login;
        }
    }
}

/// Loads the APIServices at startup, so that no client sees an aggregated group as missing.
///
/// # Errors
/// The store failed.
pub async fn begin(server: &Server) -> Result<(), StatusError> {
    Controller::new().receive_services(server).await
}

/// Runs the APIService controllers; never returns.
pub async fn run(server: &Server) {
    let mut controller = Controller::new();
    loop {
        let remotes = server.aggregation.remotes();
        let tended = async {
            let tend =
                |remote| future::join(availability::run(server, remote), openapi_v2::run(server, remote));
            future::join_all(remotes.iter().map(|remote| tend(remote))).await;
            future::pending::<()>().await;
        };
        let others = controller.sync_until_remotes_change(server, &remotes);
        // The tasks of unchanged servers restart too, which is rare and harmless.
        future::select(Box::pin(others), Box::pin(tended)).await;
    }
}

/// The state of the APIService controllers.
struct Controller {
    service_changes: Reflector,
    crd_changes: Reflector,
    services: ApiServices,
    register: AutoRegister,
}

impl Controller {
    fn new() -> Controller {
        Controller {
            service_changes: Reflector::new(FOLDER),
            crd_changes: Reflector::new(crd::KEY_PREFIX),
            services: ApiServices::new(),
            register: AutoRegister::default(),
        }
    }

    /// Syncs APIServices and CRDs until the set of extension servers changes.
    async fn sync_until_remotes_change(&mut self, server: &Server, remotes: &Remotes) {
        loop {
            let synced = self.sync(server).await;
            if !Arc::ptr_eq(remotes, &server.aggregation.remotes()) {
                return;
            }
            match synced {
                Ok(()) => {
                    let services = pin!(self.service_changes.changed(server));
                    future::select(services, pin!(self.crd_changes.changed(server))).await;
                    server.ambient.sleep(DEBOUNCE).await;
                }
                Err(error) => {
                    tracing::warn!(error = %error.message, "could not sync APIServices; retrying");
                    server.ambient.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn sync(&mut self, server: &Server) -> Result<(), StatusError> {
        // APIServices come first: one that another server has registered follows its CRD in the store.
        self.receive_services(server).await?;
        for (name, stored) in newest(self.crd_changes.take(server).await?) {
            self.register.crd_changed(name, stored.and_then(|stored| server.crds.parse(&stored)).as_deref());
            // The CRD controller shares this task.
            yield_now().await;
        }
        self.register.sync(server, &self.services).await
    }

    /// Applies the changes of APIServices to the cache, the extension servers and the metrics.
    async fn receive_services(&mut self, server: &Server) -> Result<(), StatusError> {
        let changes = newest(self.service_changes.take(server).await?);
        if changes.is_empty() {
            return Ok(());
        }
        for (name, stored) in changes {
            // Undecodable objects are reported to the clients that read them.
            match stored.and_then(|stored| storage_codec::decode(server.catalog.schema(), &stored, KIND).ok())
            {
                Some(service) => self.services.insert(name.clone(), service),
                None => self.services.remove(&name),
            };
            self.register.enqueue(name);
        }
        server.aggregation.update(&self.services);
        let unavailable = &server.metrics().unavailable;
        unavailable.clear();
        for (name, service) in &self.services {
            unavailable.with(&[name.as_str()]).set_bool(!is_condition_true(service, "Available"));
        }
        Ok(())
    }
}

/// The last change of each object.
fn newest(deltas: Vec<Delta>) -> BTreeMap<String, Option<StoredObject>> {
    let mut found = BTreeMap::new();
    found.extend(deltas.into_iter().map(|delta| (delta.name, delta.stored)));
    found
}

/// Completes once a value of some keys that `counts` was written, or a key deleted.
async fn wait_for_change<const N: usize>(
    server: &Server,
    keys: [Keys; N],
    revision: u64,
    counts: impl Fn(&bytes::Bytes) -> bool,
) {
    let watches = keys.map(|keys| server.store.watch(keys, revision));
    let watches: Result<Vec<Watch>, StoreError> = future::try_join_all(watches).await;
    // A watch that ends for any other reason also triggers a resync.
    let Ok(watches) = watches else { return server.ambient.sleep(RETRY_DELAY).await };
    let next = |mut watch: Watch| {
        let counts = &counts;
        Box::pin(async move {
            while let Some(Ok(event)) = watch.changes.next().await {
                if let StoreEvent::Change(change) = event
                    && change.now.or(change.before).is_none_or(|stored| counts(&stored.value))
                {
                    return;
                }
            }
        })
    };
    future::select_all(watches.into_iter().map(next)).await;
}

/// The output of `work`; none on timeout.
async fn with_timeout<T>(server: &Server, time: Duration, work: impl Future<Output = T>) -> Option<T> {
    match future::select(pin!(work), server.ambient.sleep(time)).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(_) => None,
    }
}
