//! A pod's effective requests and limits: the sum of its containers, or the peak during initialization if that is more.
//!
//! # Invariants
//! - The larger of desired and allocated resources counts, so that a resize is charged before it happens.
//! - Pod-level resources override the sum.
//!
//! Source: k8s.io/component-helpers `resource/helpers.go`.

use keelson_schema::{Object, Value};

use super::Amounts;
use crate::tree::text;
use crate::validate::resource_names::is_pages;

/// The effective requests of a pod.
pub fn requests(pod: &Object) -> Amounts {
    let mut sum = wanted(pod, "requests");
    sum.raise(&summed(pod, granted));
    sum.raise(&summed(pod, allocated));
    settle(pod, &mut sum, "requests");
    sum.add(&Amounts::read(pod.at(&["spec", "overhead"])));
    sum
}

/// The effective limits of a pod.
pub fn limits(pod: &Object) -> Amounts {
    let given = |container: &Object, status: Option<&Object>, is_infeasible: bool| match status
        .and_then(|status| status.at(&["resources", "limits"]))
    {
        Some(given) => Amounts::read(Some(given)),
        None if is_infeasible => Amounts::default(),
        None => said(container, "limits"),
    };
    let mut sum = wanted(pod, "limits");
    sum.raise(&summed(pod, given));
    settle(pod, &mut sum, "limits");
    let mut overhead = Amounts::read(pod.at(&["spec", "overhead"]));
    overhead.keep(|name| sum.get(name).is_some_and(|limit| limit != super::Amount::ZERO));
    sum.add(&overhead);
    sum
}

/// The aggregate `requests` or `limits` in the containers' specs.
pub(crate) fn together(pod: &Object, list: &str) -> Amounts {
    summed(pod, |container, _, _| said(container, list))
}

/// Whether a resource can be set at pod level.
pub(crate) fn is_of_pods(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || is_pages(name)
}

/// Whether `spec.resources` sets a supported resource.
pub fn has_own(pod: &Object) -> bool {
    let own = |list| Amounts::read(pod.at(&["spec", "resources", list]));
    ["requests", "limits"].into_iter().any(|list| own(list).names().any(is_of_pods))
}

/// The resources in the spec; empty if the resize is infeasible.
fn wanted(pod: &Object, list: &str) -> Amounts {
    if is_infeasible(pod) { Amounts::default() } else { together(pod, list) }
}

fn settle(pod: &Object, sum: &mut Amounts, list: &str) {
    let own = Amounts::read(pod.at(&["spec", "resources", list]));
    own.iter().filter(|(name, _)| is_of_pods(name)).for_each(|(name, amount)| sum.set(name, amount));
}

fn said(container: &Object, list: &str) -> Amounts {
    Amounts::read(container.at(&["resources", list]))
}

fn allocated(container: &Object, status: Option<&Object>, is_infeasible: bool) -> Amounts {
    match status.and_then(|status| status.get("allocatedResources")) {
        Some(allocated) => Amounts::read(Some(allocated)),
        None if is_infeasible => Amounts::default(),
        None => said(container, "requests"),
    }
}

fn granted(container: &Object, status: Option<&Object>, is_infeasible: bool) -> Amounts {
    match status.and_then(|status| status.at(&["resources", "requests"])) {
        Some(granted) => Amounts::read(Some(granted)),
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
fn summed(pod: &Object, of: impl Fn(&Object, Option<&Object>, bool) -> Amounts) -> Amounts {
    let is_infeasible = is_infeasible(pod);
    let (none, empty) = (Object::new(), Object::new());
    let (spec, status) = (pod.object("spec").unwrap_or(&none), pod.object("status").unwrap_or(&empty));
    let amounts = |container: &Object| {
        let statuses =
            ["containerStatuses", "initContainerStatuses"].iter().flat_map(|list| status.list(list));
        let mut statuses = statuses.filter_map(Value::as_object);
        let name = text(container, &["name"]);
        of(container, statuses.find(|status| status.str("name") == Some(name)), is_infeasible)
    };
    let mut sum = Amounts::default();
    for container in spec.list("containers").iter().filter_map(Value::as_object) {
        sum.add(&amounts(container));
    }
    // Sidecars keep running while later init containers start.
    let (mut staying, mut most) = (Amounts::default(), Amounts::default());
    for container in spec.list("initContainers").iter().filter_map(Value::as_object) {
        let mut needed = amounts(container);
        if container.str("restartPolicy") == Some("Always") {
            sum.add(&needed);
            staying.add(&needed);
            needed.clone_from(&staying);
        } else {
            needed.add(&staying);
        }
        most.raise(&needed);
    }
    sum.raise(&most);
    sum
}
