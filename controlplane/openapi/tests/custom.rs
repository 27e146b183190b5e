//! The documents of custom resources are those of a real kube-apiserver with the same CRDs
//! (`tests/fixtures/kubernetes/custom_openapi.json`).

use std::collections::BTreeMap;
use std::io::Read;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::read::GzDecoder;
use keelson_openapi::{
    Document, DocumentFormat, Group, PublishedCrd, Publisher, Resource, V2Fragment, Version, custom,
};
use keelson_schema::Schema;
use serde_json::Value;

use crate::wire::{fields, sorted};

/// Where two trees differ, one line for each place.
fn differences(path: &str, found: &Value, wanted: &Value, out: &mut Vec<String>) {
    match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) => {
            for name in found.keys().chain(wanted.keys().filter(|name| !found.contains_key(*name))) {
                let path = format!("{path}/{name}");
                match (found.get(name), wanted.get(name)) {
                    (Some(found), Some(wanted)) => differences(&path, found, wanted, out),
                    (Some(_), None) => out.push(format!("{path}: too much")),
                    _ => out.push(format!("{path}: is missing")),
                }
            }
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            for (at, (one, other)) in one.iter().zip(other).enumerate() {
                differences(&format!("{path}/{at}"), one, other, out);
            }
        }
        (found, wanted) if found != wanted => {
            out.push(format!("{path}: {:.160} instead of {:.160}", found.to_string(), wanted.to_string()));
        }
        _ => {}
    }
}

/// The parameter `shardSelector`, before a hash of its text.
const SHARDS: &str = "#/parameters/shardSelector-";

/// Leaves out what differs on purpose. The text of the parameter `shardSelector` is in no package of upstream, so that no document here
/// has it. Of `DeleteOptions`, upstream names each group that is compiled into it, here the document's own.
fn comparable(value: &mut Value) {
    match value {
        Value::Object(members) => {
            if let Some(options) = members.get_mut("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions") {
                options["x-kubernetes-group-version-kind"] = Value::Null;
            }
            if members.get("name").is_some_and(|name| name == "shardSelector") {
                members.remove("description");
            }
            members.values_mut().for_each(comparable);
        }
        Value::Array(items) => items.iter_mut().for_each(comparable),
        Value::String(text) if text.starts_with(SHARDS) => text.truncate(SHARDS.len()),
        _ => {}
    }
}

/// One version of a CRD, as the API server reads it.
fn defined(definition: &Value, version: &Value) -> PublishedCrd {
    let text = |value: &Value| -> &'static str { value.as_str().unwrap().to_owned().leak() };
    let (spec, name) = (&definition["spec"], text(&version["name"]));
    let (group, plural, kind) =
        (text(&spec["group"]), text(&spec["names"]["plural"]), text(&spec["names"]["kind"]));
    let schema = Schema::current();
    let id = schema.with_custom(group).kind(group, name, kind).unwrap();
    let resource = |name, kind, id, verbs| Resource {
        name,
        kind,
        id,
        verbs,
        namespaced: spec["scope"] == "Namespaced",
        returns_deleted_object: false,
    };
    let own = [group, name, kind];
    let mut resources =
        vec![resource(plural, own, id, "delete,deletecollection,get,list,patch,create,update,watch")];
    let below = |part| &*format!("{plural}/{part}").leak();
    if version["subresources"]["status"].is_object() {
        resources.push(resource(below("status"), own, id, "get,patch,update"));
    }
    if version["subresources"]["scale"].is_object() {
        let scale = ["autoscaling", "v1", "Scale"];
        let id = schema.kind(scale[0], scale[1], scale[2]).unwrap();
        resources.push(resource(below("scale"), scale, id, "get,patch,update"));
    }
    let selectable = version["selectableFields"].as_array().into_iter().flatten();
    PublishedCrd {
        group,
        version: name,
        kind,
        list_kind: format!("{kind}List").leak(),
        resources,
        schema: Some(version["schema"]["openAPIV3Schema"].clone()),
        preserve_unknown_fields: false,
        selectable_fields: selectable.map(|field| text(&field["jsonPath"]).to_owned()).collect(),
    }
}

/// All versions that are served.
fn all(record: &Value) -> Vec<PublishedCrd> {
    let mut all = Vec::new();
    for definition in record["definitions"].as_array().unwrap() {
        let versions = definition["spec"]["versions"].as_array().unwrap().iter();
        let served = versions.filter(|version| version["served"] == true);
        all.extend(served.map(|version| defined(definition, version)));
    }
    all
}

fn record() -> Value {
    serde_json::from_str(include_str!("../../../tests/fixtures/kubernetes/custom_openapi.json")).unwrap()
}

fn read(document: &Document) -> Value {
    serde_json::from_slice(&document.decompressed()).unwrap()
}

fn compare(path: &str, mut found: Value, wanted: &Value) {
    let mut wanted = wanted["json"].clone();
    comparable(&mut found);
    comparable(&mut wanted);
    let mut out = Vec::new();
    differences("", &found, &wanted, &mut out);
    assert!(out.is_empty(), "{path}: {} differences:\n{}", out.len(), out.join("\n"));
}

