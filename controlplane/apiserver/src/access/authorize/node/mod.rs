//! The node authorizer: a kubelet may read the objects its pods need and report its own status.
//!
//! # Invariants
//! - A node reads exactly the Secrets, ConfigMaps, claims, volumes and service accounts that its pods reference at the time of
//!   the request.
//! - Nothing is cached, so access ends as soon as a pod leaves the node.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/auth/authorizer/node`.

mod named;
mod related;

pub use related::Relations;

use keelson_schema::go::quoted;

use super::Attributes;
use crate::access::Identity;
use crate::store::StoreError;
use related::Thing;

/// The group of all nodes.
const GROUP: &str = "system:nodes";
/// Prefix of the usernames of nodes.
const USER: &str = "system:node:";
/// The namespace of node heartbeat Leases.
const LEASES: &str = "kube-node-lease";

/// Allowed, or no opinion with a reason.
type Said = Result<(), String>;

/// Authorizes a node's request. The reason may be empty, as for users that are not nodes.
///
/// # Errors
/// The store cannot be read.
pub async fn judge(
    relations: &Relations<'_>,
    who: &Identity,
    asked: &Attributes,
) -> Result<Said, StoreError> {
    if !is_node(who) {
        return Ok(Err(String::new()));
    }
    let node = &who.user[USER.len()..];
    if node.is_empty() {
        return Ok(Err(format!("unknown node for user {}", quoted(&who.user))));
    }
    let said = match rule(node, asked) {
        Wanted::Said(said) => said,
        Wanted::Related(_) if asked.name.is_empty() => Err("No Object name found".to_owned()),
        Wanted::Related(thing) => {
            let is_related = relations.hold(node, thing, &asked.namespace, &asked.name).await?;
            let why = || format!("no relationship found between node '{node}' and this object");
            if is_related { Ok(()) } else { Err(why()) }
        }
    };
    Ok(said)
}

/// Whether a user is a node.
pub(super) fn is_node(who: &Identity) -> bool {
    who.user.starts_with(USER) && who.is_of(GROUP)
}

/// The check that a request needs.
enum Wanted {
    /// The attributes alone decide.
    Said(Said),
    /// Allowed if the object is related to the node.
    Related(Thing),
}

fn no(why: &str) -> Wanted {
    Wanted::Said(Err(why.to_owned()))
}

const YES: Wanted = Wanted::Said(Ok(()));

fn rule(node: &str, asked: &Attributes) -> Wanted {
    if !asked.is_resource {
        return common(asked);
    }
    match (asked.group.as_str(), asked.resource.as_str()) {
        ("", "secrets") => read(Thing::Secret, asked),
        ("", "configmaps") => read(Thing::ConfigMap, asked),
        ("", "persistentvolumeclaims") if asked.subresource == "status" => match asked.verb.as_str() {
            "update" | "patch" => Wanted::Related(Thing::Claim),
            _ => no("can only get/update/patch this type"),
        },
        ("", "persistentvolumeclaims") => get(Thing::Claim, asked),
        ("", "persistentvolumes") => get(Thing::Volume, asked),
        ("resource.k8s.io", "resourceclaims") => get(Thing::ResourceClaim, asked),
        ("storage.k8s.io", "volumeattachments") => get(Thing::Attachment, asked),
        ("", "serviceaccounts") => account(asked),
        ("coordination.k8s.io", "leases") => lease(node, asked),
        ("storage.k8s.io", "csinodes") => csi_node(node, asked),
        ("resource.k8s.io", "resourceslices") => slice(node, asked),
        ("", "nodes") => itself(node, asked),
        ("", "pods") => pod(node, asked),
        ("certificates.k8s.io", "podcertificaterequests") => certificate(node, asked),
        _ => common(asked),
    }
}

