//! An extension that serves one API group from within this process.
//!
//! # Invariants
//! - Its requests are authenticated, authorized and audited like all others.
//! - It has no APIService, since Helm refuses to install a chart over an object that it did not create.
//! - An APIService that delegates any version of the group to a Service takes the whole group over, so that no client prefers a
//!   version that the extension server lacks.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::HeaderMap;
use keelson_schema::Object;

use super::{Aggregation, legacy_discovery};
use crate::StatusError;
use crate::catalog::{Group, Version};
use crate::request::{Query, RequestInfo};
use crate::response::ApiResponse;
use crate::server::Server;

/// The handlers of an API group whose objects are not in the store.
pub trait Extension: Send + Sync {
    /// The name of the group.
    fn group(&self) -> &'static str;

    /// The versions, the preferred one first.
    fn versions(&self) -> &'static [&'static str];

    /// The `APIResourceList` of a version.
    fn resources(&self, version: &str) -> Object;

    /// Handles an authorized request for a resource of one of the versions.
    fn handle<'a>(&'a self, request: ExtensionRequest<'a>)
    -> BoxFuture<'a, Result<ApiResponse, StatusError>>;
}

/// A request to an [`Extension`].
#[derive(Clone, Copy, Debug)]
pub struct ExtensionRequest<'a> {
    /// The server that received it.
    pub server: &'a Server,
    /// The verb and the parts of the path.
    pub info: &'a RequestInfo,
    /// The parameters.
    pub query: Query<'a>,
    /// The headers, for content negotiation.
    pub headers: &'a HeaderMap,
}

/// An extension, and its entry in discovery.
pub(crate) struct InProcess {
    pub(crate) extension: Arc<dyn Extension>,
    pub(crate) group: Group,
}

impl Server {
    /// Serves the group of an extension from now on.
    ///
    /// # Panics
    /// If the server has an extension already, or a resource and its subresource differ in scope.
    pub fn set_extension(&self, extension: Arc<dyn Extension>) {
        let version = |name: &&'static str| {
            let document = legacy_discovery::version(name, &extension.resources(name));
            let mut document = document.expect("subresources have the scope of their resource");
            document.set("freshness", "Current".into());
            Version { name, resources: Vec::new(), remote_discovery: Some(Arc::new(document)) }
        };
        let group =
            Group { name: extension.group(), versions: extension.versions().iter().map(version).collect() };
        let is_first = self.aggregation.in_process.set(InProcess { extension, group }).is_ok();
        assert!(is_first, "a server has one in-process extension");
    }
}

impl Aggregation {
    /// The in-process extension, unless its group is not `only`, or an extension server has taken it over.
    pub(crate) fn in_process(&self, only: Option<&str>) -> Option<&InProcess> {
        let found = self.in_process.get().filter(|found| only.is_none_or(|name| name == found.group.name))?;
        let is_taken = self.remotes.read().iter().any(|remote| remote.spec.group == found.group.name);
        (!is_taken).then_some(found)
    }

    /// The in-process extension, if it serves a version of a group.
    pub(crate) fn extension(&self, group: &str, version: &str) -> Option<&dyn Extension> {
        let extension = &*self.in_process(Some(group))?.extension;
        extension.versions().contains(&version).then_some(extension)
    }
}
