//! Table columns of Namespace, ConfigMap, Secret, ServiceAccount, ResourceQuota and ComponentStatus.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("", "v1", "Namespace"),
        &[NAME, Column::text("Status", Literal("The status of the namespace")), AGE],
        |namespace, now| [name(namespace), text(namespace, "status.phase"), age(namespace, now)].into(),
    ),
    &KindPrinter::new(
        ("", "v1", "ConfigMap"),
        &[NAME, Column::text("Data", Field("core.v1.ConfigMap", "data")), AGE],
        |map, now| {
            let entries = size(map, "data") + size(map, "binaryData");
            [name(map), Value::Int(entries), age(map, now)].into()
        },
    ),
    &KindPrinter::new(
        ("", "v1", "Secret"),
        &[
            NAME,
            Column::text("Type", Field("core.v1.Secret", "type")),
            Column::text("Data", Field("core.v1.Secret", "data")),
            AGE,
        ],
        |secret, now| [name(secret), text(secret, "type"), count(secret, "data"), age(secret, now)].into(),
    ),
    &KindPrinter::new(("", "v1", "ServiceAccount"), &[NAME, AGE], |account, now| {
        [name(account), age(account, now)].into()
    }),
    &KindPrinter::new(
        ("", "v1", "ResourceQuota"),
        &[
            NAME,
            Column::text(
                "Request",
                Literal("Request represents a minimum amount of cpu/memory that a container may consume."),
            ),
            Column::text(
                "Limit",
                Literal(
                    "Limits control the maximum amount of cpu/memory that a container may use independent of \
                     contention on the node.",
                ),
            ),
            AGE,
        ],
        quota,
    ),
    &KindPrinter::new(
        ("", "v1", "ComponentStatus"),
        &[
            NAME,
            Column::text("Status", Literal("Status of the component conditions")),
            Column::text("Message", Literal("Message of the component conditions")),
            Column::text("Error", Literal("Error of the component conditions")),
        ],
        |component, _| {
            let none = Object::new();
            let found = condition(component, "conditions", "Healthy");
            let status = match found.map(|condition| str_at(condition, "status")) {
                Some("True") => "Healthy",
                Some(_) => "Unhealthy",
                None => "Unknown",
            };
            let found = found.unwrap_or(&none);
            [name(component), string_cell(status), text(found, "message"), text(found, "error")].into()
        },
    ),
];

/// Used and hard quantities by resource; limits have their own column.
fn quota(quota: &Object, now: Now) -> Row {
    let mut resources: Vec<&str> = object_at(quota, "status.hard")
        .into_iter()
        .flat_map(Object::iter)
        .map(|(resource, _)| &**resource)
        .collect();
    resources.sort_unstable();
    let (limits, requests): (Vec<_>, Vec<_>) =
        resources.into_iter().partition(|resource| resource.starts_with("limits."));
    let shown = |resources: Vec<&str>| {
        let used = |resource| {
            let [used, hard] = ["status.used", "status.hard"].map(|list| quantity(quota, list, resource));
            format!("{resource}: {used}/{hard}")
        };
        string_cell(resources.into_iter().map(used).collect::<Vec<_>>().join(", "))
    };
    [name(quota), shown(requests), shown(limits), age(quota, now)].into()
}
