//! Table columns of `apps`, ReplicationController and PodTemplate.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::About::{self, Field, Words};
use super::cells::*;
use super::selector::{selector, written};
use super::{AGE, Column, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[
    &Printed::new(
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
    &Printed::new(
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
        |set, now| replicas(set, now, selector(part(set, "spec.selector"))),
    ),
    &Printed::new(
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
        |controller, now| replicas(controller, now, labels(part(controller, "spec.selector"))),
    ),
    &Printed::new(
        ("apps", "v1", "StatefulSet"),
        &[NAME, Column::text("Ready", READY), AGE, CONTAINERS, IMAGES],
        |set, now| {
            let [names, images] = containers(set, POD_CONTAINERS);
            [name(set), ready(set), age(set, now), names, images].into()
        },
    ),
    &Printed::new(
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
    &Printed::new(
        ("apps", "v1", "ControllerRevision"),
        &[
            NAME,
            Column::text("Controller", Words("Controller of the object")),
            Column::text("Revision", Field("apps.v1.ControllerRevision", "revision")),
            AGE,
        ],
        |revision, now| {
            [name(revision), controller(revision), number(revision, "revision"), age(revision, now)].into()
        },
    ),
    &Printed::new(
        ("", "v1", "PodTemplate"),
        &[
            NAME,
            Column { priority: 0, ..CONTAINERS },
            Column { priority: 0, ..IMAGES },
            Column::text("Pod Labels", Words("The labels for the pod template.")),
        ],
        |template, _| {
            let [names, images] = containers(template, "template.spec.containers");
            [name(template), names, images, labels(part(template, "template.metadata.labels"))].into()
        },
    ),
];

/// The path to the containers of the pod template.
const POD_CONTAINERS: &str = "spec.template.spec.containers";
const READY: About = Words("Number of the pod with ready state");
pub(super) const CONTAINERS: Column =
    Column::text("Containers", Words("Names of each container in the template.")).wide();
pub(super) const IMAGES: Column =
    Column::text("Images", Words("Images referenced by each container in the template.")).wide();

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
        said(written(part(deployment, "spec.selector")).unwrap_or_else(|| "<invalid>".to_owned())),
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
        labels(part(set, "spec.template.spec.nodeSelector")),
        age(set, now),
        names,
        images,
        selector(part(set, "spec.selector")),
    ]
    .into()
}

fn ready(set: &Object) -> Value {
    said(format!("{}/{}", int(set, "status.readyReplicas"), int(set, "spec.replicas")))
}

/// The owner that controls an object, with its kind and group.
fn controller(object: &Object) -> Value {
    let Some(owner) = items(object, "metadata.ownerReferences").find(|owner| holds(owner, "controller"))
    else {
        return said(NONE);
    };
    let kind = match word(owner, "apiVersion").split_once('/') {
        Some((group, _)) => format!("{}.{group}", word(owner, "kind")),
        None => word(owner, "kind").to_owned(),
    };
    said(format!("{}/{}", kind.to_lowercase(), word(owner, "name")))
}
