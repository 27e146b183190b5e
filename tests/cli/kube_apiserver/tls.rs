//! The flags of TLS.

use keelson_edge::tls::{TlsSettings, TlsVersion};

use super::server::{Client, Store};

const AES_128: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const AES_256: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";

/// Whether the handshake succeeds with these changes to a client.
async fn connects(client: &Client, change: impl FnOnce(&mut TlsSettings)) -> bool {
    let mut client = client.clone();
    change(&mut client.tls);
    client.connect(false).await.is_ok()
}

#[tokio::test]
async fn versions_suites_and_curves_are_restricted() {
    let store = Store::start();
    let server = store.serve(&format!(
        "--tls-min-version=VersionTLS13 --tls-cipher-suites={AES_128} --tls-curve-preferences=24"
    ));
    assert!(!connects(&server.admin, |tls| tls.version_max = Some(TlsVersion::Tls12)).await);
    assert!(!connects(&server.admin, |tls| tls.key_exchange_groups = vec![23, 29]).await);
    assert!(connects(&server.admin, |tls| tls.key_exchange_groups = vec![24]).await);

    let server = store.serve(&format!("--tls-cipher-suites={AES_128},TLS_RSA_WITH_AES_256_GCM_SHA384"));
    for (suite, expected) in [(AES_128, true), (AES_256, false)] {
        let only = |tls: &mut TlsSettings| {
            (tls.version_max, tls.cipher_suites) = (Some(TlsVersion::Tls12), vec![suite.to_owned()]);
        };
        assert_eq!(connects(&server.admin, only).await, expected, "{suite}");
    }
}

#[tokio::test]
async fn the_certificate_is_chosen_by_name_and_by_address() {
    let store = Store::start();
    store.certificates("wild", &["*.example.test", "b.example.test"]);
    store.certificates("named", &["a.example.test", "b.example.test", "other.test", "127.0.0.1"]);
    let server = store.serve(
        "--tls-sni-cert-key=wild/apiserver.crt,wild/apiserver.key \
         --tls-sni-cert-key=named/apiserver.crt,named/apiserver.key:b.example.test,127.0.0.1",
    );
    for (name, issuer) in [
        ("a.example.test", "wild"),
        ("b.example.test", "named"),
        ("other.test", "named"),
        ("127.0.0.1", "named"),
        ("localhost", "pki"),
    ] {
        let expect = |tls: &mut TlsSettings| {
            tls.server_name = Some(name.to_owned());
            tls.trusted_ca_file = Some(store.file(issuer).join("ca.crt"));
        };
        assert!(connects(&server.anonymous, expect).await, "{name}");
    }
}

#[tokio::test]
async fn http2_can_be_disabled() {
    let store = Store::start();
    let server = store.serve("--disable-http2-serving");
    assert!(server.admin.connect(true).await.is_err());
    assert_eq!(server.admin.get("/version").await.status, 200);
}
