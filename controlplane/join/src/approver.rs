//! The servers' side of joining: the decisions on certificate requests, and on Nodes that leave.
//!
//! | request | approved if |
//! |---|---|
//! | a server's | its token is a valid server token with a use left, and the store has added the member |
//! | a node's first client certificate | its token is a valid worker token with a use left, and the name is no server's, no Ready node's and not just given to another machine |
//! | a node's serving certificate | the node asks itself, for its name and the addresses of its Node, and none is an API server's or another Node's |
//!
//! Upstream's approver renews client certificates, and its signer signs for nodes.
//!
//! # Invariants
//! - Every server runs one, without an election: each step can be repeated, and verdicts are written under the resource version.
//! - The keys are sealed only after this approver's own checks. An approval by somebody else hands over nothing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures::future;
use http::Uri;
use keelson_client::{
    ApiError, Client, Clock, Event, IgnoreNotFound as _, Informers, Resource, Selection, Timestamp, WorkQueue,
};
use keelson_kinds::csr::CertificateRequest;
use serde_json::{Value, json};

use crate::csr::{self, NODE_CLIENT, NODE_SERVING, REMEDY_SEPARATOR, REQUESTS, SERVER, condition};
use crate::discovery::new_token;
use crate::server::{Parcel, USER_PREFIX};
use crate::x509::{Names, Requested};
use crate::{Error, Role, nodes, seal, tokens, transport};

const WORKERS: usize = 5;
/// The time until a pending request is looked at again: of a machine that joins, and for a serving certificate.
const RETRY_JOIN: Duration = Duration::from_secs(1);
const RETRY_SERVING: Duration = Duration::from_secs(30);
/// The time after which a kubelet has given up a request, and sends another.
const SERVING_ABANDONED_AFTER: Duration = Duration::from_secs(15 * 60);

/// A server that the store is to add.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The member's ID, which follows from its key.
    pub id: u64,
    /// `--name`.
    pub name: String,
    /// The URL at which other members reach it.
    pub peer_url: String,
}

/// The reason for which a request is not approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// For good. The problem must not contain a semicolon.
    Denied(Error),
    /// For now.
    Pending(String),
    /// A request of the approver has failed.
    Failed(ApiError),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal::Failed(error)
    }
}

/// The store and the keys of the server that an [`Approver`] runs in.
#[async_trait]
pub trait Servers: Send + Sync {
    /// Makes a candidate a learner of the store, unless it is one; returns the cluster's ID.
    async fn add(&self, candidate: &Candidate) -> Result<u64, Refusal>;

    /// The names and addresses of all members, running or not.
    fn hosts(&self) -> Vec<String>;

    /// The certificates and keys of the CAs, by file name.
    ///
    /// # Errors
    /// One cannot be read.
    fn authorities(&self) -> Result<BTreeMap<String, String>, String>;

    /// Signs a request, DER, with the CA of the store's peers; returns PEM.
    ///
    /// # Errors
    /// The request or the CA is invalid.
    fn sign(&self, request: &[u8], usages: &[String]) -> Result<String, String>;
}

/// The controller for machines that join and leave.
pub struct Approver {
    client: Client,
    clock: Arc<dyn Clock>,
    servers: Arc<dyn Servers>,
    queue: Arc<WorkQueue<Work>>,
}

/// An object to look at, by its name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Work {
    Request(Arc<str>),
    LeavingNode(Arc<str>),
}

/// A parsed request and its sender.
struct Pending<'a> {
    subject: CertificateRequest,
    requested: Requested,
    user: &'a str,
    usages: Vec<String>,
    /// The ID and role of the sender's token, if it is one of `keelson token`.
    token: Option<(&'a str, Role)>,
}

impl Approver {
    /// `client` acts as an administrator.
    pub fn new(client: Client, clock: Arc<dyn Clock>, servers: Arc<dyn Servers>) -> Approver {
        Approver { client, queue: Arc::new(WorkQueue::new(Arc::clone(&clock))), clock, servers }
    }

    /// Never returns.
    pub async fn run(&self) {
        let informers = Informers::new(self.client.clone(), Arc::clone(&self.clock));
        let subscribe = |names, labels: &str, work: fn(Arc<str>) -> Work| {
            let (queue, selection) =
                (Arc::clone(&self.queue), Selection { labels: labels.to_owned(), ..Selection::default() });
            informers.subscribe_to(&Resource::builtin(names, false), selection, move |event| {
                if let Event::Applied { new, .. } = event {
                    queue.add(work(Arc::clone(&new.metadata().name)));
                }
            })
        };
        let requests =
            ["certificates.k8s.io", "v1", "certificatesigningrequests", "CertificateSigningRequest"];
        let _requests = subscribe(requests, "", Work::Request);
        let _nodes = subscribe(["", "v1", "nodes", "Node"], nodes::LEAVING, Work::LeavingNode);
        future::join(informers.run(), self.queue.run(WORKERS, |work| self.reconcile(work))).await;
    }

