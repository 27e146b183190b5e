//! The steps of a request that are particular to custom resources.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`schemaCoercingDecoder`),
//! `pkg/registry/customresource`.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, header};
use keelson_schema::Object;
use keelson_schema::codec::Decoded;

use super::write::patch;
use super::{Call, Part};
use crate::StatusError;
use crate::access::{Identity, MASTERS};
use crate::catalog::{ServedResource, Version};
use crate::crd::ServingInfo;
use crate::request::{Query, RequestInfo};
use crate::response::header_value;
use crate::server::Server;
use crate::storage_codec;

/// Checks the verb and the patch type, as upstream does before it handles a custom resource.
pub(crate) fn check_custom_route<B>(
    served: &ServedResource,
    info: &RequestInfo,
    request: &Request<B>,
) -> Result<(), StatusError> {
    let verbs: &[&str] = match info.subresource.as_str() {
        "" => &["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"],
        _ => &["get", "update", "patch"],
    };
    if !verbs.contains(&info.verb.as_str()) {
        return Err(StatusError::method_not_supported(served.qualified(), &info.verb));
    }
    let sent = header_value(request.headers(), header::CONTENT_TYPE.as_str());
    if info.verb != "patch"
        || patch::PatchType::from_media_type(sent).is_some_and(|form| form != patch::PatchType::Strategic)
    {
        return Ok(());
    }
    let known = "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";
    let why = "the body of the request was in an unknown format - accepted media types include";
    Err(StatusError::unsupported_media_type(format!("{why}: {known}")))
}

/// Deletes all custom resources of a terminating CRD in one namespace (empty: cluster-scoped), without admission.
pub(crate) async fn delete_custom_resources(
    server: &Server,
    version: &Version,
    namespace: &str,
) -> Result<(), StatusError> {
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
        .extension(SkipAdmission)
        .body(Bytes::new())
        .expect("a request without a path");
    super::handle(server, std::slice::from_ref(version), served, &info, Query(&[]), &request).await.map(drop)
}

/// A request extension: admission must not block this deletion.
#[derive(Clone, Copy, Debug)]
pub(super) struct SkipAdmission;

impl Call<'_> {
    /// The CRD's description of the request body; none for a `Scale`, which is a built-in type.
    pub(super) fn custom(&self) -> Option<&Arc<ServingInfo>> {
        self.parent.custom.as_ref().filter(|_| self.part != Part::Scale)
    }

    /// Prunes unknown fields, reporting them as strict decoding does, and sets defaults.
    pub(super) fn prune_and_default(&self, decoded: &mut Decoded) {
        let structure = self.custom().and_then(|custom| custom.structure());
        if let Some(structure) = structure.filter(|_| decoded.meta.kind == self.served.kind.kind) {
            let unknown = structure.prune(&mut decoded.object);
            decoded.strict.extend(unknown.iter().map(|path| format!("unknown field \"{path}\"")));
            structure.apply_defaults(&mut decoded.object);
        }
    }

    /// Defaults a decoded object and converts it to the version of the path. A custom resource is defaulted already, and keeps
    /// the kind that it states, so that validation can reject a wrong one.
    pub(super) fn default_and_convert(&self, decoded: Decoded) -> Result<Object, String> {
        if self.custom().is_none() {
            return storage_codec::default_and_convert(
                self.schema,
                decoded,
                self.served.kind,
                &self.server.ambient.now(),
            );
        }
        let mut object = decoded.object;
        crate::metadata::set(&mut object, "kind", &decoded.meta.kind);
        crate::metadata::set(&mut object, "apiVersion", &decoded.meta.api_version());
        Ok(object)
    }
}
