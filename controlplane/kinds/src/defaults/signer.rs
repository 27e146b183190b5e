//! Defaults `signerName` of a v1beta1 CertificateSigningRequest.
//!
//! # Invariants
//! - A request that does not parse, or is not for a kubelet certificate, gets `kubernetes.io/legacy-unknown`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/v1beta1/defaults.go`.

use keelson_schema::{Object, Text, Value};

use crate::csr::CertificateRequest;

/// Sets the signer's name.
pub(super) fn name(spec: &mut Object) {
    if spec.get("signerName").is_some() {
        return;
    }
    let usages = spec.list("usages").iter().filter_map(Value::as_str);
    let usages: Vec<String> = usages.map(str::to_owned).collect();
    let request = match spec.get("request") {
        Some(Value::Bytes(request)) => CertificateRequest::read(request).ok(),
        _ => None,
    };
    let signer = match request {
        Some(request) if request.kubelet_client_error(&usages).is_none() => {
            "kubernetes.io/kube-apiserver-client-kubelet"
        }
        Some(request) if request.kubelet_serving_error(&usages).is_none() => "kubernetes.io/kubelet-serving",
        _ => "kubernetes.io/legacy-unknown",
    };
    spec.set(Text::fixed("signerName"), Value::from(signer));
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// Of openssl: `/O=system:nodes/CN=system:node:a`.
    const CLIENT: &str = "-----BEGIN CERTIFICATE REQUEST-----\n\
MIHqMIGRAgEAMC8xFTATBgNVBAoMDHN5c3RlbTpub2RlczEWMBQGA1UEAwwNc3lz\n\
dGVtOm5vZGU6YTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABAmRd7ouS0ktN9UG\n\
Q/hn0/s/lhaVNK2z6i/dK3MM4F3j+V3TiwAyJ9sm2sZV8NBQFPvLx4XPIv0kDrop\n\
WMBhVRWgADAKBggqhkjOPQQDAgNIADBFAiEAyYO/VV+r89R3bVyOTcyCfNqDnYXU\n\
adUEwqN/dheDYfoCIB9JBHTtuLeqbxZ7DTpfcUwsAVj1o6bh2e7ngDkJS8JO\n\
-----END CERTIFICATE REQUEST-----\n\
";
    /// The same with the host name `a`.
    const SERVER: &str = "-----BEGIN CERTIFICATE REQUEST-----\n\
MIIBCTCBsAIBADAvMRUwEwYDVQQKDAxzeXN0ZW06bm9kZXMxFjAUBgNVBAMMDXN5\n\
c3RlbTpub2RlOmEwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAS0LRMNU6/b2odH\n\
jDPTpD2g5gJzwgAJU2ORBGdpT8ZyFodGsDYrmV41rg8cJD5exrpH8btnBJtobLVd\n\
lOgWlz97oB8wHQYJKoZIhvcNAQkOMRAwDjAMBgNVHREEBTADggFhMAoGCCqGSM49\n\
BAMCA0gAMEUCIQCBKJPnjUrSU34yvHKU9pkHon7rHox6sVBdLexO/OEm4AIgDeGW\n\
EMH9VF+8LmvL91hZaxTPXu49hFTgjgtRhlyEowo=\n\
-----END CERTIFICATE REQUEST-----\n\
";

    #[test]
    fn requests_of_nodes_have_their_signers() {
        let check = |request: &'static str, usage: &str, wanted: &str| {
            let mut spec = Object::new();
            spec.set("request", Value::Bytes(Bytes::from_static(request.as_bytes())));
            spec.set("usages", Value::List(vec![Value::from("digital signature"), Value::from(usage)]));
            name(&mut spec);
            assert_eq!(spec.str("signerName"), Some(wanted));
        };
        check(CLIENT, "client auth", "kubernetes.io/kube-apiserver-client-kubelet");
        check(SERVER, "server auth", "kubernetes.io/kubelet-serving");
        check(CLIENT, "server auth", "kubernetes.io/legacy-unknown");
        check(SERVER, "client auth", "kubernetes.io/legacy-unknown");
        check("x", "client auth", "kubernetes.io/legacy-unknown");
    }
}