    async fn reconcile(&self, work: Work) -> Result<(), ApiError> {
        match work {
            Work::Request(name) => self.decide(name).await.ignore_not_found().map(drop),
            Work::LeavingNode(name) => nodes::delete_if_leaving(&self.client, &name).await,
        }
    }

    async fn decide(&self, name: Arc<str>) -> Result<(), ApiError> {
        let path = format!("{REQUESTS}/{name}");
        let request: Value = self.client.get(&path).await?;
        let signer = request["spec"]["signerName"].as_str().unwrap_or_default();
        let has = |kind: &str| condition(&request, kind).is_some();
        let is_done = has("Denied")
            || has("Failed")
            || !request["status"]["certificate"].is_null()
            || (has("Approved") && signer != SERVER.name);
        let Some(pending) = Pending::read(&request).filter(|_| !is_done) else { return Ok(()) };
        let (verdict, retry) = match (signer, pending.token) {
            (signer, _) if signer == SERVER.name => (self.admit_server(&path, &pending).await, RETRY_JOIN),
            (signer, Some((id, _))) if signer == NODE_CLIENT.name => {
                (self.admit_worker(&path, &request, id, &pending).await, RETRY_JOIN)
            }
            (signer, _) if signer == NODE_SERVING.name => {
                (self.approve_serving(&path, &request, &pending).await, RETRY_SERVING)
            }
            _ => return Ok(()),
        };
        match verdict {
            Ok(()) => Ok(()),
            Err(Refusal::Failed(error)) => Err(error),
            Err(Refusal::Denied(error)) => {
                let message = format!("{error}{REMEDY_SEPARATOR}{}", error.remedy());
                // An approval cannot be taken back.
                let kind = if has("Approved") { "Failed" } else { "Denied" };
                self.add_condition(&path, &request, kind, &message).await?;
                tracing::warn!(request = &*name, user = pending.user, %error, "denied a request to join");
                Ok(())
            }
            Err(Refusal::Pending(why)) => {
                let created = request["metadata"]["creationTimestamp"].as_str().and_then(Timestamp::parse);
                let is_old = created.is_some_and(|at| self.clock.now().since(at) > SERVING_ABANDONED_AFTER);
                if !(is_old && signer == NODE_SERVING.name) {
                    self.queue.add_after(Work::Request(name), retry);
                }
                // Only the first reason is written: servers that see different ones would overwrite each other for ever.
                if !request["metadata"]["annotations"][csr::WAITING].is_null() {
                    return Ok(());
                }
                self.client.patch_metadata(&path, json!({ "annotations": { csr::WAITING: why } })).await
            }
        }
    }

    async fn admit_server(&self, path: &str, pending: &Pending<'_>) -> Result<(), Refusal> {
        let Pending { subject, requested, .. } = pending;
        let deny = |problem: &str| Refusal::Denied(Error::new(problem, new_token(Role::Server)));
        let (id, _) = pending.token.ok_or_else(|| deny("only a server token can add a server"))?;
        let is_https = |url: &&String| {
            url.parse::<Uri>().is_ok_and(|url| url.scheme_str() == Some("https") && url.port().is_some())
        };
        let name = subject.common_name.strip_prefix(USER_PREFIX).filter(|name| !name.is_empty());
        let peer_url = requested.names.uris.first().filter(is_https);
        let has_fit_key = seal::seal(b"", &requested.public_key, "").is_some();
        let (Some(name), Some(peer_url), true) = (name, peer_url, has_fit_key) else {
            return Err(deny("a server's request needs its name, an https peer URL and a P-256 key"));
        };
        let secret =
            tokens::claim(&self.client, id, Role::Server, (requested.pin, name), self.clock.now()).await?;
        let files = self.servers.authorities().map_err(Refusal::Pending)?;
        let usages: Vec<String> = SERVER.usages.iter().map(|usage| (*usage).to_owned()).collect();
        let certificate = self.servers.sign(&subject.der, &usages).map_err(Refusal::Pending)?;
        let candidate =
            Candidate { id: requested.pin.number(), name: name.to_owned(), peer_url: peer_url.clone() };
        let cluster = self.servers.add(&candidate).await?;

        let parcel = json!(Parcel { cluster, member: candidate.id, files }).to_string();
        let sealed = seal::seal(parcel.as_bytes(), &requested.public_key, &secret);
        let sealed = BASE64_STANDARD.encode(sealed.ok_or_else(|| deny("the keys cannot be sealed"))?);
        // If the object was replaced meanwhile, it gets keys that its sender cannot open, and a certificate for a key that it lacks.
        let mut request: Value = self.client.get(path).await?;
        if request["status"]["certificate"].is_null() {
            request["metadata"]["annotations"][csr::SEALED_KEYS] = sealed.into();
            request = self.client.update(path, &request).await?;
            if condition(&request, "Approved").is_none() {
                request =
                    self.add_condition(path, &request, "Approved", "The server token is valid.").await?;
            }
            request["status"]["certificate"] = BASE64_STANDARD.encode(certificate).into();
            self.client.update(&format!("{path}/status"), &request).await?;
            tracing::info!(name, peer_url, token = id, "admitted a server");
        }
        Ok(())
    }

