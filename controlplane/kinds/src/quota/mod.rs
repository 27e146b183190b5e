//! Quota evaluators: the usage of an object, and the quotas that it matches.
//!
//! # Invariants
//! - Quota admission and the quota controller share these evaluators, so they count alike.
//! - Pure functions of objects in their storage version.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1`, k8s.io/apiserver `pkg/quota/v1`.

mod amounts;
mod claims;
mod devices;
pub mod footprint;
mod pods;
mod scope;
mod services;

use keelson_schema::{Object, Value};

pub use crate::validate::amount::Amount;
pub use amounts::Amounts;
pub use devices::{Around, pod_of};
pub use scope::Scope;

use crate::tree::text;

/// Resources that no quota counts.
const IGNORED: [(&str, &str); 10] = [
    ("", "bindings"),
    ("", "componentstatuses"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("", "events"),
    ("events.k8s.io", "events"),
];
/// Objects of the core group that a quota also counts by their bare name.
const BARE: [&str; 4] = ["configmaps", "resourcequotas", "replicationcontrollers", "secrets"];

/// The quota evaluator of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evaluator {
    /// Requests and limits.
    Pods,
    /// Load balancers and node ports.
    Services,
    /// Storage, by class.
    Claims,
    /// Devices, by class.
    Devices,
    /// Any other resource: the object count, under these names.
    Objects(Vec<String>),
}

/// The operation under admission.
#[derive(Clone, Copy, Debug)]
pub enum Change<'a> {
    /// A create.
    Create,
    /// An update, with the old object.
    Update(&'a Object),
}

impl Evaluator {
    /// The evaluator of a resource; none if quotas ignore it.
    pub fn of(group: &str, resource: &str) -> Option<Evaluator> {
        Some(match (group, resource) {
            known if IGNORED.contains(&known) => return None,
            ("", "pods") => Evaluator::Pods,
            ("", "services") => Evaluator::Services,
            ("", "persistentvolumeclaims") => Evaluator::Claims,
            ("resource.k8s.io", "resourceclaims") => Evaluator::Devices,
            ("", bare) if BARE.contains(&bare) => {
                Evaluator::Objects(vec![format!("count/{bare}"), bare.to_owned()])
            }
            ("", resource) => Evaluator::Objects(vec![format!("count/{resource}")]),
            _ => Evaluator::Objects(vec![format!("count/{resource}.{group}")]),
        })
    }

    /// Whether this evaluator measures the quota resource `name`.
    pub fn tracks(&self, name: &str, around: Around<'_>) -> bool {
        match self {
            Evaluator::Pods => pods::tracks(name),
            Evaluator::Services => services::tracks(name),
            Evaluator::Claims => claims::tracks(name),
            Evaluator::Devices => devices::tracks(name, around),
            Evaluator::Objects(names) => names.iter().any(|known| known == name),
        }
    }

    /// The quota usage of an object.
    pub fn usage(&self, object: &Object, around: Around<'_>) -> Amounts {
        match self {
            Evaluator::Pods => pods::usage(object, around.now),
            Evaluator::Services => services::usage(object),
            Evaluator::Claims => claims::usage(object),
            Evaluator::Devices => devices::usage(object, around),
            Evaluator::Objects(names) => names.iter().map(|name| (name.clone(), Amount::count(1))).collect(),
        }
    }

    /// Whether an object is in a scope.
    pub fn is_in(&self, scope: &Scope, object: &Object) -> bool {
        match self {
            Evaluator::Pods => scope.has_pod(object),
            Evaluator::Claims => scope.has_claim(object),
            Evaluator::Services | Evaluator::Devices | Evaluator::Objects(_) => false,
        }
    }

    /// Whether a quota applies to an object: it limits a tracked resource, and all its scopes match.
    pub fn concerns(&self, quota: &Object, object: &Object, around: Around<'_>) -> bool {
        let hard = Amounts::read(quota.at(&["status", "hard"]));
        hard.names().any(|name| self.tracks(name, around))
            && Scope::of_quota(quota).iter().all(|scope| self.is_in(scope, object))
    }

    /// Whether an operation can change usage. `subresource` is empty for the object itself.
    pub fn handles(&self, change: Change<'_>, subresource: &str, object: &Object) -> bool {
        match (self, subresource, change) {
            (Evaluator::Pods, "", Change::Update(old)) => scope::is_limited(old) != scope::is_limited(object),
            (Evaluator::Pods, "resize", Change::Update(_)) | (Evaluator::Claims, "status", _) => true,
            (Evaluator::Objects(_), "", Change::Update(_)) => false,
            (_, subresource, _) => subresource.is_empty(),
        }
    }

    /// Upstream's error if the object omits requests or limits that the `limited` resources require.
    pub fn lacks(&self, limited: &[&str], object: &Object) -> Option<String> {
        match self {
            Evaluator::Pods => pods::lacks(object, limited),
            _ => None,
        }
    }

    /// Whether an update may release quota, so that usage must be recalculated.
    pub fn gives_back(&self, old: &Object, new: &Object, now: &str) -> bool {
        match self {
            Evaluator::Pods => {
                resized(old, new)
                    || scope::is_limited(old) != scope::is_limited(new)
                    || pods::takes_something(old, now) && !pods::takes_something(new, now)
            }
            Evaluator::Services => {
                let exposed = |service| match text(service, &["spec", "type"]) {
                    kind @ ("NodePort" | "LoadBalancer") => kind,
                    _ => "",
                };
                exposed(old) != exposed(new)
            }
            Evaluator::Claims => true,
            Evaluator::Devices | Evaluator::Objects(_) => false,
        }
    }
}

/// Whether the resources in a container's status changed.
fn resized(old: &Object, new: &Object) -> bool {
    let given = |pod: &Object| -> Vec<(String, Option<Value>)> {
        let Some(status) = pod.object("status") else { return Vec::new() };
        let containers =
            ["containerStatuses", "initContainerStatuses"].iter().flat_map(|list| status.list(list));
        let of = |one: &Object| (text(one, &["name"]).to_owned(), one.get("resources").cloned());
        containers.filter_map(Value::as_object).map(of).collect()
    };
    let now = given(new);
    given(old).iter().any(|(name, before)| now.iter().any(|(known, after)| known == name && after != before))
}
