//! The data of the ConfigMap `extension-apiserver-authentication`: the CAs and headers that extension API servers trust.
//!
//! # Invariants
//! - Entries published by other servers are never removed.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane/controller/clusterauthenticationtrust`.

use keelson_apiserver::access::authenticate::ProxyHeaders;
use serde_json::Value;

#[derive(Clone, Debug, Default)]
pub struct ClusterAuthenticationInfo {
    /// The client CA bundle (PEM).
    pub client_ca: String,
    /// The front-proxy CA bundle (PEM); may be empty.
    pub request_header_ca: String,
    /// The allowed proxy names and the request headers, in their original case.
    pub headers: ProxyHeaders,
}

impl ClusterAuthenticationInfo {
    /// Adds it to the data of the ConfigMap.
    pub(crate) fn merge_into(&self, data: &mut Value) {
        add_ca_bundle(&mut data["client-ca-file"], &self.client_ca);
        if self.request_header_ca.is_empty() {
            return;
        }
        add_ca_bundle(&mut data["requestheader-client-ca-file"], &self.request_header_ca);
        let ProxyHeaders { allowed_names: names, users, uids, groups, extra_prefixes } = &self.headers;
        let lists = [
            ("requestheader-username-headers", users),
            ("requestheader-group-headers", groups),
            ("requestheader-extra-headers-prefix", extra_prefixes),
            ("requestheader-allowed-names", names),
        ];
        let uids = Some(("requestheader-uid-headers", uids)).filter(|(_, uids)| !uids.is_empty());
        for (name, texts) in lists.into_iter().chain(uids) {
            let known = data[name].as_str().and_then(|text| serde_json::from_str::<Vec<String>>(text).ok());
            let mut known = known.unwrap_or_default();
            for text in texts {
                if !known.contains(text) {
                    known.push(text.clone());
                }
            }
            data[name] = Value::from(known).to_string().into();
        }
    }
}

fn add_ca_bundle(known: &mut Value, authorities: &str) {
    let others = known.as_str().unwrap_or_default();
    if !others.contains(authorities) {
        *known = format!("{others}{authorities}").into();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entries_of_other_servers_stay() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let headers = ProxyHeaders { users: texts(&["X-Remote-User"]), ..ProxyHeaders::default() };
        let trust = ClusterAuthenticationInfo {
            client_ca: "B".to_owned(),
            request_header_ca: "P".to_owned(),
            headers,
        };
        let mut data = json!({ "client-ca-file": "A", "requestheader-username-headers": "[\"X-User\"]" });
        for _ in 0..2 {
            trust.merge_into(&mut data);
            let expected = json!({
                "client-ca-file": "AB",
                "requestheader-client-ca-file": "P",
                "requestheader-username-headers": "[\"X-User\",\"X-Remote-User\"]",
                "requestheader-group-headers": "[]",
                "requestheader-extra-headers-prefix": "[]",
                "requestheader-allowed-names": "[]",
            });
            assert_eq!(data, expected);
        }
    }
}
