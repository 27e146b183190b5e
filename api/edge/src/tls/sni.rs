//! Chooses among several serving certificates by the name that a client asks for.
//!
//! # Invariants
//! - An exact name wins over a wildcard, a configured name over one read from a certificate, and an earlier certificate over a
//!   later one.
//! - A client that matches nothing gets the default certificate.
//!
//! Source: k8s.io/apiserver `server/dynamiccertificates`; Go crypto/tls (`Config.getCertificate`).

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::error::TlsError;
use super::identity::PeerIdentity;
use super::material;

const FLAG: &str = "tls-sni-cert-key";

/// A further serving certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedCertificate {
    /// Its chain, PEM.
    pub cert_file: PathBuf,
    /// Its key, PEM.
    pub key_file: PathBuf,
    /// Host names, wildcards and addresses; if empty, the certificate's common name and DNS names.
    pub names: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Certificates {
    default: Arc<CertifiedKey>,
    by_name: HashMap<String, Arc<CertifiedKey>>,
    /// The DNS names of all certificates, the default one first; for names that `by_name` lacks.
    by_subject: HashMap<String, Arc<CertifiedKey>>,
}

impl Certificates {
    /// Reads the files of `named`.
    pub(super) fn load(
        default: Arc<CertifiedKey>,
        named: &[NamedCertificate],
        provider: &CryptoProvider,
    ) -> Result<Certificates, TlsError> {
        let subject = |key: &CertifiedKey| key.cert.first().and_then(PeerIdentity::parse).unwrap_or_default();
        let (mut by_name, mut explicit, mut by_subject) = (HashMap::new(), HashMap::new(), HashMap::new());
        insert(&mut by_subject, &subject(&default).dns_names, &default);
        for NamedCertificate { cert_file, key_file, names } in named {
            let key = material::identity(FLAG, cert_file, FLAG, key_file, provider)?.key;
            let PeerIdentity { common_name, mut dns_names, .. } = subject(&key);
            insert(&mut by_subject, &dns_names, &key);
            insert(&mut explicit, names, &key);
            if names.is_empty() {
                dns_names.extend(Some(common_name).filter(|name| name.parse::<IpAddr>().is_err()));
                insert(&mut by_name, &dns_names, &key);
            }
        }
        by_name.extend(explicit);
        Ok(Certificates { default, by_name, by_subject })
    }

    /// The configured addresses, each with the choice for clients that connect to it. These send no name.
    pub(super) fn by_address(&self) -> impl Iterator<Item = (IpAddr, Certificates)> {
        self.by_name.iter().filter_map(|(name, key)| {
            Some((name.parse().ok()?, Certificates { default: Arc::clone(key), ..self.clone() }))
        })
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().filter(|_| !self.by_name.is_empty()).and_then(|name| {
            let exact = name.to_ascii_lowercase();
            let wildcard = format!("*{}", exact.find('.').map_or("", |dot| &exact[dot..]));
            let tables = [&self.by_name, &self.by_subject];
            tables.into_iter().find_map(|table| table.get(&exact).or_else(|| table.get(&wildcard)))
        });
        Some(Arc::clone(named.unwrap_or(&self.default)))
    }
}

/// Adds the names that have no certificate yet.
fn insert(table: &mut HashMap<String, Arc<CertifiedKey>>, names: &[String], key: &Arc<CertifiedKey>) {
    for name in names {
        table.entry(name.to_ascii_lowercase()).or_insert_with(|| Arc::clone(key));
    }
}
