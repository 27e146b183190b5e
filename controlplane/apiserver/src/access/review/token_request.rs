//! `TokenRequest` on `serviceaccounts/token`: issues a token, for kubelets and `kubectl create token`.
//!
//! # Invariants
//! - A token is bound to the account's current UID, and to at most one other object.
//! - Deleting either invalidates the token.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/serviceaccount/storage` (`token.go`), `pkg/apis/authentication/validation`.

use std::collections::BTreeMap;

use keelson_schema::special::time::{self, Instant, Precision};
use keelson_schema::{Object, Text, Value, json};

use super::{ReviewContext, listed, texts};
use crate::StatusError;
use crate::access::authenticate::{Claims, NameAndUid, lookup, now};
use crate::field::{ErrorType, FieldError};
use crate::metadata;
use crate::status_error::Qualified;

const KIND: Qualified<'static> = Qualified { group: "authentication.k8s.io", name: "TokenRequest" };
/// Default lifetime in seconds.
const LIFETIME: i64 = 3600;
const LIFETIME_MIN: i64 = 600;
const LIFETIME_MAX: i64 = 1 << 32;
/// The lifetime that marks a pod's injected token. It is extended to a year for clients that do not reload tokens; use after the
/// first hour can be detected by `warnafter`.
const LIFETIME_OF_PODS: i64 = 3607;
const YEAR: i64 = 365 * 24 * 3600;

pub(super) async fn create(
    context: &ReviewContext<'_>,
    mut request: Object,
) -> Result<(Object, Vec<String>), StatusError> {
    let ReviewContext { server, info, .. } = context;
    let tokens = &server.access.authenticator;
    let account = account(context, &request).await?;
    let mut spec = request.object("spec").cloned().unwrap_or_default();
    let mut audiences = listed(&spec, "audiences");
    if audiences.is_empty() {
        audiences.clone_from(&tokens.settings.audiences);
    }
    let mut lifetime = spec.get("expirationSeconds").and_then(Value::as_i64).unwrap_or(LIFETIME);
    check(&spec, lifetime)?;
    let bound = match spec.object("boundObjectRef") {
        Some(reference) => bound(context, reference).await?,
        None => BTreeMap::new(),
    };
    let mut warnings = Vec::new();
    if let Some(most) = tokens.settings.lifetime_max.filter(|most| *most > 0 && lifetime > *most) {
        warnings.push(format!("requested expiration of {lifetime} seconds shortened to {most} seconds"));
        lifetime = most;
    }
    let is_extended = tokens.settings.extend_expiration
        && bound.contains_key("pod")
        && lifetime == LIFETIME_OF_PODS
        && audiences.iter().all(|audience| tokens.settings.audiences.contains(audience));
    let mut random = [0; 16];
    server.ambient.random(&mut random);
    let claims = Claims {
        issuer: tokens.settings.issuer.clone(),
        audiences: audiences.clone(),
        namespace: info.namespace.clone(),
        account: account.clone(),
        bound,
        id: metadata::uid(random),
        now: now(server),
        lifetime: if is_extended { YEAR } else { lifetime },
        warn_after: is_extended.then_some(lifetime),
    };
    let token = tokens.keys(server).await?.sign(&claims.to_json());
    let token = token
        .ok_or_else(|| StatusError::internal("failed to generate token: there is no key to sign with"))?;

    let found = metadata::of(&mut request);
    metadata::set(found, "name", &account.name);
    metadata::set(found, "namespace", &info.namespace);
    metadata::set(found, "uid", &account.uid);
    metadata::set(found, "creationTimestamp", &server.ambient.now());
    spec.set(Text::fixed("audiences"), texts(&audiences));
    spec.set(Text::fixed("expirationSeconds"), Value::Int(lifetime));
    request.set(Text::fixed("spec"), Value::Object(spec));
    request.remove("status");
    let status = request.child("status");
    metadata::set(status, "token", &token);
    let end = Instant { seconds: claims.now.saturating_add(lifetime), nanos: 0 };
    metadata::set(status, "expirationTimestamp", &time::format(end, Precision::Second));
    Ok((request, warnings))
}

