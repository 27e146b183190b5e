//! Table columns of Node.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::About::{Field, Words};
use super::cells::*;
use super::{AGE, Column, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[&Printed::new(
    ("", "v1", "Node"),
    &[
        NAME,
        Column::text("Status", Words("The status of the node")),
        Column::text("Roles", Words("The roles of the node")),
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
    let architecture = word(node, "status.nodeInfo.architecture");
    if !architecture.is_empty() {
        kernel.push_str(&format!(" ({architecture})"));
    }
    [
        name(node),
        said(status(node)),
        said(roles(node)),
        age(node, now),
        text(node, "status.nodeInfo.kubeletVersion"),
        address(node, "InternalIP"),
        address(node, "ExternalIP"),
        about("osImage"),
        said(kernel),
        about("containerRuntimeVersion"),
    ]
    .into()
}

fn status(node: &Object) -> String {
    let ready = items(node, "status.conditions").rfind(|condition| word(condition, "type") == "Ready");
    let status = match ready.map(|condition| word(condition, "status")) {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };
    let closed = if holds(node, "spec.unschedulable") { ",SchedulingDisabled" } else { "" };
    format!("{status}{closed}")
}

/// The node's roles, from its labels.
fn roles(node: &Object) -> String {
    let labels = part(node, "metadata.labels").into_iter().flat_map(Object::iter);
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
    let found = items(node, "status.addresses").find(|address| word(address, "type") == kind);
    found.map_or_else(|| said(NONE), |address| text(address, "address"))
}
