//! The node authorizer, against upstream's decisions (`record/access/nodes`) for 18,000 requests in 300 clusters.

use std::io::Read;
use std::sync::Arc;

use flate2::read::GzDecoder;
use keelson_apiserver::access::Identity;
use keelson_apiserver::access::authorize::{Attributes, NodeGraph, authorize_node};
use keelson_apiserver::selector::fields;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::Value;

const KINDS: [(&str, &str, &str); 5] = [
    ("pods", "v1", "Pod"),
    ("persistentvolumes", "v1", "PersistentVolume"),
    ("volumeattachments", "storage.k8s.io/v1", "VolumeAttachment"),
    ("resourceslices", "resource.k8s.io/v1", "ResourceSlice"),
    ("podcertificaterequests", "certificates.k8s.io/v1", "PodCertificateRequest"),
];

async fn store(cluster: &Value) -> Arc<Memory> {
    let store = Arc::new(Memory::default());
    for (place, version, kind) in KINDS {
        for object in cluster[place].as_array().into_iter().flatten() {
            let mut object = object.clone();
            (object["apiVersion"], object["kind"]) = (version.into(), kind.into());
            let metadata = &object["metadata"];
            let namespace = metadata["namespace"].as_str().map(|name| format!("{name}/")).unwrap_or_default();
            let key = format!("/registry/{place}/{namespace}{}", metadata["name"].as_str().unwrap());
            store.put(&key, 0, object.to_string().into()).await.unwrap();
        }
    }
    store
}

#[tokio::test]
async fn the_node_authorizer_matches_upstream() {
    let mut record = String::new();
    GzDecoder::new(&include_bytes!("../recorded/nodes.jsonl.gz")[..]).read_to_string(&mut record).unwrap();
    let (mut asked, mut allowed, mut wrong) = (0, 0, Vec::new());
    for line in record.lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        let store = store(&line["cluster"]).await;
        let relations = NodeGraph::new(Schema::current(), &*store);
        for question in line["questions"].as_array().unwrap() {
            let text = |name: &str| question[name].as_str().unwrap_or_default().to_owned();
            let groups = question["g"].as_array().into_iter().flatten();
            let who = Identity {
                user: text("u"),
                groups: groups.map(|group| group.as_str().unwrap().to_owned()).collect(),
                ..Identity::default()
            };
            let attributes = Attributes {
                is_resource: question["p"].is_null(),
                verb: text("v"),
                group: text("a"),
                version: "v1".to_owned(),
                resource: text("r"),
                subresource: text("s"),
                namespace: text("ns"),
                name: text("n"),
                path: text("p"),
                fields: fields::Selector::parse(&text("f")).unwrap(),
                ..Attributes::default()
            };
            let found = match authorize_node(&relations, &who, &attributes).await.unwrap() {
                Ok(()) => "+".to_owned(),
                Err(why) => why,
            };
            asked += 1;
            allowed += usize::from(found == "+");
            if question["="] != found {
                wrong.push(format!("{question}: {found}"));
            }
        }
    }
    assert!(asked >= 18_000 && allowed > 2_000, "{asked} questions, {allowed} allowed");
    let some = wrong[..wrong.len().min(10)].join("\n");
    assert!(wrong.is_empty(), "{} of {asked} differ, e.g.\n{some}", wrong.len());
}
