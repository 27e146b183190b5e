//! The parameters of a policy: objects that its bindings name or select.
//!
//! # Invariants
//! - A policy without parameters is evaluated once.
//! - If no parameters are found, the binding's `parameterNotFoundAction` skips the policy or denies.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/generic/policy_dispatcher.go` (`CollectParams`).

use keelson_schema::Object;

use super::source::{Binding, Policy};
use crate::StatusError;
use crate::admission::{AdmissionAttributes, ReadObject};
use crate::catalog::ServedResource;
use crate::rest::from_store_error;
use crate::selector::label_selector;
use crate::storage_codec;
use crate::store::{Keys, Range, StoreError, StoredObject};

/// The resource of a policy's parameters, if it has any.
///
/// # Errors
/// Outer: a store error. Inner: there is no such kind.
pub(super) async fn source(
    attributes: &AdmissionAttributes<'_>,
    policy: &Policy,
) -> Result<Result<Option<ServedResource>, String>, StatusError> {
    let Some((api_version, kind)) = &policy.parameters else { return Ok(Ok(None)) };
    let found = attributes.resource_of(api_version, kind).await?.filter(|served| served.stored.is_some());
    let why = || format!("failed to find resource referenced by paramKind: '{api_version}, Kind={kind}'");
    Ok(found.map(Some).ok_or_else(why))
}

/// The parameters for a policy, one per evaluation. `own` is the namespace of the request.
///
/// # Errors
/// Outer: a store error. Inner: the binding is wrong, or demands parameters that are not there.
pub(super) async fn find(
    attributes: &AdmissionAttributes<'_>,
    source: Option<&ServedResource>,
    binding: &Binding,
    own: &str,
) -> Result<Result<Vec<Option<Object>>, String>, StatusError> {
    let (Some(served), Some(wanted)) = (source, &binding.parameters) else { return Ok(Ok(vec![None])) };
    let said = wanted.str("namespace").unwrap_or_default();
    let namespace = match (served.resource.namespaced, said) {
        (false, "") => "",
        (false, _) => {
            let why = "paramRef.namespace must not be provided for a cluster-scoped `paramKind`";
            return Ok(Err(why.to_owned()));
        }
        (true, "") => own,
        (true, said) => said,
    };
    if served.resource.namespaced && namespace.is_empty() {
        let why = "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources";
        return Ok(Err(why.to_owned()));
    }
    let found = match (wanted.str("name").unwrap_or_default(), wanted.object("selector")) {
        ("", Some(selector)) => match label_selector::of_object(selector) {
            Ok(selector) => all(attributes, served, namespace).await?.map(|mut all| {
                all.retain(|object| selector.matches_object(object));
                all
            }),
            Err(why) => Err(why),
        },
        ("", None) => Err("one of name or selector must be provided".to_owned()),
        (name, _) => one(attributes, served, namespace, name).await?.map(|one| one.into_iter().collect()),
    };
    Ok(found.and_then(|found| {
        if found.is_empty() && wanted.str("parameterNotFoundAction") == Some("Deny") {
            let why = "no params found for policy binding with `Deny` parameterNotFoundAction";
            return Err(why.to_owned());
        }
        Ok(found.into_iter().map(Some).collect())
    }))
}

/// An object of a resource, if it is there, in the version of the resource.
async fn one(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    namespace: &str,
    name: &str,
) -> Result<Result<Option<Object>, String>, StatusError> {
    let (Some(custom), Some(stored)) = (&served.custom, served.stored) else {
        let found = attributes.get(served.qualified(), namespace, name).await?;
        return Ok(Ok(
            found.map(|held| storage_codec::to_version(attributes.schema(), &held.object, served.kind))
        ));
    };
    let read = custom.store(attributes.server).get(&stored.key(namespace, name)).await;
    decode_custom(attributes, served, read.map(|read| read.found.into_iter().collect()))
        .map(|read| read.map(|mut all| all.pop()))
}

/// All objects of a resource in a namespace, or in none.
async fn all(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    namespace: &str,
) -> Result<Result<Vec<Object>, String>, StatusError> {
    let (Some(custom), Some(stored)) = (&served.custom, served.stored) else {
        let found = attributes.list(served.qualified(), namespace).await?;
        let turned =
            |held: &ReadObject| storage_codec::to_version(attributes.schema(), &held.object, served.kind);
        return Ok(Ok(found.iter().map(turned).collect()));
    };
    let range = Range::of(Keys::Prefix(stored.key(namespace, "")));
    let read = custom.store(attributes.server).list(range).await;
    decode_custom(attributes, served, read.map(|read| read.found.items))
}

/// Decodes custom resources. A failed conversion to the policy's version is an inner error, subject to the failure policy.
fn decode_custom(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    read: Result<Vec<StoredObject>, StoreError>,
) -> Result<Result<Vec<Object>, String>, StatusError> {
    let schema = served.schema(attributes.server.catalog.schema());
    match read {
        Ok(all) => all
            .iter()
            .map(|kept| storage_codec::decode(schema, kept, served.kind))
            .collect::<Result<_, _>>()
            .map(Ok),
        Err(error @ (StoreError::Failed(_) | StoreError::Unreadable(_))) => Ok(Err(error.to_string())),
        Err(error) => Err(from_store_error(&error)),
    }
}
