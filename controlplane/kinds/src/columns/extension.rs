//! Table columns of CustomResourceDefinition, APIService, StorageVersion and StorageVersionMigration.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresourcedefinition/tableconvertor`, k8s.io/kube-aggregator
//! `pkg/registry/apiservice/etcd`, k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::About::{Field, Words};
use super::cells::*;
use super::{AGE, CREATED, Column, Maker, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[
    &Printed::new(
        ("apiextensions.k8s.io", "v1", "CustomResourceDefinition"),
        &[
            NAME,
            Column::text("Scope", Words("Cluster/Namespaced")),
            Column::text("Versions", Words("Served versions")),
            CREATED,
            Column::text("Group", Words("API group")).wide(),
            Column::text("Kind", Words("CustomResource kind")).wide(),
            Column::text("ShortNames", Words("Short names")).wide(),
            Column::flag("Established", Words("Established status")).wide(),
        ],
        custom,
    )
    .made_by(Maker::Fallback),
    &Printed::new(
        ("apiregistration.k8s.io", "v1", "APIService"),
        &[
            NAME,
            Column::text("Service", Words("The reference to the service that hosts this API endpoint.")),
            Column::text("Available", Words("Whether this service is available.")),
            AGE,
        ],
        service,
    )
    .made_by(Maker::Aggregator),
    &Printed::new(
        ("internal.apiserver.k8s.io", "v1alpha1", "StorageVersion"),
        &[
            NAME,
            Column::text("CommonEncodingVersion", Field(STORED, "commonEncodingVersion")),
            Column::text("StorageVersions", Field(STORED, "storageVersions")),
            AGE,
        ],
        |version, now| {
            let server =
                |server| format!("{}={}", word(server, "apiServerID"), word(server, "encodingVersion"));
            let servers: Vec<_> = items(version, "status.storageVersions").map(server).collect();
            [
                name(version),
                pointed(version, "status.commonEncodingVersion", UNSET),
                said(few(&servers, 3)),
                age(version, now),
            ]
            .into()
        },
    ),
    &Printed::new(
        ("storagemigration.k8s.io", "v1", "StorageVersionMigration"),
        &[
            Column { format: "", ..NAME },
            Column::text("Resource", Words("GroupResource to migrate")),
            Column::text("Status", Words("Status of the migration")),
        ],
        migration,
    ),
];

const STORED: &str = "apiserverinternal.v1alpha1.StorageVersionStatus";

fn custom(definition: &Object, _: Now) -> Row {
    let version = |version: &Object| {
        let mark = if holds(version, "storage") { "(storage)" } else { "" };
        format!("{}{mark}", word(version, "name"))
    };
    let served = items(definition, "spec.versions").filter(|version| holds(version, "served"));
    let mut versions: Vec<_> = served.map(version).collect();
    versions.sort_unstable();
    let established = items(definition, "status.conditions")
        .any(|condition| (word(condition, "type"), word(condition, "status")) == ("Established", "True"));
    [
        name(definition),
        text(definition, "spec.scope"),
        said(versions.join(",")),
        created(definition),
        text(definition, "spec.group"),
        text(definition, "spec.names.kind"),
        said(words(definition, "spec.names.shortNames").join(",")),
        Value::Bool(established),
    ]
    .into()
}

fn service(service: &Object, now: Now) -> Row {
    let host = match part(service, "spec.service") {
        Some(host) => format!("{}/{}", word(host, "namespace"), word(host, "name")),
        None => "Local".to_owned(),
    };
    let available = match condition(service, "status.conditions", "Available") {
        None => "Unknown".to_owned(),
        Some(found) => match (word(found, "status"), word(found, "reason")) {
            (status @ "True", _) | (status, "") => status.to_owned(),
            (status, reason) => format!("{status} ({reason})"),
        },
    };
    [name(service), said(host), said(available), age(service, now)].into()
}

fn migration(migration: &Object, _: Now) -> Row {
    let resource = word(migration, "spec.resource.resource");
    let resource = match word(migration, "spec.resource.group") {
        "" => resource.to_owned(),
        group => format!("{resource}.{group}"),
    };
    let status = items(migration, "status.conditions")
        .filter(|condition| word(condition, "status") == "True")
        .map(|condition| word(condition, "type"))
        .rfind(|kind| matches!(*kind, "Running" | "Succeeded" | "Failed"));
    [name(migration), said(resource), said(status.unwrap_or("Unknown"))].into()
}