/// The rules that all nodes share.
fn common(asked: &Attributes) -> Wanted {
    let allows = |(verbs, group, resources): &Common| {
        verbs.contains(&asked.verb.as_str())
            && *group == asked.group
            && resources.contains(&asked.resource.as_str())
    };
    let is_common = asked.is_resource && asked.subresource.is_empty() && COMMON.iter().any(allows);
    if is_common { YES } else { no("") }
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

fn get(thing: Thing, asked: &Attributes) -> Wanted {
    match (asked.verb.as_str(), asked.subresource.as_str()) {
        ("get", "") => Wanted::Related(thing),
        ("get", _) => no("cannot get subresource"),
        _ => no("can only get individual resources of this type"),
    }
}

fn read(thing: Thing, asked: &Attributes) -> Wanted {
    if !READ.contains(&asked.verb.as_str()) {
        no("can only read resources of this type")
    } else if !asked.subresource.is_empty() {
        no("cannot read subresource")
    } else if asked.namespace.is_empty() {
        no("can only read namespaced object of this type")
    } else {
        Wanted::Related(thing)
    }
}

fn account(asked: &Attributes) -> Wanted {
    if asked.verb == "get" && asked.subresource.is_empty() {
        return read(Thing::Account, asked);
    }
    if asked.verb != "create" || asked.name.is_empty() {
        return no("can only create tokens for individual service accounts");
    }
    if asked.subresource != "token" {
        return no("can only create token subresource of serviceaccount");
    }
    Wanted::Related(Thing::Account)
}

/// Whether the verb is one with which a node maintains its own object.
fn keeps(asked: &Attributes) -> bool {
    matches!(asked.verb.as_str(), "get" | "create" | "update" | "patch" | "delete")
}

/// On create the name is not known yet: the NodeRestriction admission plugin checks it.
fn is_own(node: &str, asked: &Attributes) -> bool {
    asked.verb == "create" || asked.name == node
}

fn lease(node: &str, asked: &Attributes) -> Wanted {
    if !keeps(asked) {
        no("can only get, create, update, patch, or delete a node lease")
    } else if asked.namespace != LEASES {
        Wanted::Said(Err(format!("can only access leases in the {} system namespace", quoted(LEASES))))
    } else if !is_own(node, asked) {
        no("can only access node lease with the same name as the requesting node")
    } else {
        YES
    }
}

fn csi_node(node: &str, asked: &Attributes) -> Wanted {
    match asked.subresource.as_str() {
        "" if !keeps(asked) => no("can only get, create, update, patch, or delete a CSINode"),
        "" if !is_own(node, asked) => no("can only access CSINode with the same name as the requesting node"),
        "" => YES,
        "status" => no("CSINode status access requires CSIVolumeHealth feature"),
        _ => no("cannot authorize CSINode subresources"),
    }
}

fn slice(node: &str, asked: &Attributes) -> Wanted {
    if !asked.subresource.is_empty() {
        return no("cannot authorize ResourceSlice subresources");
    }
    match asked.verb.as_str() {
        "create" => YES,
        "get" | "update" | "patch" | "delete" => Wanted::Related(Thing::Slice),
        "watch" | "list" | "deletecollection" if selects(asked, node) => YES,
        "watch" | "list" | "deletecollection" => {
            no("can only list/watch/deletecollection resourceslices with nodeName field selector")
        }
        _ => no(
            "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, patch, delete, deletecollection",
        ),
    }
}

/// Whether the field selector restricts the request to this node.
fn selects(asked: &Attributes, node: &str) -> bool {
    let terms = asked.fields.terms();
    terms.iter().any(|term| term.equal && term.field == "spec.nodeName" && term.value == node)
}

fn itself(node: &str, asked: &Attributes) -> Wanted {
    match (asked.subresource.as_str(), asked.verb.as_str()) {
        // NodeRestriction limits these to the node's own object.
        ("", "create" | "update" | "patch") | ("status", "update" | "patch") => YES,
        ("", "get" | "list" | "watch") => match asked.name.as_str() {
            name if name == node => YES,
            "" => {
                let why = format!("node '{node}' cannot read all nodes, only its own Node object");
                Wanted::Said(Err(why))
            }
            name => {
                let why = format!("node '{node}' cannot read '{name}', only its own Node object");
                Wanted::Said(Err(why))
            }
        },
        _ => no(""),
    }
}

fn pod(node: &str, asked: &Attributes) -> Wanted {
    match (asked.subresource.as_str(), asked.verb.as_str()) {
        ("", "get") => Wanted::Related(Thing::Pod),
        ("", "list" | "watch") if selects(asked, node) => YES,
        ("", "list" | "watch") if !asked.name.is_empty() => Wanted::Related(Thing::Pod),
        ("", "list" | "watch") => no("can only list/watch pods with spec.nodeName field selector"),
        // NodeRestriction limits these to the node's own pods.
        ("", "create" | "delete") | ("status", "update" | "patch") | ("eviction", "create") => YES,
        _ => no(""),
    }
}

fn certificate(node: &str, asked: &Attributes) -> Wanted {
    if !asked.subresource.is_empty() {
        return no("nodes may not access the status subresource of PodCertificateRequests");
    }
    match asked.verb.as_str() {
        "create" => YES,
        "get" => Wanted::Related(Thing::Certificate),
        "list" | "watch" if selects(asked, node) => YES,
        "list" | "watch" => no("can only list/watch podcertificaterequests with nodeName field selector"),
        verb => Wanted::Said(Err(format!("nodes may not {verb} podcertificaterequests"))),
    }
}