    async fn admit_worker(
        &self,
        path: &str,
        request: &Value,
        id: &str,
        pending: &Pending<'_>,
    ) -> Result<(), Refusal> {
        if let Some(problem) = pending.subject.kubelet_client_error(&pending.usages) {
            return Err(Refusal::Denied(Error::new(problem, "join with keelson join, or as a kubelet")));
        }
        let name = pending.node().ok_or_else(|| {
            Refusal::Denied(Error::new(
                "the node's name is not a DNS subdomain",
                "give another --hostname-override",
            ))
        })?;
        let node = nodes::find(&self.client, name).await?.unwrap_or_default();
        if nodes::member(&node).is_some() {
            return Err(Refusal::Denied(Error::new(
                format!("the node {name} is a server's"),
                format!(
                    "give this machine another name with --hostname-override, or run keelson leave {name} on a server"
                ),
            )));
        }
        if nodes::is_ready(&node) {
            return Err(Refusal::Denied(Error::new(
                format!("the node {name} exists and is Ready"),
                format!(
                    "give this machine another name with --hostname-override; to replace that node, stop it and wait until it \
                     is NotReady, or run keelson leave {name} on a server"
                ),
            )));
        }
        tokens::claim(&self.client, id, Role::Worker, (pending.requested.pin, name), self.clock.now())
            .await?;
        if !nodes::reserve(&self.client, name, &pending.requested.pin.hex(), request, self.clock.now())
            .await?
        {
            return Err(Refusal::Pending(format!("another machine has just joined under the name {name}")));
        }
        self.add_condition(path, request, "Approved", "The worker token is valid.").await?;
        tracing::info!(node = name, token = id, "admitted a worker");
        Ok(())
    }

    /// Denies nothing, since an administrator or another approver may know better.
    async fn approve_serving(
        &self,
        path: &str,
        request: &Value,
        pending: &Pending<'_>,
    ) -> Result<(), Refusal> {
        let is_own = pending.user == pending.subject.common_name
            && pending.subject.kubelet_serving_error(&pending.usages).is_none();
        let Some(name) = pending.node().filter(|_| is_own) else { return Ok(()) };
        let mut of_servers = self.servers.hosts();
        let running = transport::endpoints(&self.client).await?;
        of_servers.extend(running.iter().map(|server| server.ip().to_string()));
        let service = self.client.find::<Value>("/api/v1/namespaces/default/services/kubernetes").await?;
        of_servers
            .extend(service.and_then(|service| Some(service["spec"]["clusterIP"].as_str()?.to_owned())));
        let reported = nodes::reported_hosts(&self.client).await?;
        check_serving_names(&pending.requested.names, name, &reported, &of_servers)
            .map_err(Refusal::Pending)?;
        self.add_condition(path, request, "Approved", "The names are those of the requesting node.").await?;
        Ok(())
    }

    async fn add_condition(
        &self,
        path: &str,
        request: &Value,
        kind: &str,
        message: &str,
    ) -> Result<Value, ApiError> {
        let mut conditions = request["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions
            .push(json!({ "type": kind, "status": "True", "reason": "KeelsonJoin", "message": message }));
        let mut request = request.clone();
        request["status"]["conditions"] = conditions.into();
        let subresource = if kind == "Failed" { "status" } else { "approval" };
        self.client.update(&format!("{path}/{subresource}"), &request).await
    }
}

impl Pending<'_> {
    /// The API server has validated the request's signature, and has set its user and groups.
    fn read(request: &Value) -> Option<Pending<'_>> {
        let spec = &request["spec"];
        let texts = |field: &str| spec[field].as_array().into_iter().flatten().filter_map(Value::as_str);
        let subject = CertificateRequest::read(&csr::bytes(&spec["request"])).ok()?;
        let user = spec["username"].as_str()?;
        let role = Role::ALL.into_iter().find(|role| texts("groups").any(|group| group == role.group()));
        Some(Pending {
            requested: Requested::read(&subject.der)?,
            subject,
            user,
            usages: texts("usages").map(str::to_owned).collect(),
            token: user.strip_prefix("system:bootstrap:").zip(role),
        })
    }

    /// The node that the subject names.
    fn node(&self) -> Option<&str> {
        self.subject.common_name.strip_prefix("system:node:").filter(|name| nodes::is_name(name))
    }
}

