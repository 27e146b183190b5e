//! The mapping from an OIDC token's claims to a user.
//!
//! Source: k8s.io/apiserver `plugin/pkg/authenticator/token/oidc/oidc.go` (`getUsername`, `getGroups`, `getUID`).

use keelson_schema::go::quoted;
use serde_json::Value;

use super::Expressions;
use crate::access::Identity;
use crate::access::authenticate::CREDENTIAL;

/// A claim and a prefix for its value, which keeps external users from colliding with the cluster's own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mapping {
    /// Name of the claim; empty for none.
    pub claim: String,
    /// Prefix for the value.
    pub prefix: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    /// The name of the user.
    pub username: Mapping,
    /// Their groups: a list, or a single one.
    pub groups: Mapping,
    /// The claim with their uid; empty for none.
    pub uid: String,
    /// Claims that a token must have, with their values.
    pub required: Vec<(String, String)>,
}

impl Claims {
    /// The user of a token.
    ///
    /// # Errors
    /// Upstream's message for a claim that is missing or of another type, or for a rule that is broken.
    pub(super) fn identity(&self, claims: &Value, expressions: &Expressions) -> Result<Identity, String> {
        let said = expressions.claims(claims);
        let mut user_info = Identity {
            user: expressions.username(&said).unwrap_or_else(|| self.name(claims))?,
            groups: expressions.groups(&said).unwrap_or_else(|| self.listed(claims))?,
            uid: expressions.uid(&said).unwrap_or_else(|| self.uid(claims))?,
            ..Identity::default()
        };
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            user_info.extra.insert(CREDENTIAL.to_owned(), vec![format!("JTI={id}")]);
        }
        user_info.extra.extend(expressions.extra(&said)?);
        self.check(claims)?;
        expressions.check(&said, &user_info)?;
        Ok(user_info)
    }

    fn name(&self, claims: &Value) -> Result<String, String> {
        let Mapping { claim, prefix } = &self.username;
        let name = text(claims, claim);
        let name = name.map_err(|why| format!("oidc: parse username claims {}: {why}", quoted(claim)))?;
        if claim == "email" {
            match claims.get("email_verified") {
                None | Some(Value::Bool(true)) => {}
                Some(Value::Bool(false)) => return Err("oidc: email not verified".to_owned()),
                Some(other) => {
                    let why = mistyped(other, "bool");
                    return Err(format!("oidc: parse 'email_verified' claim: {why}"));
                }
            }
        }
        Ok(format!("{prefix}{name}"))
    }

    fn listed(&self, claims: &Value) -> Result<Vec<String>, String> {
        let Mapping { claim, prefix } = &self.groups;
        let Some(groups) = claims.get(claim).filter(|_| !claim.is_empty()) else { return Ok(Vec::new()) };
        let groups = texts(groups);
        let groups = groups.map_err(|why| format!("oidc: parse groups claim {}: {why}", quoted(claim)))?;
        Ok(groups.into_iter().map(|group| format!("{prefix}{group}")).collect())
    }

    fn uid(&self, claims: &Value) -> Result<String, String> {
        if self.uid.is_empty() {
            return Ok(String::new());
        }
        let uid = text(claims, &self.uid);
        uid.map(str::to_owned).map_err(|why| format!("oidc: parse uid claim {}: {why}", quoted(&self.uid)))
    }

    /// Checks the required claims.
    fn check(&self, claims: &Value) -> Result<(), String> {
        for (claim, wanted) in &self.required {
            if claims.get(claim).is_none() {
                return Err(format!("oidc: required claim {claim} not present in ID token"));
            }
            let found = text(claims, claim).map_err(|why| format!("oidc: parse claim {claim}: {why}"))?;
            if found != wanted {
                let why = format!("Got = {found}, want = {wanted}");
                return Err(format!("oidc: required claim {claim} value does not match. {why}"));
            }
        }
        Ok(())
    }
}

fn text<'a>(claims: &'a Value, name: &str) -> Result<&'a str, String> {
    match claims.get(name) {
        None => Err("claim not present".to_owned()),
        // As Go reads null into a string.
        Some(Value::Null) => Ok(""),
        Some(Value::String(text)) => Ok(text),
        Some(other) => Err(mistyped(other, "string")),
    }
}

fn texts(groups: &Value) -> Result<Vec<&str>, String> {
    let all = groups.as_array().and_then(|all| all.iter().map(Value::as_str).collect());
    match (all, groups) {
        (Some(all), _) => Ok(all),
        (None, Value::String(one)) => Ok(vec![one]),
        (None, Value::Null) => Ok(Vec::new()),
        (None, other) => Err(mistyped(other, "string")),
    }
}

/// Go's unmarshal error for a value of the wrong type.
pub(super) fn mistyped(value: &Value, wanted: &str) -> String {
    let found = match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    format!("json: cannot unmarshal {found} into Go value of type {wanted}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_name_the_user_and_the_groups() {
        let of = |claim: &str, prefix: &str| Mapping { claim: claim.into(), prefix: prefix.into() };
        let none = Expressions::default();
        let mut claims =
            Claims { username: of("email", "x:"), groups: of("roles", "g:"), ..Claims::default() };
        let user_info =
            claims.identity(&json!({ "email": "a@b", "roles": "dev", "jti": "7" }), &none).unwrap();
        assert_eq!((user_info.user.as_str(), &user_info.groups), ("x:a@b", &vec!["g:dev".to_owned()]));
        assert_eq!(user_info.extra[CREDENTIAL], ["JTI=7"]);
        let unverified = claims.identity(&json!({ "email": "a@b", "email_verified": false }), &none);
        assert_eq!(unverified.unwrap_err(), "oidc: email not verified");
        let missing = claims.identity(&json!({}), &none);
        assert_eq!(missing.unwrap_err(), r#"oidc: parse username claims "email": claim not present"#);
        claims.required = vec![("hd".into(), "b".into())];
        let other = claims.identity(&json!({ "email": "a@b", "hd": "c" }), &none);
        assert_eq!(other.unwrap_err(), "oidc: required claim hd value does not match. Got = c, want = b");
    }
}
