//! The pod subresources `exec`, `attach` and `portforward`.
//!
//! # Invariants
//! - The caller needs the `create` verb, even if the method is GET, as it is for WebSockets.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/strategy.go` (`streamLocation`, `validateContainer`),
//! `pkg/registry/core/pod/rest` (`subresources.go`, `authorize.go`).

use keelson_schema::{Object, Value};

use super::kubelet::Kubelet;
use super::options::{self, Shell};
use super::{Call, passing, shell, tunnel, upgrade};
use crate::Refusal;
use crate::access::Identity;
use crate::access::authorize::{Attributes, judge};
use crate::answer::Answer;
use crate::refusal::Qualified;

/// A backend and a request target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) peer: super::Peer,
    /// Path and query, encoded.
    pub(super) target: String,
}

impl Location {
    pub(super) fn new(peer: super::Peer, path: &str, query: &str) -> Location {
        let target = if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") };
        Location { peer, target }
    }

    /// As Go writes it in errors.
    pub(super) fn url(&self) -> String {
        format!("{}://{}{}", self.peer.scheme(), self.peer.address(), self.target)
    }
}

impl Call<'_> {
    /// Handles `exec` and `attach`.
    pub(super) async fn shell(&self) -> Result<Answer, Refusal> {
        self.check_may_create().await?;
        let verb = self.info.subresource.as_str();
        let wanted = Shell::new(self.query, verb == "exec");
        let pod = self.object("pods", &self.info.name).await?;
        let container = self.container(&pod)?;
        let kubelet = self.kubelet_of(&pod).await?;
        let path = format!("/{verb}/{}/{}/{container}", self.info.namespace, self.info.name);
        let location = Location::new(kubelet.peer, &path, &wanted.to_query());
        if passing::protocols(self.request).any(shell::is_spoken) && !kubelet.speaks_websocket {
            return shell::translate(self, location, wanted);
        }
        upgrade::pass(self, &location).await
    }

    /// Handles `portforward`.
    pub(super) async fn port_forward(&self) -> Result<Answer, Refusal> {
        let ports = options::ports(self.query)?;
        self.check_may_create().await?;
        let pod = self.object("pods", &self.info.name).await?;
        let kubelet = self.kubelet_of(&pod).await?;
        let path = format!("/portForward/{}/{}", self.info.namespace, self.info.name);
        let location = Location::new(kubelet.peer, &path, &ports);
        if passing::protocols(self.request).any(|protocol| tunnel::carried(protocol).is_some())
            && !kubelet.speaks_websocket
        {
            return tunnel::open(self, &location).await;
        }
        upgrade::pass(self, &location).await
    }

    async fn check_may_create(&self) -> Result<(), Refusal> {
        if self.info.verb == "create" {
            return Ok(());
        }
        let who = self.request.extensions().get::<Identity>();
        let who = who.ok_or_else(|| Refusal::internal("no user on request"))?;
        let asked = Attributes { verb: "create".to_owned(), ..Attributes::of(self.info, "") };
        let judged = judge(self.server, who, &asked).await?;
        let pods = Qualified { group: &self.info.group, name: &self.info.resource };
        if judged.allowed { Ok(()) } else { Err(Refusal::forbidden(pods, &self.info.name, &judged.reason)) }
    }

    async fn kubelet_of(&self, pod: &Object) -> Result<Kubelet, Refusal> {
        match node(pod) {
            Some(node) => self.kubelet(node).await,
            None => {
                let why = format!("pod {} does not have a host assigned", self.info.name);
                Err(Refusal::bad_request(why))
            }
        }
    }

    /// The container that is meant: the one that is named, or the only one.
    pub(super) fn container(&self, pod: &Object) -> Result<String, Refusal> {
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
            let why = || Refusal::bad_request(format!("container {wanted} is not valid for pod {pod}"));
            return all().find(|name| name == wanted).ok_or_else(why);
        }
        let own = names("containers");
        let unnamed = format!("a container name must be specified for pod {pod}");
        match own.as_slice() {
            [one] => Ok(one.clone()),
            [] => Err(Refusal::bad_request(unnamed)),
            _ => {
                let all: Vec<_> = all().collect();
                Err(Refusal::bad_request(format!("{unnamed}, choose one of: [{}]", all.join(" "))))
            }
        }
    }
}

/// The node a pod is on.
pub(super) fn node(pod: &Object) -> Option<&str> {
    pod.object("spec")?.str("nodeName").filter(|node| !node.is_empty())
}
