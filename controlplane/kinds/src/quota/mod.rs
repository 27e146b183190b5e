//! Quota evaluators: the usage of an object, and the quotas that it matches.
//!
//! # Invariants
//! - Quota admission and the quota controller share these evaluators, so they count alike.
//! - Pure functions of objects in their storage version.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1`, k8s.io/apiserver `pkg/quota/v1`.

mod persistent_volume_claims;
mod pods;
mod resource_claims;
mod scope;
mod services;

use keelson_schema::{Object, Value};

pub use keelson_schema::resource::{Quantity, ResourceList, pod_resources};
pub use resource_claims::{UsageContext, pod_of};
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
const LEGACY_ALIASES: [&str; 4] = ["configmaps", "resourcequotas", "replicationcontrollers", "secrets"];

/// The quota evaluator of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evaluator {
    /// Requests and limits.
    Pods,
    /// Load balancers and node ports.
    Services,
    /// Storage, by class.
    PersistentVolumeClaims,
    /// Devices, by class.
    ResourceClaims,
    /// Any other resource: the object count, under these names.
    ObjectCount(Vec<String>),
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
            ("", "persistentvolumeclaims") => Evaluator::PersistentVolumeClaims,
            ("resource.k8s.io", "resourceclaims") => Evaluator::ResourceClaims,
            ("", bare) if LEGACY_ALIASES.contains(&bare) => {
                Evaluator::ObjectCount(vec![format!("count/{bare}"), bare.to_owned()])
            }
            ("", resource) => Evaluator::ObjectCount(vec![format!("count/{resource}")]),
            _ => Evaluator::ObjectCount(vec![format!("count/{resource}.{group}")]),
        })
    }

    /// Whether this evaluator measures the quota resource `name`.
    pub fn tracks(&self, name: &str, context: UsageContext<'_>) -> bool {
        match self {
            Evaluator::Pods => pods::tracks(name),
            Evaluator::Services => services::tracks(name),
            Evaluator::PersistentVolumeClaims => persistent_volume_claims::tracks(name),
            Evaluator::ResourceClaims => resource_claims::tracks(name, context),
            Evaluator::ObjectCount(names) => names.iter().any(|known| known == name),
        }
    }

    /// The quota usage of an object.
    pub fn usage(&self, object: &Object, context: UsageContext<'_>) -> ResourceList {
        match self {
            Evaluator::Pods => pods::usage(object, context.now),
            Evaluator::Services => services::usage(object),
            Evaluator::PersistentVolumeClaims => persistent_volume_claims::usage(object),
            Evaluator::ResourceClaims => resource_claims::usage(object, context),
            Evaluator::ObjectCount(names) => {
                names.iter().map(|name| (name.clone(), Quantity::count(1))).collect()
            }
        }
    }

    /// Whether an object is in a scope.
    pub fn matches_scope(&self, scope: &Scope, object: &Object) -> bool {
        match self {
            Evaluator::Pods => scope.matches_pod(object),
            Evaluator::PersistentVolumeClaims => scope.matches_claim(object),
            Evaluator::Services | Evaluator::ResourceClaims | Evaluator::ObjectCount(_) => false,
        }
    }

    /// Whether a quota applies to an object: it limits a tracked resource, and all its scopes match.
    pub fn matches(&self, quota: &Object, object: &Object, context: UsageContext<'_>) -> bool {
        let hard = ResourceList::read(quota.at(&["status", "hard"]));
        hard.names().any(|name| self.tracks(name, context))
            && Scope::of_quota(quota).iter().all(|scope| self.matches_scope(scope, object))
    }

    /// Whether an operation can change usage. `subresource` is empty for the object itself.
    pub fn handles(&self, change: Change<'_>, subresource: &str, object: &Object) -> bool {
        match (self, subresource, change) {
            (Evaluator::Pods, "", Change::Update(old)) => {
                scope::has_active_deadline(old) != scope::has_active_deadline(object)
            }
            (Evaluator::Pods, "resize", Change::Update(_))
            | (Evaluator::PersistentVolumeClaims, "status", _) => true,
            (Evaluator::ObjectCount(_), "", Change::Update(_)) => false,
            (_, subresource, _) => subresource.is_empty(),
        }
    }

    /// Upstream's error if the object omits requests or limits that the `limited` resources require.
    pub fn constraints(&self, limited: &[&str], object: &Object) -> Option<String> {
        match self {
            Evaluator::Pods => pods::constraints(object, limited),
            _ => None,
        }
    }

    /// Whether an update may release quota, so that usage must be recalculated.
    pub fn needs_replenishment(&self, old: &Object, new: &Object, now: &str) -> bool {
        match self {
            Evaluator::Pods => {
                resized(old, new)
                    || scope::has_active_deadline(old) != scope::has_active_deadline(new)
                    || pods::consumes_quota(old, now) && !pods::consumes_quota(new, now)
            }
            Evaluator::Services => {
                let exposed = |service| match text(service, &["spec", "type"]) {
                    kind @ ("NodePort" | "LoadBalancer") => kind,
                    _ => "",
                };
                exposed(old) != exposed(new)
            }
            Evaluator::PersistentVolumeClaims => true,
            Evaluator::ResourceClaims | Evaluator::ObjectCount(_) => false,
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
