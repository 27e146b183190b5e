//! Registers the APIServices of locally served groups: built-in ones and those of CRDs.
//!
//! # Invariants
//! - Manually created APIServices are left alone.
//! - APIServices of built-in groups are synced once, at startup; those of CRDs continuously.
//!
//! Source: k8s.io/kube-aggregator `pkg/controllers/autoregister`, `pkg/controllers/status/local`; k8s.io/kubernetes
//! `pkg/controlplane/controller/crdregistration`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use http::Method;
use keelson_schema::table::groups;
use keelson_schema::{Object, Text, Value};

use super::{ApiServices, GROUP, KIND, PATH};
use crate::StatusError;
use crate::catalog::Kind;
use crate::crd::Crd;
use crate::crd::controller::{Condition, set};
use crate::loopback::{self, LoopbackError};
use crate::server::Server;

/// The label of automatically managed APIServices.
const LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";
const AT_START: &str = "onstart";
const ALWAYS: &str = "true";
/// Group and version priority of CRDs: all other groups come first.
const CRD_PRIORITIES: (u32, u32) = (1000, 100);
const DELETE_OPTIONS: Kind = Kind { group: "", version: "v1", kind: "DeleteOptions" };

/// An APIService as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Desired {
    group: &'static str,
    version: &'static str,
    priorities: (u32, u32),
    managed: &'static str,
}

/// The action that brings an APIService to its desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Leave,
    Create,
    Update,
    Delete,
}

#[derive(Default)]
pub(super) struct AutoRegister {
    /// The APIServices that existed at startup; none before the first sync.
    at_start: Option<HashSet<String>>,
    /// The APIServices of built-in groups.
    built_in: BTreeMap<String, Desired>,
    /// The APIServices that CRDs need, each with the number of those CRDs.
    custom: HashMap<String, (Desired, usize)>,
    /// The names of the APIServices that each CRD needs.
    by_crd: HashMap<String, Vec<String>>,
    /// The APIServices to sync.
    queue: BTreeSet<String>,
    /// The APIServices that have been synced.
    synced: HashSet<String>,
}

impl AutoRegister {
    /// Queues an APIService for the next sync.
    pub(super) fn enqueue(&mut self, name: String) {
        self.queue.insert(name);
    }

    /// Records the served versions of a CRD, none after its deletion, and queues the APIServices concerned.
    pub(super) fn crd_changed(&mut self, name: String, crd: Option<&Crd>) {
        for service in self.by_crd.remove(&name).unwrap_or_default() {
            match self.custom.get_mut(&service) {
                Some((_, crds)) if *crds > 1 => *crds -= 1,
                _ => drop(self.custom.remove(&service)),
            }
            self.queue.insert(service);
        }
        let Some(crd) = crd else { return };
        let services = self.by_crd.entry(name).or_default();
        for &version in &crd.served {
            let desired = Desired { group: crd.group, version, priorities: CRD_PRIORITIES, managed: ALWAYS };
            let service = desired.name();
            self.custom.entry(service.clone()).or_insert((desired, 0)).1 += 1;
            self.queue.insert(service.clone());
            services.push(service);
        }
    }

    /// Syncs the queued APIServices, and at first those of built-in groups.
    ///
    /// # Errors
    /// A write failed; it is logged, and its APIService stays queued.
    pub(super) async fn sync(&mut self, server: &Server, services: &ApiServices) -> Result<(), StatusError> {
        if self.at_start.is_none() {
            self.at_start = Some(services.keys().cloned().collect());
            self.built_in = built_in_services(server);
            self.queue.extend(self.built_in.keys().cloned());
        }
        while let Some(name) = self.queue.pop_first() {
            let desired = self.built_in.get(&name).or(self.custom.get(&name).map(|(desired, _)| desired));
            let current = services.get(&name);
            let is_first = self.at_start.as_ref().is_some_and(|first| first.contains(&name));
            let done = match act(desired, current, is_first, self.synced.contains(&name)) {
                Action::Leave => mark_local_available(server, current).await,
                act => write(server, act, desired, current).await,
            };
            match done {
                Err(error) if !error.lost_race() => {
                    tracing::warn!(name, error = %error, "could not sync local APIService");
                    self.queue.insert(name);
                    return Err(StatusError::unavailable(error.to_string()));
                }
                // A conflict: the other write queues it again.
                Err(_) => {}
                Ok(()) => {
                    self.synced.insert(name);
                }
            }
        }
        Ok(())
    }
}

fn name(object: &Object) -> &str {
    object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default()
}

/// The APIServices of built-in groups, by name.
fn built_in_services(server: &Server) -> BTreeMap<String, Desired> {
    let mut found = BTreeMap::new();
    for group in server.catalog.groups().iter().filter(|group| group.name != GROUP) {
        for version in &group.versions {
            if let Some(priorities) = groups::priority(group.name, version.name) {
                let desired =
                    Desired { group: group.name, version: version.name, priorities, managed: AT_START };
                found.insert(desired.name(), desired);
            }
        }
    }
    found
}

/// Upstream's decision table.
fn act(desired: Option<&Desired>, current: Option<&Object>, is_first: bool, is_done: bool) -> Action {
    if desired.is_some_and(|desired| desired.managed == AT_START) && is_done {
        return Action::Leave;
    }
    let Some(current) = current else {
        return if desired.is_some() { Action::Create } else { Action::Leave };
    };
    let is_ours = match current.at(&["metadata", "labels", LABEL]).and_then(Value::as_str) {
        Some(AT_START) => is_first && !is_done,
        Some(ALWAYS) => true,
        _ => false,
    };
    match desired {
        _ if !is_ours => Action::Leave,
        None => Action::Delete,
        Some(desired) if desired.matches(current) => Action::Leave,
        Some(_) => Action::Update,
    }
}