/// The account that the path names, which the request must not contradict.
async fn account(context: &ReviewContext<'_>, request: &Object) -> Result<NameAndUid, StatusError> {
    let name = &context.info.name;
    let said = lookup::metadata(request, "name");
    if !said.is_empty() && said != name {
        let why = "must match the service account name if specified";
        let fault = FieldError::of_str(ErrorType::Invalid, "metadata.name", said, why);
        return Err(StatusError::invalid(KIND, name, &[fault]));
    }
    let resource = Qualified { group: "", name: "serviceaccounts" };
    let found = lookup::object(context.server, "serviceaccounts", &context.info.namespace, name).await?;
    let found = found.ok_or_else(|| StatusError::not_found(resource, name))?;
    let (said, uid) = (lookup::metadata(request, "uid"), lookup::metadata(&found, "uid"));
    if !said.is_empty() && said != uid {
        let why = format!(
            "the UID in the token request ({said}) does not match the UID of the service account ({uid})"
        );
        return Err(StatusError::conflict(KIND, name, &why));
    }
    Ok(NameAndUid { name: name.clone(), uid: uid.to_owned() })
}

fn check(spec: &Object, lifetime: i64) -> Result<(), StatusError> {
    let fault = |path: &str, shown: String, why: &str| FieldError::of(ErrorType::Invalid, path, shown, why);
    let path = "spec.expirationSeconds";
    let fault = match spec.object("attestations") {
        Some(said) if !said.is_empty() => {
            let shown = json::encode_any(&Value::Object(said.clone()));
            let why = "attestations may only be specified with a webhook bound object reference";
            fault("spec.attestations", String::from_utf8_lossy(&shown).into_owned(), why)
        }
        _ if lifetime < LIFETIME_MIN => {
            fault(path, lifetime.to_string(), "may not specify a duration less than 10 minutes")
        }
        _ if lifetime > LIFETIME_MAX => {
            fault(path, lifetime.to_string(), "may not specify a duration larger than 2^32 seconds")
        }
        _ => return Ok(()),
    };
    Err(StatusError::invalid(KIND, "", &[fault]))
}

/// The bound objects by claim name: a pod with its node, a secret, or a node.
async fn bound(
    context: &ReviewContext<'_>,
    reference: &Object,
) -> Result<BTreeMap<&'static str, NameAndUid>, StatusError> {
    let text = |name: &str| reference.str(name).unwrap_or_default();
    let (kind, name) = (text("kind"), text("name"));
    let (group, version) = text("apiVersion").split_once('/').unwrap_or(("", text("apiVersion")));
    let namespace = context.info.namespace.as_str();
    let (claim, resource, namespace) = match (group, kind) {
        ("", "Pod") => ("pod", "pods", namespace),
        ("", "Secret") => ("secret", "secrets", namespace),
        ("", "Node") => ("node", "nodes", ""),
        _ => {
            let why = format!("cannot bind token to object of type {group}/{version}, Kind={kind}");
            return Err(StatusError::bad_request(why));
        }
    };
    let found = lookup::object(context.server, resource, namespace, name).await?;
    let found = found.ok_or_else(|| StatusError::not_found(Qualified { group: "", name: resource }, name))?;
    let spec = |name: &str| found.at(&["spec", name]).and_then(Value::as_str).unwrap_or_default();
    if claim == "pod" && spec("serviceAccountName") != context.info.name {
        let why = "to pod running with different serviceaccount name.";
        return Err(StatusError::bad_request(format!(
            "cannot bind token for serviceaccount {:?} {why}",
            context.info.name
        )));
    }
    let uid = lookup::metadata(&found, "uid");
    let mut bound = BTreeMap::from([(claim, NameAndUid { name: name.to_owned(), uid: uid.to_owned() })]);
    if claim == "pod" && !spec("nodeName").is_empty() {
        let node = lookup::object(context.server, "nodes", "", spec("nodeName")).await?;
        let uid = node.as_ref().map(|node| lookup::metadata(node, "uid")).unwrap_or_default().to_owned();
        bound.insert("node", NameAndUid { name: spec("nodeName").to_owned(), uid });
    }
    if !text("uid").is_empty() && text("uid") != uid {
        let why = format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object might have been \
             deleted and then recreated",
            text("uid")
        );
        return Err(StatusError::conflict(Qualified { group, name: kind }, name, &why));
    }
    Ok(bound)
}
