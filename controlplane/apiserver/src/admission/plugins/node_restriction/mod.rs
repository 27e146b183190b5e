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
use keelson_kinds::node_keys::USER_PREFIX;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::access::Identity;
use crate::admission::tree::text;
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};

const NODES_GROUP: &str = "system:nodes";

pub(super) struct NodeRestriction;

/// A kubelet's request, with the name of its node.
struct NodeRequest<'a, 'b> {
    attributes: &'a AdmissionAttributes<'b>,
    node: &'a str,
    object: Option<&'a Object>,
    old: Option<&'a Object>,
}

/// The node name of a kubelet; `None` for other users.
fn node_of(who: &Identity) -> Option<&str> {
    who.user.strip_prefix(USER_PREFIX).filter(|_| who.is_in_group(NODES_GROUP))
}

#[async_trait]
impl Plugin for NodeRestriction {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation != Operation::Connect && node_of(attributes.caller).is_some()
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&mut Object>,
        old: Option<&Object>,
        _: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(node) = node_of(attributes.caller) else { return Ok(()) };
        let request = NodeRequest { attributes, node, object: object.as_deref(), old };
        if node.is_empty() {
            let user = quoted(&attributes.caller.user);
            return request.forbid(&format!("could not determine node from user {user}"));
        }
        let resource = attributes.resource();
        match (resource.group, resource.name) {
            ("", "pods") => request.pod().await,
            ("", "nodes") => request.node(),
            ("", "persistentvolumeclaims") => request.claim(),
            ("", "serviceaccounts") => request.token().await,
            ("certificates.k8s.io", "podcertificaterequests") => request.pod_certificate().await,
            ("certificates.k8s.io", "certificatesigningrequests") => request.certificate(),
            ("coordination.k8s.io", "leases") => request.lease(),
            ("storage.k8s.io", "csinodes") => request.csi_node(),
            ("resource.k8s.io", "resourceslices") => request.slice(),
            _ => Ok(()),
        }
    }
}

impl NodeRequest<'_, '_> {
    fn forbid(&self, why: &str) -> Result<(), StatusError> {
        Err(self.attributes.forbidden(self.object, why))
    }

    fn is(&self, operation: Operation) -> bool {
        self.attributes.operation == operation
    }

    /// The object's name as the request has it.
    fn name(&self) -> &str {
        match self.attributes.info.name.as_str() {
            "" => self.object.map_or("", |object| text(object, &["metadata", "name"])),
            name => name,
        }
    }

    fn lease(&self) -> Result<(), StatusError> {
        const HOME: &str = "kube-node-lease";
        if self.attributes.namespace() != HOME {
            return self.forbid(&format!("can only access leases in the \"{HOME}\" system namespace"));
        }
        if self.name() != self.node {
            return self.forbid("can only access node lease with the same name as the requesting node");
        }
        Ok(())
    }

    fn csi_node(&self) -> Result<(), StatusError> {
        if self.name() != self.node {
            return self.forbid("can only access CSINode with the same name as the requesting node");
        }
        if self.attributes.subresource() == "status" {
            return self.forbid("CSIVolumeHealth feature gate is disabled");
        }
        Ok(())
    }

    fn slice(&self) -> Result<(), StatusError> {
        let is_own = |slice: Option<&Object>| {
            let node = slice.and_then(|slice| slice.at(&["spec", "nodeName"])).and_then(Value::as_str);
            node == Some(self.node)
        };
        let (slice, verb) = match self.attributes.operation {
            Operation::Create => (self.object, "create"),
            Operation::Delete => (self.old, "delete"),
            Operation::Update | Operation::Connect => return Ok(()),
        };
        if is_own(slice) {
            return Ok(());
        }
        self.forbid(&format!("can only {verb} ResourceSlice with the same NodeName as the requesting node"))
    }
}
