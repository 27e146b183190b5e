//! The request of a new server, and the keys that it gets.
//!
//! # Invariants
//! - Name, peer URL and the key to seal to are all in the signed certificate request, which nobody can change.
//! - The member's ID follows from that key, so a repeated request finds the member that the first one added.

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_client::{Client, Clock};
use serde::{Deserialize, Serialize};

use crate::x509::Subject;
use crate::{Error, Key, Token, csr, seal};

/// The beginning of the common name in a server's request; its name follows.
pub(crate) const USER_PREFIX: &str = "keelson:server:";

/// A server that asks to join.
#[derive(Clone, Debug)]
pub struct Applicant {
    /// `--name`.
    pub name: String,
    /// The URL at which other members reach it.
    pub peer_url: String,
    /// The DNS names and addresses for its peer certificate.
    pub names: Vec<String>,
}

/// The contents of the sealed keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parcel {
    /// The ID of the store's cluster.
    pub cluster: u64,
    /// The ID of the new member.
    pub member: u64,
    /// The certificates and keys of the CAs, by file name.
    pub files: BTreeMap<String, String>,
}

/// The cluster's answer to a server.
pub struct Admitted {
    /// The peer certificate for the request's key, PEM.
    pub certificate: String,
    /// The opened keys.
    pub parcel: Parcel,
}

/// Asks to become a member of the store. `client` is authenticated by `token`; `deadline` is in the clock's uptime.
///
/// # Errors
/// The request is denied or stays pending, or the answer cannot be opened.
pub async fn request_admission(
    client: &Client,
    token: &Token,
    (applicant, key): (&Applicant, &Key),
    deadline: Duration,
    clock: &dyn Clock,
) -> Result<Admitted, Error> {
    let request = key.request(&Subject {
        user: format!("{USER_PREFIX}{}", applicant.name),
        group: None,
        names: applicant.names.clone(),
        uri: Some(applicant.peer_url.clone()),
    })?;
    let issued = csr::submit(client, (csr::SERVER, &request), None, deadline, clock).await?;
    let sealed = csr::bytes(&issued.object["metadata"]["annotations"][csr::SEALED_KEYS]);
    let parcel = seal::open(&sealed, key, &token.secret).and_then(|text| serde_json::from_slice(&text).ok());
    let parcel = parcel.ok_or_else(|| {
        let remedy =
            "check that no webhook or controller edits CertificateSigningRequests, then repeat the command";
        Error::new("cannot open the sealed keys in the cluster's answer", remedy)
    })?;
    Ok(Admitted { certificate: issued.certificate, parcel })
}
