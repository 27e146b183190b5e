//! The way from a request's bytes to its response's: checks, the zone, the upstream servers, and truncation.
//!
//! # Invariants
//! - A response gets no response, so two servers cannot keep each other busy.
//! - A truncated response has whole records, as many as fit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use hickory_proto::serialize::binary::BinDecodable;
use keelson_client::Clock;
use parking_lot::RwLock;

use crate::Options;
use crate::cache::Key;
use crate::forward::Forwarder;
use crate::listen::UDP_BYTES_MAX;
use crate::zone::{Answer, Zone};

/// The longest chain of ExternalName Services that is followed.
const ALIASES_MAX: usize = 11;

pub(crate) struct Responder {
    pub(crate) zone: RwLock<Zone>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) forwarder: Forwarder,
    /// The rotation of addresses, for clients that always take the first.
    turn: AtomicUsize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// The outcome of a request, as far as memory gives it.
pub(crate) enum Outcome {
    Ignored,
    Response(Vec<u8>),
    /// It needs an upstream server: [`Responder::finish`].
    Pending(Box<Pending>),
}

pub(crate) struct Pending {
    request: Message,
    transport: Transport,
    /// The zone's aliases that lead to the question.
    aliases: Answer,
    question: Key,
}

impl Responder {
    pub(crate) fn new(clock: Arc<dyn Clock>, options: Options) -> Responder {
        let zone = Zone::new(&options.domain, u32::try_from(clock.now().seconds()).unwrap_or(1));
        let forwarder = Forwarder::new(Arc::clone(&clock), options.upstreams);
        Responder { zone: RwLock::new(zone), clock, forwarder, turn: AtomicUsize::new(0) }
    }

    pub(crate) fn begin(&self, bytes: &[u8], transport: Transport) -> Outcome {
        let header = Header::from_bytes(bytes).ok();
        let Some(header) = header.filter(|header| header.metadata.message_type == MessageType::Query) else {
            return Outcome::Ignored;
        };
        // A request that cannot be decoded is one without a question.
        let request = Message::from_vec(bytes).unwrap_or_else(|_| {
            Message::new(header.metadata.id, MessageType::Query, header.metadata.op_code)
        });
        let respond = |answer, is_ours| Outcome::Response(self.encode(&request, answer, is_ours, transport));
        let query = match check(&request) {
            Ok(query) => query,
            Err(code) => return respond(Answer::empty(code), false),
        };
        let (aliases, outside) = self.follow(query);
        let Some(name) = outside else { return respond(aliases, true) };
        let question = Key {
            name,
            kind: query.query_type,
            dnssec_ok: request.edns.as_ref().is_some_and(|edns| edns.flags().dnssec_ok),
            checking_disabled: request.metadata.checking_disabled,
        };
        let cached = self.forwarder.cached(&question);
        let pending = Pending { request, transport, aliases, question };
        match cached {
            Some(answer) => Outcome::Response(self.complete(pending, answer)),
            None => Outcome::Pending(Box::new(pending)),
        }
    }

    /// The response to a request that needs an upstream server.
    pub(crate) async fn finish(&self, pending: Pending) -> Vec<u8> {
        let answer = self.forwarder.resolve(pending.question.clone()).await;
        self.complete(pending, answer)
    }

    /// The response to a request for which no upstream server is asked, as too many wait already.
    pub(crate) fn refuse(&self, pending: &Pending) -> Vec<u8> {
        self.encode(&pending.request, Answer::empty(ResponseCode::Refused), false, pending.transport)
    }

    /// The zone's records for a question, along its aliases, and the name outside the zone at which they end.
    fn follow(&self, query: &Query) -> (Answer, Option<Name>) {
        let zone = self.zone.read();
        let (mut query, mut aliases) = (query.clone(), Vec::new());
        while aliases.len() <= ALIASES_MAX {
            let Some(mut answer) = zone.answer(&query) else {
                return (
                    Answer { records: aliases, ..Answer::empty(ResponseCode::NoError) },
                    Some(query.name),
                );
            };
            let target = match answer.records.last().map(|record| &record.data) {
                Some(RData::CNAME(target)) if query.query_type != RecordType::CNAME => Some(target.0.clone()),
                _ => None,
            };
            if answer.records.is_empty() && !aliases.is_empty() {
                break;
            }
            aliases.append(&mut answer.records);
            match target {
                Some(target) => query.name = target,
                None => return (Answer { records: aliases, ..answer }, None),
            }
        }
        // The aliases lead to no record.
        (zone.denial(ResponseCode::NoError), None)
    }

    fn complete(&self, pending: Pending, upstream: Answer) -> Vec<u8> {
        let Pending { request, transport, mut aliases, .. } = pending;
        if aliases.records.is_empty() {
            return self.encode(&request, upstream, false, transport);
        }
        aliases.records.extend(upstream.records);
        self.encode(&request, aliases, true, transport)
    }

    fn encode(&self, request: &Message, mut answer: Answer, is_ours: bool, transport: Transport) -> Vec<u8> {
        let is_address = |kind| matches!(kind, RecordType::A | RecordType::AAAA);
        let count = answer.records.iter().rev().take_while(|record| is_address(record.record_type())).count();
        if count > 1 {
            let first = answer.records.len() - count;
            answer.records[first..].rotate_left(self.turn.fetch_add(1, Ordering::Relaxed) % count);
        }
        let mut response = Message::response(request.metadata.id, request.metadata.op_code);
        response.metadata = Metadata::response_from_request(&request.metadata);
        response.metadata.response_code = answer.code;
        response.metadata.authoritative = is_ours;
        response.metadata.recursion_available = !is_ours;
        let dnssec_ok = request.edns.as_ref().is_some_and(|edns| edns.flags().dnssec_ok);
        response.metadata.authentic_data =
            answer.is_authentic && (dnssec_ok || request.metadata.authentic_data);
        response.queries.extend(request.queries.first().cloned());
        (response.answers, response.authorities) = (answer.records, answer.authorities);
        response.additionals = answer.additionals;
        if request.edns.is_some() {
            response.edns.insert(Edns::new()).set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(dnssec_ok);
        }
        let limit = match transport {
            Transport::Udp => request.max_payload().min(UDP_BYTES_MAX),
            Transport::Tcp => u16::MAX,
        };
        truncated(response, limit.into())
    }
}

