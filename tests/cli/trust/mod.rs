//! The trust model of `docs/security.md`: each kind of client tries at the ports of a server what it must not obtain.

mod clients;
mod nodes;
mod removed;
mod tokens;

use std::cell::Cell;
use std::fs;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::Request;
use keelson_edge::tls::TlsSettings;
use rcgen::{CertificateParams, DistinguishedName, DnType, Issuer, KeyPair};
use serde_json::{Value, json};

use crate::join::Machines;
use crate::kube_apiserver::server::{Answer, Client, soon, until};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/default/pods";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
/// The Secrets with the tokens.
const SYSTEM_SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const NODE_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
const NODE_SERVING: &str = "kubernetes.io/kubelet-serving";

/// A server on the loopback address, which therefore calls no node by itself.
struct Cluster {
    machines: Machines,
    admin: Caller,
    files: Cell<usize>,
}

/// A client with its credentials.
#[derive(Clone)]
struct Caller {
    client: Client,
    token: Option<String>,
}

impl Cluster {
    fn new() -> Cluster {
        let machines = Machines::new();
        let file = |name: &str| Some(machines.path("m1/certificates").join(name));
        let tls = TlsSettings {
            trusted_ca_file: file("ca.crt"),
            cert_file: file("admin.crt"),
            key_file: file("admin.key"),
            ..TlsSettings::default()
        };
        let admin = Caller { client: Client { port: machines.ports["m1"][0], tls }, token: None };
        Cluster { machines, admin, files: Cell::new(0) }
    }

    /// Runs a command on the server.
    fn run(&self, line: &str) -> String {
        self.machines.run(&format!("{line} --data-dir=m1"))
    }

    fn anonymous(&self) -> Caller {
        let mut caller = self.admin.clone();
        caller.client.tls.cert_file = None;
        caller.client.tls.key_file = None;
        caller
    }

    /// The holder of a new token.
    fn bearer(&self, flags: &str) -> Caller {
        let token = self.run(&format!("token create {flags}"));
        Caller { token: Some(token.split('.').collect::<Vec<_>>()[2..4].join(".")), ..self.anonymous() }
    }

    fn holder(&self, certificate: &str, key: &KeyPair) -> Caller {
        let file = self.machines.path(&format!("{}.pem", self.files.replace(self.files.get() + 1)));
        fs::write(&file, format!("{certificate}{}", key.serialize_pem())).unwrap();
        let mut caller = self.anonymous();
        caller.client.tls.cert_file = Some(file.clone());
        caller.client.tls.key_file = Some(file);
        caller
    }

    /// The holder of a certificate that is signed with the CA's key, past the approver.
    fn signed(&self, subject: &CertificateParams) -> Caller {
        let mut authority = CertificateParams::default();
        authority.distinguished_name.push(DnType::CommonName, "keelson");
        let issuer =
            Issuer::new(authority, KeyPair::from_pem(&self.machines.read("m1/certificates/ca.key")).unwrap());
        let key = key();
        self.holder(&subject.signed_by(&key, &issuer).unwrap().pem(), &key)
    }

    /// The node whose client certificate `caller` has asked for, or the reason why it has got none.
    async fn join(&self, caller: &Caller, name: &str, key: &KeyPair) -> Result<Caller, String> {
        Ok(self.holder(&caller.request(NODE_CLIENT, &node_subject(name, &[]), key).await?, key))
    }

    /// A worker that has joined and registered.
    async fn worker(&self, name: &str) -> Caller {
        let worker = self.join(&self.bearer("--uses=1"), name, &key()).await.unwrap();
        worker.create(NODES, named(name)).await;
        worker
    }

