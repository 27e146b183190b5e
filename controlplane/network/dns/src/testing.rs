//! A small cluster and a clock that stands still, for the tests of this crate.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use keelson_client::views::{EndpointSlice, Object, PartialObjectMetadata, Service};
use keelson_client::{Clock, Event, Timestamp};
use serde_json::{Value, from_value, json};

use crate::Options;
use crate::responder::Responder;
use crate::zone::Zone;

struct Still;

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(1)
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(future::pending())
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

/// The namespace `shop` and its objects.
pub(crate) fn objects() -> Vec<Object> {
    let service = |name: &str, spec: Value| {
        let object = json!({ "metadata": { "namespace": "shop", "name": name }, "spec": spec });
        Object::from(from_value::<Service>(object).unwrap())
    };
    let alias =
        |name: &str, target: &str| service(name, json!({ "type": "ExternalName", "externalName": target }));
    let slice = |name: &str, service: &str, port: Value, endpoints: Value| {
        let labels = json!({ "kubernetes.io/service-name": service });
        let metadata = json!({ "namespace": "shop", "name": name, "labels": labels });
        let object = json!({ "metadata": metadata, "ports": [port], "endpoints": endpoints });
        Object::from(from_value::<EndpointSlice>(object).unwrap())
    };
    let port = |name: &str, number: u16| json!({ "name": name, "protocol": "TCP", "port": number });
    let db = json!([
        { "addresses": ["10.244.0.5"], "hostname": "db-0", "conditions": { "ready": true } },
        { "addresses": ["10.244.0.6"] },
        { "addresses": ["10.244.0.7"], "hostname": "db-2", "conditions": { "ready": false } },
    ]);
    let large = (1..=100).map(|host| json!({ "addresses": [format!("10.244.1.{host}")] })).collect();
    vec![
        from_value::<PartialObjectMetadata>(json!({ "metadata": { "name": "shop" } })).unwrap().into(),
        service(
            "web",
            json!({ "clusterIPs": ["10.96.0.20"], "ports": [port("http", 80), port("https", 443)] }),
        ),
        slice("web-a", "web", port("http", 8080), json!([{ "addresses": ["10.244.0.5"] }])),
        service("both", json!({ "clusterIPs": ["10.96.0.21", "fd00::21"], "ports": [port("", 80)] })),
        service("db", json!({ "clusterIPs": ["None"], "ports": [port("sql", 1)] })),
        slice("db-a", "db", port("sql", 5432), db),
        // An endpoint is in two slices while it moves from one to the other.
        slice("db-b", "db", port("sql", 5432), json!([{ "addresses": ["10.244.0.6"] }])),
        service("idle", json!({ "clusterIPs": ["None"] })),
        service("large", json!({ "clusterIPs": ["None"] })),
        slice("large-a", "large", port("http", 80), large),
        alias("outside", "www.example.test"),
        alias("address", "192.0.2.1"),
        alias("inside", "web.shop.svc.cluster.local"),
        alias("cycle", "cycle.shop.svc.cluster.local."),
    ]
}

pub(crate) fn zone() -> Zone {
    let mut zone = Zone::new("Cluster.Local.", 1);
    objects().into_iter().for_each(|new| zone.index.apply(&Event::Applied { old: None, new }));
    zone.is_synced = true;
    zone
}

pub(crate) fn responder(upstreams: &[SocketAddr]) -> Responder {
    let options = Options { domain: "cluster.local".to_owned(), upstreams: upstreams.to_vec() };
    let responder = Responder::new(Arc::new(Still), options);
    *responder.zone.write() = zone();
    responder
}

pub(crate) fn question(name: &str, kind: RecordType) -> Query {
    Query::query(Name::from_ascii(name).unwrap(), kind)
}

pub(crate) fn request(name: &str, kind: RecordType) -> Message {
    let mut request = Message::new(4711, MessageType::Query, OpCode::Query);
    request.queries.push(question(name, kind));
    request
}

/// A response code and the data of records, as one line.
pub(crate) fn shown(code: ResponseCode, records: &[Record]) -> String {
    let data: Vec<String> = records.iter().map(|record| record.data.to_string()).collect();
    format!("{code:?} {}", data.join(", ")).trim_end().to_owned()
}
