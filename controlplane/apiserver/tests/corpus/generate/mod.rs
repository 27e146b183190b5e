//! Generates the requests of the corpus and sends them to a real server.
//!
//! A [`Scene`] is the requests for one resource, in this order: `create.rs`, `lifecycle.rs`, `subresources.rs`.
//!
//! # Invariants
//! - Requests follow from the objects in `bases.json`, the schema's data, the seed and the answers of the real server, which
//!   decides what an object may hold.
//! - A scene leaves no object behind.

mod claims;
mod create;
mod fields;
mod lifecycle;
mod random;
mod subresources;

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use keelson_schema::table::{Resource, TypeId};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::corpus::exchange::{Answer, Exchange, Part, Request, Said};
use crate::corpus::peer::Peer;
use random::Random;

/// An object that the real server accepts, from which the others are made.
#[derive(Debug, Deserialize)]
pub(crate) struct Base {
    /// `apps/v1 deployments`.
    pub(crate) of: String,
    /// Never kept: a part of the server would go on changing it, or change with it.
    #[serde(default)]
    pub(crate) dry: bool,
    pub(crate) object: Value,
}

/// All bases; those of one resource stand together.
pub(crate) fn bases() -> Vec<Base> {
    let path = crate::corpus::exchange::folder().join("bases.json");
    let text =
        std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()));
    let mut bases: Vec<Base> = serde_json::from_str(&text).expect("bases");
    bases.sort_by(|one, other| one.of.cmp(&other.of));
    bases
}

/// A resource and where it is asked for.
pub(crate) struct Subject {
    pub(crate) resource: &'static Resource,
    pub(crate) id: TypeId,
    pub(crate) api_version: String,
    /// Empty for a resource without.
    pub(crate) namespace: String,
    /// The path of its objects.
    pub(crate) collection: String,
    /// The path of its objects in all namespaces.
    pub(crate) everywhere: String,
}

impl Subject {
    fn new(schema: Schema, of: &str) -> Subject {
        let (api_version, name) = of.split_once(' ').expect("a version and a resource");
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let resource = schema.resource(group, version, name).unwrap_or_else(|| panic!("nobody knows {of}"));
        let id = schema.kind(group, version, resource.kind).expect("the schema has the kind");
        let short = group.split('.').next().filter(|group| !group.is_empty()).unwrap_or("core");
        let namespace = if resource.namespaced { format!("{short}-{version}-{name}") } else { String::new() };
        let root =
            if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        let collection = match namespace.as_str() {
            "" => format!("{root}/{name}"),
            namespace => format!("{root}/namespaces/{namespace}/{name}"),
        };
        let everywhere = format!("{root}/{name}");
        Subject { resource, id, api_version: api_version.to_owned(), namespace, collection, everywhere }
    }

    fn has(&self, verb: &str) -> bool {
        self.resource.attribute("verbs").unwrap_or_default().split(',').any(|known| known == verb)
    }
}

/// The requests for one resource so far, and their answers.
pub(crate) struct Scene<'a> {
    pub(crate) schema: Schema,
    pub(crate) subject: Subject,
    pub(crate) random: Random,
    /// How many requests are made of each field, compared with the usual.
    pub(crate) thoroughness: f64,
    of: String,
    peer: &'a mut Peer,
    said: Said,
    exchanges: Vec<Exchange>,
}

/// Makes all requests for one resource.
pub(crate) fn scene(peer: &mut Peer, seed: u64, thoroughness: f64, bases: &[Base]) -> Vec<Exchange> {
    let of = bases[0].of.clone();
    let schema = Schema::current();
    let (subject, random) = (Subject::new(schema, &of), Random::new(seed, &of));
    let (said, exchanges) = (Said::default(), Vec::new());
    let mut scene = Scene { schema, subject, random, thoroughness, of, peer, said, exchanges };
    if !scene.subject.namespace.is_empty() {
        let namespace = json!({ "metadata": { "name": scene.subject.namespace } });
        scene.one(Part::Setup, "its namespace", Request::post("/api/v1/namespaces", &namespace));
    }
    let objects: Vec<Value> = bases.iter().map(|base| scene.dressed(&base.object)).collect();
    for object in &objects {
        create::each_field(&mut scene, object);
    }
    let is_kept = scene.subject.has("list") && bases.iter().all(|base| !base.dry);
    if is_kept {
        lifecycle::from_birth_to_death(&mut scene, &objects);
    }
    scene.exchanges
}

