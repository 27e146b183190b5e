//! Validation of PodCertificateRequests and TLS Secrets, with generated certificates.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use keelson_kinds::csr::CertificateRequest;
use keelson_kinds::strategy::Part;
use keelson_kinds::validate::metadata::subdomain_name;
use keelson_kinds::validate::{self, Rules, ValidationResult};
use keelson_schema::codec::{self, Format};
use keelson_schema::special::time::{Instant, Precision, format};
use keelson_schema::{Object, Schema};
use rcgen::{
    Certificate, CertificateParams, DnType, DnValue, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384,
    PKCS_ED25519, SignatureAlgorithm,
};
use serde_json::{Value, json};

const HOUR: u64 = 3600;

#[allow(
    clippy::disallowed_methods,
    reason = "certificates are valid by the wall clock, and rules are given no other"
)]
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn object(value: &Value) -> Object {
    codec::decode(Schema::current(), Format::Json, &Bytes::from(value.to_string()), None, false)
        .unwrap()
        .object
}

/// The bytes of PEM as JSON has them.
fn base64(pem: &str) -> String {
    pem.lines().filter(|line| !line.starts_with('-')).collect()
}

fn certificate(key: &KeyPair, begin: u64, seconds: u64) -> Certificate {
    let mut params = CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
    let date = |at| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(at);
    (params.not_before, params.not_after) = (date(begin), date(begin + seconds));
    params.self_signed(key).unwrap()
}

fn request(key: &KeyPair, status: &Value) -> Value {
    let request = CertificateParams::new(Vec::new()).unwrap().serialize_request(key).unwrap();
    json!({
        "apiVersion": "certificates.k8s.io/v1beta1",
        "kind": "PodCertificateRequest",
        "metadata": {"name": "a", "namespace": "b", "resourceVersion": "1", "uid": "c"},
        "spec": {
            "signerName": "example.com/signer", "podName": "a", "podUID": "a", "serviceAccountName": "a",
            "serviceAccountUID": "a", "nodeName": "a", "nodeUID": "a", "maxExpirationSeconds": 86400,
            "stubPKCS10Request": base64(&request.pem().unwrap()),
        },
        "status": status,
    })
}

