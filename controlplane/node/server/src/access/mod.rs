//! Authentication by client certificate or TokenReview, and authorization by SubjectAccessReview.
//!
//! # Invariants
//! - A request passes only on an explicit yes of the API server, fresh or cached. Errors are not cached.
//! - Exec, attach, run and port-forward need the verb `create` with any method. The kubelet asks for `get` if the client is a
//!   WebSocket, so there `get nodes/proxy`, which monitoring often has, runs commands in every container.
//! - Another node's certificate may be revoked, so its rights are cached for seconds, and reviewed while its connection lasts.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/server/auth.go`, `cmd/kubelet/app/auth.go`.

mod cache;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use http::{Method, StatusCode, header};
use keelson_client::{ApiError, Client, Clock};
use keelson_edge::listener::{ConnectionInfo, Hangup};
use keelson_schema::names::{KEY_EXTRA, NODE_USER_PREFIX};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::request::Request;
use crate::response::Refusal;
use cache::Cache;

const AUTHENTICATED_TTL: Duration = Duration::from_secs(120);
const UNAUTHENTICATED_TTL: Duration = Duration::from_secs(10);
const AUTHORIZED_TTL: Duration = Duration::from_secs(300);
const UNAUTHORIZED_TTL: Duration = Duration::from_secs(30);
/// The lifetime of a decision about another node.
const NODE_TTL: Duration = Duration::from_secs(3);
/// The time for a review, with the wait for its turn.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);
/// TokenReviews under way. Anyone can cause one, and they share the connection with the node's heartbeat.
const TOKEN_REVIEWS_MAX: usize = 8;

/// The `UserInfo` of a caller.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct User {
    username: String,
    uid: String,
    groups: Vec<String>,
    extra: BTreeMap<String, Vec<String>>,
}

impl User {
    fn is_node(&self) -> bool {
        self.username.starts_with(NODE_USER_PREFIX)
    }
}

pub(crate) struct Access {
    node_name: String,
    client: Client,
    clock: Arc<dyn Clock>,
    tokens: Cache<Option<Arc<User>>>,
    token_reviews: Semaphore,
    decisions: Cache<bool>,
}

impl Access {
    pub(crate) fn new(node_name: String, client: Client, clock: Arc<dyn Clock>) -> Access {
        let token_reviews = Semaphore::new(TOKEN_REVIEWS_MAX);
        Access { node_name, client, clock, tokens: Cache::new(), token_reviews, decisions: Cache::new() }
    }

    /// The address that an API server names as its own, in a call to a node that has fallen silent.
    ///
    /// No review can be had then, so the caller's certificate must be of the group that passes every review.
    pub(crate) fn api_server_address(&self, request: &Request) -> Option<SocketAddr> {
        let address = request.parts.headers.get("keelson-api-server")?.to_str().ok()?.parse().ok()?;
        self.certificate_user(request)?
            .groups
            .iter()
            .any(|group| group == "system:masters")
            .then_some(address)
    }

