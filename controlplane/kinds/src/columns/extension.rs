//! Table columns of CustomResourceDefinition, APIService, StorageVersion and StorageVersionMigration.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresourcedefinition/tableconvertor`, k8s.io/kube-aggregator
//! `pkg/registry/apiservice/etcd`, k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, CREATED, Column, KindPrinter, NAME, Now, Row, TableConvertor};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("apiextensions.k8s.io", "v1", "CustomResourceDefinition"),
        &[
            NAME,
            Column::text("Scope", Literal("Cluster/Namespaced")),
            Column::text("Versions", Literal("Served versions")),
            CREATED,
            Column::text("Group", Literal("API group")).wide(),
            Column::text("Kind", Literal("CustomResource kind")).wide(),
            Column::text("ShortNames", Literal("Short names")).wide(),
            Column::flag("Established", Literal("Established status")).wide(),
        ],
        custom,
    )
    .with_convertor(TableConvertor::Fallback),
    &KindPrinter::new(
        ("apiregistration.k8s.io", "v1", "APIService"),
        &[
            NAME,
            Column::text("Service", Literal("The reference to the service that hosts this API endpoint.")),
            Column::text("Available", Literal("Whether this service is available.")),
            AGE,
        ],
        service,
    )
    .with_convertor(TableConvertor::Aggregator),
    &KindPrinter::new(
        ("internal.apiserver.k8s.io", "v1alpha1", "StorageVersion"),
        &[
            NAME,
            Column::text("CommonEncodingVersion", Field(STORED, "commonEncodingVersion")),
            Column::text("StorageVersions", Field(STORED, "storageVersions")),
            AGE,
        ],
        |version, now| {
            let server =
                |server| format!("{}={}", str_at(server, "apiServerID"), str_at(server, "encodingVersion"));
            let servers: Vec<_> = items(version, "status.storageVersions").map(server).collect();
            [
                name(version),
                optional_or(version, "status.commonEncodingVersion", UNSET),
                string_cell(list_with_more(&servers, 3)),
                age(version, now),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        ("storagemigration.k8s.io", "v1", "StorageVersionMigration"),
        &[
            Column { format: "", ..NAME },
            Column::text("Resource", Literal("GroupResource to migrate")),
            Column::text("Status", Literal("Status of the migration")),
        ],
        migration,
    ),
];

const STORED: &str = "apiserverinternal.v1alpha1.StorageVersionStatus";

fn custom(definition: &Object, _: Now) -> Row {
    let version = |version: &Object| {
        let mark = if bool_at(version, "storage") { "(storage)" } else { "" };
        format!("{}{mark}", str_at(version, "name"))
    };
    let served = items(definition, "spec.versions").filter(|version| bool_at(version, "served"));
    let mut versions: Vec<_> = served.map(version).collect();
    versions.sort_unstable();
    let established = items(definition, "status.conditions")
        .any(|condition| (str_at(condition, "type"), str_at(condition, "status")) == ("Established", "True"));
    [
        name(definition),
        text(definition, "spec.scope"),
        string_cell(versions.join(",")),
        created(definition),
        text(definition, "spec.group"),
        text(definition, "spec.names.kind"),
        string_cell(strings_at(definition, "spec.names.shortNames").join(",")),
        Value::Bool(established),
    ]
    .into()
}

fn service(service: &Object, now: Now) -> Row {
    let host = match object_at(service, "spec.service") {
        Some(host) => format!("{}/{}", str_at(host, "namespace"), str_at(host, "name")),
        None => "Local".to_owned(),
    };
    let available = match condition(service, "status.conditions", "Available") {
        None => "Unknown".to_owned(),
        Some(found) => match (str_at(found, "status"), str_at(found, "reason")) {
            (status @ "True", _) | (status, "") => status.to_owned(),
            (status, reason) => format!("{status} ({reason})"),
        },
    };
    [name(service), string_cell(host), string_cell(available), age(service, now)].into()
}

fn migration(migration: &Object, _: Now) -> Row {
    let resource = str_at(migration, "spec.resource.resource");
    let resource = match str_at(migration, "spec.resource.group") {
        "" => resource.to_owned(),
        group => format!("{resource}.{group}"),
    };
    let status = items(migration, "status.conditions")
        .filter(|condition| str_at(condition, "status") == "True")
        .map(|condition| str_at(condition, "type"))
        .rfind(|kind| matches!(*kind, "Running" | "Succeeded" | "Failed"));
    [name(migration), string_cell(resource), string_cell(status.unwrap_or("Unknown"))].into()
}