/// The question of a request, or the code with which the request is rejected.
fn check(request: &Message) -> Result<&Query, ResponseCode> {
    if request.metadata.op_code != OpCode::Query {
        return Err(ResponseCode::NotImp);
    }
    let [query] = &*request.queries else { return Err(ResponseCode::FormErr) };
    if request.version() > 0 {
        return Err(ResponseCode::BADVERS);
    }
    if query.query_class != DNSClass::IN || matches!(query.query_type, RecordType::AXFR | RecordType::IXFR) {
        return Err(ResponseCode::Refused);
    }
    Ok(query)
}

/// A response in at most `limit` bytes. Additional records go first, which is no truncation (RFC 2181, section 9).
fn truncated(mut response: Message, limit: usize) -> Vec<u8> {
    let fitting = |response: &Message| response.to_vec().ok().filter(|bytes| bytes.len() <= limit);
    if let Some(bytes) = fitting(&response) {
        return bytes;
    }
    response.additionals.clear();
    if let Some(bytes) = fitting(&response) {
        return bytes;
    }
    response.metadata.truncation = true;
    response.authorities.clear();
    let records = std::mem::take(&mut response.answers);
    // No record is shorter than 12 bytes.
    let counts: Vec<usize> = (1..=records.len().min(limit / 12)).collect();
    let count = counts.partition_point(|count| {
        response.answers = records[..*count].to_vec();
        fitting(&response).is_some()
    });
    response.answers = records[..count].to_vec();
    // The header, one question and the EDNS record always fit in 512 bytes.
    fitting(&response).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::testing::{request, responder, shown};

    fn respond(request: &Message, transport: Transport) -> (Message, usize) {
        let Outcome::Response(bytes) = responder(&[]).begin(&request.to_vec().unwrap(), transport) else {
            panic!("no response from memory");
        };
        (Message::from_vec(&bytes).unwrap(), bytes.len())
    }

    #[test]
    fn network_trap_22_each_client_gets_as_many_records_as_it_can_take() {
        let mut request = request("large.shop.svc.cluster.local.", RecordType::A);
        let outcome = |request: &Message, transport| {
            let (response, _) = respond(request, transport);
            (response.answers.len(), response.metadata.truncation, response.edns.is_some())
        };
        assert_eq!(outcome(&request, Transport::Udp), (29, true, false));
        assert_eq!(outcome(&request, Transport::Tcp), (100, false, false));
        request.edns.insert(Edns::new()).set_max_payload(4096);
        assert_eq!(outcome(&request, Transport::Udp), (73, true, true));
    }

    #[test]
    fn addresses_rotate() {
        let (responder, request) = (responder(&[]), request("db.shop.svc.cluster.local.", RecordType::A));
        let first = || match responder.begin(&request.to_vec().unwrap(), Transport::Udp) {
            Outcome::Response(bytes) => Message::from_vec(&bytes).unwrap().answers[0].data.to_string(),
            _ => panic!("no response from memory"),
        };
        assert_ne!(first(), first());
    }

    #[test]
    fn aliases_within_the_zone_are_followed_and_a_cycle_is_empty() {
        let ask = |name| {
            let (response, _) = respond(&request(name, RecordType::A), Transport::Udp);
            shown(response.metadata.response_code, &response.answers)
        };
        assert_eq!(ask("inside.shop.svc.cluster.local."), "NoError web.shop.svc.cluster.local., 10.96.0.20");
        assert_eq!(ask("cycle.shop.svc.cluster.local."), "NoError");
    }

    #[test]
    fn requests_that_are_no_questions_are_rejected() {
        let code = |change: fn(&mut Message)| {
            let mut request = request("cluster.local.", RecordType::A);
            change(&mut request);
            u16::from(respond(&request, Transport::Udp).0.metadata.response_code)
        };
        assert_eq!(code(|request| request.queries.clear()), u16::from(ResponseCode::FormErr));
        assert_eq!(
            code(|request| request.metadata.op_code = OpCode::Status),
            u16::from(ResponseCode::NotImp)
        );
        assert_eq!(
            code(|request| request.queries[0].query_type = RecordType::AXFR),
            u16::from(ResponseCode::Refused)
        );
        assert_eq!(
            code(|request| _ = request.edns.insert(Edns::new()).set_version(1)),
            u16::from(ResponseCode::BADVERS)
        );
        let response = Message::response(1, OpCode::Query).to_vec().unwrap();
        assert!(matches!(responder(&[]).begin(&response, Transport::Udp), Outcome::Ignored));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(53), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_damaged_request_gets_a_valid_response_or_none(damage in prop::collection::vec((0..46_usize, any::<u8>()), 0..6)) {
            let mut bytes = request("large.shop.svc.cluster.local.", RecordType::SRV).to_vec().unwrap();
            damage.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            if let Outcome::Response(response) = responder(&[]).begin(&bytes, Transport::Udp) {
                prop_assert!(response.len() <= 512 && response[..2] == bytes[..2]);
                prop_assert!(Message::from_vec(&response).is_ok());
            }
        }
    }
}
