//! `NodeRestriction`: a kubelet may modify only its own Node and the objects bound to it.
//!
//! Authorization decides which resources a kubelet may write; this plugin decides which objects.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction`, `pkg/auth/nodeidentifier`.

mod certificates;
mod claims;
mod nodes;
mod pods;
mod tokens;

use async_trait::async_trait;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::access::Identity;
use crate::admission::tree::text;
use crate::admission::{Attempt, Companions, Operation, Plugin};

const AGENT: &str = "system:node:";
const AGENTS: &str = "system:nodes";

pub(super) struct NodeRestriction;

/// A kubelet's request, with the name of its node.
struct Tried<'a, 'b> {
    attempt: &'a Attempt<'b>,
    node: &'a str,
    object: Option<&'a Object>,
    old: Option<&'a Object>,
}

/// The node name of a kubelet; `None` for other users.
fn node_of(who: &Identity) -> Option<&str> {
    who.user.strip_prefix(AGENT).filter(|_| who.is_of(AGENTS))
}

#[async_trait]
impl Plugin for NodeRestriction {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation != Operation::Connect && node_of(attempt.who).is_some()
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&mut Object>,
        old: Option<&Object>,
        _: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(node) = node_of(attempt.who) else { return Ok(()) };
        let tried = Tried { attempt, node, object: object.as_deref(), old };
        if node.is_empty() {
            let user = quoted(&attempt.who.user);
            return tried.refuse(&format!("could not determine node from user {user}"));
        }
        let resource = attempt.resource();
        match (resource.group, resource.name) {
            ("", "pods") => tried.pod().await,
            ("", "nodes") => tried.node(),
            ("", "persistentvolumeclaims") => tried.claim(),
            ("", "serviceaccounts") => tried.token().await,
            ("certificates.k8s.io", "podcertificaterequests") => tried.pod_certificate().await,
            ("certificates.k8s.io", "certificatesigningrequests") => tried.certificate(),
            ("coordination.k8s.io", "leases") => tried.lease(),
            ("storage.k8s.io", "csinodes") => tried.storage_node(),
            ("resource.k8s.io", "resourceslices") => tried.slice(),
            _ => Ok(()),
        }
    }
}

impl Tried<'_, '_> {
    fn refuse(&self, why: &str) -> Result<(), Refusal> {
        Err(self.attempt.forbidden(self.object, why))
    }

    fn is(&self, operation: Operation) -> bool {
        self.attempt.operation == operation
    }

    /// The object's name as the request has it.
    fn name(&self) -> &str {
        match self.attempt.info.name.as_str() {
            "" => self.object.map_or("", |object| text(object, &["metadata", "name"])),
            name => name,
        }
    }

    fn lease(&self) -> Result<(), Refusal> {
        const HOME: &str = "kube-node-lease";
        if self.attempt.namespace() != HOME {
            return self.refuse(&format!("can only access leases in the \"{HOME}\" system namespace"));
        }
        if self.name() != self.node {
            return self.refuse("can only access node lease with the same name as the requesting node");
        }
        Ok(())
    }

    fn storage_node(&self) -> Result<(), Refusal> {
        if self.name() != self.node {
            return self.refuse("can only access CSINode with the same name as the requesting node");
        }
        if self.attempt.subresource() == "status" {
            return self.refuse("CSIVolumeHealth feature gate is disabled");
        }
        Ok(())
    }

    fn slice(&self) -> Result<(), Refusal> {
        let is_own = |slice: Option<&Object>| {
            let node = slice.and_then(|slice| slice.at(&["spec", "nodeName"])).and_then(Value::as_str);
            node == Some(self.node)
        };
        let (slice, verb) = match self.attempt.operation {
            Operation::Create => (self.object, "create"),
            Operation::Delete => (self.old, "delete"),
            Operation::Update | Operation::Connect => return Ok(()),
        };
        if is_own(slice) {
            return Ok(());
        }
        self.refuse(&format!("can only {verb} ResourceSlice with the same NodeName as the requesting node"))
    }
}
