//! The pod subresources `exec`, `attach` and `portforward`.
//!
//! # Invariants
//! - The caller needs the `create` verb, even if the method is GET, as it is for WebSockets.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/strategy.go` (`streamLocation`, `validateContainer`),
//! `pkg/registry/core/pod/rest` (`subresources.go`, `authorize.go`).

use keelson_schema::{Object, Value};

use super::kubelet::Kubelet;
use super::options::{self, ExecOptions};
use super::{StreamRequest, translator, tunnel, upgrade};
use crate::StatusError;
use crate::access::Identity;
use crate::access::authorize::{Attributes, authorize};
use crate::response::ApiResponse;
use crate::status_error::Qualified;

/// A backend and a request target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) peer: super::Peer,
    /// Path and query, encoded.
    pub(super) target: String,
}

impl Location {
    pub(super) fn new(peer: super::Peer, path: &str, query: &str) -> Location {
        // As Go's `URL.RequestURI`: a request line cannot have an empty path.
        let path = if path.is_empty() { "/" } else { path };
        let target = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
        Location { peer, target }
    }

    /// As Go writes it in errors.
    pub(super) fn url(&self) -> String {
        format!("{}://{}{}", self.peer.scheme(), self.peer.address(), self.target)
    }
}

impl StreamRequest<'_> {
    /// Handles `exec` and `attach`.
    pub(super) async fn exec_or_attach(&self) -> Result<ApiResponse, StatusError> {
        self.authorize_create().await?;
        let verb = self.info.subresource.as_str();
        let wanted = ExecOptions::new(self.query, verb == "exec");
        let pod = self.object("pods", &self.info.name).await?;
        let container = self.container(&pod)?;
        let kubelet = self.kubelet_of(&pod).await?;
        let path = format!("/{verb}/{}/{}/{container}", self.info.namespace, self.info.name);
        let location = Location::new(kubelet.peer, &path, &wanted.to_query());
        if keelson_streams::translator::is_requested(self.request.headers()) && !kubelet.speaks_websocket {
            return translator::translate(self, location, wanted);
        }
        upgrade::forward(self, &location).await
    }

    /// Handles `portforward`.
    pub(super) async fn port_forward(&self) -> Result<ApiResponse, StatusError> {
        let ports = options::ports(self.query)?;
        self.authorize_create().await?;
        let pod = self.object("pods", &self.info.name).await?;
        let kubelet = self.kubelet_of(&pod).await?;
        let path = format!("/portForward/{}/{}", self.info.namespace, self.info.name);
        let location = Location::new(kubelet.peer, &path, &ports);
        if keelson_streams::tunnel::is_requested(self.request.headers()) && !kubelet.speaks_websocket {
            return tunnel::open(self, &location).await;
        }
        upgrade::forward(self, &location).await
    }

    async fn authorize_create(&self) -> Result<(), StatusError> {
        if self.info.verb == "create" {
            return Ok(());
        }
        let user = self.request.extensions().get::<Identity>();
        let user = user.ok_or_else(|| StatusError::internal("no user on request"))?;
        let asked = Attributes { verb: "create".to_owned(), ..Attributes::of(self.info, "") };
        let decision = authorize(self.server, user, &asked).await?;
        let pods = Qualified { group: &self.info.group, name: &self.info.resource };
        if decision.allowed {
            Ok(())
        } else {
            Err(StatusError::forbidden(pods, &self.info.name, &decision.reason))
        }
    }

    async fn kubelet_of(&self, pod: &Object) -> Result<Kubelet, StatusError> {
        match node(pod) {
            Some(node) => self.kubelet(node).await,
            None => {
                let why = format!("pod {} does not have a host assigned", self.info.name);
                Err(StatusError::bad_request(why))
            }
        }
    }

    /// The container that is meant: the one that is named, or the only one.
    pub(super) fn container(&self, pod: &Object) -> Result<String, StatusError> {
        let names = |list: &str| {
            let spec = pod.object("spec").map(|spec| spec.list(list)).unwrap_or_default();
            let names =
                spec.iter().filter_map(Value::as_object).map(|one| one.str("name").unwrap_or_default());
            names.map(str::to_owned).collect::<Vec<_>>()
        };
        let all = || ["initContainers", "containers", "ephemeralContainers"].into_iter().flat_map(names);
        let wanted = self.query.first("container").unwrap_or_default();
        let pod = &self.info.name;
        if !wanted.is_empty() {
            let why = || StatusError::bad_request(format!("container {wanted} is not valid for pod {pod}"));
            return all().find(|name| name == wanted).ok_or_else(why);
        }
        let own = names("containers");
        let unnamed = format!("a container name must be specified for pod {pod}");
        match own.as_slice() {
            [one] => Ok(one.clone()),
            [] => Err(StatusError::bad_request(unnamed)),
            _ => {
                let all: Vec<_> = all().collect();
                Err(StatusError::bad_request(format!("{unnamed}, choose one of: [{}]", all.join(" "))))
            }
        }
    }
}

/// The node a pod is on.
pub(super) fn node(pod: &Object) -> Option<&str> {
    pod.object("spec")?.str("nodeName").filter(|node| !node.is_empty())
}
