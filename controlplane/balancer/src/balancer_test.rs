//! The balancer between real sockets on the loopback interface. The tests run its rounds, and no time passes.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use async_trait::async_trait;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use keelson_client::Timestamp;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(0)
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        future::pending().boxed()
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

/// The addresses that are not ready.
#[derive(Default)]
struct Unready(Mutex<BTreeSet<String>>);

#[async_trait]
impl Probe for Unready {
    async fn check(&self, address: &str) -> Result<(), String> {
        if self.0.lock().contains(address) { Err("no quorum".to_owned()) } else { Ok(()) }
    }
}

/// A balancer over servers that answer each byte with their index.
struct Rig {
    balancer: Arc<Balancer>,
    unready: Arc<Unready>,
    address: SocketAddr,
    servers: Vec<(String, tokio::task::JoinHandle<()>)>,
}

async fn answer(listener: TcpListener, index: u8) {
    while let Ok((mut stream, _)) = listener.accept().await {
        tokio::spawn(async move {
            while stream.read_u8().await.is_ok() && stream.write_u8(index).await.is_ok() {}
        });
    }
}

impl Rig {
    async fn new(count: u8) -> Rig {
        let mut servers = Vec::new();
        for index in 0..count {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            servers.push((listener.local_addr().unwrap().to_string(), tokio::spawn(answer(listener, index))));
        }
        let given: Vec<String> = servers.iter().map(|(address, _)| address.clone()).collect();
        let unready = Arc::new(Unready::default());
        let balancer = Balancer::new(&given, &[], unready.clone(), Arc::new(Stopped));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, accepting) = (listener.local_addr().unwrap(), Arc::clone(&balancer));
        tokio::spawn(async move { accepting.accept(listener).await });
        balancer.round().await;
        Rig { balancer, unready, address, servers }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    fn fail(&self, index: u8) {
        self.unready.0.lock().insert(self.servers[usize::from(index)].0.clone());
    }

    /// Runs a round, and lets the connections see its result.
    async fn round(&self) {
        self.balancer.round().await;
        tokio::task::yield_now().await;
    }
}

/// The index of the server behind a connection; none if it was closed.
async fn ask(stream: &mut TcpStream) -> Option<u8> {
    stream.write_u8(0).await.ok()?;
    stream.read_u8().await.ok()
}

#[tokio::test]
async fn connections_leave_a_server_that_is_not_ready_twice() {
    let rig = Rig::new(3).await;
    let mut old = rig.connect().await;
    let first = ask(&mut old).await.unwrap();
    rig.fail(first);
    rig.round().await;
    assert_eq!(ask(&mut old).await, Some(first), "one failure closes nothing");
    let mut new = rig.connect().await;
    let second = ask(&mut new).await.unwrap();
    assert_ne!(second, first);
    rig.round().await;
    assert_eq!((ask(&mut old).await, ask(&mut new).await), (None, Some(second)));
}

#[tokio::test]
async fn without_a_ready_server_connections_stay_and_new_ones_are_made() {
    let rig = Rig::new(2).await;
    let mut old = rig.connect().await;
    let first = ask(&mut old).await;
    rig.fail(0);
    rig.fail(1);
    for _ in 0..3 {
        rig.round().await;
    }
    assert_eq!(ask(&mut old).await, first);
    assert!(ask(&mut rig.connect().await).await.is_some());
}

#[tokio::test]
async fn a_refused_connection_goes_to_the_next_server_before_any_probe() {
    let mut rig = Rig::new(3).await;
    let mut seen = BTreeSet::new();
    while let Some(index) = ask(&mut rig.connect().await).await {
        assert!(seen.insert(index), "{index} has stopped listening");
        let task = &mut rig.servers[usize::from(index)].1;
        task.abort();
        assert!(task.await.is_err());
    }
    assert_eq!(seen.len(), 3);
}
