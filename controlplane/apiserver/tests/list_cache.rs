//! The list cache: a repeated list equals, byte for byte, that of a server with an empty cache.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::Request;
use http_body_util::{BodyExt, Empty};
use keelson_apiserver::edge::{Edge, Limits};
use keelson_apiserver::response::Payload;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server, Sleep};
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{Store, Written};
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::json;
use tower::Service;

use crate::common;

const METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const OBJECTS: usize = 300;

/// A world in which no time passes, so that nothing is forgotten.
struct Patient;

impl Ambient for Patient {
    fn now(&self) -> String {
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> Sleep {
        Box::pin(std::future::pending())
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

fn server(store: &Arc<Memory>) -> Server {
    let options = Options {
        served_versions: ServedVersions::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::new(),
    };
    Server::new(Schema::current(), store.clone(), Arc::new(Patient), options)
}

async fn write(store: &Memory, name: &str, text: Option<&str>) {
    let key = format!("/registry/configmaps/n/{name}");
    let held = store.get(&key).await.unwrap().found.map_or(0, |kept| kept.revision);
    let written = match text {
        Some(text) => {
            let metadata = json!({ "name": name, "namespace": "n" });
            let object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "k": text.repeat(200) } });
            let decoded =
                codec::decode(Schema::current(), Format::Json, &object.to_string().into(), None, false)
                    .unwrap();
            let value = codec::encode(Schema::current(), Format::Protobuf, decoded.id, &decoded.object);
            store.put(&key, held, value.into()).await
        }
        None if held == 0 => return,
        None => store.delete(&key, held).await,
    };
    assert!(matches!(written, Ok(Written::Done(_))), "{key}");
}

async fn list(server: &Server, accept: &str) -> (bool, Bytes) {
    let request = Request::get("/api/v1/configmaps").header("Accept", accept).extension(common::admin());
    let answer = server.handle(&request.body(Bytes::new()).unwrap()).await;
    assert_eq!(answer.status(), 200);
    let payload = answer.into_body();
    (matches!(payload, Payload::Shared(_)), payload.collected().await)
}

fn name(number: usize) -> String {
    format!("c{number:04}")
}

#[tokio::test]
async fn a_repeated_list_is_up_to_date() {
    let store = Arc::new(Memory::default());
    for number in 0..OBJECTS {
        write(&store, &name(number), Some("some text ")).await;
    }
    let patient = server(&store);
    // Number and text of what is written between two lists; nothing deletes.
    let everything = || (0..OBJECTS).map(name);
    let one = |name: &str, text| vec![(name.to_owned(), text)];
    let rounds: Vec<Vec<(String, Option<&str>)>> = vec![
        Vec::new(),
        Vec::new(),
        one("c0150", Some("another text ")),
        one("c0000", None),
        one("a", Some("before all ")),
        one("z", Some("behind all ")),
        // The first objects of several pieces, and with them whole pieces.
        (0..70).map(|number| (name(number), None)).chain([("a".to_owned(), None)]).collect(),
        (100..140).map(|number| (name(number), Some("a much longer text than before "))).collect(),
        everything().map(|name| (name, Some("all of them "))).collect(),
        everything().map(|name| (name, None)).chain([("z".to_owned(), None)]).collect(),
        one("c0003", Some("the only one ")),
        everything().map(|name| (name, Some("as before "))).collect(),
    ];
    for (round, writes) in rounds.into_iter().enumerate() {
        for (name, text) in writes {
            write(&store, &name, text).await;
        }
        for accept in [Format::Json.media_type(), Format::Protobuf.media_type(), METADATA] {
            let (is_shared, found) = list(&patient, accept).await;
            let (_, expected) = list(&server(&store), accept).await;
            assert!(found == expected, "round {round}: {accept}");
            // Of metadata alone the list is not long.
            assert_eq!(is_shared, round > 0 && accept != METADATA, "round {round}: {accept}");
        }
    }
}

#[tokio::test]
async fn a_compressed_list_has_the_same_content() {
    let store = Arc::new(Memory::default());
    for number in 0..OBJECTS {
        write(&store, &name(number), Some("some text ")).await;
    }
    let edge = Edge::new(Arc::new(server(&store)), Limits::default());
    for round in 0..3 {
        let request = Request::get("/api/v1/configmaps").header("Accept", "application/json");
        let request = request.header("Accept-Encoding", "gzip").extension(common::admin());
        let answer = edge.requests().call(request.body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
        assert_eq!(answer.headers()["content-encoding"], "gzip");
        let packed = answer.into_body().collect().await.unwrap().to_bytes();
        let mut found = Vec::new();
        MultiGzDecoder::new(&packed[..]).read_to_end(&mut found).unwrap();
        assert!(found == list(&server(&store), "application/json").await.1, "round {round}");
    }
}
