//! Replays recordings of a kube-apiserver that called webhooks, with fake webhooks that send the recorded responses.

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{Request, Response};
use keelson_apiserver::server::Server;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::admission_webhooks::{PLACE, admin, server};
use super::world::Others;
use crate::replay::{agree, masked, request};

/// Webhooks that say what a record has them say, and keep what they are asked.
#[derive(Default)]
struct Hooks {
    answers: HashMap<String, Value>,
    asked: Vec<Value>,
}

impl Hooks {
    /// From now on they say what an exchange has them say, and nobody has asked yet.
    fn begin(&mut self, exchange: &Value) {
        for (path, said) in exchange["hooks"].as_object().into_iter().flatten() {
            self.answers.insert(path.clone(), said.clone());
        }
        self.asked.clear();
    }

    fn answer(&mut self, asked: &Request<Bytes>) -> Option<Response<Bytes>> {
        let mut question: Value = serde_json::from_slice(asked.body()).unwrap();
        let names = ["Accept", "Content-Type", "User-Agent", "Authorization"];
        let headers =
            names.iter().filter_map(|name| Some((*name, asked.headers().get(*name)?.to_str().unwrap())));
        self.asked.push(json!({
            "method": asked.method().as_str(),
            "path": asked.uri().path_and_query().unwrap().as_str(),
            "headers": headers.collect::<HashMap<_, _>>(),
            "body": String::from_utf8_lossy(asked.body()),
        }));
        let said = self.answers.get(asked.uri().path()).filter(|said| said["status"] != 0)?;
        let mut answer = Response::builder().status(u16::try_from(said["status"].as_u64().unwrap()).unwrap());
        // As Go's server guesses.
        if said["headers"]["Content-Type"].is_null()
            && said["body"].as_str().is_some_and(|body| !body.is_empty())
        {
            answer = answer.header("Content-Type", "text/plain; charset=utf-8");
        }
        for (name, values) in said["headers"].as_object().into_iter().flatten() {
            answer = answer.header(name, values[0].as_str().unwrap());
        }
        let id = question["request"]["uid"].as_str().unwrap();
        let body = said["body"].as_str().unwrap_or_default().replace("<question>", id);
        let version = question["request"]["desiredAPIVersion"].clone();
        let mut objects = question["request"]["objects"].take();
        objects
            .as_array_mut()
            .into_iter()
            .flatten()
            .for_each(|object| object["apiVersion"] = version.clone());
        Some(answer.body(body.replace("<objects>", &objects.to_string()).into()).unwrap())
    }
}

/// A server that is asked what a record has, and the webhooks that it asks.
pub(crate) struct Recorded {
    pub(crate) server: Server,
    pub(crate) others: Arc<Others>,
    hooks: Arc<Mutex<Hooks>>,
    authority: String,
}

/// What became of an exchange.
pub(crate) struct Answered {
    pub(crate) warnings: Vec<String>,
    /// Between the answer and the record.
    pub(crate) difference: Option<String>,
    /// What webhooks were asked.
    pub(crate) asked: Vec<Value>,
}

impl Recorded {
    pub(crate) async fn new() -> Recorded {
        let hooks = Arc::new(Mutex::new(Hooks::default()));
        let others = Others::new({
            let hooks = Arc::clone(&hooks);
            move |asked| hooks.lock().answer(asked)
        });
        let authority = BASE64_STANDARD.encode(&others.authority);
        Recorded { server: server(&others).await, others, hooks, authority }
    }

    pub(crate) async fn replay(&self, exchange: &Value) -> Answered {
        self.hooks.lock().begin(exchange);
        let mut asked = request(&exchange["request"]);
        let body = String::from_utf8_lossy(asked.body())
            .replace("<hooks>", PLACE)
            .replace("<authority>", &self.authority);
        *asked.body_mut() = body.into();
        asked.extensions_mut().insert(admin());
        let answer = self.server.handle(&asked).await;
        let status = answer.status().as_u16();
        let warnings = answer.headers().get_all("Warning").iter();
        let warnings = warnings.map(|value| value.to_str().unwrap().to_owned()).collect();
        let body = String::from_utf8_lossy(&answer.into_body().collected().await)
            .replace(PLACE, "<hooks>")
            .replace(&self.authority, "<authority>")
            .replace("127.0.0.1:9443", "<host>");
        let expected = &exchange["answer"];
        let difference = match expected["status"] == status {
            false => Some(format!("{status} instead of {}: {body}", expected["status"])),
            true => differs(&body, expected["body"].as_str().unwrap_or_default()),
        };
        let asked = std::mem::take(&mut self.hooks.lock().asked);
        Answered { warnings, difference, asked }
    }
}

/// What differs between a text and its record.
pub(crate) fn differs(found: &str, wanted: &str) -> Option<String> {
    let found = masked(found.as_bytes());
    if agree(&found, wanted.as_bytes()) {
        return None;
    }
    let at = found.iter().zip(wanted.as_bytes()).take_while(|(one, other)| one == other).count();
    let part = |bytes: &[u8]| {
        let part = &bytes[at.saturating_sub(80).min(bytes.len())..(at + 120).min(bytes.len())];
        part.escape_ascii().to_string()
    };
    Some(format!("at byte {at}\n  found    {}\n  expected {}", part(&found), part(wanted.as_bytes())))
}

/// Exchanges that are not as they were recorded, and those that are known to be so, with the reasons.
pub(crate) struct Wrong {
    waiting: &'static [(&'static str, &'static str)],
    found: Vec<String>,
}

impl Wrong {
    pub(crate) fn new(waiting: &'static [(&'static str, &'static str)]) -> Wrong {
        Wrong { waiting, found: Vec::new() }
    }

    pub(crate) fn note(&mut self, exchange: &Value, difference: Option<String>) {
        let name = exchange["name"].as_str().unwrap();
        match (difference, self.waiting.iter().any(|(waiting, _)| *waiting == name)) {
            (Some(difference), false) => self.found.push(format!("{name}: {difference}")),
            (None, true) => self.found.push(format!("{name}: agrees, and is listed as waiting")),
            _ => {}
        }
    }

    pub(crate) fn check(&self, all: usize) {
        assert!(self.found.is_empty(), "{} of {all}:\n{}", self.found.len(), self.found.join("\n"));
    }
}