/// Collects the named entries at a path of field numbers.
fn named(document: &[u8], path: &[u64], out: &mut BTreeMap<String, Vec<u8>>) {
    let Some((first, rest)) = path.split_first() else {
        let fields = fields(document).unwrap();
        out.insert(String::from_utf8(fields[0].1.to_vec()).unwrap(), sorted(fields[1].1));
        return;
    };
    let inner = fields(document).unwrap().into_iter().filter(|(key, _)| key >> 3 == *first);
    inner.for_each(|(_, value)| named(value, rest, out));
}

/// Bytes to compare, without hashes of `shardSelector`.
fn shown(bytes: &[u8]) -> String {
    let text = bytes.escape_ascii().to_string();
    let (first, rest) = text.split_once(SHARDS).unwrap_or((&text, ""));
    let rest = rest.split(SHARDS).map(|part| part.get(8..).unwrap_or_default());
    std::iter::once(first).chain(rest).collect()
}

/// Compares the protobuf of two documents, path by path and type by type.
fn compare_protobuf(path: &str, found: &Document, wanted: &Value, places: [&[u64]; 2]) {
    let packed = STANDARD.decode(wanted["protobuf"].as_str().unwrap()).unwrap();
    let mut wanted = Vec::new();
    GzDecoder::new(&*packed).read_to_end(&mut wanted).unwrap();
    for place in places {
        let [mut found, mut wanted] = [&found.decompressed()[..], &wanted].map(|document| {
            let mut all = BTreeMap::new();
            named(document, place, &mut all);
            all
        });
        if path.ends_with("v2") {
            found.retain(|name, _| wanted.contains_key(name));
        }
        // See `comparable`.
        for all in [&mut found, &mut wanted] {
            all.remove("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions");
        }
        assert!(!wanted.is_empty() && found.keys().eq(wanted.keys()), "{path}: {:?}", found.keys());
        for (name, wanted) in wanted {
            let (found, wanted) = (shown(&found[&name]), shown(&wanted));
            let at = found.bytes().zip(wanted.bytes()).take_while(|(one, other)| one == other).count();
            assert!(found == wanted, "{path} {name}:\n{:.200}\n{:.200}", &found[at..], &wanted[at..]);
        }
    }
}

#[test]
fn versions_of_custom_groups_have_upstreams_documents() {
    let record = record();
    let all = all(&record);
    let documents = record["documents"].as_object().unwrap().iter().filter(|(path, _)| path.contains("v3"));
    for (path, wanted) in documents {
        let is_there =
            |defined: &&PublishedCrd| path.ends_with(&format!("{}/{}", defined.group, defined.version));
        let defined: Vec<_> = all.iter().filter(is_there).cloned().collect();
        let made = |form| custom(Schema::current(), &defined, form, "tag");
        compare(path, read(&made(DocumentFormat::Json)), wanted);
        compare_protobuf(path, &made(DocumentFormat::Protobuf), wanted, [&[4, 1], &[5, 1, 1]]);
    }
}

/// The v2 document gains the CRDs; the rest of it is unchanged.
#[test]
fn the_document_of_version_2_has_custom_groups_as_upstreams() {
    let record = record();
    let wanted = &record["documents"]["/openapi/v2"];
    let schema = Schema::current();
    let core = Resource {
        name: "configmaps",
        kind: ["", "v1", "ConfigMap"],
        id: schema.kind("", "v1", "ConfigMap").unwrap(),
        namespaced: true,
        verbs: "delete,deletecollection,get,list,patch,create,update,watch",
        returns_deleted_object: false,
    };
    let versions = vec![Version { group: "", name: "v1", resources: vec![core] }];
    let publisher = Publisher::new(schema, "v1".to_owned(), vec![Group { name: "", versions }]);
    let before = read(&publisher.v2(DocumentFormat::Json));

    let fragments = |format| -> Vec<V2Fragment> {
        all(&record).chunks(1).map(|defined| V2Fragment::new(schema, defined, format)).collect()
    };
    let grown = publisher.v2_with_crds(DocumentFormat::Json, "1", &fragments(DocumentFormat::Json));
    let mut added = read(&grown);
    for (part, members) in added.as_object_mut().unwrap() {
        let known = before[part].as_object();
        if let (Some(members), Some(known)) = (members.as_object_mut(), known) {
            let length = members.len();
            members.retain(|name, value| known.get(name) != Some(value));
            assert_eq!(members.len() + known.len(), length, "{part}");
        }
    }
    added
        .as_object_mut()
        .unwrap()
        .retain(|_, members| members.as_object().is_some_and(|all| !all.is_empty()));
    compare("v2", added, wanted);
    let protobuf =
        publisher.v2_with_crds(DocumentFormat::Protobuf, "1", &fragments(DocumentFormat::Protobuf));
    compare_protobuf("v2", &protobuf, wanted, [&[8, 2], &[9, 1]]);

    assert_eq!(protobuf.etag, grown.etag);
    let again = publisher.v2_with_crds(DocumentFormat::Json, "1", &[]);
    assert_eq!(again.gzipped, grown.gzipped);
    assert_ne!(publisher.v2_with_crds(DocumentFormat::Json, "2", &[]).etag, grown.etag);
    assert_eq!(read(&publisher.v2(DocumentFormat::Json)), before);
}
