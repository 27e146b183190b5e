//! TLS for listeners and outgoing connections: loading and reloading files, verifying peers, self-signed certificates.
//!
//! # Invariants
//! - A half-written or broken file never replaces material that works.
//! - Established connections are never touched by a reload.
//! - Every rule about the peer (CA, allowed names, revocation) is checked inside the handshake, so no listener can forget it.
//!
//! Source: etcd client/pkg/transport (TLSInfo, listener), client/pkg/tlsutil.

pub mod client;
pub mod connector;
pub mod error;
pub mod identity;
pub mod material;
pub mod reload;
pub mod san;
pub mod self_signed;
pub mod server;
pub mod settings;
mod sni;
pub(crate) mod suites;
pub mod verify;

pub use client::ClientTls;
pub use connector::{ConnectError, PeerConnector, PeerStream};
pub use error::TlsError;
pub use identity::PeerIdentity;
pub use server::{ServerTls, TlsStatus};
pub use settings::{AutoTls, TlsRole, TlsSettings, TlsVersion};
pub use sni::NamedCertificate;
pub use suites::{is_cipher_suite, is_supported_group, supported_names as supported_cipher_suites};