    /// Binds a pod to a node, with a Secret; both have the node's name.
    async fn pod_on(&self, node: &str) {
        self.admin.create(SECRETS, named(node)).await;
        let account = "/api/v1/namespaces/default/serviceaccounts/default";
        until("the service account", async || self.admin.get(account).await == 200).await;
        let container = json!({ "name": "c", "image": "i", "envFrom": [{ "secretRef": { "name": node } }] });
        let pod =
            json!({ "metadata": { "name": node }, "spec": { "nodeName": node, "containers": [container] } });
        self.admin.create(PODS, pod).await;
    }
}

impl Caller {
    async fn send(&self, method: &str, path: &str, body: Value) -> Answer {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        if method == "PATCH" {
            request = request.header("content-type", "application/merge-patch+json");
        }
        self.client.ask(request, &if body.is_null() { String::new() } else { body.to_string() }).await
    }

    async fn get(&self, path: &str) -> u16 {
        self.send("GET", path, Value::Null).await.status
    }

    async fn create(&self, path: &str, object: Value) -> Value {
        let answer = self.send("POST", path, object).await;
        assert_eq!(answer.status, 201, "{}", answer.text);
        answer.json()
    }

    /// Checks that each request, a method and a path with a body, is forbidden.
    async fn is_forbidden(&self, requests: &[(&str, &str, Value)]) {
        for (method, path, body) in requests {
            let answer = self.send(method, path, body.clone()).await;
            assert_eq!(answer.status, 403, "{method} {path} {body}: {}", answer.text);
        }
    }

    /// The user that the server takes it for; none if it refuses the credentials.
    async fn user(&self) -> Option<String> {
        let answer = self.send("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", json!({})).await;
        assert!([201, 401].contains(&answer.status), "{}", answer.text);
        answer.json()["status"]["userInfo"]["username"].as_str().map(str::to_owned)
    }

    /// A certificate, or the reason why its request is refused, denied or pending.
    async fn request(
        &self,
        signer: &str,
        subject: &CertificateParams,
        key: &KeyPair,
    ) -> Result<String, String> {
        let created = self.send("POST", REQUESTS, request(signer, subject, key)).await;
        let Some(name) = created.json()["metadata"]["name"].as_str().map(str::to_owned) else {
            return Err(created.text);
        };
        let mut verdict = None;
        until("a verdict", async || {
            let found = self.send("GET", &format!("{REQUESTS}/{name}"), Value::Null).await.json();
            let condition = &found["status"]["conditions"][0];
            let denial = condition["message"].as_str().filter(|_| condition["type"] != "Approved");
            let reason = denial.or(found["metadata"]["annotations"]["keelson.dev/waiting"].as_str());
            let decode = |text| Ok(String::from_utf8(BASE64_STANDARD.decode(text).unwrap()).unwrap());
            verdict =
                found["status"]["certificate"].as_str().map(decode).or(reason.map(|why| Err(why.to_owned())));
            verdict.is_some()
        })
        .await;
        verdict.unwrap()
    }
}

fn request(signer: &str, subject: &CertificateParams, key: &KeyPair) -> Value {
    let text = BASE64_STANDARD.encode(subject.serialize_request(key).unwrap().pem().unwrap());
    let usages = ["digital signature", if signer == NODE_SERVING { "server auth" } else { "client auth" }];
    json!({ "metadata": { "generateName": "r" }, "spec": { "request": text, "signerName": signer, "usages": usages } })
}

fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

fn named(name: &str) -> Value {
    json!({ "metadata": { "name": name } })
}

fn subject(user: &str, group: &str, hosts: &[&str]) -> CertificateParams {
    let mut params =
        CertificateParams::new(hosts.iter().map(|&host| host.to_owned()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, group);
    params.distinguished_name.push(DnType::CommonName, user);
    params
}

fn node_subject(name: &str, hosts: &[&str]) -> CertificateParams {
    subject(&format!("system:node:{name}"), "system:nodes", hosts)
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, String>, words: &str) {
    let reason = outcome.err().unwrap_or_else(|| panic!("granted, instead of {words:?}"));
    assert!(reason.contains(words), "{reason}");
}
