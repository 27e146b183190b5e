//! The servers' side of joining: the decisions on certificate requests, and on Nodes that leave.
//!
//! | request | approved if |
//! |---|---|
//! | a server's | its token is a valid server token with a use left, and the store has added the member |
//! | a node's first client certificate | its token is a valid worker token with a use left, and the name is free: not just given to another machine, and no Node's unless that is this machine's, or the token is to replace it |
//! | a node's serving certificate | the node asks itself, for its name and the addresses of its Node, and none is a server's, a Service's, a pod's or another Node's |
//!
//! Upstream's approver renews client certificates, and its signer signs for nodes. The new key of a renewal is recorded here.
//!
//! # Invariants
//! - Every server runs one, without an election: each step can be repeated, and verdicts are written under the resource version.
//! - The keys are sealed only after this approver's own checks. An approval by somebody else hands over nothing.

use std::collections::BTreeMap;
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
use keelson_kinds::node_keys::KEY_EXTRA;
use serde_json::{Value, json};

use crate::csr::{self, NODE_CLIENT, NODE_SERVING, REMEDY_SEPARATOR, REQUESTS, SERVER, condition};
use crate::discovery::new_token;
use crate::node_keys::NodeKeys;
use crate::server::{Parcel, USER_PREFIX};
use crate::{Error, Pin, Role, nodes, seal, serving_names, tokens};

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

    /// The names and addresses of all members, running or not, by their IDs.
    fn hosts(&self) -> BTreeMap<u64, Vec<String>>;

    /// The certificates and keys of the CAs, by file name.
    ///
    /// # Errors
    /// One cannot be read.
    fn authorities(&self) -> Result<BTreeMap<String, String>, String>;

    /// Signs a request with the CA of the store's peers; returns PEM.
    ///
    /// # Errors
    /// The request or the CA is invalid.
    fn sign(&self, request: &CertificateRequest, usages: &[String]) -> Result<String, String>;
}

/// The controller for machines that join and leave.
pub struct Approver {
    client: Client,
    clock: Arc<dyn Clock>,
    servers: Arc<dyn Servers>,
    queue: Arc<WorkQueue<Work>>,
    decides: bool,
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
    /// The hash of the request's key.
    pin: Pin,
    user: &'a str,
    usages: Vec<String>,
    /// The ID and role of the sender's token, if it is one of `keelson token`.
    token: Option<(&'a str, Role)>,
}

impl Approver {
    /// `client` acts as an administrator.
    pub fn new(client: Client, clock: Arc<dyn Clock>, servers: Arc<dyn Servers>) -> Approver {
        Approver {
            client,
            queue: Arc::new(WorkQueue::new(Arc::clone(&clock))),
            clock,
            servers,
            decides: true,
        }
    }

