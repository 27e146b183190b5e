//! Groups that extension servers serve: an APIService says which, and which Service leads there.
//!
//! Owns [`Aggregation`], what is known of them, and [`run`], which sees to all APIServices.
//!
//! | file | what |
//! |---|---|
//! | `remote.rs` | what an APIService says of an extension server, and the way there |
//! | `register.rs` | the APIServices of what this server serves itself |
//! | `availability.rs` | whether an extension server can be asked |
//! | `proxy.rs` | its requests, passed on |
//! | `discovery.rs`, `older.rs` | what it serves, for the documents that tell of all groups |
//! | `described.rs` | what it says in OpenAPI's document of all servers |
//!
//! # Invariants
//! - Where there is no extension server, a request costs one look at a flag.
//! - An APIService is written as any client would write it, and only where something changes, so several servers may do it at
//!   once.
//!
//! Source: k8s.io/kube-aggregator `pkg/apiserver`, `pkg/controllers`.

mod availability;
mod described;
mod discovery;
mod older;
mod proxy;
mod register;
mod remote;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::{self, Either};
use keelson_schema::{Object, Value};
use parking_lot::RwLock;

use crate::Refusal;
use crate::asked::Asked;
use crate::catalog::Kind;
use crate::definitions::{self, is_true};
use crate::kept;
use crate::outgoing::Login;
use crate::rest::from_store;
use crate::server::Server;
use crate::store::{Keys, Range, StoreError, Told, Watch};
pub(crate) use proxy::pass;
use register::Register;
use remote::Remote;

/// Where APIServices are kept.
const FOLDER: &str = "/registry/apiregistration.k8s.io/apiservices/";
const GROUP: &str = "apiregistration.k8s.io";
const KIND: Kind = Kind { group: GROUP, version: "v1", kind: "APIService" };
/// The path of all of them.
const PATH: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
/// How long until a store is asked again that did not answer.
const AGAIN: Duration = Duration::from_secs(1);
/// Whoever installs something writes many objects in a row; they are looked at together.
const TOGETHER: Duration = Duration::from_millis(100);

/// All extension servers.
type Remotes = Arc<[Arc<Remote>]>;

#[derive(Default)]
pub(crate) struct Aggregation {
    /// Whether there are any.
    any: AtomicBool,
    remotes: RwLock<Remotes>,
    /// Who this server says it is to them.
    login: RwLock<Arc<Login>>,
}

impl Aggregation {
    /// Whether any group is served elsewhere.
    pub(crate) fn is_used(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    /// Who answers a request, if it is not this server.
    pub(crate) fn find(&self, asked: &Asked) -> Option<Arc<Remote>> {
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
                self.remotes().iter().find(|remote| remote.told().describes(&name)).cloned()
            }
            _ => None,
        }
    }

    fn of(&self, group: &str, version: &str) -> Option<Arc<Remote>> {
        let remotes = self.remotes.read();
        remotes.iter().find(|remote| remote.said.group == group && remote.said.version == version).cloned()
    }

    fn remotes(&self) -> Remotes {
        Arc::clone(&self.remotes.read())
    }

    /// Takes over what APIServices say. Those that say the same as before stay who they are.
    fn take(&self, services: &[Object]) {
        let known = self.remotes();
        let found: Vec<Arc<Remote>> =
            services.iter().filter_map(|service| Remote::read(service, &known)).collect();
        let is_same = found.len() == known.len() && found.iter().zip(&*known).all(|(a, b)| Arc::ptr_eq(a, b));
        if !is_same {
            self.any.store(!found.is_empty(), Ordering::Relaxed);
            *self.remotes.write() = found.into();
        }
    }
}

impl Server {
    /// Says by which certificate this server is known to extension servers; from the next request on.
    pub fn show_to_extensions(&self, login: Login) {
        let login = Arc::new(login);
        if **self.aggregation.login.read() != *login {
            *self.aggregation.login.write() = login;
        }
    }
}

/// Finds out which groups are served elsewhere, so that nobody is told that there are none.
///
/// # Errors
/// The store's.
pub async fn begin(server: &Server) -> Result<(), Refusal> {
    look(server).await.map(drop)
}

/// Sees to all APIServices; never ends.
pub async fn run(server: &Server) {
    let mut register = Register::default();
    loop {
        let remotes = server.aggregation.remotes();
        let tended = async {
            let tend =
                |remote| future::join(availability::tend(server, remote), described::tend(server, remote));
            future::join_all(remotes.iter().map(|remote| tend(remote))).await;
            future::pending::<()>().await;
        };
        let others = until_others(server, &remotes, &mut register);
        // Extension servers that stay are looked at anew, which is rare and does no harm.
        future::select(Box::pin(others), Box::pin(tended)).await;
    }
}

/// Follows APIServices and definitions until other extension servers are named.
async fn until_others(server: &Server, remotes: &Remotes, register: &mut Register) {
    loop {
        let settled = async {
            let (services, revision) = look(server).await?;
            register.settle(server, &services).await?;
            Ok::<u64, Refusal>(revision)
        };
        let seen = settled.await;
        if !Arc::ptr_eq(remotes, &server.aggregation.remotes()) {
            return;
        }
        match seen {
            Ok(revision) => changed(server, revision).await,
            Err(refused) => {
                tracing::warn!(error = %refused.message, "APIServices cannot be looked at");
                server.ambient.sleep(AGAIN).await;
            }
        }
    }
}

/// All APIServices, and the revision that this shows.
async fn look(server: &Server) -> Result<(Vec<Object>, u64), Refusal> {
    let range = Range::of(Keys::Under(FOLDER.to_owned()));
    let found = server.store.list(range).await.map_err(|error| from_store(&error))?;
    // What cannot be read is told to whoever asks for it.
    let open = |kept| kept::open(server.catalog.schema(), kept, KIND).ok();
    let services: Vec<Object> = found.found.kept.iter().filter_map(open).collect();
    server.aggregation.take(&services);
    let unavailable = &server.metrics().unavailable;
    unavailable.clear();
    for service in &services {
        let name = service.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
        unavailable.with(&[name]).set_bool(!is_true(service, "Available"));
    }
    Ok((services, found.revision))
}

/// Completes a moment after an APIService or a definition has changed.
async fn changed(server: &Server, revision: u64) {
    let folders = [FOLDER, definitions::FOLDER].map(|folder| Keys::Under(folder.to_owned()));
    change(server, folders, revision, |_| true).await;
    server.ambient.sleep(TOGETHER).await;
}

/// Completes once a value of some keys that `counts` was written, or a key deleted.
async fn change<const N: usize>(
    server: &Server,
    keys: [Keys; N],
    revision: u64,
    counts: impl Fn(&bytes::Bytes) -> bool,
) {
    let watches = keys.map(|keys| server.store.watch(keys, revision));
    let watches: Result<Vec<Watch>, StoreError> = future::try_join_all(watches).await;
    // The watch that ends for another reason is followed by a look, too.
    let Ok(watches) = watches else { return server.ambient.sleep(AGAIN).await };
    let next = |mut watch: Watch| {
        let counts = &counts;
        Box::pin(async move {
            while let Some(Ok(told)) = watch.changes.next().await {
                if let Told::Change(change) = told
                    && change.now.or(change.before).is_none_or(|kept| counts(&kept.value))
                {
                    return;
                }
            }
        })
    };
    future::select_all(watches.into_iter().map(next)).await;
}

/// What comes within a time.
async fn within<T>(server: &Server, time: Duration, work: impl Future<Output = T>) -> Option<T> {
    match future::select(std::pin::pin!(work), server.ambient.sleep(time)).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(_) => None,
    }
}
