//! The server beside CoreDNS: the same objects and the same 10,000 questions.
//!
//! `recorded/coredns.jsonl.gz` has the objects as a kube-apiserver stored them, and the responses of a real CoreDNS.
//! `../record/README.md` says how to record it again. Times to live, the order of records and the SOA's data are not compared.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

use flate2::read::GzDecoder;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Record, RecordType};
use keelson_client::Event;
use keelson_client::views::{EndpointSlice, NamespacedName, Object, PartialObjectMetadata, Service};
use serde_json::{Value, from_value};
use tokio::net::UdpSocket;

use crate::responder::{Outcome, Transport};
use crate::testing::responder;
use crate::zone::Zone;

/// The parts of a response that are compared.
#[derive(Debug, PartialEq)]
struct Summary {
    code: ResponseCode,
    is_authoritative: bool,
    is_truncated: bool,
    /// Empty if it is truncated, since the choice of records is free.
    answers: Vec<String>,
    additionals: Vec<String>,
    /// The kinds of authority records of an empty answer, by which a client caches it.
    authorities: Vec<RecordType>,
}

#[tokio::test]
async fn ten_thousand_questions_have_the_answers_of_coredns() {
    let responder = responder(&[upstream().await]);
    let mut zone = Zone::new("cluster.local", 1);
    zone.is_synced = true;
    *responder.zone.write() = zone;
    let (mut counts, mut unknown) = (BTreeMap::new(), Vec::new());
    for line in
        BufReader::new(GzDecoder::new(&include_bytes!("../recorded/coredns.jsonl.gz")[..])).lines().skip(1)
    {
        let mut line: Value = line.unwrap().parse().unwrap();
        if let Some(object) = line.get_mut("object") {
            responder.zone.write().index.apply(&Event::Applied { old: None, new: decode(object.take()) });
            continue;
        }
        let request = bytes(&line["request"]);
        let ours = match responder
            .begin(&request, if line["tcp"] == true { Transport::Tcp } else { Transport::Udp })
        {
            Outcome::Response(response) => response,
            Outcome::Pending(pending) => responder.finish(*pending).await,
            Outcome::Ignored => panic!("no response to {line}"),
        };
        let query = Message::from_vec(&request).unwrap().queries.remove(0);
        let (name, kind) = (query.name.to_ascii().to_lowercase(), query.query_type);
        let is_alias = match name.split('.').collect::<Vec<_>>()[..] {
            [.., service, namespace, "svc", _, _, ""] => {
                let service = responder
                    .zone
                    .read()
                    .index
                    .services
                    .get(&NamespacedName::new(namespace, service))
                    .cloned();
                service.is_some_and(|service| &*service.spec.kind == "ExternalName")
            }
            _ => false,
        };
        let (theirs, ours) = (summary(&bytes(&line["response"])), summary(&ours));
        match if theirs == ours { Some("equal") } else { difference(&name, kind, is_alias, &theirs, &ours) } {
            Some(class) => *counts.entry(class).or_insert(0) += 1,
            None => unknown.push(format!("{name} {kind}\n  CoreDNS: {theirs:?}\n  ours:    {ours:?}")),
        }
    }
    assert!(unknown.is_empty(), "{} differ:\n{}", unknown.len(), unknown.join("\n"));
    let expected = [
        ("equal", 8971),
        ("SOA or TXT of an absent name", 518),
        ("port of an ExternalName", 179),
        ("alias without data", 149),
        ("SRV weights", 101),
        ("SRV of a pod", 61),
        ("dns-version", 21),
    ];
    assert_eq!(counts, BTreeMap::from(expected));
}

/// The name of a known difference; `docs/network.md` describes each. `is_alias`: the name is at or below an ExternalName Service.
fn difference(
    name: &str,
    kind: RecordType,
    is_alias: bool,
    theirs: &Summary,
    ours: &Summary,
) -> Option<&'static str> {
    let (is_absent, is_empty) =
        (ours.code == ResponseCode::NXDomain, ours.answers.is_empty() && !ours.is_truncated);
    let is_theirs_empty = theirs.code == ResponseCode::NoError && theirs.answers.is_empty();
    let without_weights = |summary: &Summary| {
        let without = |record: &String| {
            let mut words: Vec<String> = record.split(' ').map(str::to_owned).collect();
            words.remove(3);
            words
        };
        (
            summary.answers.iter().map(without).collect::<BTreeSet<_>>(),
            summary.additionals.clone(),
            summary.code,
        )
    };
    Some(match kind {
        RecordType::SOA | RecordType::TXT if is_absent && is_empty && is_theirs_empty => {
            "SOA or TXT of an absent name"
        }
        _ if is_alias && name.starts_with('_') && is_absent => "port of an ExternalName",
        _ if is_alias && is_theirs_empty && ours.answers.iter().any(|record| record.contains(" cname ")) => {
            "alias without data"
        }
        _ if name.starts_with("dns-version.") && kind != RecordType::TXT && is_empty && !is_absent => {
            "dns-version"
        }
        RecordType::SRV if name.ends_with(".pod.cluster.local.") && is_empty && !is_absent => "SRV of a pod",
        RecordType::SRV if without_weights(theirs) == without_weights(ours) => "SRV weights",
        _ => return None,
    })
}

fn summary(response: &[u8]) -> Summary {
    let response = Message::from_vec(response).unwrap();
    let is_truncated = response.metadata.truncation;
    let shown = |records: &[Record]| {
        let shown = |record: &Record| match record.record_type() {
            RecordType::SOA => format!("{} SOA", record.name),
            kind => format!("{} {kind} {}", record.name, record.data),
        };
        let mut texts: Vec<String> =
            records.iter().filter(|_| !is_truncated).map(|record| shown(record).to_lowercase()).collect();
        texts.sort();
        texts
    };
    let authorities = response.authorities.iter().filter(|_| response.answers.is_empty());
    Summary {
        code: response.metadata.response_code,
        is_authoritative: response.metadata.authoritative,
        is_truncated,
        answers: shown(&response.answers),
        additionals: shown(&response.additionals),
        authorities: authorities.map(Record::record_type).collect(),
    }
}

/// The recorder's server: only www.example.test exists, with one A record.
async fn upstream() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((size, client)) = socket.recv_from(&mut buffer).await {
            let mut response = Message::from_vec(&buffer[..size]).unwrap().into_response();
            let query = response.queries[0].clone();
            if !query.name.to_ascii().eq_ignore_ascii_case("www.example.test.") {
                response.metadata.response_code = ResponseCode::NXDomain;
            } else if query.query_type == RecordType::A {
                response.answers.push(Record::from_rdata(
                    query.name,
                    30,
                    IpAddr::from([192, 0, 2, 80]).into(),
                ));
            }
            socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
        }
    });
    address
}

fn decode(object: Value) -> Object {
    match object["kind"].as_str() {
        Some("Service") => from_value::<Service>(object).unwrap().into(),
        Some("EndpointSlice") => from_value::<EndpointSlice>(object).unwrap().into(),
        _ => from_value::<PartialObjectMetadata>(object).unwrap().into(),
    }
}

fn bytes(hex: &Value) -> Vec<u8> {
    let hex = hex.as_str().unwrap();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}
