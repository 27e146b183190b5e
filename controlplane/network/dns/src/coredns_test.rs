//! The server beside CoreDNS: the same objects and the same 10,000 questions.
//!
//! `recorded/coredns.jsonl.gz` has the objects as a kube-apiserver stored them, and the responses of a real CoreDNS.
//! `../record/README.md` says how to record it again. Times to live, the order of records and the SOA's data are not compared.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

use flate2::read::GzDecoder;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Record, RecordType};
use keelson_client::Event;
use keelson_client::views::{EndpointSlice, Object, PartialObjectMetadata, Service};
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
    offers_recursion: bool,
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
        let (name, kind) = (query.name.to_ascii(), query.query_type);
        let (theirs, ours) = (summary(&bytes(&line["response"])), summary(&ours));
        match if theirs == ours { Some("equal") } else { difference(&name, kind, &theirs, &ours) } {
            Some(class) => *counts.entry(class).or_insert(0) += 1,
            None => unknown.push(format!("{name} {kind}\n  CoreDNS: {theirs:?}\n  ours:    {ours:?}")),
        }
    }
    assert!(unknown.is_empty(), "{} differ:\n{}", unknown.len(), unknown.join("\n"));
    let expected = [
        ("equal", 9957),
        ("TXT of a name with others below it", 7),
        ("another type of a fixed name", 29),
        ("capitals in the zone's name", 7),
    ];
    assert_eq!(counts, BTreeMap::from(expected));
}

/// The name of a known fault of CoreDNS; `docs/network.md` describes each.
fn difference(name: &str, kind: RecordType, theirs: &Summary, ours: &Summary) -> Option<&'static str> {
    let lower = name.to_lowercase();
    let labels: Vec<&str> = lower.strip_suffix("cluster.local.")?.split_terminator('.').collect();
    let is_only_denied = theirs.code == ResponseCode::NXDomain
        && ours.code == ResponseCode::NoError
        && ours.answers.is_empty();
    let has_capitals =
        !name.ends_with("cluster.local.") && theirs.answers.is_empty() && ours.code == ResponseCode::NoError;
    match (&labels[..], kind) {
        ([] | ["svc" | "pod"] | [_, "svc" | "pod"], RecordType::TXT) if is_only_denied => {
            Some("TXT of a name with others below it")
        }
        ([], RecordType::NS) | (["ns", "dns"], _) if has_capitals => Some("capitals in the zone's name"),
        (["dns-version"], _) | (["ns", "dns"], RecordType::TXT | RecordType::PTR) if is_only_denied => {
            Some("another type of a fixed name")
        }
        _ => None,
    }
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
        offers_recursion: response.metadata.recursion_available,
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
