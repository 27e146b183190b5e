//! Table columns of `resource.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new((GROUP, "v1", "DeviceClass"), &[NAME, AGE], |class, now| {
        [name(class), age(class, now)].into()
    }),
    &KindPrinter::new((GROUP, "v1", "ResourceClaimTemplate"), &[NAME, AGE], |template, now| {
        [name(template), age(template, now)].into()
    }),
    &KindPrinter::new(
        (GROUP, "v1", "ResourceClaim"),
        &[
            NAME,
            Column::text(
                "State",
                Literal("A summary of the current state (allocated, pending, reserved, etc.)."),
            ),
            AGE,
        ],
        |claim, now| [name(claim), string_cell(state(claim)), age(claim, now)].into(),
    ),
    &KindPrinter::new(
        (GROUP, "v1", "ResourceSlice"),
        &[
            NAME,
            Column::text("Node", Field("resource.v1.ResourceSliceSpec", "nodeName")),
            Column::text("Driver", Field("resource.v1.ResourceSliceSpec", "driver")),
            Column::text("Pool", Field("resource.v1.ResourcePool", "name")),
            AGE,
        ],
        |slice, now| {
            [
                name(slice),
                text(slice, "spec.nodeName"),
                text(slice, "spec.driver"),
                text(slice, "spec.pool.name"),
                age(slice, now),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        (GROUP, "v1beta2", "DeviceTaintRule"),
        &[
            NAME,
            Column::text("Key", Field(TAINT, "key")),
            Column::text("Value", Field(TAINT, "value")),
            Column::text("Effect", Field(TAINT, "effect")),
            Column::text("TimeAdded", Field(TAINT, "timeAdded")),
            AGE,
        ],
        |rule, now| {
            let added = "spec.taint.timeAdded";
            [
                name(rule),
                text(rule, "spec.taint.key"),
                text(rule, "spec.taint.value"),
                text(rule, "spec.taint.effect"),
                at(rule, added).map_or_else(|| string_cell(""), |_| since(rule, added, now)),
                age(rule, now),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        (GROUP, "v1alpha3", "ResourcePoolStatusRequest"),
        &[
            NAME,
            Column::text("Driver", Literal("The driver to query pools for.")),
            Column::text("Total", Literal("Total number of devices across all pools.")),
            Column::text("Available", Literal("Number of available devices across all pools.")),
            Column::text("Allocated", Literal("Number of allocated devices across all pools.")),
            Column::text("Unavailable", Literal("Number of unavailable devices across all pools.")),
            Column::text("Errors", Literal("Number of pools with validation errors.")),
            Column::number("Pools", Literal("Total number of matching pools.")),
            Column::text("Status", Literal("Processing status.")),
            Column::text("Completed", Literal("Time since the observation completed.")),
        ],
        pools,
    ),
];

const GROUP: &str = "resource.k8s.io";
const TAINT: &str = "resource.v1.DeviceTaint";

fn state(claim: &Object) -> String {
    let is_deleted = at(claim, "metadata.deletionTimestamp").is_some();
    let is_allocated = object_at(claim, "status.allocation").is_some();
    let states = [
        ("deleted", is_deleted),
        ("pending", !is_allocated && !is_deleted),
        ("allocated", is_allocated),
        ("reserved", is_allocated && size(claim, "status.reservedFor") > 0),
    ];
    states.iter().filter(|(_, holds)| *holds).map(|(state, _)| *state).collect::<Vec<_>>().join(",")
}

/// The row of a ResourcePoolStatusRequest; counts are dashes until there is a result.
fn pools(request: &Object, now: Now) -> Row {
    let end = items(request, "status.conditions")
        .filter(|condition| str_at(condition, "status") == "True")
        .find(|condition| matches!(str_at(condition, "type"), "Complete" | "Failed"));
    let result = end.map_or("Pending", |condition| str_at(condition, "type"));
    let (all, shown) = (int(request, "status.poolCount"), size(request, "status.pools"));
    let status = match result {
        "Complete" if all > shown => format!("Complete ({shown}/{all} pools)"),
        result => result.to_owned(),
    };
    let is_known = object_at(request, "status").is_some() && result != "Failed";
    let counted = |count: &dyn Fn(&Object) -> i64| {
        let total = || items(request, "status.pools").map(count).sum::<i64>().to_string();
        string_cell(if is_known { total() } else { "-".to_owned() })
    };
    let completed = end.filter(|_| result == "Complete");
    [
        name(request),
        text(request, "spec.driver"),
        counted(&|pool| int(pool, "totalDevices")),
        counted(&|pool| int(pool, "availableDevices")),
        counted(&|pool| int(pool, "allocatedDevices")),
        counted(&|pool| int(pool, "unavailableDevices")),
        counted(&|pool| at(pool, "validationError").is_some().into()),
        Value::Int(all),
        string_cell(status),
        completed.map_or_else(|| string_cell(NONE), |condition| since(condition, "lastTransitionTime", now)),
    ]
    .into()
}
