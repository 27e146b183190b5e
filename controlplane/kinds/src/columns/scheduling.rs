//! Table columns of `scheduling.k8s.io` and `node.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::Object;

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        (GROUP, "v1", "PriorityClass"),
        &[
            NAME,
            Column::number("Value", Field(CLASS, "value")),
            Column::flag("Global-Default", Field(CLASS, "globalDefault")),
            AGE,
            Column::text("PreemptionPolicy", Field(CLASS, "preemptionPolicy")),
        ],
        |class, now| {
            [
                name(class),
                number(class, "value"),
                flag(class, "globalDefault"),
                age(class, now),
                text(class, "preemptionPolicy"),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        ("node.k8s.io", "v1", "RuntimeClass"),
        // Upstream's lookup of this description finds nothing.
        &[NAME, Column::text("Handler", Literal("")), AGE],
        |class, now| [name(class), text(class, "handler"), age(class, now)].into(),
    ),
    &KindPrinter::new((GROUP, "v1beta1", "Workload"), &[NAME, AGE], |workload, now| {
        [name(workload), age(workload, now)].into()
    }),
    &KindPrinter::new(
        (GROUP, "v1beta1", "PodGroup"),
        &[
            NAME,
            Column::text("Policy", Field("scheduling.v1beta1.PodGroupSpec", "schedulingPolicy")),
            WORKLOAD,
            Column::text("Status", Literal("Status of the PodGroup")),
            AGE,
        ],
        |group, now| {
            let [policy, workload] = of_group(group);
            [
                name(group),
                string_cell(policy),
                string_cell(workload),
                string_cell(status(group)),
                age(group, now),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        (GROUP, "v1alpha3", "CompositePodGroup"),
        &[
            NAME,
            Column::text("Policy", Field("scheduling.v1alpha3.CompositePodGroupSpec", "schedulingPolicy")),
            WORKLOAD,
            AGE,
        ],
        composite,
    ),
];

const GROUP: &str = "scheduling.k8s.io";
const CLASS: &str = "scheduling.v1.PriorityClass";
const WORKLOAD: Column = Column::text("Workload", Literal("Name of the referenced Workload object"));

fn composite(group: &Object, now: Now) -> Row {
    let [policy, workload] = of_group(group);
    [name(group), string_cell(policy), string_cell(workload), age(group, now)].into()
}

/// The scheduling policy and the workload of a pod group.
fn of_group(group: &Object) -> [&str; 2] {
    let policy = if object_at(group, "spec.schedulingPolicy.gang").is_some() { "Gang" } else { "Basic" };
    [policy, object_at(group, "spec.workloadRef").map_or(NONE, |workload| str_at(workload, "workloadName"))]
}

fn status(group: &Object) -> &str {
    let last = |kind| items(group, "status.conditions").rfind(|condition| str_at(condition, "type") == kind);
    match (last("DisruptionTarget"), last("PodGroupInitiallyScheduled")) {
        (Some(disrupted), _) => str_at(disrupted, "reason"),
        (None, Some(placed)) if str_at(placed, "status") == "True" => "Scheduled",
        (None, Some(_)) => "Unschedulable",
        (None, None) => "Pending",
    }
}
