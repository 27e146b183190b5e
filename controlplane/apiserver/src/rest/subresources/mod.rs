//! Subresources and virtual resources with a handler of their own, and the routing to them.
//!
//! Subresources that only write another part of their object, such as `status`, go through the generic handlers.
//!
//! Source: k8s.io/kubernetes `pkg/registry/*/rest`.

mod binding;
mod conditions;
mod disruption_budget;
mod eviction;
mod review;
mod scale;

use super::{Call, Part};
use crate::access::review::is_review;
use crate::catalog::{Catalog, ServedResource, Version};
use crate::request::RequestInfo;

/// The code that serves a request.
pub(super) enum Handler {
    /// The handler of its verb.
    Generic,
    Eviction,
    Binding,
    Review,
}

/// The stored resource that a request acts on, and the part of its objects.
pub(super) fn target<'a>(
    catalog: &'a Catalog,
    version: Option<&'a Version>,
    served: &ServedResource,
    info: &RequestInfo,
) -> Option<(&'a ServedResource, Part)> {
    Some(match (info.resource.as_str(), info.subresource.as_str()) {
        ("bindings", "") | ("pods", "binding" | "eviction") if served.custom.is_none() => {
            (version?.find("pods")?, Part::Main)
        }
        // Reviews are not stored, and are mostly about service accounts.
        _ if is_review(served) => (catalog.find("", "v1", "serviceaccounts")?, Part::Main),
        (resource, subresource) => (version?.find(resource)?, Part::of(subresource)?),
    })
}

impl Call<'_> {
    pub(super) fn handler(&self) -> Handler {
        match self.served {
            _ if self.is_eviction() => Handler::Eviction,
            served if served.kind.kind == "Binding" && served.custom.is_none() => Handler::Binding,
            served if is_review(served) => Handler::Review,
            _ => Handler::Generic,
        }
    }
}
