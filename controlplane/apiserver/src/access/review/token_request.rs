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

use super::{Asked, listed, texts};
use crate::Refusal;
use crate::access::authenticate::{Claims, Named, lookup, now};
use crate::field::{Fault, FieldError};
use crate::metadata;
use crate::refusal::Qualified;

const KIND: Qualified<'static> = Qualified { group: "authentication.k8s.io", name: "TokenRequest" };
/// Default lifetime in seconds.
const LIFETIME: i64 = 3600;
const LIFETIME_MIN: i64 = 600;
const LIFETIME_MAX: i64 = 1 << 32;
/// The lifetime that marks a pod's injected token. It is extended to a year for clients that do not reload tokens; use after the
/// first hour can be detected by `warnafter`.
const LIFETIME_OF_PODS: i64 = 3607;
const YEAR: i64 = 365 * 24 * 3600;

pub(super) async fn answered(
    asked: &Asked<'_>,
    mut request: Object,
) -> Result<(Object, Vec<String>), Refusal> {
    let Asked { server, info, .. } = asked;
    let tokens = &server.access.tokens;
    let account = account(asked, &request).await?;
    let mut spec = request.object("spec").cloned().unwrap_or_default();
    let mut audiences = listed(&spec, "audiences");
    if audiences.is_empty() {
        audiences.clone_from(&tokens.settings.audiences);
    }
    let mut lifetime = spec.get("expirationSeconds").and_then(Value::as_i64).unwrap_or(LIFETIME);
    check(&spec, lifetime)?;
    let bound = match spec.object("boundObjectRef") {
        Some(reference) => bound(asked, reference).await?,
        None => BTreeMap::new(),
    };
    let mut warnings = Vec::new();
    if let Some(most) = tokens.settings.lifetime_max.filter(|most| *most > 0 && lifetime > *most) {
        warnings.push(format!("requested expiration of {lifetime} seconds shortened to {most} seconds"));
        lifetime = most;
    }
    let is_extended = tokens.settings.extends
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
    let token = tokens.keys(server).await?.sign(&claims.written());
    let token =
        token.ok_or_else(|| Refusal::internal("failed to generate token: there is no key to sign with"))?;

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
async fn account(asked: &Asked<'_>, request: &Object) -> Result<Named, Refusal> {
    let name = &asked.info.name;
    let said = lookup::metadata(request, "name");
    if !said.is_empty() && said != name {
        let why = "must match the service account name if specified";
        let fault = FieldError::of_str(Fault::Invalid, "metadata.name", said, why);
        return Err(Refusal::invalid(KIND, name, &[fault]));
    }
    let resource = Qualified { group: "", name: "serviceaccounts" };
    let found = lookup::object(asked.server, "serviceaccounts", &asked.info.namespace, name).await?;
    let found = found.ok_or_else(|| Refusal::not_found(resource, name))?;
    let (said, uid) = (lookup::metadata(request, "uid"), lookup::metadata(&found, "uid"));
    if !said.is_empty() && said != uid {
        let why = format!(
            "the UID in the token request ({said}) does not match the UID of the service account ({uid})"
        );
        return Err(Refusal::conflict(KIND, name, &why));
    }
    Ok(Named { name: name.clone(), uid: uid.to_owned() })
}

fn check(spec: &Object, lifetime: i64) -> Result<(), Refusal> {
    let fault = |path: &str, shown: String, why: &str| FieldError::of(Fault::Invalid, path, shown, why);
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
    Err(Refusal::invalid(KIND, "", &[fault]))
}

/// The bound objects by claim name: a pod with its node, a secret, or a node.
async fn bound(asked: &Asked<'_>, reference: &Object) -> Result<BTreeMap<&'static str, Named>, Refusal> {
    let text = |name: &str| reference.str(name).unwrap_or_default();
    let (kind, name) = (text("kind"), text("name"));
    let (group, version) = text("apiVersion").split_once('/').unwrap_or(("", text("apiVersion")));
    let namespace = asked.info.namespace.as_str();
    let (claim, resource, namespace) = match (group, kind) {
        ("", "Pod") => ("pod", "pods", namespace),
        ("", "Secret") => ("secret", "secrets", namespace),
        ("", "Node") => ("node", "nodes", ""),
        _ => {
            let why = format!("cannot bind token to object of type {group}/{version}, Kind={kind}");
            return Err(Refusal::bad_request(why));
        }
    };
    let found = lookup::object(asked.server, resource, namespace, name).await?;
    let found = found.ok_or_else(|| Refusal::not_found(Qualified { group: "", name: resource }, name))?;
    let spec = |name: &str| found.at(&["spec", name]).and_then(Value::as_str).unwrap_or_default();
    if claim == "pod" && spec("serviceAccountName") != asked.info.name {
        let why = "to pod running with different serviceaccount name.";
        return Err(Refusal::bad_request(format!(
            "cannot bind token for serviceaccount {:?} {why}",
            asked.info.name
        )));
    }
    let uid = lookup::metadata(&found, "uid");
    let mut bound = BTreeMap::from([(claim, Named { name: name.to_owned(), uid: uid.to_owned() })]);
    if claim == "pod" && !spec("nodeName").is_empty() {
        let node = lookup::object(asked.server, "nodes", "", spec("nodeName")).await?;
        let uid = node.as_ref().map(|node| lookup::metadata(node, "uid")).unwrap_or_default().to_owned();
        bound.insert("node", Named { name: spec("nodeName").to_owned(), uid });
    }
    if !text("uid").is_empty() && text("uid") != uid {
        let why = format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object might have been \
             deleted and then recreated",
            text("uid")
        );
        return Err(Refusal::conflict(Qualified { group, name: kind }, name, &why));
    }
    Ok(bound)
}
