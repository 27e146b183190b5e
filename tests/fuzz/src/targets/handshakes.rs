//! TLS handshakes, changed on their way or made up, against a port that demands a client certificate.
//!
//! Holds: a handshake ends in an error or in a connection, never in a panic; who gets a connection showed the certificate it
//! has, whatever was changed on the way. The keys are new in every process (see [`super::certificates`]).

use std::sync::{Arc, OnceLock};

use keelson_edge::tls::ServerTls;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConnection};

use super::certificates::files;
use crate::input::{Input, noises, patch};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "handshakes",
    rule: "a changed handshake fails; who connects holds the certificate it showed",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

fn seeds() -> Vec<Vec<u8>> {
    // Nothing changed: a handshake that succeeds.
    let mut seeds = vec![vec![1, 9], vec![1, 0], vec![1, 1], vec![1, 2]];
    // A client's first message as it stands.
    let mut client = client();
    let mut hello = vec![0];
    client.write_tls(&mut hello).expect("memory");
    seeds.push(hello);
    seeds.extend(noises());
    seeds
}

fn server() -> ServerConnection {
    static SERVER: OnceLock<Arc<ServerTls>> = OnceLock::new();
    let server = SERVER.get_or_init(|| ServerTls::load(files().settings()).expect("whole files"));
    ServerConnection::new(server.config()).expect("a configuration that was checked")
}

fn client() -> ClientConnection {
    static CLIENT: OnceLock<Arc<ClientConfig>> = OnceLock::new();
    let config = CLIENT.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from(files().authority.clone())).expect("a CA");
        let (certificate, key) = files().client.clone();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("its own versions")
            .with_root_certificates(roots)
            .with_client_auth_cert(
                vec![CertificateDer::from(certificate)],
                PrivateKeyDer::try_from(key).expect("a key in PKCS 8"),
            )
            .expect("a certificate with its key");
        Arc::new(config)
    });
    let name = ServerName::try_from("localhost").expect("a name");
    ClientConnection::new(config.clone(), name).expect("a client")
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if !input.flag() {
        let mut server = server();
        receive(&mut server, input.rest());
        assert!(server.is_handshaking(), "a connection without a certificate");
        return;
    }
    let changed_flight = input.below(4);
    let (mut client, mut server) = (client(), server());
    let mut changed = false;
    for flight in 0..4 {
        let mut bytes = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut bytes).expect("memory");
        }
        if flight == changed_flight && !bytes.is_empty() {
            changed |= patch(&mut bytes, &mut input);
        }
        if !receive(&mut server, &bytes) {
            break;
        }
        let mut bytes = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut bytes).expect("memory");
        }
        let mut left = bytes.as_slice();
        while !left.is_empty() && client.read_tls(&mut left).is_ok() {
            if client.process_new_packets().is_err() {
                return;
            }
        }
    }
    if !server.is_handshaking() {
        let shown = server.peer_certificates().and_then(<[_]>::first).map(|shown| shown.as_ref());
        assert_eq!(shown, Some(files().client.0.as_slice()), "somebody else's connection");
    } else {
        assert!(changed, "an untouched handshake does not end");
    }
}

/// Whether the server is content.
fn receive(server: &mut ServerConnection, bytes: &[u8]) -> bool {
    let mut left = bytes;
    while !left.is_empty() {
        if !server.read_tls(&mut left).is_ok_and(|read| read > 0) || server.process_new_packets().is_err() {
            return false;
        }
    }
    true
}
