//! Upstream servers that lose packets, are slow or old, or are replaced.

use std::net::IpAddr;

use futures::future::BoxFuture;
use hickory_proto::rr::{Name, Record, RecordType};
use keelson_client::Timestamp;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::*;
use crate::testing::shown;

/// A clock that the test advances.
#[derive(Default)]
struct Manual(watch::Sender<Duration>);

impl Clock for Manual {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(1)
    }

    fn uptime(&self) -> Duration {
        *self.0.borrow()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let (mut now, end) = (self.0.subscribe(), self.uptime() + time);
        Box::pin(async move { drop(now.wait_for(|now| *now >= end).await) })
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

/// A forwarder with two servers.
struct Bench {
    clock: Arc<Manual>,
    forwarder: Arc<Forwarder>,
    servers: [UdpSocket; 2],
}

impl Bench {
    async fn new() -> Bench {
        let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let (clock, servers) = (Arc::<Manual>::default(), [bind().await, bind().await]);
        let addresses = servers.iter().map(|server| server.local_addr().unwrap()).collect();
        Bench { forwarder: Arc::new(Forwarder::new(clock.clone(), addresses)), clock, servers }
    }

    fn ask(&self, name: &str) -> JoinHandle<String> {
        let (forwarder, name) = (Arc::clone(&self.forwarder), Name::from_ascii(name).unwrap());
        tokio::spawn(async move {
            let answer = forwarder
                .resolve(Key { name, kind: RecordType::A, dnssec_ok: false, checking_disabled: false })
                .await;
            shown(answer.code, &answer.records)
        })
    }

    fn advance(&self, milliseconds: u64) {
        self.clock.0.send_modify(|now| *now += Duration::from_millis(milliseconds));
    }

    /// The next question for a name at a server.
    async fn receive(&self, server: usize, name: &str) -> (Message, SocketAddr) {
        loop {
            let mut buffer = [0; 512];
            let (size, client) = self.servers[server].recv_from(&mut buffer).await.unwrap();
            let query = Message::from_vec(&buffer[..size]).unwrap();
            if query.queries[0].name.to_ascii() == name {
                return (query, client);
            }
        }
    }

    /// Answers with an address that ends in the server's number.
    async fn answer(&self, server: usize, (query, client): (Message, SocketAddr)) {
        let (name, mut response) = (query.queries[0].name.clone(), query.into_response());
        response.answers.push(Record::from_rdata(name, 60, IpAddr::from([192, 0, 2, server as u8]).into()));
        self.servers[server].send_to(&response.to_vec().unwrap(), client).await.unwrap();
    }

    async fn assert_answered_by(&self, server: usize, name: &str) {
        let asked = self.ask(name);
        self.answer(server, self.receive(server, name).await).await;
        assert_eq!(asked.await.unwrap(), format!("NoError 192.0.2.{server}"));
    }
}

#[tokio::test]
async fn a_lost_packet_is_sent_again_and_a_slow_server_is_awaited() {
    let bench = Bench::new().await;
    let asked = bench.ask("a.test.");
    bench.receive(0, "a.test.").await;
    bench.advance(700);
    let second = bench.receive(0, "a.test.").await;
    bench.advance(1800);
    assert!(bench.receive(0, "a.test.").await.0.edns.is_none());
    bench.answer(0, second).await;
    assert_eq!(asked.await.unwrap(), "NoError 192.0.2.0");
    assert!(bench.servers[1].try_recv(&mut [0; 512]).is_err());
}

#[tokio::test]
async fn a_server_without_edns_is_asked_without() {
    let bench = Bench::new().await;
    let asked = bench.ask("a.test.");
    let (query, client) = bench.receive(0, "a.test.").await;
    let refusal = Message::error_msg(query.metadata.id, OpCode::Query, ResponseCode::FormErr);
    bench.servers[0].send_to(&refusal.to_vec().unwrap(), client).await.unwrap();
    let plain = bench.receive(0, "a.test.").await;
    assert!(query.edns.is_some() && plain.0.edns.is_none());
    bench.answer(0, plain).await;
    assert_eq!(asked.await.unwrap(), "NoError 192.0.2.0");
}

#[tokio::test]
async fn a_silent_server_is_passed_over_for_a_while() {
    let bench = Bench::new().await;
    let asked = bench.ask("a.test.");
    bench.receive(0, "a.test.").await;
    bench.advance(3000);
    bench.answer(1, bench.receive(1, "a.test.").await).await;
    assert_eq!(asked.await.unwrap(), "NoError 192.0.2.1");
    bench.assert_answered_by(1, "b.test.").await;
    bench.advance(30_000);
    bench.assert_answered_by(0, "c.test.").await;
}

#[tokio::test]
async fn neither_a_failure_nor_the_answer_of_a_replaced_server_is_kept() {
    let bench = Bench::new().await;
    let asked = bench.ask("a.test.");
    bench.receive(0, "a.test.").await;
    bench.advance(10_000);
    assert_eq!(asked.await.unwrap(), "ServFail");
    let key = Key {
        name: Name::from_ascii("a.test.").unwrap(),
        kind: RecordType::A,
        dnssec_ok: false,
        checking_disabled: false,
    };
    assert!(bench.forwarder.cached(&key).is_none());

    bench.assert_answered_by(0, "b.test.").await;
    bench.forwarder.set_upstreams(vec![bench.servers[1].local_addr().unwrap()]);
    bench.assert_answered_by(1, "b.test.").await;
}
