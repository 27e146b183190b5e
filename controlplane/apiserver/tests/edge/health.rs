//! The health endpoints, with upstream's output (k8s.io/apiserver `server/healthz`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::clock::Clock;
use crate::edge::loopback::Loopback;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::health::{Check, StoreChecks};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::remote::Remote;
use keelson_schema::Schema;

/// A server that waits for something at its start, and the switch that ends the wait.
async fn loopback() -> (Loopback, Arc<AtomicBool>) {
    let written = Arc::new(AtomicBool::new(true));
    let check = Check::new("poststarthook/bootstrap-controller", {
        let written = Arc::clone(&written);
        move || {
            let found = if written.load(Ordering::Relaxed) { Ok(()) } else { Err("not yet".to_owned()) };
            Box::pin(std::future::ready(found))
        }
    });
    let store = Arc::new(Memory::default());
    let who = Some(crate::common::admin());
    (Loopback::with_checks(store, Limits::default(), who, vec![check]).await, written)
}

#[tokio::test]
async fn verbose_output_lists_each_check() {
    let (loopback, _) = loopback().await;
    let alive = "[+]ping ok\n[+]etcd ok\n[+]poststarthook/bootstrap-controller ok\n";
    let ready = "[+]ping ok\n[+]etcd ok\n[+]etcd-readiness ok\n[+]poststarthook/bootstrap-controller ok\n[+]shutdown ok\n";
    for (path, text) in [
        ("/livez?verbose", format!("{alive}livez check passed\n")),
        ("/healthz?verbose=", format!("{alive}healthz check passed\n")),
        ("/readyz?verbose", format!("{ready}readyz check passed\n")),
        ("/readyz", "ok".to_owned()),
        ("/livez/etcd", "ok".to_owned()),
        ("/livez/poststarthook/bootstrap-controller", "ok".to_owned()),
    ] {
        assert_eq!(loopback.get(path).await, (http::StatusCode::OK, text), "{path}");
    }
    assert_eq!(loopback.get("/livez/shutdown").await.0, 404, "is about readiness alone");
}

#[tokio::test]
async fn failed_checks_are_named_and_can_be_excluded() {
    let (loopback, written) = loopback().await;
    written.store(false, Ordering::Relaxed);
    let told = "[+]ping ok\n[+]etcd ok\n[-]poststarthook/bootstrap-controller failed: reason withheld\n";
    let failed = http::StatusCode::INTERNAL_SERVER_ERROR;
    assert_eq!(loopback.get("/livez").await, (failed, format!("{told}livez check failed\n")));
    assert_eq!(
        loopback.get("/livez/poststarthook/bootstrap-controller").await,
        (failed, "internal server error: not yet\n".to_owned())
    );
    let without =
        "/livez?verbose&exclude=poststarthook/bootstrap-controller&exclude=etcd&exclude=b&exclude=a";
    let told = "[+]ping ok\n[+]etcd excluded: ok\n[+]poststarthook/bootstrap-controller excluded: ok\n\
                warn: some health checks cannot be excluded: no matches for \"a\",\"b\"\nlivez check passed\n";
    assert_eq!(loopback.get(without).await, (http::StatusCode::OK, told.to_owned()));
}

#[tokio::test]
async fn a_server_that_leaves_is_alive_and_not_ready() {
    let (loopback, _) = loopback().await;
    loopback.server.begin_shutdown();
    assert_eq!(loopback.get("/livez").await.0, 200);
    let (status, told) = loopback.get("/readyz").await;
    assert!(status == 500 && told.contains("[-]shutdown failed: reason withheld\n"), "{told}");
}

#[tokio::test]
async fn the_checks_of_the_store_wait_as_long_as_their_flags_say() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let store = Arc::new(Remote::new(&[format!("http://{}", silent.local_addr().unwrap())]).unwrap());
    let clock = Arc::new(Clock::default());
    let options =
        Options { served_versions: ServedVersions::default(), address: String::new(), version: "{}".into() };
    let checks = StoreChecks {
        health_timeout: Duration::from_secs(9),
        ready_timeout: Duration::ZERO,
        has_override: true,
    };
    let server = Server::new(Schema::current(), store, clock.clone(), options).with_store_checks(checks);
    for (check, seconds) in
        [("etcd", 9), ("etcd-readiness", 2), ("etcd-override-0", 9), ("etcd-override-readiness-0", 2)]
    {
        let request = http::Request::get(format!("/readyz/{check}")).extension(crate::common::admin());
        let (request, began) = (request.body(bytes::Bytes::new()).unwrap(), clock.uptime());
        let status = clock.pass_until(server.handle(&request)).await.status();
        assert_eq!((status.as_u16(), (clock.uptime() - began).as_secs()), (500, seconds), "{check}");
    }
}
