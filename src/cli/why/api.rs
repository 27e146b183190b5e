//! The reads of `keelson why`: its connection, snapshots of the cluster, and the revision of a binding.
//!
//! # Invariants
//! - Lists come in pages, and are kept as views.
//! - Every request has a time limit.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt, LocalBoxFuture, join_all};
use keelson_client::views::{
    CSIDriver, CSINode, CSIStorageCapacity, Lease, Metadata, Namespace, Node, Object, PersistentVolume,
    PersistentVolumeClaim, Pod, PodDisruptionBudget, ReplicaSet, ReplicationController, Service, StatefulSet,
    StorageClass, View, VolumeAttachment,
};
use keelson_client::{ApiError, Client, Https, IgnoreNotFound, User};
use keelson_join::Error;
use keelson_kubeconfig::LoadingRules;
use keelson_scheduler::config::LeaderElectionSettings;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::apiserver::users_environment;
use crate::join::folder::Folder;

/// As an API server's own limit for a request.
const REQUEST_TIME: Duration = Duration::from_secs(60);
/// As client-go's pager.
const PAGE: usize = 500;
/// Pods that have ended take no room.
const UNFINISHED: &str = "&fieldSelector=status.phase!%3DSucceeded,status.phase!%3DFailed";
/// The Lease of a server's built-in scheduler.
const BUILT_IN_LEASE: &str = "keelson-scheduler";

/// A connection to an API server.
pub(super) struct Api {
    client: Client,
    /// Its URL.
    pub(super) server: String,
    /// The namespace of the kubeconfig's context.
    pub(super) namespace: String,
}

/// The objects that the scheduler watches.
pub(super) struct Snapshot {
    pub(super) objects: Vec<Object>,
    /// The resources that the user may not list.
    pub(super) unread: Vec<&'static str>,
}

/// The moment at which a pod got its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    AtCreation,
    /// Right after this revision.
    After(u64),
}

#[derive(Deserialize)]
struct Page<T> {
    #[serde(default)]
    metadata: PageMetadata,
    items: Option<Vec<T>>,
}

#[derive(Default, Deserialize)]
struct PageMetadata {
    #[serde(default, rename = "continue")]
    next: String,
}

impl Api {
    /// The server of a kubeconfig: the given one, else kubectl's, else that of a server on this machine.
    pub(super) fn connect(given: Option<&Path>, context: Option<&str>) -> Result<Api, Error> {
        let rules = given
            .map(|file| LoadingRules::of_file(file.to_owned()))
            .or_else(usual_kubeconfig)
            .ok_or_else(|| {
                Error::new(
                    "there is no kubeconfig at $KUBECONFIG or ~/.kube/config, and no server's data folder",
                    "give one with --kubeconfig, or start a cluster with keelson up",
                )
            })?;
        let remedy = "correct it, or give another --kubeconfig or --context";
        let (connection, namespace) = rules.connection(context).map_err(|error| match error {
            keelson_kubeconfig::Error::Malformed { path, why } => {
                Error::new(format!("cannot use the kubeconfig {}: {why}", path.display()), remedy)
            }
            error => Error::new(error.to_string(), "give another --kubeconfig"),
        })?;
        let server = connection.server.clone();
        let https = Https::new(connection).map_err(|error| Error::new(error.message, remedy))?;
        let namespace = namespace.unwrap_or_else(|| "default".to_owned());
        Ok(Api { client: Client::new(Arc::new(https), User::new("", []), "keelson"), server, namespace })
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        let late = |_| Err(ApiError::new(format!("no response within {} s", REQUEST_TIME.as_secs())));
        tokio::time::timeout(REQUEST_TIME, self.client.get(path)).await.unwrap_or_else(late)
    }

    /// An object, if it exists; `what` names it in an error.
    pub(super) async fn find(&self, path: &str, what: &str) -> Result<Option<Value>, Error> {
        self.get(path).await.ignore_not_found().map_err(|error| self.failed(&format!("get {what}"), &error))
    }

    fn failed(&self, doing: &str, error: &ApiError) -> Error {
        let remedy = match error.code {
            0 => "check that the cluster runs, and that --kubeconfig and --context name it",
            401 => "renew the credentials in the kubeconfig",
            403 => {
                "ask for the right to list pods and nodes in all namespaces; until then read the pod's Event SchedulingAdvice"
            }
            _ => "try again, or read the API server's log",
        };
        Error::new(format!("cannot {doing} at {}: {error}", self.server), remedy)
    }

    /// All objects of a kind, now or at a revision.
    async fn list<T>(&self, revision: Option<u64>) -> Result<Vec<Object>, ApiError>
    where
        T: View + DeserializeOwned + Into<Object>,
    {
        let selector = if T::RESOURCE == Pod::RESOURCE { UNFINISHED } else { "" };
        let (mut all, mut position) = (Vec::new(), revision.map(exactly).unwrap_or_default());
        loop {
            let page: Page<T> =
                self.get(&format!("{}?limit={PAGE}{selector}{position}", T::path("", ""))).await?;
            all.extend(page.items.into_iter().flatten().map(Into::into));
            if page.metadata.next.is_empty() {
                return Ok(all);
            }
            position = format!("&continue={}", utf8_percent_encode(&page.metadata.next, NON_ALPHANUMERIC));
        }
    }

