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

use super::{GROUP, KIND, PATH};
use crate::Refusal;
use crate::catalog::Kind;
use crate::definitions::settle::{Condition, set};
use crate::own::{self, Refused};
use crate::server::Server;

/// The label of automatically managed APIServices.
const LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";
const AT_START: &str = "onstart";
const ALWAYS: &str = "true";
/// Group and version priority of CRDs: all other groups come first.
const OF_DEFINITIONS: (u32, u32) = (1000, 100);
const DELETE_OPTIONS: Kind = Kind { group: "", version: "v1", kind: "DeleteOptions" };

/// An APIService as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wanted {
    group: &'static str,
    version: &'static str,
    priorities: (u32, u32),
    managed: &'static str,
}

/// The action that brings an APIService to its desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Act {
    Leave,
    Create,
    Update,
    Delete,
}

#[derive(Default)]
pub(super) struct Register {
    /// The APIServices that existed at startup; none before the first sync.
    first: Option<HashSet<String>>,
    /// The APIServices that have been synced.
    done: HashSet<String>,
}

impl Register {
    /// Syncs the local APIServices. `current` lists all existing ones.
    ///
    /// # Errors
    /// The store failed, or a write did; the latter is logged, and retried.
    pub(super) async fn settle(&mut self, server: &Server, held: &[Object]) -> Result<(), Refusal> {
        let held: HashMap<&str, &Object> = held.iter().map(|object| (name(object), object)).collect();
        let first =
            self.first.get_or_insert_with(|| held.keys().map(|name| (*name).to_owned()).collect()).clone();
        let wanted = wanted(server).await?;
        let names: BTreeSet<&str> = held.keys().copied().chain(wanted.keys().map(String::as_str)).collect();
        for name in names {
            let (wanted, held) = (wanted.get(name), held.get(name).copied());
            let act = act(wanted, held, first.contains(name), self.done.contains(name));
            let done = match act {
                Act::Leave => judge_local(server, held).await,
                act => write(server, act, wanted, held).await,
            };
            match done {
                Err(refused) if !refused.is_overtaken() => {
                    tracing::warn!(name, error = %refused, "could not sync local APIService");
                    return Err(Refusal::unavailable(refused.to_string()));
                }
                // A conflict: the other write triggers another sync.
                Err(_) => {}
                Ok(()) => {
                    self.done.insert(name.to_owned());
                }
            }
        }
        Ok(())
    }
}

fn name(object: &Object) -> &str {
    object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default()
}

/// The desired APIServices, by name.
async fn wanted(server: &Server) -> Result<BTreeMap<String, Wanted>, Refusal> {
    let mut found = BTreeMap::new();
    let mut add = |group: &'static str, version: &'static str, priorities, managed| {
        let wanted = Wanted { group, version, priorities, managed };
        found.entry(format!("{version}.{group}")).or_insert(wanted);
    };
    for group in server.catalog.groups().iter().filter(|group| group.name != GROUP) {
        for version in &group.versions {
            if let Some(priorities) = groups::priority(group.name, version.name) {
                add(group.name, version.name, priorities, AT_START);
            }
        }
    }
    for definition in server.definitions.all().await? {
        definition.served.iter().for_each(|version| add(definition.group, version, OF_DEFINITIONS, ALWAYS));
    }
    Ok(found)
}

/// Upstream's decision table.
fn act(wanted: Option<&Wanted>, held: Option<&Object>, is_first: bool, is_done: bool) -> Act {
    if wanted.is_some_and(|wanted| wanted.managed == AT_START) && is_done {
        return Act::Leave;
    }
    let Some(held) = held else { return if wanted.is_some() { Act::Create } else { Act::Leave } };
    let is_ours = match held.at(&["metadata", "labels", LABEL]).and_then(Value::as_str) {
        Some(AT_START) => is_first && !is_done,
        Some(ALWAYS) => true,
        _ => false,
    };
    match wanted {
        _ if !is_ours => Act::Leave,
        None => Act::Delete,
        Some(wanted) if wanted.is_said_by(held) => Act::Leave,
        Some(_) => Act::Update,
    }
}