impl Desired {
    fn name(&self) -> String {
        format!("{}.{}", self.version, self.group)
    }

    fn matches(&self, current: &Object) -> bool {
        let spec = current.object("spec").cloned().unwrap_or_default();
        let text = |name: &str| spec.str(name).unwrap_or_default().to_owned();
        let number = |name: &str| spec.get(name).and_then(Value::as_i64).unwrap_or_default();
        let priorities = (number("groupPriorityMinimum"), number("versionPriority"));
        let is_local =
            ["service", "caBundle", "insecureSkipTLSVerify"].iter().all(|name| spec.get(name).is_none());
        is_local
            && (text("group").as_str(), text("version").as_str()) == (self.group, self.version)
            && priorities == (self.priorities.0.into(), self.priorities.1.into())
    }

    fn spec(&self) -> Object {
        let mut spec = Object::new();
        if !self.group.is_empty() {
            spec.set("group", Value::from(self.group));
        }
        spec.set("version", Value::from(self.version));
        spec.set("groupPriorityMinimum", Value::Int(i64::from(self.priorities.0)));
        spec.set("versionPriority", Value::Int(i64::from(self.priorities.1)));
        spec
    }

    fn object(&self) -> Object {
        let mut object = Object::new();
        object.set("apiVersion", Value::from(KIND.api_version().as_str()));
        object.set("kind", Value::from(KIND.kind));
        let metadata = object.child("metadata");
        metadata.set("name", Value::from(self.name().as_str()));
        metadata.child("labels").set(Text::fixed(LABEL), Value::from(self.managed));
        object.set("spec", Value::Object(self.spec()));
        object
    }
}

async fn write(
    server: &Server,
    act: Action,
    desired: Option<&Desired>,
    current: Option<&Object>,
) -> Result<(), LoopbackError> {
    let path = |current: &Object| format!("{PATH}/{}", name(current));
    match (act, desired, current) {
        (Action::Create, Some(desired), _) => {
            loopback::write(server, Method::POST, PATH, KIND, &desired.object()).await
        }
        (Action::Update, Some(desired), Some(current)) => {
            let mut changed = current.clone();
            changed.set("spec", Value::Object(desired.spec()));
            loopback::write(server, Method::PUT, &path(current), KIND, &changed).await
        }
        (Action::Delete, _, Some(current)) => {
            let mut options = Object::new();
            options.set("apiVersion", Value::from("v1"));
            options.set("kind", Value::from(DELETE_OPTIONS.kind));
            let uid = current.at(&["metadata", "uid"]).and_then(Value::as_str).unwrap_or_default();
            options.child("preconditions").set("uid", Value::from(uid));
            loopback::write(server, Method::DELETE, &path(current), DELETE_OPTIONS, &options).await
        }
        _ => Ok(()),
    }
}

/// Sets Available on an APIService without a Service, unless it is set already.
async fn mark_local_available(server: &Server, current: Option<&Object>) -> Result<(), LoopbackError> {
    let Some(current) = current.filter(|current| current.at(&["spec", "service"]).is_none()) else {
        return Ok(());
    };
    let mut updated = current.clone();
    let condition = Condition::new("Available", true, "Local", "Local APIServices are always available");
    set(&mut updated, &condition, &server.ambient.now());
    if updated == *current {
        return Ok(());
    }
    loopback::write(server, Method::PUT, &format!("{PATH}/{}/status", name(current)), KIND, &updated).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table that stands above `checkAPIService` upstream, row by row.
    #[test]
    fn apiservices_are_managed_by_upstreams_table() {
        let desired =
            |managed| Desired { group: "a.example", version: "v1", priorities: (1000, 100), managed };
        let (start, always) = (desired(AT_START), desired(ALWAYS));
        let columns = [None, Some(&start), Some(&always)];
        let current = |label: &str| {
            let mut other = Desired { priorities: (1, 1), ..desired(ALWAYS) }.object();
            other.child("metadata").child("labels").set(Text::fixed(LABEL), Value::from(label));
            other
        };
        let (by_hand, at_start, stored) = (current(""), current(AT_START), current(ALWAYS));
        let rows = [
            (None, false, [Action::Leave, Action::Create, Action::Create]),
            (Some(&by_hand), true, [Action::Leave, Action::Leave, Action::Leave]),
            (Some(&at_start), false, [Action::Leave, Action::Leave, Action::Leave]),
            (Some(&at_start), true, [Action::Delete, Action::Update, Action::Update]),
            (Some(&stored), true, [Action::Delete, Action::Update, Action::Update]),
        ];
        for (number, (current, is_first, expected)) in rows.into_iter().enumerate() {
            assert_eq!(
                columns.map(|desired| act(desired, current, is_first, false)),
                expected,
                "row {number}"
            );
        }
        // "Once" is once.
        assert_eq!(act(Some(&start), None, true, true), Action::Leave);
        assert_eq!(act(Some(&always), None, true, true), Action::Create);
        assert_eq!(act(None, Some(&at_start), true, true), Action::Leave);
        assert_eq!(act(Some(&always), Some(&always.object()), true, true), Action::Leave);
    }
}