    /// The cluster now, or at a revision. Only nodes and pods are indispensable.
    pub(super) async fn snapshot(&self, revision: Option<u64>) -> Result<Snapshot, Error> {
        type Listing<'a> = LocalBoxFuture<'a, Result<Vec<Object>, ApiError>>;
        macro_rules! listings {
            ($($view:ty),*) => {
                [$((<$view>::RESOURCE[2], self.list::<$view>(revision).boxed_local())),*]
            };
        }
        let (resources, listings): (Vec<&str>, Vec<Listing<'_>>) = listings!(
            Node,
            Namespace,
            Service,
            ReplicationController,
            ReplicaSet,
            StatefulSet,
            PodDisruptionBudget,
            StorageClass,
            CSIDriver,
            CSINode,
            CSIStorageCapacity,
            VolumeAttachment,
            PersistentVolume,
            PersistentVolumeClaim,
            Pod
        )
        .into_iter()
        .unzip();
        let mut snapshot = Snapshot { objects: Vec::new(), unread: Vec::new() };
        for (resource, listed) in resources.into_iter().zip(join_all(listings).await) {
            let is_optional = !matches!(resource, "nodes" | "pods");
            match listed {
                Ok(objects) => snapshot.objects.extend(objects),
                Err(error) if is_optional && error.is_not_found() => {}
                Err(error) if is_optional && error.code == 403 => snapshot.unread.push(resource),
                Err(error) => return Err(self.failed(&format!("list {resource}"), &error)),
            }
        }
        Ok(snapshot)
    }

    /// The Leases that a scheduler with these settings may hold; none if it needs none, or if they cannot be read.
    pub(super) async fn leases(&self, settings: Option<&LeaderElectionSettings>) -> Option<Vec<Lease>> {
        let settings =
            Some(settings.cloned().unwrap_or_default()).filter(|settings| settings.leader_elect)?;
        let mut leases = Vec::new();
        for [namespace, name] in
            [[&*settings.resource_namespace, &*settings.resource_name], ["kube-system", BUILT_IN_LEASE]]
        {
            let path =
                Lease::path(super::checked("namespace", namespace).ok()?, super::checked("name", name).ok()?);
            leases.extend(self.get::<Lease>(&path).await.ignore_not_found().ok()?);
        }
        Some(leases)
    }

    /// The Events `FailedCreate` of a workload, as far as they can be read.
    pub(super) async fn failures(&self, workload: &Metadata) -> Vec<Value> {
        let escaped = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let (namespace, uid) = (escaped(&workload.namespace), escaped(&workload.uid.to_string()));
        let path = format!(
            "/api/v1/namespaces/{namespace}/events?fieldSelector=reason%3DFailedCreate,involvedObject.uid%3D{uid}"
        );
        self.get::<Page<Value>>(&path).await.ok().and_then(|page| page.items).unwrap_or_default()
    }

    /// Finds a pod's binding in the API's history, by bisection. None if it is older than the history.
    pub(super) async fn binding(&self, pod: &Pod) -> Option<Binding> {
        let Metadata { namespace, name, uid, resource_version, .. } = &pod.metadata;
        let path = Pod::path(super::checked("namespace", namespace).ok()?, "");
        let path = format!("{path}?fieldSelector=metadata.name%3D{}", super::checked("name", name).ok()?);
        let (mut before, mut bound, mut found) = (0, *resource_version, None);
        while before + 1 < bound {
            let revision = before + (bound - before) / 2;
            let then = match self.get::<Page<Pod>>(&(path.clone() + &exactly(revision))).await {
                Ok(page) => Some(page.items.into_iter().flatten().find(|one| one.metadata.uid == *uid)),
                Err(error) if error.code == 410 => None,
                Err(_) => return None,
            };
            (before, found) = match then {
                Some(Some(then)) if then.node_name.is_some() => {
                    bound = revision;
                    continue;
                }
                Some(Some(_)) => (revision, Some(Binding::After(revision))),
                Some(None) => (revision, Some(Binding::AtCreation)),
                None => (revision, None),
            };
        }
        found
    }
}

/// The parameters of a list at a revision.
fn exactly(revision: u64) -> String {
    format!("&resourceVersion={revision}&resourceVersionMatch=Exact")
}

fn usual_kubeconfig() -> Option<LoadingRules> {
    let kubectls = LoadingRules::new(users_environment()).ok().filter(|rules| rules.default_file().exists());
    kubectls.or_else(|| Folder::usual()?.kubeconfig().ok().map(LoadingRules::of_file))
}
