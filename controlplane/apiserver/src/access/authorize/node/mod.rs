//! The node authorizer: a kubelet may read the objects its pods need and report its own status.
//!
//! # Invariants
//! - A node reads exactly the Secrets, ConfigMaps, claims, volumes and service accounts that its pods reference at the time of
//!   the request, and the local-path volumes whose folders it has.
//! - Nothing is cached, so access ends as soon as a pod leaves the node.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/auth/authorizer/node`.

mod graph;
mod references;

pub use graph::NodeGraph;

use keelson_kinds::node_keys::USER_PREFIX;
use keelson_schema::go::quoted;

use super::Attributes;
use crate::access::Identity;
use crate::store::StoreError;
use graph::VertexType;

/// The group of all nodes.
const GROUP: &str = "system:nodes";
/// The namespace of node heartbeat Leases.
const LEASES: &str = "kube-node-lease";

/// Allowed, or no opinion with a reason.
type NodeDecision = Result<(), String>;

/// Authorizes a node's request. The reason may be empty, as for users that are not nodes.
///
/// # Errors
/// The store cannot be read.
pub async fn authorize(
    relations: &NodeGraph<'_>,
    caller: &Identity,
    attributes: &Attributes,
) -> Result<NodeDecision, StoreError> {
    if !is_node(caller) {
        return Ok(Err(String::new()));
    }
    let node = &caller.user[USER_PREFIX.len()..];
    if node.is_empty() {
        return Ok(Err(format!("unknown node for user {}", quoted(&caller.user))));
    }
    let decision = match rule(node, attributes) {
        Check::Decided(decision) => decision,
        Check::Related(_) if attributes.name.is_empty() => Err("No Object name found".to_owned()),
        Check::Related(vertex) => {
            let is_related =
                relations.has_path(node, vertex, &attributes.namespace, &attributes.name).await?;
            let why = || format!("no relationship found between node '{node}' and this object");
            if is_related { Ok(()) } else { Err(why()) }
        }
    };
    Ok(decision)
}

/// Whether a user is a node.
pub(super) fn is_node(caller: &Identity) -> bool {
    caller.user.starts_with(USER_PREFIX) && caller.is_in_group(GROUP)
}

/// The check that a request needs.
enum Check {
    /// The attributes alone decide.
    Decided(NodeDecision),
    /// Allowed if the object is related to the node.
    Related(VertexType),
}

fn no_opinion(why: &str) -> Check {
    Check::Decided(Err(why.to_owned()))
}

const ALLOW: Check = Check::Decided(Ok(()));

fn rule(node: &str, attributes: &Attributes) -> Check {
    if !attributes.is_resource {
        return static_rules(attributes);
    }
    match (attributes.group.as_str(), attributes.resource.as_str()) {
        ("", "secrets") => read(VertexType::Secret, attributes),
        ("", "configmaps") => read(VertexType::ConfigMap, attributes),
        ("", "persistentvolumeclaims") if attributes.subresource == "status" => {
            match attributes.verb.as_str() {
                "update" | "patch" => Check::Related(VertexType::Claim),
                _ => no_opinion("can only get/update/patch this type"),
            }
        }
        ("", "persistentvolumeclaims") => get(VertexType::Claim, attributes),
        ("", "persistentvolumes") => get(VertexType::Volume, attributes),
        ("resource.k8s.io", "resourceclaims") => get(VertexType::ResourceClaim, attributes),
        ("storage.k8s.io", "volumeattachments") => get(VertexType::Attachment, attributes),
        ("", "serviceaccounts") => account(attributes),
        ("coordination.k8s.io", "leases") => lease(node, attributes),
        ("storage.k8s.io", "csinodes") => csi_node(node, attributes),
        ("resource.k8s.io", "resourceslices") => slice(node, attributes),
        ("", "nodes") => node_object(node, attributes),
        ("", "pods") => pod(node, attributes),
        ("certificates.k8s.io", "podcertificaterequests") => certificate(node, attributes),
        _ => static_rules(attributes),
    }
}

/// The rules that all nodes share.
fn static_rules(attributes: &Attributes) -> Check {
    let allows = |(verbs, group, resources): &Common| {
        verbs.contains(&attributes.verb.as_str())
            && *group == attributes.group
            && resources.contains(&attributes.resource.as_str())
    };
    let is_common = attributes.is_resource && attributes.subresource.is_empty() && COMMON.iter().any(allows);
    if is_common { ALLOW } else { no_opinion("") }
}

