//! Table columns of Node.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[&KindPrinter::new(
    ("", "v1", "Node"),
    &[
        NAME,
        Column::text("Status", Literal("The status of the node")),
        Column::text("Roles", Literal("The roles of the node")),
        AGE,
        Column::text("Version", Field(SYSTEM, "kubeletVersion")),
        Column::text("Internal-IP", Field("core.v1.NodeStatus", "addresses")).wide(),
        Column::text("External-IP", Field("core.v1.NodeStatus", "addresses")).wide(),
        Column::text("OS-Image", Field(SYSTEM, "osImage")).wide(),
        Column::text("Kernel-Version", Field(SYSTEM, "kernelVersion")).wide(),
        Column::text("Container-Runtime", Field(SYSTEM, "containerRuntimeVersion")).wide(),
    ],
    row,
)];

const SYSTEM: &str = "core.v1.NodeSystemInfo";

fn row(node: &Object, now: Now) -> Row {
    let about = |field: &str| text_or(node, &format!("status.nodeInfo.{field}"), UNKNOWN);
    let mut kernel = about("kernelVersion").as_str().unwrap_or_default().to_owned();
    let architecture = str_at(node, "status.nodeInfo.architecture");
    if !architecture.is_empty() {
        kernel.push_str(&format!(" ({architecture})"));
    }
    [
        name(node),
        string_cell(status(node)),
        string_cell(roles(node)),
        age(node, now),
        text(node, "status.nodeInfo.kubeletVersion"),
        address(node, "InternalIP"),
        address(node, "ExternalIP"),
        about("osImage"),
        string_cell(kernel),
        about("containerRuntimeVersion"),
    ]
    .into()
}

fn status(node: &Object) -> String {
    let ready = items(node, "status.conditions").rfind(|condition| str_at(condition, "type") == "Ready");
    let status = match ready.map(|condition| str_at(condition, "status")) {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };
    let closed = if bool_at(node, "spec.unschedulable") { ",SchedulingDisabled" } else { "" };
    format!("{status}{closed}")
}

/// The node's roles, from its labels.
fn roles(node: &Object) -> String {
    let labels = object_at(node, "metadata.labels").into_iter().flat_map(Object::iter);
    let mut roles: Vec<&str> = labels
        .filter_map(|(key, value)| match key.strip_prefix("node-role.kubernetes.io/") {
            None if *key == "kubernetes.io/role" => value.as_str(),
            role => role,
        })
        .filter(|role| !role.is_empty())
        .collect();
    roles.sort_unstable();
    roles.dedup();
    if roles.is_empty() { NONE.to_owned() } else { roles.join(",") }
}

/// The first address of a type.
fn address(node: &Object, kind: &str) -> Value {
    let found = items(node, "status.addresses").find(|address| str_at(address, "type") == kind);
    found.map_or_else(|| string_cell(NONE), |address| text(address, "address"))
}