    /// The same for `--disable-join`: it decides nothing, and only records the keys of renewals.
    #[must_use]
    pub fn passive(self) -> Approver {
        Approver { decides: false, ..self }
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
        let _nodes =
            self.decides.then(|| subscribe(["", "v1", "nodes", "Node"], nodes::LEAVING, Work::LeavingNode));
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
        let Some(pending) = Pending::read(&request) else { return Ok(()) };
        if signer == NODE_CLIENT.name {
            self.record_renewal(&request, &pending).await?;
        }
        if is_done || !self.decides {
            return Ok(());
        }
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
                let is_old =
                    created(&request).is_some_and(|at| self.clock.now().since(at) > SERVING_ABANDONED_AFTER);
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

    /// Lets the key of a node's own request follow the key that sent it. It does not wait for the certificate, which the node may
    /// use at once.
    async fn record_renewal(&self, request: &Value, pending: &Pending<'_>) -> Result<(), ApiError> {
        let node = pending.node().filter(|_| pending.user == pending.subject.common_name);
        let requester = request["spec"]["extra"][KEY_EXTRA][0].as_str();
        let (Some(node), Some(requester), Some(at)) = (node, requester, created(request)) else {
            return Ok(());
        };
        let mut keys = NodeKeys::read(&self.client, node).await?;
        keys.renew(requester, pending.pin, at);
        keys.write(&self.client).await
    }

    async fn admit_server(&self, path: &str, pending: &Pending<'_>) -> Result<(), Refusal> {
        let Pending { subject, pin, .. } = pending;
        let deny = |problem: &str| Refusal::Denied(Error::new(problem, new_token(Role::Server)));
        let (id, _) = pending.token.ok_or_else(|| deny("only a server token can add a server"))?;
        let is_https = |url: &&String| {
            url.parse::<Uri>().is_ok_and(|url| url.scheme_str() == Some("https") && url.port().is_some())
        };
        let name = subject.common_name.strip_prefix(USER_PREFIX).filter(|name| !name.is_empty());
        let unfit = |problem: &str, remedy: &str| Refusal::Denied(Error::new(problem, remedy));
        let name = name.ok_or_else(|| unfit("the server's request has no name", "give --name"))?;
        let peer_url = subject.names.uris.first().filter(is_https).ok_or_else(|| {
            unfit(
                "the server's request has no https peer URL with a port",
                "check --advertise-address and --peer-port",
            )
        })?;
        if seal::seal(b"", &subject.public_key, "").is_none() {
            let remedy = "remove certificates/join.key from its data folder, and join again";
            return Err(unfit("the server's key is not an ECDSA key on P-256 or P-384", remedy));
        }
        let secret = tokens::claim(&self.client, id, Role::Server, (*pin, name), self.clock.now()).await?;
        let files = self.servers.authorities().map_err(Refusal::Pending)?;
        let usages: Vec<String> = SERVER.usages.iter().map(|usage| (*usage).to_owned()).collect();
        let certificate = self.servers.sign(subject, &usages).map_err(Refusal::Pending)?;
        let candidate = Candidate { id: pin.number(), name: name.to_owned(), peer_url: peer_url.clone() };
        let cluster = self.servers.add(&candidate).await?;

        let parcel = json!(Parcel { cluster, member: candidate.id, files }).to_string();
        let sealed = seal::seal(parcel.as_bytes(), &subject.public_key, &secret);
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
        let mut keys = NodeKeys::read(&self.client, name).await?;
        if !keys.has(pending.pin)
            && let Some(node) = nodes::find(&self.client, name).await?
        {
            self.check_replacement(name, &node, id).await?;
            keys.revoke();
        }
        let now = self.clock.now();
        tokens::claim(&self.client, id, Role::Worker, (pending.pin, name), now).await?;
        if !nodes::reserve(&self.client, name, &pending.pin.hex(), request, now).await? {
            return Err(Refusal::Pending(format!("another machine has just joined under the name {name}")));
        }
        if !keys.has(pending.pin) {
            tokens::retire_uses(&self.client, name, Some(pending.pin)).await?;
        }
        keys.admit(pending.pin, now);
        keys.write(&self.client).await?;
        self.add_condition(path, request, "Approved", "The worker token is valid.").await?;
        tracing::info!(node = name, token = id, "admitted a worker");
        Ok(())
    }

    /// Checks that a token may give the name of a Node to another machine, and with it the Secrets and volumes of its pods.
    async fn check_replacement(&self, name: &str, node: &Value, token: &str) -> Result<(), Refusal> {
        let replace = format!("join with the token of keelson token create --replace={name}");
        let (state, remedy) = if nodes::member(node).is_some() {
            ("is a server's", String::new())
        } else if nodes::is_ready(node) {
            ("exists and is Ready", format!("stop it, wait until it is NotReady, and {replace}, or "))
        } else if !tokens::replaces(&self.client, token, name).await? {
            ("exists and is another machine's", format!("{replace}, or "))
        } else {
            return Ok(());
        };
        Err(Refusal::Denied(Error::new(
            format!("the node {name} {state}"),
            format!(
                "give this machine another name with --hostname-override; to replace that node, {remedy}run keelson leave {name} \
                 on a server"
            ),
        )))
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
        serving_names::check(&self.client, &pending.subject.names, name, self.servers.hosts()).await?;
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
            pin: Pin::of_key(&subject.key_info),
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

fn created(request: &Value) -> Option<Timestamp> {
    request["metadata"]["creationTimestamp"].as_str().and_then(Timestamp::parse)
}
