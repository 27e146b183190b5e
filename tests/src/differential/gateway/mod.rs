//! The JSON gateways of two servers side by side: the same random requests, good and bad, answers compared field by field.
//!
//! The requests are made in [`request`] and damaged in [`damage`].
//!
//! # Invariants
//! - Status, the headers a gateway sets and the JSON are equal, except for what belongs to one server and for the words of the
//!   JSON reader after `proto:`, which change from build to build of etcd on purpose (the protobuf library inserts spaces by a
//!   hash of the program).

pub mod damage;
pub mod request;

use std::collections::BTreeMap;

use serde_json::Value;

use crate::cluster::{Cluster, ClusterError};
use crate::differential::run::Sides;
use crate::http::{Answer, parse, raw};
use request::{Asked, Authorization, generate};

/// A run ends after so many differences.
const DIFFERENCES_MAX: usize = 12;

/// Fields whose values belong to one server: shown as there, not compared.
const OWN: &[&str] = &[
    "cluster_id",
    "member_id",
    "raft_term",
    "raftTerm",
    "raftIndex",
    "raftAppliedIndex",
    "leader",
    "dbSize",
    "dbSizeInUse",
    "peerURLs",
    "clientURLs",
    "token",
    "storageVersion",
];

/// Statuses, and texts of refusals, with how often they were compared.
pub type Tally = BTreeMap<String, usize>;

/// Runs the requests of a seed on a fresh pair of servers; the error names the first differences.
///
/// # Errors
/// If a server does not start.
pub async fn compare(sides: &Sides, seed: u64, count: usize) -> Result<Result<Tally, String>, ClusterError> {
    let (left, right) = tokio::join!(
        Cluster::start(sides.options(sides.left).flag_all(&sides.left_flags)),
        Cluster::start(sides.options(sides.right))
    );
    let (left, right) = (left?, right?);
    let mut left = Side { address: left.member(0).client_address(), token: None };
    let mut right = Side { address: right.member(0).client_address(), token: None };
    let mut tally = Tally::new();
    let mut differences: Vec<String> = Vec::new();
    for asked in generate(seed, count) {
        let (left, right) = tokio::join!(left.ask(&asked), right.ask(&asked));
        if left != right || left.is_lost() {
            differences.push(format!("{asked:#?}\nleft:  {left:#?}\nright: {right:#?}"));
            if differences.len() == DIFFERENCES_MAX {
                break;
            }
            continue;
        }
        *tally.entry(format!("{} {}", left.status, left.message())).or_default() += 1;
    }
    match differences.is_empty() {
        true => Ok(Ok(tally)),
        false => {
            Ok(Err(format!("seed {seed}, the first may explain the others:\n{}", differences.join("\n\n"))))
        }
    }
}

/// What is compared.
#[derive(Clone, Debug, PartialEq)]
struct Seen {
    status: u16,
    headers: Vec<String>,
    /// The values of the body, one after the other; text that is no JSON as a string.
    body: Vec<Value>,
}

impl Seen {
    fn is_lost(&self) -> bool {
        self.status == 0
    }

    fn message(&self) -> &str {
        self.body.first().and_then(|body| body["message"].as_str()).unwrap_or_default()
    }
}

struct Side {
    address: String,
    token: Option<String>,
}

impl Side {
    async fn ask(&mut self, asked: &Asked) -> Seen {
        let authorization = match (&asked.authorization, &self.token) {
            (Authorization::Token, Some(token)) => format!("Authorization: {token}\r\n"),
            (Authorization::Bearer, Some(token)) => format!("Authorization: Bearer {token}\r\n"),
            (Authorization::Nonsense, _) => "Authorization: nobodyissuedthis.1\r\n".to_owned(),
            _ => String::new(),
        };
        let head = format!(
            "{} {} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{}{authorization}Content-Length: {}\r\n\r\n",
            asked.method,
            asked.path,
            self.address,
            asked.headers,
            asked.body.len()
        );
        let bytes = [head.as_bytes(), asked.body.as_bytes()].concat();
        let answer = match raw(&self.address, &bytes).await {
            Ok(bytes) => parse(&String::from_utf8_lossy(&bytes)),
            Err(error) => Err(error),
        };
        match answer {
            Ok(answer) => {
                if let Ok(body) = serde_json::from_str::<Value>(&answer.body)
                    && let Some(token) = body["token"].as_str()
                {
                    self.token = Some(token.to_owned());
                }
                seen(asked, &answer)
            }
            Err(error) => Seen { status: 0, headers: Vec::new(), body: vec![Value::from(error.to_string())] },
        }
    }
}

fn seen(asked: &Asked, answer: &Answer) -> Seen {
    let mut body: Vec<Value> = Vec::new();
    for value in serde_json::Deserializer::from_str(&answer.body).into_iter() {
        match value {
            Ok(value) => body.push(value),
            Err(_) => {
                body = vec![Value::from(answer.body.clone())];
                break;
            }
        }
    }
    body.iter_mut().for_each(|value| mask(&asked.path, value));
    Seen { status: answer.status, headers: headers(answer), body }
}

fn mask(path: &str, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let chosen = match name.as_str() {
                    "TTL" => path.ends_with("timetolive") || path.ends_with("keepalive"),
                    "ID" => path.contains("/cluster/"),
                    // etcd lists leases in the order of their ends, and their keys in the order of a Go map.
                    "leases" | "keys" => {
                        if let Some(items) = value.as_array_mut() {
                            items.sort_by_key(Value::to_string);
                        }
                        false
                    }
                    name => OWN.contains(&name),
                };
                let texts = ["message", "error"].contains(&name.as_str());
                match value.as_str() {
                    _ if chosen => *value = Value::from("*"),
                    Some(text) if texts && text.starts_with("proto:") => *value = Value::from("proto: *"),
                    _ => mask(path, value),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask(path, item)),
        _ => {}
    }
}

/// The headers a gateway sets by itself, in order.
fn headers(answer: &Answer) -> Vec<String> {
    let wanted = [
        "content-type:",
        "grpc-",
        "www-authenticate:",
        "access-control-",
        "allow:",
        "x-content-type-",
        "location:",
    ];
    let mut headers: Vec<String> = answer
        .headers
        .lines()
        .map(str::to_ascii_lowercase)
        .filter(|line| wanted.iter().any(|wanted| line.starts_with(wanted)))
        .collect();
    headers.sort();
    headers
}
