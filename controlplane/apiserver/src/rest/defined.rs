//! What is done with an object because a user has defined its kind.
//!
//! Owns the way from a request to what the definition says.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`schemaCoercingDecoder`),
//! `pkg/registry/customresource`.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, header};
use keelson_schema::Object;
use keelson_schema::codec::Decoded;

use super::{Call, Part, patch};
use crate::Refusal;
use crate::access::{Identity, MASTERS};
use crate::answer::word;
use crate::catalog::{Served, Version};
use crate::definitions::Custom;
use crate::kept;
use crate::request::{Query, RequestInfo};
use crate::server::Server;

/// What upstream looks at before it does anything with an object of a custom resource: the verb, and the form of a patch.
///
/// # Errors
/// Neither is taken.
pub(crate) fn is_routed<B>(served: &Served, info: &RequestInfo, request: &Request<B>) -> Result<(), Refusal> {
    let verbs: &[&str] = match info.subresource.as_str() {
        "" => &["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"],
        _ => &["get", "update", "patch"],
    };
    if !verbs.contains(&info.verb.as_str()) {
        return Err(Refusal::method_not_supported(served.qualified(), &info.verb));
    }
    let sent = word(request.headers(), header::CONTENT_TYPE.as_str());
    if info.verb != "patch" || patch::Form::of_text(sent).is_some_and(|form| form != patch::Form::Strategic) {
        return Ok(());
    }
    let known = "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";
    let why = "the body of the request was in an unknown format - accepted media types include";
    Err(Refusal::unsupported_media_type(format!("{why}: {known}")))
}

/// Deletes all objects of a resource that are in a namespace, or in none, because their definition goes. Plugins and webhooks are
/// not asked.
///
/// # Errors
/// As for [`super::answer`].
pub(crate) async fn remove_all(server: &Server, version: &Version, namespace: &str) -> Result<(), Refusal> {
    let Some(served) = version.resources.first() else { return Ok(()) };
    let resource = served.resource;
    let info = RequestInfo {
        is_resource: true,
        verb: "deletecollection".to_owned(),
        prefix: "apis".to_owned(),
        group: resource.group.to_owned(),
        version: resource.version.to_owned(),
        namespace: namespace.to_owned(),
        namespaced: !namespace.is_empty(),
        resource: resource.name.to_owned(),
        parts: vec![resource.name.to_owned()],
        ..RequestInfo::default()
    };
    let request = Request::builder()
        .method(Method::DELETE)
        .extension(Identity::new("system:apiserver", [MASTERS.to_owned()]))
        .extension(Unjudged)
        .body(Bytes::new())
        .expect("a request without a path");
    super::answer(server, std::slice::from_ref(version), served, &info, Query(&[]), &request).await.map(drop)
}

/// In a request's extensions: a deletion that nobody may hold up.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unjudged;

impl Call<'_> {
    /// What a user has said of the objects that are sent; none for a `Scale`, which is always the same.
    pub(super) fn custom(&self) -> Option<&Arc<Custom>> {
        self.whole.custom.as_ref().filter(|_| self.part != Part::Scale)
    }

    /// Drops what the definition does not know, and notes it as strict decoding does; sets defaults.
    pub(super) fn fit(&self, decoded: &mut Decoded) {
        let structure = self.custom().and_then(|custom| custom.structure());
        if let Some(structure) = structure.filter(|_| decoded.meta.kind == self.served.kind.kind) {
            let unknown = structure.prune(&mut decoded.object);
            decoded.strict.extend(unknown.iter().map(|path| format!("unknown field \"{path}\"")));
            structure.complete(&mut decoded.object);
        }
    }

    /// An object as a client sent it, complete and of the version of the path. One of a custom resource is complete already, and may
    /// say that it is of another kind, for which it will be refused.
    pub(super) fn completed(&self, decoded: Decoded) -> Result<Object, String> {
        if self.custom().is_none() {
            return kept::completed(self.schema, decoded, self.served.kind, &self.server.ambient.now());
        }
        let mut object = decoded.object;
        crate::metadata::set(&mut object, "kind", &decoded.meta.kind);
        crate::metadata::set(&mut object, "apiVersion", &decoded.meta.api_version());
        Ok(object)
    }
}