    /// Lets a request pass, or gives the kubelet's refusal.
    pub(crate) async fn check(self: &Arc<Self>, request: &Request) -> Result<(), Refusal> {
        let user = self.authenticate(request).await;
        let user = user.ok_or_else(|| Refusal(StatusCode::UNAUTHORIZED, "Unauthorized".to_owned()))?;
        let (verb, subresources) = attributes(&request.parts.method, request.path()[0]);
        let asked = format!("user={}, verb={verb}, resource=nodes", user.username);
        for subresource in subresources {
            match self.authorize(&user, verb, subresource).await {
                Ok(true) => {
                    let hangup = request.parts.extensions.get::<Arc<Hangup>>();
                    if let Some(hangup) = hangup.filter(|hangup| user.is_node() && hangup.claim()) {
                        tokio::spawn(Arc::clone(self).supervise(
                            user,
                            verb,
                            subresource,
                            Arc::downgrade(hangup),
                        ));
                    }
                    return Ok(());
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, user = user.username, "cannot authorize a request to the node's port");
                    return Err(Refusal::internal(format!(
                        "Authorization error ({asked}, subresource={subresource})"
                    )));
                }
            }
        }
        let why = format!("Forbidden ({asked}, subresource(s)=[{}])\n", subresources.join(" "));
        Err(Refusal(StatusCode::FORBIDDEN, why))
    }

    /// Closes a connection when its first request would be refused.
    async fn supervise(
        self: Arc<Self>,
        user: Arc<User>,
        verb: &str,
        subresource: &str,
        hangup: Weak<Hangup>,
    ) {
        loop {
            self.clock.sleep(NODE_TTL).await;
            let Some(hangup) = hangup.upgrade() else { return };
            if self.authorize(&user, verb, subresource).await == Ok(false) {
                return hangup.hang_up();
            }
        }
    }

    async fn authenticate(&self, request: &Request) -> Option<Arc<User>> {
        if let Some(user) = self.certificate_user(request) {
            return Some(Arc::new(user));
        }
        let mut words = request.parts.headers.get(header::AUTHORIZATION)?.to_str().ok()?.trim().split(' ');
        let (scheme, token) = (words.next()?, words.next()?);
        if !scheme.eq_ignore_ascii_case("bearer") || token.is_empty() {
            return None;
        }
        let reviewed = self.token_user(token).await;
        reviewed
            .inspect_err(|error| tracing::warn!(%error, "cannot review a token sent to the node's port"))
            .ok()?
    }

    /// The user in the certificate that the handshake has verified. A connection may outlive it.
    fn certificate_user(&self, request: &Request) -> Option<User> {
        let identity = request.parts.extensions.get::<Arc<ConnectionInfo>>()?.identity.as_ref()?;
        if identity.common_name.is_empty() || identity.not_after_unix_s < self.clock.now().seconds() {
            return None;
        }
        let credential = vec![format!("X509SHA256={}", identity.fingerprint)];
        let mut user = User {
            username: identity.common_name.clone(),
            uid: String::new(),
            groups: identity
                .organizations
                .iter()
                .cloned()
                .chain(["system:authenticated".to_owned()])
                .collect(),
            extra: [("authentication.kubernetes.io/credential-id".to_owned(), credential)].into(),
        };
        if user.is_node() {
            user.extra.insert(KEY_EXTRA.to_owned(), vec![identity.key_fingerprint.clone()]);
        }
        Some(user)
    }

    async fn token_user(&self, token: &str) -> Result<Option<Arc<User>>, ApiError> {
        let now = self.clock.uptime();
        if let Some(known) = self.tokens.get(token, now) {
            return Ok(known);
        }
        let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": { "token": token } });
        let status = self.status_of(async {
            let _turn = self.token_reviews.acquire().await;
            self.client.create("/apis/authentication.k8s.io/v1/tokenreviews", &review).await
        });
        let status = status.await?;
        let user =
            User::deserialize(&status["user"]).ok().filter(|_| status["authenticated"] == true).map(Arc::new);
        let ttl = if user.is_some() { AUTHENTICATED_TTL } else { UNAUTHENTICATED_TTL };
        self.tokens.insert(token, user.clone(), now + ttl);
        Ok(user)
    }

    async fn authorize(&self, user: &User, verb: &str, subresource: &str) -> Result<bool, ApiError> {
        let review = json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SubjectAccessReview",
            "spec": {
                "user": user.username,
                "uid": user.uid,
                "groups": user.groups,
                "extra": user.extra,
                "resourceAttributes": {
                    "verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource, "name": self.node_name,
                },
            },
        });
        let (question, now) = (review.to_string(), self.clock.uptime());
        if let Some(known) = self.decisions.get(&question, now) {
            return Ok(known);
        }
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        let status = self.status_of(self.client.create(path, &review)).await?;
        let is_allowed = status["allowed"] == true && status["denied"] != true;
        let ttl = if is_allowed { AUTHORIZED_TTL } else { UNAUTHORIZED_TTL };
        self.decisions.insert(&question, is_allowed, now + if user.is_node() { NODE_TTL } else { ttl });
        Ok(is_allowed)
    }

    /// The status of a review that is answered in time.
    async fn status_of(
        &self,
        review: impl Future<Output = Result<Value, ApiError>>,
    ) -> Result<Value, ApiError> {
        tokio::select! {
            biased;
            review = review => Ok(review?.get_mut("status").map(Value::take).unwrap_or_default()),
            () = self.clock.sleep(REVIEW_TIMEOUT) => Err(ApiError::new("the API server did not answer in time")),
        }
    }
}

/// The verb of a request whose path begins with `root`, and the subresources of which one must be allowed.
fn attributes(method: &Method, root: &str) -> (&'static str, &'static [&'static str]) {
    let verb = match *method {
        _ if matches!(root, "exec" | "attach" | "run" | "portForward") => "create",
        Method::GET | Method::HEAD => "get",
        Method::POST => "create",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    };
    let subresources: &[&str] = match root {
        "pods" | "runningpods" => &["pods", "proxy"],
        "healthz" => &["healthz", "proxy"],
        "configz" => &["configz", "proxy"],
        "stats" => &["stats"],
        "metrics" => &["metrics"],
        "logs" => &["log"],
        "checkpoint" => &["checkpoint"],
        "statusz" => &["statusz"],
        "flagz" => &["configz"],
        _ => &["proxy"],
    };
    (verb, subresources)
}

#[cfg(test)]
mod tests;
