//! A pod's effective requests and limits: the sum of its containers, or the peak during initialization if that is more.
//!
//! # Invariants
//! - The larger of desired and allocated resources counts, so that a resize is charged before it happens.
//! - Pod-level resources override the sum.
//!
//! Source: k8s.io/component-helpers `resource/helpers.go`.

use crate::{Object, Value};

use super::ResourceList;
use super::is_huge_pages;

/// The effective requests of a pod.
pub fn requests(pod: &Object) -> ResourceList {
    let mut sum = desired(pod, "requests");
    sum.max_with(&summed(pod, actuated));
    sum.max_with(&summed(pod, allocated));
    apply_pod_level(pod, &mut sum, "requests");
    sum.add(&ResourceList::read(pod.at(&["spec", "overhead"])));
    sum
}

/// The effective limits of a pod.
pub fn limits(pod: &Object) -> ResourceList {
    let given = |container: &Object, status: Option<&Object>, is_infeasible: bool| match status
        .and_then(|status| status.at(&["resources", "limits"]))
    {
        Some(given) => ResourceList::read(Some(given)),
        None if is_infeasible => ResourceList::default(),
        None => from_spec(container, "limits"),
    };
    let mut sum = desired(pod, "limits");
    sum.max_with(&summed(pod, given));
    apply_pod_level(pod, &mut sum, "limits");
    let mut overhead = ResourceList::read(pod.at(&["spec", "overhead"]));
    overhead.retain(|name| sum.get(name).is_some_and(|limit| limit != super::Quantity::ZERO));
    sum.add(&overhead);
    sum
}

/// The aggregate `requests` or `limits` in the containers' specs.
pub fn aggregate_containers(pod: &Object, list: &str) -> ResourceList {
    summed(pod, |container, _, _| from_spec(container, list))
}

/// Whether a resource can be set at pod level.
pub fn is_pod_level_resource(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || is_huge_pages(name)
}

/// Whether `spec.resources` sets a supported resource.
pub fn has_pod_level_resources(pod: &Object) -> bool {
    let own = |list| ResourceList::read(pod.at(&["spec", "resources", list]));
    ["requests", "limits"].into_iter().any(|list| own(list).names().any(is_pod_level_resource))
}

/// The resources in the spec; empty if the resize is infeasible.
fn desired(pod: &Object, list: &str) -> ResourceList {
    if is_infeasible(pod) { ResourceList::default() } else { aggregate_containers(pod, list) }
}

fn apply_pod_level(pod: &Object, sum: &mut ResourceList, list: &str) {
    let own = ResourceList::read(pod.at(&["spec", "resources", list]));
    own.iter()
        .filter(|(name, _)| is_pod_level_resource(name))
        .for_each(|(name, amount)| sum.set(name, amount));
}

fn from_spec(container: &Object, list: &str) -> ResourceList {
    ResourceList::read(container.at(&["resources", list]))
}

fn allocated(container: &Object, status: Option<&Object>, is_infeasible: bool) -> ResourceList {
    match status.and_then(|status| status.get("allocatedResources")) {
        Some(allocated) => ResourceList::read(Some(allocated)),
        None if is_infeasible => ResourceList::default(),
        None => from_spec(container, "requests"),
    }
}

fn actuated(container: &Object, status: Option<&Object>, is_infeasible: bool) -> ResourceList {
    match status.and_then(|status| status.at(&["resources", "requests"])) {
        Some(granted) => ResourceList::read(Some(granted)),
        None => allocated(container, status, is_infeasible),
    }
}

/// Whether the pending resize does not fit the node.
fn is_infeasible(pod: &Object) -> bool {
    let conditions = pod.object("status").map(|status| status.list("conditions")).unwrap_or_default();
    let mut conditions = conditions.iter().filter_map(Value::as_object);
    let pending = conditions.find(|condition| condition.str("type") == Some("PodResizePending"));
    pending.is_some_and(|pending| pending.str("reason") == Some("Infeasible"))
}

/// The sum of the running containers, or the peak during initialization. `of` reads one container's resources, given its status
/// and whether the resize is infeasible.
fn summed(pod: &Object, of: impl Fn(&Object, Option<&Object>, bool) -> ResourceList) -> ResourceList {
    let is_infeasible = is_infeasible(pod);
    let (none, empty) = (Object::new(), Object::new());
    let (spec, status) = (pod.object("spec").unwrap_or(&none), pod.object("status").unwrap_or(&empty));
    let amounts = |container: &Object| {
        let statuses =
            ["containerStatuses", "initContainerStatuses"].iter().flat_map(|list| status.list(list));
        let mut statuses = statuses.filter_map(Value::as_object);
        let name = container.get("name").and_then(Value::as_str).unwrap_or_default();
        of(container, statuses.find(|status| status.str("name") == Some(name)), is_infeasible)
    };
    let mut sum = ResourceList::default();
    for container in spec.list("containers").iter().filter_map(Value::as_object) {
        sum.add(&amounts(container));
    }
    // Sidecars keep running while later init containers start.
    let (mut sidecars, mut most) = (ResourceList::default(), ResourceList::default());
    for container in spec.list("initContainers").iter().filter_map(Value::as_object) {
        let mut needed = amounts(container);
        if container.str("restartPolicy") == Some("Always") {
            sum.add(&needed);
            sidecars.add(&needed);
            needed.clone_from(&sidecars);
        } else {
            needed.add(&sidecars);
        }
        most.max_with(&needed);
    }
    sum.max_with(&most);
    sum
}
