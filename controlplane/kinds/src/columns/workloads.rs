//! Table columns of `apps`, ReplicationController and PodTemplate.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{self, Field, Literal};
use super::cells::*;
use super::selector::{format_selector, selector};
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("apps", "v1", "Deployment"),
        &[
            NAME,
            Column::text("Ready", READY),
            Column::text("Up-to-date", Field("apps.v1.DeploymentStatus", "updatedReplicas")),
            Column::text("Available", Field("apps.v1.DeploymentStatus", "availableReplicas")),
            AGE,
            CONTAINERS,
            IMAGES,
            Column::text("Selector", Field("apps.v1.DeploymentSpec", "selector")).wide(),
        ],
        deployment,
    ),
    &KindPrinter::new(
        ("apps", "v1", "ReplicaSet"),
        &[
            NAME,
            Column::number("Desired", Field("apps.v1.ReplicaSetSpec", "replicas")),
            Column::number("Current", Field("apps.v1.ReplicaSetStatus", "replicas")),
            Column::number("Ready", Field("apps.v1.ReplicaSetStatus", "readyReplicas")),
            AGE,
            CONTAINERS,
            IMAGES,
            Column::text("Selector", Field("apps.v1.ReplicaSetSpec", "selector")).wide(),
        ],
        |set, now| replicas(set, now, selector(object_at(set, "spec.selector"))),
    ),
    &KindPrinter::new(
        ("", "v1", "ReplicationController"),
        &[
            NAME,
            Column::number("Desired", Field("core.v1.ReplicationControllerSpec", "replicas")),
            Column::number("Current", Field("core.v1.ReplicationControllerStatus", "replicas")),
            Column::number("Ready", Field("core.v1.ReplicationControllerStatus", "readyReplicas")),
            AGE,
            CONTAINERS,
            IMAGES,
            Column::text("Selector", Field("core.v1.ReplicationControllerSpec", "selector")).wide(),
        ],
        |controller, now| replicas(controller, now, labels(object_at(controller, "spec.selector"))),
    ),
    &KindPrinter::new(
        ("apps", "v1", "StatefulSet"),
        &[NAME, Column::text("Ready", READY), AGE, CONTAINERS, IMAGES],
        |set, now| {
            let [names, images] = containers(set, POD_CONTAINERS);
            [name(set), ready(set), age(set, now), names, images].into()
        },
    ),
    &KindPrinter::new(
        ("apps", "v1", "DaemonSet"),
        &[
            NAME,
            Column::number("Desired", Field("apps.v1.DaemonSetStatus", "desiredNumberScheduled")),
            Column::number("Current", Field("apps.v1.DaemonSetStatus", "currentNumberScheduled")),
            Column::number("Ready", Field("apps.v1.DaemonSetStatus", "numberReady")),
            Column::number("Up-to-date", Field("apps.v1.DaemonSetStatus", "updatedNumberScheduled")),
            Column::number("Available", Field("apps.v1.DaemonSetStatus", "numberAvailable")),
            Column::text("Node Selector", Field("core.v1.PodSpec", "nodeSelector")),
            AGE,
            CONTAINERS,
            IMAGES,
            Column::text("Selector", Field("apps.v1.DaemonSetSpec", "selector")).wide(),
        ],
        daemon_set,
    ),
    &KindPrinter::new(
        ("apps", "v1", "ControllerRevision"),
        &[
            NAME,
            Column::text("Controller", Literal("Controller of the object")),
            Column::text("Revision", Field("apps.v1.ControllerRevision", "revision")),
            AGE,
        ],
        |revision, now| {
            [name(revision), controller(revision), number(revision, "revision"), age(revision, now)].into()
        },
    ),
    &KindPrinter::new(
        ("", "v1", "PodTemplate"),
        &[
            NAME,
            Column { priority: 0, ..CONTAINERS },
            Column { priority: 0, ..IMAGES },
            Column::text("Pod Labels", Literal("The labels for the pod template.")),
        ],
        |template, _| {
            let [names, images] = containers(template, "template.spec.containers");
            [name(template), names, images, labels(object_at(template, "template.metadata.labels"))].into()
        },
    ),
];

/// The path to the containers of the pod template.
const POD_CONTAINERS: &str = "spec.template.spec.containers";
const READY: Description = Literal("Number of the pod with ready state");
pub(super) const CONTAINERS: Column =
    Column::text("Containers", Literal("Names of each container in the template.")).wide();
pub(super) const IMAGES: Column =
    Column::text("Images", Literal("Images referenced by each container in the template.")).wide();

fn deployment(deployment: &Object, now: Now) -> Row {
    let [names, images] = containers(deployment, POD_CONTAINERS);
    [
        name(deployment),
        ready(deployment),
        number(deployment, "status.updatedReplicas"),
        number(deployment, "status.availableReplicas"),
        age(deployment, now),
        names,
        images,
        // Only Deployment prints `<invalid>` for a malformed selector and nothing for an empty one.
        string_cell(
            format_selector(object_at(deployment, "spec.selector")).unwrap_or_else(|| "<invalid>".to_owned()),
        ),
    ]
    .into()
}

fn replicas(set: &Object, now: Now, selector: Value) -> Row {
    let [names, images] = containers(set, POD_CONTAINERS);
    [
        name(set),
        number(set, "spec.replicas"),
        number(set, "status.replicas"),
        number(set, "status.readyReplicas"),
        age(set, now),
        names,
        images,
        selector,
    ]
    .into()
}

fn daemon_set(set: &Object, now: Now) -> Row {
    let [names, images] = containers(set, POD_CONTAINERS);
    [
        name(set),
        number(set, "status.desiredNumberScheduled"),
        number(set, "status.currentNumberScheduled"),
        number(set, "status.numberReady"),
        number(set, "status.updatedNumberScheduled"),
        number(set, "status.numberAvailable"),
        labels(object_at(set, "spec.template.spec.nodeSelector")),
        age(set, now),
        names,
        images,
        selector(object_at(set, "spec.selector")),
    ]
    .into()
}

fn ready(set: &Object) -> Value {
    string_cell(format!("{}/{}", int(set, "status.readyReplicas"), int(set, "spec.replicas")))
}

/// The owner that controls an object, with its kind and group.
fn controller(object: &Object) -> Value {
    let Some(owner) = items(object, "metadata.ownerReferences").find(|owner| bool_at(owner, "controller"))
    else {
        return string_cell(NONE);
    };
    let kind = match str_at(owner, "apiVersion").split_once('/') {
        Some((group, _)) => format!("{}.{group}", str_at(owner, "kind")),
        None => str_at(owner, "kind").to_owned(),
    };
    string_cell(format!("{}/{}", kind.to_lowercase(), str_at(owner, "name")))
}
