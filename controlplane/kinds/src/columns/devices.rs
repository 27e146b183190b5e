//! Table columns of `resource.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::About::{Field, Words};
use super::cells::*;
use super::{AGE, Column, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[
    &Printed::new((GROUP, "v1", "DeviceClass"), &[NAME, AGE], |class, now| {
        [name(class), age(class, now)].into()
    }),
    &Printed::new((GROUP, "v1", "ResourceClaimTemplate"), &[NAME, AGE], |template, now| {
        [name(template), age(template, now)].into()
    }),
    &Printed::new(
        (GROUP, "v1", "ResourceClaim"),
        &[
            NAME,
            Column::text(
                "State",
                Words("A summary of the current state (allocated, pending, reserved, etc.)."),
            ),
            AGE,
        ],
        |claim, now| [name(claim), said(state(claim)), age(claim, now)].into(),
    ),
    &Printed::new(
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
    &Printed::new(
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
                at(rule, added).map_or_else(|| said(""), |_| since(rule, added, now)),
                age(rule, now),
            ]
            .into()
        },
    ),
    &Printed::new(
        (GROUP, "v1alpha3", "ResourcePoolStatusRequest"),
        &[
            NAME,
            Column::text("Driver", Words("The driver to query pools for.")),
            Column::text("Total", Words("Total number of devices across all pools.")),
            Column::text("Available", Words("Number of available devices across all pools.")),
            Column::text("Allocated", Words("Number of allocated devices across all pools.")),
            Column::text("Unavailable", Words("Number of unavailable devices across all pools.")),
            Column::text("Errors", Words("Number of pools with validation errors.")),
            Column::number("Pools", Words("Total number of matching pools.")),
            Column::text("Status", Words("Processing status.")),
            Column::text("Completed", Words("Time since the observation completed.")),
        ],
        pools,
    ),
];

const GROUP: &str = "resource.k8s.io";
const TAINT: &str = "resource.v1.DeviceTaint";

fn state(claim: &Object) -> String {
    let is_deleted = at(claim, "metadata.deletionTimestamp").is_some();
    let is_allocated = part(claim, "status.allocation").is_some();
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
        .filter(|condition| word(condition, "status") == "True")
        .find(|condition| matches!(word(condition, "type"), "Complete" | "Failed"));
    let result = end.map_or("Pending", |condition| word(condition, "type"));
    let (all, shown) = (int(request, "status.poolCount"), size(request, "status.pools"));
    let status = match result {
        "Complete" if all > shown => format!("Complete ({shown}/{all} pools)"),
        result => result.to_owned(),
    };
    let is_known = part(request, "status").is_some() && result != "Failed";
    let counted = |count: &dyn Fn(&Object) -> i64| {
        let total = || items(request, "status.pools").map(count).sum::<i64>().to_string();
        said(if is_known { total() } else { "-".to_owned() })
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
        said(status),
        completed.map_or_else(|| said(NONE), |condition| since(condition, "lastTransitionTime", now)),
    ]
    .into()
}
