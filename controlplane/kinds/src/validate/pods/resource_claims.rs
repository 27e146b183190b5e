//! Validation of a pod's `resourceClaims` and their statuses.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validatePodResourceClaims`, `validatePodResourceClaimStatuses`,
//! `validatePodExtendedResourceClaimStatus`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::annotations::MIRROR;
use crate::field::{ErrorType, FieldError};
use crate::names;

pub(super) fn claims(out: &mut ErrorList, claims: &FieldRef, metadata: Option<&FieldRef>) {
    let is_static = metadata.is_some_and(|metadata| metadata.get("annotations").key(MIRROR).is_set());
    let mut given = BTreeSet::new();
    for claim in claims.items() {
        if is_static {
            out.push(FieldError::new(
                ErrorType::Forbidden,
                "[]",
                "static pods do not support resource claims",
            ));
            continue;
        }
        let name = claim.get("name");
        if out.require(&name) {
            if given.insert(name.str()) {
                out.format(&name, names::dns_label);
            } else {
                out.duplicate(&name, name.str());
            }
        }
        let sources = ["resourceClaimName", "resourceClaimTemplateName"];
        let why = match sources.iter().filter(|source| claim.get(source).is_set()).count() {
            0 => Some("must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"),
            1 => None,
            _ => Some("at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"),
        };
        if let Some(why) = why {
            out.invalid_as(&claim, "core.PodResourceClaim", why);
        }
        for source in sources {
            if claim.get(source).is_set() {
                out.format(&claim.get(source), names::dns_subdomain);
            }
        }
    }
}

/// The claims that were created for a pod.
pub(super) fn statuses(out: &mut ErrorList, status: &FieldRef, spec: &FieldRef) {
    let claims = spec.get("resourceClaims");
    let mut given = BTreeSet::new();
    for made in status.get("resourceClaimStatuses").items() {
        let (name, claim) = (made.get("name"), made.get("resourceClaimName"));
        if !claims.items().any(|claim| claim.get("name").str() == name.str()) {
            out.invalid(&name, "must match the name of an entry in `spec.resourceClaims`");
        }
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
        if claim.is_set() {
            out.format(&claim, names::dns_subdomain);
        }
    }
    let extended = status.get("extendedResourceClaimStatus");
    if extended.is_set() {
        mappings(out, &extended, spec);
        out.require_format(&extended.get("resourceClaimName"), names::dns_subdomain);
    }
}

/// Which request of the claim stands for which extended resource of a container.
fn mappings(out: &mut ErrorList, extended: &FieldRef, spec: &FieldRef) {
    let mappings = extended.get("requestMappings");
    if mappings.is_empty() {
        out.required(&mappings, "at least one request mapping is required");
    }
    let mut given = BTreeSet::new();
    for mapping in mappings.items() {
        let fields = ["containerName", "resourceName", "requestName"];
        let [container, resource, request] = fields.map(|name| mapping.get(name).str());
        match requests(spec, container) {
            None => {
                let why =
                    "must match the name of an entry in spec.initContainers.name or spec.containers.name";
                out.invalid(&mapping.get("containerName"), why);
            }
            Some(requests) if !requests.contains(&resource) => {
                let why = "must match the extended resource name of an entry in \
                           spec.initContainers.resources.requests or spec.containers.resources.requests";
                out.invalid(&mapping.get("resourceName"), why);
            }
            Some(_) => {}
        }
        // Upstream leaves the mapping out of this path.
        out.format_of(&extended.get("requestName"), request, names::dns_label);
        if !given.insert([container, resource, request]) {
            fields.iter().for_each(|name| out.duplicate(&mapping.get(name), mapping.get(name).str()));
        }
    }
}

/// The resources that the named container requests; none if it does not exist.
fn requests<'v>(spec: &FieldRef<'_, 'v>, container: &str) -> Option<Vec<&'v str>> {
    ["containers", "initContainers"].iter().find_map(|list| {
        let list = spec.get(list);
        let found = list.items().find(|item| item.get("name").str() == container)?;
        let resources = found.get("resources");
        Some(resources.get("requests").entries().map(|(name, _)| name).collect())
    })
}
