//! Legacy service account tokens: those in Secrets, which clusters before 1.24 created for every account.
//!
//! They are no longer created automatically.
//!
//! # Invariants
//! - A token never expires, but is valid only while its Secret holds this exact token.
//!
//! Source: k8s.io/kubernetes `pkg/serviceaccount/legacy.go`.

use keelson_schema::{Object, Value as Field};
use serde_json::Value;

use super::claims::{NameAndUid, account_identity};
use super::{is_equal, lookup};
use crate::access::Identity;
use crate::server::Server;

/// The `iss` claim of legacy tokens.
pub(super) const ISSUER: &str = "kubernetes/serviceaccount";
/// The label that invalidates an unused token.
const INVALID: &str = "kubernetes.io/legacy-token-invalid-since";

/// The user of a token whose signature is verified.
///
/// # Errors
/// The token is no longer valid; the message is upstream's.
pub(super) async fn validate(server: &Server, claims: &Value, token: &str) -> Result<Identity, String> {
    let text =
        |name: &str| claims[format!("kubernetes.io/serviceaccount/{name}")].as_str().unwrap_or_default();
    let (namespace, secret) = (text("namespace"), text("secret.name"));
    let account = NameAndUid {
        name: text("service-account.name").to_owned(),
        uid: text("service-account.uid").to_owned(),
    };
    let NameAndUid { name, uid } = &account;
    let subject = claims["sub"].as_str().unwrap_or_default();
    let parts = [
        ("sub", subject),
        ("namespace", namespace),
        ("secretName", secret),
        ("serviceAccountName", name),
        ("serviceAccountUID", uid),
    ];
    if let Some((part, _)) = parts.iter().find(|(_, text)| text.is_empty()) {
        return Err(format!("{part} claim is missing"));
    }
    if subject != format!("system:serviceaccount:{namespace}:{name}") {
        return Err("sub claim is invalid".to_owned());
    }
    if !server.behavior.looks_up_legacy_tokens {
        return Ok(account_identity(namespace, &account));
    }
    let held =
        lookup::object(server, "secrets", namespace, secret).await.map_err(|refusal| refusal.message)?;
    let held = held.filter(is_live).ok_or("Token has been invalidated")?;
    let own =
        matches!(held.at(&["data", "token"]), Some(Field::Bytes(own)) if is_equal(own, token.as_bytes()));
    if !own {
        return Err("Token does not match server's copy".to_owned());
    }
    let found = lookup::object(server, "serviceaccounts", namespace, name).await;
    let found = found.map_err(|refusal| refusal.message)?;
    let found = found.ok_or_else(|| format!("serviceaccounts {name:?} not found"))?;
    if !is_live(&found) {
        return Err(format!("ServiceAccount {namespace}/{name} has been deleted"));
    }
    let held_uid = lookup::metadata(&found, "uid");
    if held_uid != uid {
        return Err(format!("ServiceAccount UID ({held_uid}) does not match claim ({uid})"));
    }
    if held.at(&["metadata", "labels", INVALID]).is_some() {
        let whose = format!("secret {namespace}/{secret} for service account {namespace}/{name}");
        return Err(format!("the token in {whose} has been marked invalid"));
    }
    Ok(account_identity(namespace, &account))
}

fn is_live(object: &Object) -> bool {
    lookup::metadata(object, "deletionTimestamp").is_empty()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use keelson_schema::Schema;

    use super::*;
    use crate::behavior::Behavior;
    use crate::served_versions::ServedVersions;
    use crate::server::{Ambient, Options, Sleep};
    use crate::store::memory::Memory;

    struct Still;

    impl Ambient for Still {
        fn now(&self) -> String {
            String::new()
        }

        fn uptime(&self) -> Duration {
            Duration::ZERO
        }

        fn sleep(&self, _: Duration) -> Sleep {
            Box::pin(std::future::pending())
        }

        fn random(&self, _: &mut [u8]) {}
    }

    #[tokio::test]
    async fn a_token_without_its_secret_is_valid_only_without_the_lookup() {
        let claims = serde_json::json!({
            "sub": "system:serviceaccount:n:a",
            "kubernetes.io/serviceaccount/namespace": "n",
            "kubernetes.io/serviceaccount/secret.name": "s",
            "kubernetes.io/serviceaccount/service-account.name": "a",
            "kubernetes.io/serviceaccount/service-account.uid": "1",
        });
        for (looks_up_legacy_tokens, expected) in
            [(true, "Token has been invalidated"), (false, "system:serviceaccount:n:a")]
        {
            let options = Options {
                served_versions: ServedVersions::default(),
                address: String::new(),
                version: "{}".into(),
            };
            let server =
                Server::new(Schema::current(), Arc::new(Memory::default()), Arc::new(Still), options);
            let server = server.with_behavior(Behavior { looks_up_legacy_tokens, ..Behavior::default() });
            assert_eq!(
                validate(&server, &claims, "token").await.map_or_else(|why| why, |who| who.user),
                expected
            );
        }
    }
}