/// Verbs, group and resources, other than those handled above.
type Common = (&'static [&'static str], &'static str, &'static [&'static str]);

const READ: &[&str] = &["get", "list", "watch"];
const COMMON: [Common; 10] = [
    (&["create"], "authentication.k8s.io", &["tokenreviews"]),
    (&["create"], "authorization.k8s.io", &["subjectaccessreviews", "localsubjectaccessreviews"]),
    (READ, "", &["services"]),
    (&["create", "update", "patch"], "", &["events"]),
    (&["create", "update", "patch"], "events.k8s.io", &["events"]),
    (&["get"], "", &["endpoints"]),
    (&["create", "get", "list", "watch"], "certificates.k8s.io", &["certificatesigningrequests"]),
    (READ, "storage.k8s.io", &["csidrivers"]),
    (READ, "node.k8s.io", &["runtimeclasses"]),
    (READ, "certificates.k8s.io", &["clustertrustbundles"]),
];

fn get(vertex: VertexType, attributes: &Attributes) -> Check {
    match (attributes.verb.as_str(), attributes.subresource.as_str()) {
        ("get", "") => Check::Related(vertex),
        ("get", _) => no_opinion("cannot get subresource"),
        _ => no_opinion("can only get individual resources of this type"),
    }
}

fn read(vertex: VertexType, attributes: &Attributes) -> Check {
    if !READ.contains(&attributes.verb.as_str()) {
        no_opinion("can only read resources of this type")
    } else if !attributes.subresource.is_empty() {
        no_opinion("cannot read subresource")
    } else if attributes.namespace.is_empty() {
        no_opinion("can only read namespaced object of this type")
    } else {
        Check::Related(vertex)
    }
}

fn account(attributes: &Attributes) -> Check {
    if attributes.verb == "get" && attributes.subresource.is_empty() {
        return read(VertexType::ServiceAccount, attributes);
    }
    if attributes.verb != "create" || attributes.name.is_empty() {
        return no_opinion("can only create tokens for individual service accounts");
    }
    if attributes.subresource != "token" {
        return no_opinion("can only create token subresource of serviceaccount");
    }
    Check::Related(VertexType::ServiceAccount)
}

/// Whether the verb is one with which a node maintains its own object.
fn is_single_object_verb(attributes: &Attributes) -> bool {
    matches!(attributes.verb.as_str(), "get" | "create" | "update" | "patch" | "delete")
}

/// On create the name is not known yet: the NodeRestriction admission plugin checks it.
fn is_own(node: &str, attributes: &Attributes) -> bool {
    attributes.verb == "create" || attributes.name == node
}

fn lease(node: &str, attributes: &Attributes) -> Check {
    if !is_single_object_verb(attributes) {
        no_opinion("can only get, create, update, patch, or delete a node lease")
    } else if attributes.namespace != LEASES {
        Check::Decided(Err(format!("can only access leases in the {} system namespace", quoted(LEASES))))
    } else if !is_own(node, attributes) {
        no_opinion("can only access node lease with the same name as the requesting node")
    } else {
        ALLOW
    }
}

fn csi_node(node: &str, attributes: &Attributes) -> Check {
    match attributes.subresource.as_str() {
        "" if !is_single_object_verb(attributes) => {
            no_opinion("can only get, create, update, patch, or delete a CSINode")
        }
        "" if !is_own(node, attributes) => {
            no_opinion("can only access CSINode with the same name as the requesting node")
        }
        "" => ALLOW,
        "status" => no_opinion("CSINode status access requires CSIVolumeHealth feature"),
        _ => no_opinion("cannot authorize CSINode subresources"),
    }
}

fn slice(node: &str, attributes: &Attributes) -> Check {
    if !attributes.subresource.is_empty() {
        return no_opinion("cannot authorize ResourceSlice subresources");
    }
    match attributes.verb.as_str() {
        "create" => ALLOW,
        "get" | "update" | "patch" | "delete" => Check::Related(VertexType::Slice),
        "watch" | "list" | "deletecollection" if selects(attributes, node) => ALLOW,
        "watch" | "list" | "deletecollection" => {
            no_opinion("can only list/watch/deletecollection resourceslices with nodeName field selector")
        }
        _ => no_opinion(
            "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, delete, deletecollection",
        ),
    }
}

/// Whether the field selector restricts the request to this node.
fn selects(attributes: &Attributes, node: &str) -> bool {
    let terms = attributes.fields.terms();
    terms.iter().any(|term| term.equal && term.field == "spec.nodeName" && term.value == node)
}

fn node_object(node: &str, attributes: &Attributes) -> Check {
    match (attributes.subresource.as_str(), attributes.verb.as_str()) {
        // NodeRestriction limits these to the node's own object.
        ("", "create" | "update" | "patch") | ("status", "update" | "patch") => ALLOW,
        ("", "get" | "list" | "watch") => match attributes.name.as_str() {
            name if name == node => ALLOW,
            "" => {
                let why = format!("node '{node}' cannot read all nodes, only its own Node object");
                Check::Decided(Err(why))
            }
            name => {
                let why = format!("node '{node}' cannot read '{name}', only its own Node object");
                Check::Decided(Err(why))
            }
        },
        _ => no_opinion(""),
    }
}

fn pod(node: &str, attributes: &Attributes) -> Check {
    match (attributes.subresource.as_str(), attributes.verb.as_str()) {
        ("", "get") => Check::Related(VertexType::Pod),
        ("", "list" | "watch") if selects(attributes, node) => ALLOW,
        ("", "list" | "watch") if !attributes.name.is_empty() => Check::Related(VertexType::Pod),
        ("", "list" | "watch") => no_opinion("can only list/watch pods with spec.nodeName field selector"),
        // NodeRestriction limits these to the node's own pods.
        ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => ALLOW,
        _ => no_opinion(""),
    }
}

fn certificate(node: &str, attributes: &Attributes) -> Check {
    if !attributes.subresource.is_empty() {
        return no_opinion("nodes may not access the status subresource of PodCertificateRequests");
    }
    match attributes.verb.as_str() {
        "create" => ALLOW,
        "get" => Check::Related(VertexType::Certificate),
        "list" | "watch" if selects(attributes, node) => ALLOW,
        "list" | "watch" => {
            no_opinion("can only list/watch podcertificaterequests with nodeName field selector")
        }
        verb => Check::Decided(Err(format!("nodes may not {verb} podcertificaterequests"))),
    }
}
