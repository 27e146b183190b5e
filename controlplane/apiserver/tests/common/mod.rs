//! Test servers, with a frozen or a real clock.

#![allow(dead_code, reason = "each test needs some of it")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server, Sleep};
use keelson_apiserver::store::Store;
use keelson_schema::Schema;

/// A frozen clock.
#[derive(Default)]
pub(crate) struct Still(AtomicU8);

impl Ambient for Still {
    fn now(&self) -> String {
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> Sleep {
        Box::pin(std::future::ready(()))
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(self.0.fetch_add(1, Ordering::Relaxed));
    }
}

/// The real clock, with deterministic randomness.
pub(crate) struct World {
    begun: Instant,
    random: AtomicU64,
}

impl Default for World {
    #[allow(clippy::disallowed_methods, reason = "the world of these tests")]
    fn default() -> World {
        World { begun: Instant::now(), random: AtomicU64::new(1) }
    }
}

impl Ambient for World {
    fn now(&self) -> String {
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        self.begun.elapsed()
    }

    fn sleep(&self, time: Duration) -> Sleep {
        Box::pin(async move { drop(tokio::time::timeout(time, std::future::pending::<()>()).await) })
    }

    fn random(&self, bytes: &mut [u8]) {
        let number = self.random.fetch_add(1, Ordering::Relaxed).to_le_bytes();
        bytes.iter_mut().zip(number.iter().cycle()).for_each(|(byte, random)| *byte = *random);
    }
}

/// A server over a store, with a document for `/version`.
pub(crate) fn server(store: Arc<dyn Store>, version: &str) -> Server {
    offering(ServedVersions::default(), store, version)
}

/// The same with more versions.
pub(crate) fn offering(offer: ServedVersions, store: Arc<dyn Store>, version: &str) -> Server {
    within(Arc::new(Still::default()), offer, store, version)
}

/// The same with another clock and randomness.
pub(crate) fn within(
    world: Arc<dyn Ambient>,
    offer: ServedVersions,
    store: Arc<dyn Store>,
    version: &str,
) -> Server {
    let options = Options {
        served_versions: offer,
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::from(version.to_owned()),
    };
    // As the peer that the records are from.
    let admission = Settings { disabled: vec!["ServiceAccount".to_owned()], ..Settings::default() };
    Server::new(Schema::current(), store, world, options).with_admission(&admission)
}

/// Creates the default ServiceCIDR and the first Service, which every cluster has.
#[allow(dead_code, reason = "some tests have no services")]
pub(crate) async fn with_addresses(server: &Server) {
    let range = r#"{"metadata":{"name":"kubernetes"},"spec":{"cidrs":["10.96.0.0/12"]}}"#;
    let first =
        r#"{"metadata":{"name":"kubernetes"},"spec":{"clusterIP":"10.96.0.1","ports":[{"port":443}]}}"#;
    let places =
        [("/apis/networking.k8s.io/v1/servicecidrs", range), ("/api/v1/namespaces/default/services", first)];
    for (path, body) in places {
        let request = Request::post(path).header("Content-Type", "application/json").extension(admin());
        let answer = server.handle(&request.body(Bytes::from(body)).unwrap()).await;
        assert_eq!(answer.status(), 201, "{path}");
    }
}

/// A cluster administrator.
pub(crate) fn admin() -> Identity {
    Identity::new("admin", [MASTERS.to_owned()])
}
