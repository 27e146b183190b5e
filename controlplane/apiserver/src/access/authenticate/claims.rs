//! The claims of service account tokens, and their validation.
//!
//! # Invariants
//! - A token is invalid once its account or its bound object is deleted or recreated. Both are looked up on every use.
//!
//! Source: k8s.io/kubernetes `pkg/serviceaccount/claims.go`.

use std::collections::BTreeMap;

use keelson_schema::special::time::{self, Precision};
use serde_json::{Value, json};

use super::lookup;
use crate::access::Identity;
use crate::server::Server;

/// Seconds by which clocks may differ.
const LEEWAY: i64 = 60;
/// Kinds of bound objects, as claim and resource.
const BOUND: [(&str, &str); 3] = [("secret", "secrets"), ("pod", "pods"), ("node", "nodes")];

/// An object by name and uid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NameAndUid {
    pub(crate) name: String,
    pub(crate) uid: String,
}

/// The claims of a new token.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    pub(crate) issuer: String,
    pub(crate) audiences: Vec<String>,
    pub(crate) namespace: String,
    pub(crate) account: NameAndUid,
    /// Bound objects, by claim name.
    pub(crate) bound: BTreeMap<&'static str, NameAndUid>,
    /// The token's own id.
    pub(crate) id: String,
    /// Seconds since 1970.
    pub(crate) now: i64,
    /// Lifetime in seconds.
    pub(crate) lifetime: i64,
    /// Seconds until `warnafter`, from which on the token counts as stale; `None` for never.
    pub(crate) warn_after: Option<i64>,
}

impl Claims {
    pub(crate) fn to_json(&self) -> Value {
        let named = |named: &NameAndUid| json!({ "name": named.name, "uid": named.uid });
        let mut own = json!({ "namespace": self.namespace, "serviceaccount": named(&self.account) });
        for (claim, object) in &self.bound {
            // The node of a pod may be gone already; then there is only its name.
            own[claim] = if object.uid.is_empty() { json!({ "name": object.name }) } else { named(object) };
        }
        if let Some(seconds) = self.warn_after {
            own["warnafter"] = json!(self.now + seconds);
        }
        json!({
            "aud": self.audiences,
            "exp": self.now + self.lifetime,
            "iat": self.now,
            "iss": self.issuer,
            "jti": self.id,
            "kubernetes.io": own,
            "nbf": self.now,
            "sub": format!("system:serviceaccount:{}:{}", self.namespace, self.account.name),
        })
    }
}

/// The user of a token whose signature and audience are verified.
///
/// # Errors
/// The token is no longer valid; the message is upstream's.
pub(super) async fn validate(server: &Server, claims: &Value) -> Result<Identity, String> {
    let now = super::now(server);
    check_times(claims, now)?;
    let own = &claims["kubernetes.io"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let named = |value: &Value| NameAndUid { name: text(&value["name"]), uid: text(&value["uid"]) };
    let (namespace, account) = (text(&own["namespace"]), named(&own["serviceaccount"]));
    check_account(server, &namespace, &account, now).await?;
    for (claim, resource) in BOUND {
        // A pod's node is informational and not validated.
        if own[claim].is_object() && (claim != "node" || !own["pod"].is_object()) {
            check_bound(server, (claim, resource), &namespace, &named(&own[claim]), now).await?;
        }
    }
    let mut user_info = account_identity(&namespace, &account);
    let mut tell = |key: &str, value: String| {
        if !value.is_empty() {
            user_info.extra.insert(format!("authentication.kubernetes.io/{key}"), vec![value]);
        }
    };
    for claim in ["pod", "node"] {
        let object = named(&own[claim]);
        tell(&format!("{claim}-name"), object.name);
        tell(&format!("{claim}-uid"), object.uid);
    }
    let id = text(&claims["jti"]);
    tell("credential-id", if id.is_empty() { id } else { format!("JTI={id}") });
    Ok(user_info)
}

/// The identity of a service account.
pub(super) fn account_identity(namespace: &str, account: &NameAndUid) -> Identity {
    Identity {
        user: format!("system:serviceaccount:{namespace}:{}", account.name),
        uid: account.uid.clone(),
        groups: vec!["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")],
        extra: BTreeMap::new(),
    }
}

fn check_times(claims: &Value, now: i64) -> Result<(), String> {
    let why = match (claims["nbf"].as_f64(), claims["exp"].as_f64(), claims["iat"].as_f64()) {
        (Some(begin), ..) if begin > (now + LEEWAY) as f64 => "service account token is not valid yet",
        (_, Some(end), _) if end < (now - LEEWAY) as f64 => "service account token has expired",
        (.., Some(made)) if made > (now + LEEWAY) as f64 => "service account token is issued in the future",
        _ => return Ok(()),
    };
    Err(why.to_owned())
}

async fn check_account(
    server: &Server,
    namespace: &str,
    account: &NameAndUid,
    now: i64,
) -> Result<(), String> {
    let NameAndUid { name, uid } = account;
    let found = lookup::object(server, "serviceaccounts", namespace, name).await;
    let found = found.map_err(|refusal| refusal.message)?;
    let found = found.ok_or_else(|| format!("serviceaccounts {name:?} not found"))?;
    let held = lookup::metadata(&found, "uid");
    if held != uid {
        return Err(format!("service account UID ({held}) does not match claim ({uid})"));
    }
    if is_past(lookup::metadata(&found, "deletionTimestamp"), now) {
        return Err(format!("service account {namespace}/{name} has been deleted"));
    }
    Ok(())
}

async fn check_bound(
    server: &Server,
    (claim, resource): (&str, &str),
    namespace: &str,
    bound: &NameAndUid,
    now: i64,
) -> Result<(), String> {
    let namespace = if claim == "node" { "" } else { namespace };
    let found = lookup::object(server, resource, namespace, &bound.name).await;
    let invalid = || "service account token has been invalidated".to_owned();
    let found = found.map_err(|refusal| refusal.message)?.ok_or_else(invalid)?;
    let (held, uid) = (lookup::metadata(&found, "uid"), &bound.uid);
    if held != uid {
        return Err(format!("{claim} UID ({held}) does not match service account {claim} ref claim ({uid})"));
    }
    if is_past(lookup::metadata(&found, "deletionTimestamp"), now) { Err(invalid()) } else { Ok(()) }
}

/// Whether a timestamp is in the past by more than the leeway.
fn is_past(time: &str, now: i64) -> bool {
    time::parse(time, Precision::Second).is_ok_and(|end| end.seconds < now - LEEWAY)
}