/// Checks that a serving certificate is the node's own. `reported` has the names and addresses of all Nodes, each after its Node.
///
/// A node chooses its name and reports its addresses, and the cluster's CA vouches for API servers, Services and other nodes too, so
/// theirs are excluded.
fn check_serving_names(
    names: &Names,
    node: &str,
    reported: &[(String, String)],
    of_servers: &[String],
) -> Result<(), String> {
    let reporters = |host: &str| -> Vec<&str> {
        let same = reported.iter().filter(|(_, other)| is_same_host(host, other));
        same.map(|(reporter, _)| reporter.as_str()).collect()
    };
    for host in &names.hosts {
        if host != node {
            return Err(format!("{host} is not the name of the node {node}"));
        }
        if is_reserved(host) {
            return Err(format!("{host} could be the name of an API server or a Service"));
        }
    }
    for address in &names.addresses {
        if !reporters(&address.to_string()).contains(&node) {
            return Err(format!("{address} is not an address of the Node {node}"));
        }
        if address.to_canonical().is_loopback() || address.to_canonical().is_unspecified() {
            return Err(format!("{address} is an address of every machine"));
        }
    }
    for host in names.hosts.iter().cloned().chain(names.addresses.iter().map(IpAddr::to_string)) {
        if of_servers.iter().any(|other| is_same_host(&host, other)) {
            return Err(format!("{host} is an address of an API server"));
        }
        if let Some(other) = reporters(&host).into_iter().find(|reporter| *reporter != node) {
            return Err(format!("{host} is an address of the Node {other} too"));
        }
    }
    Ok(())
}

/// Whether two names or addresses mean the same, however they are spelled.
fn is_same_host(one: &str, other: &str) -> bool {
    match (one.parse::<IpAddr>(), other.parse::<IpAddr>()) {
        (Ok(one), Ok(other)) => one.to_canonical() == other.to_canonical(),
        _ => one.eq_ignore_ascii_case(other),
    }
}

/// Whether a host name is one under which clients reach an API server or a Service.
pub(crate) fn is_reserved(host: &str) -> bool {
    matches!(host, "localhost" | "kubernetes" | "kubernetes.default")
        || host.split('.').skip(1).any(|label| label == "svc")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gets_no_name_of_another_or_of_a_server() {
        let of_servers = ["192.0.2.1", "M1"].map(str::to_owned);
        for (node, host, address, is_approved) in [
            ("a", "a", "192.0.2.7", true),
            ("svc.example", "svc.example", "192.0.2.7", true),
            ("a", "b", "192.0.2.7", false),
            ("a", "a", "192.0.2.8", false),
            ("a", "a", "192.0.2.9", false),
            ("a", "a", "::ffff:192.0.2.9", false),
            ("b.example", "b.example", "192.0.2.7", false),
            ("a", "a", "192.0.2.1", false),
            ("a", "a", "::ffff:192.0.2.1", false),
            ("m1", "m1", "192.0.2.7", false),
            ("a", "a", "127.0.0.1", false),
            ("kubernetes", "kubernetes", "192.0.2.7", false),
            (transport::SERVER_NAME, transport::SERVER_NAME, "192.0.2.7", false),
            ("hook.system.svc.cluster.local", "hook.system.svc.cluster.local", "192.0.2.7", false),
        ] {
            let own = ["192.0.2.7", "192.0.2.9", "192.0.2.1", "127.0.0.1"].map(|own| (node, own));
            let all = own.into_iter().chain([("b", "192.0.2.9"), ("b", "b.example")]);
            let reported: Vec<_> = all.map(|(node, host)| (node.to_owned(), host.to_owned())).collect();
            let addresses = vec![address.parse().unwrap()];
            let names = Names { hosts: vec![host.to_owned()], addresses, uris: Vec::new() };
            let verdict = check_serving_names(&names, node, &reported, &of_servers);
            assert_eq!(verdict.is_ok(), is_approved, "{host} {address}: {verdict:?}");
        }
    }
}
