//! Table columns of PersistentVolume, PersistentVolumeClaim and `storage.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`, `pkg/apis/core/helper`.

use std::cmp::Reverse;

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("", "v1", "PersistentVolume"),
        &[
            NAME,
            Column::text("Capacity", Field(VOLUME, "capacity")),
            Column::text("Access Modes", Field(VOLUME, "accessModes")),
            Column::text("Reclaim Policy", Field(VOLUME, "persistentVolumeReclaimPolicy")),
            Column::text("Status", Field("core.v1.PersistentVolumeStatus", "phase")),
            Column::text("Claim", Field(VOLUME, "claimRef")),
            Column::text("StorageClass", Literal("StorageClass of the pv")),
            Column::text("VolumeAttributesClass", Literal("VolumeAttributesClass of the pv")),
            Column::text("Reason", Field("core.v1.PersistentVolumeStatus", "reason")),
            AGE,
            Column::text("VolumeMode", Field(VOLUME, "volumeMode")).wide(),
        ],
        volume,
    ),
    &KindPrinter::new(
        ("", "v1", "PersistentVolumeClaim"),
        &[
            NAME,
            Column::text("Status", Field(CLAIM_STATUS, "phase")),
            Column::text("Volume", Field("core.v1.PersistentVolumeClaimSpec", "volumeName")),
            Column::text("Capacity", Field(CLAIM_STATUS, "capacity")),
            Column::text("Access Modes", Field(CLAIM_STATUS, "accessModes")),
            Column::text("StorageClass", Literal("StorageClass of the pvc")),
            Column::text("VolumeAttributesClass", Literal("VolumeAttributesClass of the pvc")),
            AGE,
            Column::text("VolumeMode", Field("core.v1.PersistentVolumeClaimSpec", "volumeMode")).wide(),
        ],
        claim,
    ),
    &KindPrinter::new(
        (GROUP, "v1", "StorageClass"),
        &[
            NAME,
            Column::text("Provisioner", Field(CLASS, "provisioner")),
            Column::text("ReclaimPolicy", Field(CLASS, "reclaimPolicy")),
            Column::text("VolumeBindingMode", Field(CLASS, "volumeBindingMode")),
            Column::text("AllowVolumeExpansion", Field(CLASS, "allowVolumeExpansion")),
            AGE,
        ],
        class,
    )
    .in_lists(mark_default),
    &KindPrinter::new(
        (GROUP, "v1", "VolumeAttributesClass"),
        &[NAME, Column::text("DriverName", Field("storage.v1.VolumeAttributesClass", "driverName")), AGE],
        |class, now| [name(class), text(class, "driverName"), age(class, now)].into(),
    ),
    &KindPrinter::new(
        (GROUP, "v1", "VolumeAttachment"),
        &[
            NAME,
            Column::text("Attacher", Field("storage.v1.VolumeAttachmentSpec", "attacher")).formatted("name"),
            Column::text("PV", Field("storage.v1.VolumeAttachmentSource", "persistentVolumeName")),
            Column::text("Node", Field("storage.v1.VolumeAttachmentSpec", "nodeName")),
            Column::flag("Attached", Field("storage.v1.VolumeAttachmentStatus", "attached")),
            AGE,
        ],
        |attachment, now| {
            [
                name(attachment),
                text(attachment, "spec.attacher"),
                text(attachment, "spec.source.persistentVolumeName"),
                text(attachment, "spec.nodeName"),
                flag(attachment, "status.attached"),
                age(attachment, now),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        (GROUP, "v1", "CSINode"),
        &[
            NAME,
            Column::number(
                "Drivers",
                Literal("Drivers indicates the number of CSI drivers registered on the node"),
            ),
            AGE,
        ],
        |node, now| [name(node), count(node, "spec.drivers"), age(node, now)].into(),
    ),
    &KindPrinter::new(
        (GROUP, "v1", "CSIDriver"),
        &[
            NAME,
            Column::flag("AttachRequired", Field(DRIVER, "attachRequired")),
            Column::flag("PodInfoOnMount", Field(DRIVER, "podInfoOnMount")),
            Column::flag("StorageCapacity", Field(DRIVER, "storageCapacity")),
            Column::text("TokenRequests", Field(DRIVER, "tokenRequests")),
            Column::flag("RequiresRepublish", Field(DRIVER, "requiresRepublish")),
            Column::text("Modes", Field(DRIVER, "volumeLifecycleModes")),
            AGE,
        ],
        driver,
    ),
];

const GROUP: &str = "storage.k8s.io";
const VOLUME: &str = "core.v1.PersistentVolumeSpec";
const CLAIM_STATUS: &str = "core.v1.PersistentVolumeClaimStatus";
const CLASS: &str = "storage.v1.StorageClass";
const DRIVER: &str = "storage.v1.CSIDriverSpec";

fn volume(volume: &Object, now: Now) -> Row {
    let claim = object_at(volume, "spec.claimRef")
        .map(|claim| format!("{}/{}", str_at(claim, "namespace"), str_at(claim, "name")))
        .unwrap_or_default();
    [
        name(volume),
        string_cell(quantity(volume, "spec.capacity", "storage")),
        string_cell(access_modes(volume, "spec.accessModes")),
        text(volume, "spec.persistentVolumeReclaimPolicy"),
        phase(volume),
        string_cell(claim),
        class_name(volume),
        optional_or(volume, "spec.volumeAttributesClassName", UNSET),
        text(volume, "status.reason"),
        age(volume, now),
        optional_or(volume, "spec.volumeMode", UNSET),
    ]
    .into()
}

fn claim(claim: &Object, now: Now) -> Row {
    // An unbound claim shows neither capacity nor access modes.
    let (capacity, modes) = match str_at(claim, "spec.volumeName") {
        "" => ("", String::new()),
        _ => (quantity(claim, "status.capacity", "storage"), access_modes(claim, "status.accessModes")),
    };
    [
        name(claim),
        phase(claim),
        text(claim, "spec.volumeName"),
        string_cell(capacity),
        string_cell(modes),
        class_name(claim),
        optional_or(claim, "spec.volumeAttributesClassName", UNSET),
        age(claim, now),
        optional_or(claim, "spec.volumeMode", UNSET),
    ]
    .into()
}

fn phase(object: &Object) -> Value {
    match at(object, "metadata.deletionTimestamp") {
        Some(_) => string_cell("Terminating"),
        None => text(object, "status.phase"),
    }
}

/// The storage class of a volume or claim; the beta annotation wins over the field.
fn class_name(object: &Object) -> Value {
    match entry(object, "metadata.annotations", "volume.beta.kubernetes.io/storage-class") {
        Some(class) => string_cell(class),
        None => text(object, "spec.storageClassName"),
    }
}

fn access_modes(object: &Object, path: &str) -> String {
    const SHORT: [(&str, &str); 4] = [
        ("ReadWriteOnce", "RWO"),
        ("ReadOnlyMany", "ROX"),
        ("ReadWriteMany", "RWX"),
        ("ReadWriteOncePod", "RWOP"),
    ];
    let modes = strings_at(object, path);
    let found: Vec<_> =
        SHORT.iter().filter(|(mode, _)| modes.contains(mode)).map(|(_, short)| *short).collect();
    found.join(",")
}

fn class(class: &Object, now: Now) -> Row {
    [
        name(class),
        text(class, "provisioner"),
        optional_or(class, "reclaimPolicy", "Delete"),
        optional_or(class, "volumeBindingMode", "Immediate"),
        flag(class, "allowVolumeExpansion"),
        age(class, now),
    ]
    .into()
}

/// Of several default classes the newest counts, and of two from one second the first by name.
fn mark_default(classes: &[Object], rows: &mut [Row]) {
    let is_default = |class: &Object| {
        ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"]
            .iter()
            .any(|key| entry(class, "metadata.annotations", key) == Some("true"))
    };
    // Times in one form sort as texts.
    let order = |class: &Object| {
        (
            str_at(class, "metadata.creationTimestamp").to_owned(),
            Reverse(str_at(class, "metadata.name").to_owned()),
        )
    };
    let found = classes.iter().enumerate().filter(|(_, class)| is_default(class));
    if let Some((at, class)) = found.max_by_key(|(_, class)| order(class))
        && let Some(row) = rows.get_mut(at)
    {
        row.cells[0] = string_cell(format!("{} (default)", str_at(class, "metadata.name")));
    }
}

fn driver(driver: &Object, now: Now) -> Row {
    let attaches = at(driver, "spec.attachRequired").and_then(Value::as_bool).unwrap_or(true);
    let audiences: Vec<_> =
        items(driver, "spec.tokenRequests").map(|request| str_at(request, "audience")).collect();
    let tokens = match at(driver, "spec.tokenRequests") {
        Some(_) => string_cell(audiences.join(",")),
        None => string_cell(UNSET),
    };
    let modes = strings_at(driver, "spec.volumeLifecycleModes").join(",");
    [
        name(driver),
        Value::Bool(attaches),
        flag(driver, "spec.podInfoOnMount"),
        flag(driver, "spec.storageCapacity"),
        tokens,
        flag(driver, "spec.requiresRepublish"),
        string_cell(if modes.is_empty() { NONE } else { &modes }),
        age(driver, now),
    ]
    .into()
}