impl Scene<'_> {
    /// Sends a request, and remembers it with its answer.
    pub(crate) fn one(&mut self, part: Part, what: &str, request: Request) -> Answer {
        self.at_once(part, vec![(what.to_owned(), String::new(), request)]).remove(0)
    }

    /// The same; later requests can name what the answer said.
    pub(crate) fn told(&mut self, part: Part, what: &str, said: &str, request: Request) -> Answer {
        self.at_once(part, vec![(what.to_owned(), said.to_owned(), request)]).remove(0)
    }

    /// Sends requests that do not concern each other at the same time: watches take a second each.
    pub(crate) fn at_once(&mut self, part: Part, all: Vec<(String, String, Request)>) -> Vec<Answer> {
        let requests: Vec<_> = all.iter().map(|(_, said, request)| (said.clone(), request.clone())).collect();
        let answers = self.peer.ask(&requests, &mut self.said);
        for ((what, said, request), answer) in all.into_iter().zip(&answers) {
            let of = self.of.clone();
            self.exchanges.push(Exchange { of, part, what, said, request, answer: answer.clone() });
        }
        answers
    }

    /// A base with its kind, in the namespace of the scene.
    fn dressed(&self, base: &Value) -> Value {
        let namespace = if self.subject.namespace.is_empty() { "default" } else { &self.subject.namespace };
        let text = base.to_string().replace("<namespace>", namespace);
        let mut object: Value = serde_json::from_str(&text).expect("still JSON");
        object["apiVersion"] = json!(self.subject.api_version);
        object["kind"] = json!(self.subject.resource.kind);
        object
    }

    /// An object in another form than JSON.
    fn encoded(&self, format: Format, object: &Value) -> Request {
        let text = Bytes::from(object.to_string());
        let decoded =
            codec::decode(self.schema, Format::Json, &text, None, false).expect("a base is an object");
        let body = codec::encode(self.schema, format, decoded.id, &decoded.object);
        let headers = BTreeMap::from([("Content-Type".to_owned(), format.media_type().to_owned())]);
        match String::from_utf8(body) {
            Ok(body) => Request { headers, body, ..Request::default() },
            Err(error) => {
                Request { headers, binary: STANDARD.encode(error.as_bytes()), ..Request::default() }
            }
        }
    }
}

impl Request {
    /// A request without a body.
    pub(crate) fn new(method: &str, path: &str) -> Request {
        Request { method: method.to_owned(), path: path.to_owned(), ..Request::default() }
    }

    pub(crate) fn get(path: &str) -> Request {
        Request::new("GET", path)
    }

    pub(crate) fn post(path: &str, body: &Value) -> Request {
        Request::new("POST", path).json("application/json", body)
    }

    pub(crate) fn put(path: &str, body: &Value) -> Request {
        Request::new("PUT", path).json("application/json", body)
    }

    pub(crate) fn patch(path: &str, media_type: &str, body: &Value) -> Request {
        Request::new("PATCH", path).json(&format!("application/{media_type}"), body)
    }

    pub(crate) fn delete(path: &str, options: &Value) -> Request {
        Request::new("DELETE", path).json("application/json", options)
    }

    pub(crate) fn json(mut self, media_type: &str, body: &Value) -> Request {
        self.body = body.to_string();
        self.with("Content-Type", media_type)
    }

    pub(crate) fn with(mut self, header: &str, value: &str) -> Request {
        self.headers.insert(header.to_owned(), value.to_owned());
        self
    }

    /// As somebody else.
    pub(crate) fn by(mut self, user: &str) -> Request {
        user.clone_into(&mut self.user);
        self
    }
}
