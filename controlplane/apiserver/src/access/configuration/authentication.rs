//! The `AuthenticationConfiguration` file: JWT authenticators and anonymous access.
//!
//! Source: k8s.io/apiserver `apis/apiserver/v1/types.go` (`AuthenticationConfiguration`), `apis/apiserver/validation`.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::Deserialize;

use super::claims::{self, Mappings, Rule, UserRule};
use super::{ConfigurationError, ErrorList, read};
use crate::access::authenticate::{Issuer, IssuerSettings};

/// How many issuers a file may name.
const ISSUERS_MAX: usize = 64;

/// The validated configuration.
#[derive(Clone, Debug, Default)]
pub struct Authentication {
    /// External OIDC issuers.
    pub issuers: Vec<Arc<Issuer>>,
    /// Whether anonymous requests are allowed, and on which paths (empty for all); `None` if unset.
    pub anonymous: Option<(bool, Vec<String>)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    jwt: Vec<Jwt>,
    anonymous: Option<Anonymous>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Anonymous {
    #[serde(default)]
    enabled: bool,
    #[serde(default)]
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    #[serde(default)]
    path: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Jwt {
    #[serde(default)]
    issuer: Whom,
    #[serde(default)]
    claim_validation_rules: Vec<Rule>,
    #[serde(default)]
    claim_mappings: Mappings,
    #[serde(default)]
    user_validation_rules: Vec<UserRule>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Whom {
    url: String,
    #[serde(rename = "discoveryURL")]
    discovery_url: String,
    certificate_authority: String,
    audiences: Vec<String>,
    audience_match_policy: String,
    egress_selector_type: String,
}

/// Parses a file. `own` lists the cluster's service account issuers, which no JWT authenticator may use.
///
/// # Errors
/// The file is invalid.
pub fn authentication(text: &Bytes, own: &[String]) -> Result<Authentication, ConfigurationError> {
    let file: File = read(text, "AuthenticationConfiguration")?;
    let mut errors = ErrorList::default();
    if file.jwt.len() > ISSUERS_MAX {
        errors.too_many("jwt", file.jwt.len(), ISSUERS_MAX);
        errors.into_result()?;
        return Ok(Authentication::default());
    }
    let (mut urls, mut places, mut expressions) = (HashSet::new(), HashSet::new(), Vec::new());
    for (at, Jwt { issuer, claim_validation_rules, claim_mappings, user_validation_rules }) in
        file.jwt.iter().enumerate()
    {
        let path = format!("jwt[{at}]");
        check_issuer(&mut errors, &format!("{path}.issuer"), issuer, own);
        expressions.push(claims::compile(
            &mut errors,
            &path,
            claim_validation_rules,
            claim_mappings,
            user_validation_rules,
        ));
        if !urls.insert(&issuer.url) {
            errors.duplicate(&format!("{path}.issuer.url"), &issuer.url);
        }
        if !issuer.discovery_url.is_empty() && !places.insert(&issuer.discovery_url) {
            errors.duplicate(&format!("{path}.issuer.discoveryURL"), &issuer.discovery_url);
        }
    }
    let anonymous = file.anonymous.map(|Anonymous { enabled, conditions }| {
        (enabled, conditions.into_iter().map(|condition| condition.path).collect::<Vec<_>>())
    });
    if let Some((false, paths)) = &anonymous
        && !paths.is_empty()
    {
        let why = "enabled should be set to true when conditions are defined";
        errors.invalid("anonymous.conditions", &paths.join(","), why);
    }
    errors.into_result()?;
    let issuers = file.jwt.into_iter().zip(expressions);
    let issuers = issuers.map(|(jwt, said)| Arc::new(Issuer::new(settings(jwt)).with_expressions(said)));
    Ok(Authentication { issuers: issuers.collect(), anonymous })
}

fn check_issuer(errors: &mut ErrorList, path: &str, issuer: &Whom, own: &[String]) {
    let (url, place) = (issuer.url.as_str(), issuer.discovery_url.as_str());
    if url.is_empty() {
        errors.required(&format!("{path}.url"), "");
    } else {
        check_url(errors, &format!("{path}.url"), url, own);
    }
    if !place.is_empty() {
        let path = format!("{path}.discoveryURL");
        if !url.is_empty() && url.trim_end_matches('/') == place.trim_end_matches('/') {
            errors.invalid(&path, place, "discoveryURL must be different from URL");
        }
        check_url(errors, &path, place, &[]);
    }
    check_audiences(errors, path, issuer);
    let authority = issuer.certificate_authority.as_bytes();
    let is_one = |found: Result<CertificateDer<'_>, _>| found.is_ok();
    if !authority.is_empty() && !CertificateDer::pem_slice_iter(authority).next().is_some_and(is_one) {
        let why = "data does not contain any valid RSA or ECDSA certificates";
        errors.invalid(&format!("{path}.certificateAuthority"), "<omitted>", why);
    }
    match issuer.egress_selector_type.as_str() {
        "" => {}
        kind @ ("controlplane" | "cluster") => {
            let why = "egress lookup required with egress selector type";
            errors.invalid(&format!("{path}.egressSelectorType"), kind, why);
        }
        kind => {
            let why = "egress selector must be either controlplane or cluster";
            errors.invalid(&format!("{path}.egressSelectorType"), kind, why);
        }
    }
}

/// Requires an https URL without credentials, query or fragment.
fn check_url(errors: &mut ErrorList, path: &str, url: &str, own: &[String]) {
    if own.iter().any(|own| own == url) {
        let mut own = own.to_vec();
        own.sort_unstable();
        errors.invalid(
            path,
            url,
            &format!("URL must not overlap with disallowed issuers: [{}]", own.join(" ")),
        );
    }
    let (rest, fragment) = url.split_once('#').unwrap_or((url, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once("://").unwrap_or(("", rest));
    let authority = rest.split('/').next().unwrap_or_default();
    for (is_wrong, why) in [
        (!scheme.eq_ignore_ascii_case("https"), "URL scheme must be https"),
        (authority.contains('@'), "URL must not contain a username or password"),
        (!query.is_empty(), "URL must not contain a query"),
        (!fragment.is_empty(), "URL must not contain a fragment"),
    ] {
        if is_wrong {
            errors.invalid(path, url, why);
        }
    }
}

fn check_audiences(errors: &mut ErrorList, path: &str, issuer: &Whom) {
    let (path, policy_path) = (format!("{path}.audiences"), format!("{path}.audienceMatchPolicy"));
    if issuer.audiences.is_empty() {
        return errors.required(&path, &format!("at least one {path} is required"));
    }
    let mut seen = HashSet::new();
    for (at, audience) in issuer.audiences.iter().enumerate() {
        let path = format!("{path}[{at}]");
        if audience.is_empty() {
            errors.required(&path, "");
        }
        if !seen.insert(audience) {
            errors.duplicate(&path, audience);
        }
    }
    match (issuer.audiences.len(), issuer.audience_match_policy.as_str()) {
        (_, "MatchAny") | (1, "") => {}
        (1, policy) => {
            let why = "audienceMatchPolicy must be empty or MatchAny for single audience";
            errors.invalid(&policy_path, policy, why);
        }
        (_, policy) => {
            let why = "audienceMatchPolicy must be MatchAny for multiple audiences";
            errors.invalid(&policy_path, policy, why);
        }
    }
}

/// The settings of a validated JWT authenticator.
fn settings(jwt: Jwt) -> IssuerSettings {
    let Jwt { issuer, claim_validation_rules, claim_mappings, .. } = jwt;
    IssuerSettings {
        url: issuer.url,
        discovery_url: issuer.discovery_url,
        ca_bundle: issuer.certificate_authority.into(),
        audiences: issuer.audiences,
        algorithms: Issuer::ALGORITHMS.map(str::to_owned).into(),
        claims: claims::plain(claim_validation_rules, claim_mappings),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n\
        jwt:\n- issuer: {url: https://a, audiences: [x]}\n  claimMappings: {username: {claim: sub, prefix: ''}}\n\
        anonymous: {enabled: true, conditions: [{path: /livez}]}\n";

    fn read(text: &str) -> Result<Authentication, String> {
        let own = ["https://own".to_owned()];
        authentication(&Bytes::copy_from_slice(text.as_bytes()), &own).map_err(|error| error.to_string())
    }

    #[test]
    fn a_file_names_issuers_and_open_paths() {
        let found = read(GOOD).unwrap();
        assert_eq!(found.issuers.len(), 1);
        assert_eq!(found.anonymous, Some((true, vec!["/livez".to_owned()])));
    }

    #[test]
    fn what_cannot_be_followed_is_refused_in_upstreams_words() {
        let refused = |from: &str, to: &str, why: &str| {
            assert!(GOOD.contains(from), "{from}");
            let found = read(&GOOD.replace(from, to)).unwrap_err();
            assert!(found.contains(why), "{found}");
        };
        refused(
            "https://a",
            "http://a",
            r#"jwt[0].issuer.url: Invalid value: "http://a": URL scheme must be https"#,
        );
        refused("https://a", "https://own", "must not overlap with disallowed issuers: [https://own]");
        refused("https://a", "https://me@a/?b#c", "URL must not contain a fragment");
        refused("audiences: [x]", "audiences: []", "jwt[0].issuer.audiences: Required value: at least one");
        refused(
            "audiences: [x]",
            "audiences: [x, z]",
            "audienceMatchPolicy must be MatchAny for multiple audiences",
        );
        refused(", prefix: ''", "", "jwt[0].claimMappings.username.prefix: Required value");
        refused("claim: sub", "claims: sub", "unknown field");
        refused("claim: sub, prefix: ''", "expression: claims.email", "claims.email_verified must be used");
        refused("enabled: true", "enabled: false", "anonymous.conditions");
        refused("AuthenticationConfiguration", "Pod", "expected AuthenticationConfiguration");
    }
}
