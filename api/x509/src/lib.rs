//! Certificates verified and keys written as Go does, so that the files of etcd and Kubernetes work unchanged.
//!
//! # Invariants
//! - Every TLS connection of the program, in either direction, is verified here.
//! - Paths, names, dates and signatures are checked by webpki.
//! - No IO and no clock.
//!
//! Source: Go, `crypto/x509`.

mod leaf;
pub mod pem;
mod pool;
mod verifier;

pub use leaf::certified_key;
pub use pool::{CLUSTER_CA_NAME, CertPool};
pub use verifier::{AnyServer, Verifier};