impl Wanted {
    fn is_said_by(&self, held: &Object) -> bool {
        let spec = held.object("spec").cloned().unwrap_or_default();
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
        metadata.set("name", Value::from(format!("{}.{}", self.version, self.group).as_str()));
        metadata.child("labels").set(Text::fixed(LABEL), Value::from(self.managed));
        object.set("spec", Value::Object(self.spec()));
        object
    }
}

async fn write(
    server: &Server,
    act: Act,
    wanted: Option<&Wanted>,
    held: Option<&Object>,
) -> Result<(), Refused> {
    let path = |held: &Object| format!("{PATH}/{}", name(held));
    match (act, wanted, held) {
        (Act::Create, Some(wanted), _) => {
            own::write(server, Method::POST, PATH, KIND, &wanted.object()).await
        }
        (Act::Update, Some(wanted), Some(held)) => {
            let mut changed = held.clone();
            changed.set("spec", Value::Object(wanted.spec()));
            own::write(server, Method::PUT, &path(held), KIND, &changed).await
        }
        (Act::Delete, _, Some(held)) => {
            let mut options = Object::new();
            options.set("apiVersion", Value::from("v1"));
            options.set("kind", Value::from(DELETE_OPTIONS.kind));
            let uid = held.at(&["metadata", "uid"]).and_then(Value::as_str).unwrap_or_default();
            options.child("preconditions").set("uid", Value::from(uid));
            own::write(server, Method::DELETE, &path(held), DELETE_OPTIONS, &options).await
        }
        _ => Ok(()),
    }
}

/// Sets Available on an APIService without a Service, unless it is set already.
async fn judge_local(server: &Server, held: Option<&Object>) -> Result<(), Refused> {
    let Some(held) = held.filter(|held| held.at(&["spec", "service"]).is_none()) else { return Ok(()) };
    let mut judged = held.clone();
    let condition = Condition::new("Available", true, "Local", "Local APIServices are always available");
    set(&mut judged, &condition, &server.ambient.now());
    if judged == *held {
        return Ok(());
    }
    own::write(server, Method::PUT, &format!("{PATH}/{}/status", name(held)), KIND, &judged).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table that stands above `checkAPIService` upstream, row by row.
    #[test]
    fn apiservices_are_managed_by_upstreams_table() {
        let wanted = |managed| Wanted { group: "a.example", version: "v1", priorities: (1000, 100), managed };
        let (start, always) = (wanted(AT_START), wanted(ALWAYS));
        let columns = [None, Some(&start), Some(&always)];
        let held = |label: &str| {
            let mut other = Wanted { priorities: (1, 1), ..wanted(ALWAYS) }.object();
            other.child("metadata").child("labels").set(Text::fixed(LABEL), Value::from(label));
            other
        };
        let (by_hand, at_start, kept) = (held(""), held(AT_START), held(ALWAYS));
        let rows = [
            (None, false, [Act::Leave, Act::Create, Act::Create]),
            (Some(&by_hand), true, [Act::Leave, Act::Leave, Act::Leave]),
            (Some(&at_start), false, [Act::Leave, Act::Leave, Act::Leave]),
            (Some(&at_start), true, [Act::Delete, Act::Update, Act::Update]),
            (Some(&kept), true, [Act::Delete, Act::Update, Act::Update]),
        ];
        for (number, (held, is_first, expected)) in rows.into_iter().enumerate() {
            assert_eq!(columns.map(|wanted| act(wanted, held, is_first, false)), expected, "row {number}");
        }
        // "Once" is once.
        assert_eq!(act(Some(&start), None, true, true), Act::Leave);
        assert_eq!(act(Some(&always), None, true, true), Act::Create);
        assert_eq!(act(None, Some(&at_start), true, true), Act::Leave);
        assert_eq!(act(Some(&always), Some(&always.object()), true, true), Act::Leave);
    }
}
