//! CertificateSigningRequests: their signers, and sending one and waiting for the answer.
//!
//! # Invariants
//! - Each attempt is a new object, so an earlier denial does not stand in its way. The cleaner removes the old ones.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use keelson_client::{ApiError, Client, Clock};
use serde_json::{Value, json};

use crate::Error;
use crate::error::is_transient;

pub(crate) const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// The annotation with the sealed keys of a new server.
pub(crate) const SEALED_KEYS: &str = "keelson.dev/sealed-keys";
/// The annotation that says why a request is still pending.
pub(crate) const WAITING: &str = "keelson.dev/waiting";
/// The text between the problem and the remedy in the message of a denial.
pub(crate) const REMEDY_SEPARATOR: &str = "; ";

const POLL_FIRST: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_secs(2);

/// A signer, and the form of its requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signer {
    pub(crate) name: &'static str,
    /// The beginning of a request's name.
    prefix: &'static str,
    pub(crate) usages: &'static [&'static str],
}

pub(crate) const SERVER: Signer = Signer {
    name: "keelson.dev/server",
    prefix: "server-",
    usages: &["digital signature", "server auth", "client auth"],
};
pub(crate) const NODE_CLIENT: Signer = Signer {
    name: "kubernetes.io/kube-apiserver-client-kubelet",
    prefix: "node-client-",
    usages: &["digital signature", "client auth"],
};
pub(crate) const NODE_SERVING: Signer = Signer {
    name: "kubernetes.io/kubelet-serving",
    prefix: "node-serving-",
    usages: &["digital signature", "server auth"],
};

/// A request that has its certificate.
pub(crate) struct Issued {
    /// PEM.
    pub(crate) certificate: String,
    pub(crate) object: Value,
}

/// Sends a request, PEM, and waits for its certificate until `deadline`, in the clock's uptime.
pub(crate) async fn submit(
    client: &Client,
    (signer, request): (Signer, &str),
    lifetime: Option<Duration>,
    deadline: Duration,
    clock: &dyn Clock,
) -> Result<Issued, Error> {
    let wanted = json!({
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": { "generateName": signer.prefix },
        "spec": {
            "request": BASE64_STANDARD.encode(request),
            "signerName": signer.name,
            "usages": signer.usages,
            "expirationSeconds": lifetime.map(|lifetime| lifetime.as_secs().min(i32::MAX as u64)),
        },
    });
    let (mut name, mut pause) = (None::<String>, POLL_FIRST);
    loop {
        let answer = match &name {
            None => client.create(REQUESTS, &wanted).await,
            Some(name) => client.get(&format!("{REQUESTS}/{name}")).await,
        };
        let pending = match answer {
            Ok(object) => {
                name = object["metadata"]["name"].as_str().map(str::to_owned);
                match certificate(&object)? {
                    Some(certificate) => return Ok(Issued { certificate, object }),
                    None => pending(&object),
                }
            }
            Err(error) if is_transient(&error) => failed(error),
            Err(error) => return Err(failed(error)),
        };
        if clock.uptime() >= deadline {
            return Err(pending);
        }
        clock.sleep(pause).await;
        pause = POLL_MAX.min(pause * 3 / 2);
    }
}

/// The condition of a type, if the request has it.
pub(crate) fn condition<'a>(request: &'a Value, kind: &str) -> Option<&'a Value> {
    request["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)
}

/// Decodes a base64 field; empty if it is absent or malformed.
pub(crate) fn bytes(field: &Value) -> Vec<u8> {
    BASE64_STANDARD.decode(field.as_str().unwrap_or_default()).unwrap_or_default()
}

/// The certificate of a request; none while it is pending.
fn certificate(request: &Value) -> Result<Option<String>, Error> {
    if let Some(refusal) = condition(request, "Denied").or(condition(request, "Failed")) {
        let message = refusal["message"].as_str().unwrap_or_default();
        let (problem, remedy) =
            message.split_once(REMEDY_SEPARATOR).unwrap_or((message, "see kubectl describe csr"));
        return Err(Error::new(format!("the cluster denies the request: {problem}"), remedy));
    }
    Ok(String::from_utf8(bytes(&request["status"]["certificate"])).ok().filter(|text| !text.is_empty()))
}

/// The error for a request that stays as it is.
fn pending(request: &Value) -> Error {
    let name = request["metadata"]["name"].as_str().unwrap_or_default();
    let (state, remedy) = match request["metadata"]["annotations"][WAITING].as_str() {
        _ if condition(request, "Approved").is_some() => {
            ("it is approved, but not signed", "check that --controllers of the servers includes csrsigning")
        }
        Some(why) => (why, "correct that, then repeat the command"),
        None => ("no server has looked at it", "check that a server runs without --disable-join"),
    };
    Error::new(format!("the CertificateSigningRequest {name} is still pending: {state}"), remedy)
}

fn failed(error: ApiError) -> Error {
    Error::api("request a certificate")(error)
}