fn status(end: &str, rest: &Value) -> Value {
    let mut status = json!({"conditions": [{
        "type": end, "status": "True", "reason": "Done", "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]});
    let fields = status.as_object_mut().unwrap();
    fields.extend(rest.as_object().cloned().unwrap_or_default());
    status
}

fn issued(certificate: &Certificate, begin: u64, seconds: u64) -> Value {
    let time = |at: u64| {
        let instant = Instant { seconds: i64::try_from(at).unwrap(), nanos: 0 };
        format(instant, Precision::Second)
    };
    status(
        "Issued",
        &json!({
            "certificateChain": certificate.pem(), "notBefore": time(begin), "notAfter": time(begin + seconds),
            "beginRefreshAt": time(begin + seconds / 2),
        }),
    )
}

fn errors(found: ValidationResult) -> Vec<String> {
    found.errors.iter().map(ToString::to_string).collect()
}

fn answer(key: &KeyPair, old: &Value, new: &Value) -> Vec<String> {
    let (mut one, other) = (request(key, new), request(key, old));
    one["spec"] = other["spec"].clone();
    let rules = Rules::of("certificates.k8s.io", "PodCertificateRequest");
    errors(validate::updated(&rules, Part::Status, true, object(&one), object(&other)))
}

#[test]
fn a_pods_request_is_answered_once_with_a_certificate_for_its_key() {
    let (key, other) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let (none, begin) = (json!({}), now());
    let right = issued(&certificate(&key, begin, HOUR), begin, HOUR);
    assert_eq!(answer(&key, &none, &right), Vec::<String>::new());
    let wrong = |old: &Value, new: &Value, why: &str| {
        let found = answer(&key, old, new);
        assert!(found.len() == 1 && found[0].ends_with(why), "{why}: {found:?}");
    };
    let stolen = issued(&certificate(&other, begin, HOUR), begin, HOUR);
    wrong(&none, &stolen, "leaf certificate was not issued to the requested public key");
    let short = issued(&certificate(&key, begin, HOUR / 2), begin, HOUR / 2);
    wrong(&none, &short, "Invalid value: 1800000000000: leaf certificate lifetime must be >= 1 hour");
    let long = issued(&certificate(&key, begin, 25 * HOUR), begin, 25 * HOUR);
    wrong(&none, &long, "leaf certificate lifetime must be <= spec.maxExpirationSeconds (86400)");
    let early = issued(&certificate(&key, begin - HOUR, 2 * HOUR), begin - HOUR, 2 * HOUR);
    wrong(&none, &early, "must be set to within 5 minutes of kube-apiserver's current time");
    wrong(
        &right,
        &status("Denied", &none),
        "immutable after PodCertificateRequest is issued, denied, or failed",
    );
    assert_eq!(answer(&key, &none, &status("Denied", &none)), Vec::<String>::new());
    let rest = json!({"certificateChain": "a"});
    wrong(&none, &status("Failed", &rest), "must be empty when denying or failing the PodCertificateRequest");
}

#[test]
fn a_pods_request_is_signed_with_a_strong_key() {
    let rules = Rules::of("certificates.k8s.io", "PodCertificateRequest");
    let ask = |request: &Value| errors(validate::created(&rules, true, subdomain_name, object(request)));
    for algorithm in [&PKCS_ED25519, &PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        assert_eq!(ask(&request(&key, &json!({}))), Vec::<String>::new());
    }
    let mut forged = request(&KeyPair::generate_for(&PKCS_ED25519).unwrap(), &json!({}));
    let text = forged["spec"]["stubPKCS10Request"].as_str().unwrap().to_owned();
    // The signature stands at the end.
    let at = text.len() - 12;
    let other = if &text[at..=at] == "A" { "B" } else { "A" };
    forged["spec"]["stubPKCS10Request"] = json!(format!("{}{other}{}", &text[..at], &text[at + 1..]));
    assert_eq!(ask(&forged), ["spec.stubPKCS10Request: Invalid value: invalid signature"]);
}

#[test]
fn a_mismatched_key_pair_gets_a_warning() {
    let told = |certificate: &str, key: &str| {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a", "namespace": "b"},
            "type": "kubernetes.io/tls", "data": {"tls.crt": "", "tls.key": ""},
        });
        let mut secret = object(&secret);
        let mut data = Object::new();
        for (name, text) in [("tls.crt", certificate), ("tls.key", key)] {
            data.set(name, keelson_schema::Value::Bytes(Bytes::from(text.to_owned())));
        }
        secret.set("data", keelson_schema::Value::Object(data));
        validate::created(&Rules::of("", "Secret"), true, subdomain_name, secret).warnings
    };
    let make = |algorithm: &'static SignatureAlgorithm| {
        let key = KeyPair::generate_for(algorithm).unwrap();
        (certificate(&key, now(), HOUR).pem(), key.serialize_pem())
    };
    let kinds = [&PKCS_ED25519, &PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_RSA_SHA256];
    let pairs = kinds.map(make);
    for (certificate, key) in &pairs {
        assert_eq!(told(certificate, key), Vec::<String>::new());
    }
    let [(edwards, _), (one, key), ..] = &pairs;
    assert_eq!(told(one, &make(&PKCS_ECDSA_P256_SHA256).1), ["tls: private key does not match public key"]);
    assert_eq!(told(edwards, key), ["tls: private key type does not match public key type"]);
    let swapped = "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM \
                   inputs may have been switched";
    assert_eq!(told(key, one), [swapped]);
    assert_eq!(told("a", "b"), ["tls: failed to find any PEM data in certificate input"]);
}

#[test]
fn a_group_counts_in_whatever_alphabet_it_is_written() {
    const MASTERS: &str = "system:masters";
    let groups = |group: DnValue| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::OrganizationName, group);
        let request = params
            .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap();
        CertificateRequest::read(request.pem().unwrap().as_bytes()).map(|request| request.organizations)
    };
    let known = [
        DnValue::from(MASTERS),
        DnValue::TeletexString(MASTERS.try_into().unwrap()),
        DnValue::BmpString(MASTERS.try_into().unwrap()),
    ];
    for group in known {
        assert_eq!(groups(group.clone()), Ok(vec![MASTERS.to_owned()]), "{group:?}");
    }
    // Go does not read such a request, either.
    assert!(groups(DnValue::UniversalString(MASTERS.try_into().unwrap())).is_err());
}
