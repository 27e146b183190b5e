//! The columns of every kind, as upstream's printers define them (`controlplane/kinds/record/columns` wrote them down).

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::catalog::{Catalog, ServedResource};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};

use crate::common;

/// Kinds that cannot be listed.
const UNLISTED: [&str; 2] = ["ComponentStatus", "Scale"];

/// Kinds with a description that differs, and why.
const DIFFERENT: [(&str, &str); 1] =
    [("Eviction", "two texts have tabs, which are spaces in the package that documentation comes from")];

#[tokio::test]
async fn every_kind_has_upstreams_columns() {
    let offer: ServedVersions = "api/all=true".parse().unwrap();
    let server = common::offering(offer.clone(), Arc::new(Memory::default()), "{}");
    let catalog = Catalog::new(Schema::current(), &offer);
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for line in include_str!("recorded/columns.jsonl").lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        let kind = line["kind"].as_str().unwrap();
        if UNLISTED.contains(&kind) {
            continue;
        }
        let path = path(&catalog, line["group"].as_str().unwrap(), kind);
        let request = Request::get(&path)
            .header("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io")
            .extension(common::admin());
        let answer = server.handle(&request.body(Bytes::new()).unwrap()).await;
        let body = answer.into_body().collected().await;
        let table: Value = serde_json::from_slice(&body).unwrap();
        let columns: Vec<_> =
            table["columnDefinitions"].as_array().into_iter().flatten().map(column).collect();
        seen += 1;
        let differs = Value::Array(columns.clone()) != line["columns"];
        if differs != DIFFERENT.iter().any(|(known, _)| *known == kind) {
            wrong.push(format!("{path}\n  found    {columns:?}\n  expected {:?}", line["columns"]));
        }
    }
    assert!(seen > 60, "only {seen} kinds");
    assert!(wrong.is_empty(), "{} of {seen}:\n{}", wrong.len(), wrong.join("\n"));
}

/// Where all objects of a kind are.
fn path(catalog: &Catalog, group: &str, kind: &str) -> String {
    let is_its =
        |served: &&ServedResource| served.kind.kind == kind && served.verbs().any(|verb| verb == "list");
    let versions = &catalog.group(group).unwrap().versions;
    let served = versions.iter().find_map(|version| version.resources.iter().find(is_its));
    let served = served.unwrap_or_else(|| panic!("{kind} of {group} is not served"));
    let root = if group.is_empty() { "/api" } else { "/apis" };
    format!("{root}/{}/{}", served.kind.api_version(), served.resource.name)
}

/// A definition as the record has it: with a number (FNV-1a) instead of the description.
fn column(definition: &Value) -> Value {
    let text = definition["description"].as_str().unwrap();
    let hash =
        text.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    json!([definition["name"], definition["type"], definition["format"], definition["priority"], hash])
}
