//! The API server's authentication and authorization settings, and their validation.
//!
//! # Invariants
//! - No file is opened here.
//! - Errors use kube-apiserver's texts.
//!
//! Source: k8s.io/kubernetes `pkg/kubeapiserver/options` (`authentication.go`, `authorization.go`).

use std::path::PathBuf;
use std::time::Duration;

use keelson_apiserver::access::authenticate::{Issuer, ProxyHeaders};

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

/// The values of `--authorization-mode`.
const MODES: [&str; 6] = ["ABAC", "AlwaysAllow", "AlwaysDeny", "Node", "RBAC", "Webhook"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthConfig {
    /// `--anonymous-auth`; `None` at its default, so that `--authentication-config` may set it.
    pub anonymous: Option<bool>,
    /// `--authentication-config`.
    pub authentication: Option<PathBuf>,
    /// `--token-auth-file`.
    pub tokens: Option<PathBuf>,
    /// `--enable-bootstrap-token-auth`.
    pub bootstrap: bool,
    pub oidc: Option<Oidc>,
    /// The TokenReview webhook.
    pub token_webhook: Option<AuthWebhook>,
    pub front_proxy: FrontProxy,
    pub service_accounts: ServiceAccountConfig,
    /// `--authorization-mode`.
    pub modes: Vec<String>,
    /// `--authorization-config`, which replaces `modes`.
    pub authorization: Option<PathBuf>,
    /// The ABAC policy file.
    pub policies: Option<PathBuf>,
    /// The SubjectAccessReview webhook.
    pub webhook: Option<AuthWebhook>,
    /// How long that webhook's denials are cached.
    pub unauthorized_ttl: Duration,
}

/// The `--oidc-*` flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Oidc {
    /// The issuer URL.
    pub url: String,
    /// The client ID, which tokens must name as audience.
    pub client_id: String,
    /// The CA of the issuer's serving certificate.
    pub ca: Option<PathBuf>,
    /// The username claim and prefix.
    pub user: (String, String),
    /// The groups claim and prefix.
    pub groups: (String, String),
    /// Required claims with their values.
    pub required: Vec<(String, String)>,
    /// Accepted signing algorithms.
    pub algorithms: Vec<String>,
}

/// An authentication or authorization webhook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthWebhook {
    /// Its kubeconfig.
    pub file: PathBuf,
    /// The API version of the reviews.
    pub version: String,
    /// How long responses are cached.
    pub cache_ttl: Duration,
}

/// Request header authentication: the `--requestheader-*` and `--proxy-client-*` flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrontProxy {
    /// The front-proxy CA; without it no proxy is trusted.
    pub ca: Option<PathBuf>,
    /// The allowed proxy names and the request headers, in their original case.
    pub headers: ProxyHeaders,
    /// This server's own certificate and key as a proxy to extension API servers.
    pub client_cert: Option<(PathBuf, PathBuf)>,
}

/// Tokens of service accounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceAccountConfig {
    /// Names of the issuer, the present one first.
    pub issuers: Vec<String>,
    /// The key that signs.
    pub signing_key: Option<PathBuf>,
    /// Files with verification keys.
    pub keys: Vec<PathBuf>,
    /// The JWKS URI.
    pub jwks_uri: String,
    /// `--api-audiences`.
    pub audiences: Vec<String>,
    /// The maximum token lifetime; zero for no limit.
    pub lifetime_max: Duration,
    /// Whether pods' tokens are extended to a year.
    pub extends: bool,
}

fn wrong(problem: impl Into<String>, remedy: &str) -> ConfigError {
    ConfigError::contradiction(problem.into(), remedy)
}

/// Reads the settings.
pub(super) fn read(given: &Given) -> Result<AuthConfig, ConfigError> {
    let read = Reader(given);
    let hook = |file: &str, version: &str, time: &str| {
        read.path(file).map(|file| AuthWebhook {
            file,
            version: read.text(version),
            cache_ttl: read.duration(time),
        })
    };
    let access = AuthConfig {
        anonymous: given.is_changed("anonymous-auth").then(|| read.switch("anonymous-auth")),
        authentication: read.path("authentication-config"),
        tokens: read.path("token-auth-file"),
        bootstrap: read.switch("enable-bootstrap-token-auth"),
        oidc: oidc(given)?,
        token_webhook: hook(
            "authentication-token-webhook-config-file",
            "authentication-token-webhook-version",
            "authentication-token-webhook-cache-ttl",
        ),
        front_proxy: front_proxy(&read)?,
        service_accounts: accounts(&read)?,
        modes: read.list("authorization-mode"),
        authorization: read.path("authorization-config"),
        policies: read.path("authorization-policy-file"),
        webhook: hook(
            "authorization-webhook-config-file",
            "authorization-webhook-version",
            "authorization-webhook-cache-authorized-ttl",
        ),
        unauthorized_ttl: read.duration("authorization-webhook-cache-unauthorized-ttl"),
    };
    check_modes(&access, given)?;
    Ok(access)
}

fn oidc(given: &Given) -> Result<Option<Oidc>, ConfigError> {
    let read = Reader(given);
    let is_set = given.names().any(|name| name.starts_with("oidc-") && given.is_changed(name));
    if is_set && read.path("authentication-config").is_some() {
        let problem = "authentication-config file and oidc-* flags are mutually exclusive";
        return Err(wrong(problem, "name the issuer in the file"));
    }
    let (url, client) = (read.text("oidc-issuer-url"), read.text("oidc-client-id"));
    if is_set && (url.is_empty() || client.is_empty()) {
        let problem =
            "oidc-issuer-url and oidc-client-id must be specified together when any oidc-* flags are set";
        return Err(wrong(problem, "give both"));
    }
    if !is_set {
        return Ok(None);
    }
    let claim = |text: &String| {
        let pair =
            text.split_once('=').map(|(claim, value)| (claim.trim().to_owned(), value.trim().to_owned()));
        let remedy = "write claim=value; a value with a comma can stand in --authentication-config";
        pair.ok_or_else(|| wrong(format!("--oidc-required-claim: {text:?} is no claim with a value"), remedy))
    };
    let user = read.text("oidc-username-claim");
    let prefix = match read.text("oidc-username-prefix") {
        prefix if prefix == "-" => String::new(),
        // The prefix keeps the issuer from naming one of the cluster's own users.
        prefix if prefix.is_empty() && user != "email" => format!("{url}#"),
        prefix => prefix,
    };
    let algorithms = read.list("oidc-signing-algs");
    if let Some(unknown) =
        algorithms.iter().find(|algorithm| !Issuer::ALGORITHMS.contains(&algorithm.as_str()))
    {
        let problem = format!("oidc: unsupported signing alg: {unknown:?}");
        return Err(wrong(
            problem,
            "give some of RS256, RS384, RS512, ES256, ES384, ES512, PS256, PS384, PS512",
        ));
    }
    Ok(Some(Oidc {
        url,
        client_id: client,
        ca: read.path("oidc-ca-file"),
        user: (user, prefix),
        groups: (read.text("oidc-groups-claim"), read.text("oidc-groups-prefix")),
        required: read.list("oidc-required-claim").iter().map(claim).collect::<Result<_, _>>()?,
        algorithms,
    }))
}

fn front_proxy(read: &Reader<'_>) -> Result<FrontProxy, ConfigError> {
    let headers = ProxyHeaders {
        allowed_names: read.list("requestheader-allowed-names"),
        users: read.list("requestheader-username-headers"),
        uids: read.list("requestheader-uid-headers"),
        groups: read.list("requestheader-group-headers"),
        extra_prefixes: read.list("requestheader-extra-headers-prefix"),
    };
    let is_usual = |name: &String| name.eq_ignore_ascii_case("X-Remote-Uid");
    if !headers.uids.is_empty() && !headers.uids.iter().any(is_usual) {
        let problem = "--requestheader-uid-headers is set without specifying the standard X-Remote-Uid header - API \
                       aggregation will not work";
        return Err(wrong(problem, "add X-Remote-Uid"));
    }
    let own = match (read.path("proxy-client-cert-file"), read.path("proxy-client-key-file")) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => {
            let problem = "--proxy-client-cert-file and --proxy-client-key-file belong together";
            return Err(wrong(problem, "give both"));
        }
    };
    Ok(FrontProxy { ca: read.path("requestheader-client-ca-file"), headers, client_cert: own })
}

fn accounts(read: &Reader<'_>) -> Result<ServiceAccountConfig, ConfigError> {
    let issuers = read.list("service-account-issuer");
    if issuers.is_empty() {
        return Err(wrong(
            "service-account-issuer is a required flag",
            "name the issuer of service account tokens",
        ));
    }
    if let Some(twice) = issuers.iter().enumerate().find(|(at, name)| issuers[..*at].contains(name)) {
        let problem = format!("service-account-issuer {:?} is already specified", twice.1);
        return Err(wrong(problem, "name each once"));
    }
    let keys_uri = read.text("service-account-jwks-uri");
    if !keys_uri.is_empty() && !keys_uri.starts_with("https://") {
        let problem = format!("service-account-jwks-uri requires https scheme, parsed as: {keys_uri}");
        return Err(wrong(problem, "give an address with https"));
    }
    let (signing_key, keys) =
        (read.path("service-account-signing-key-file"), read.list("service-account-key-file"));
    if signing_key.is_none() && !keys.is_empty() {
        let problem = "--service-account-key-file is set and --service-account-signing-key-file is not";
        return Err(wrong(problem, "give --service-account-signing-key-file too"));
    }
    let lifetime_max = read.duration("service-account-max-token-expiration");
    let allowed = Duration::from_secs(3600)..=Duration::from_secs(1 << 32);
    if !lifetime_max.is_zero() && !allowed.contains(&lifetime_max) {
        let problem = "the service-account-max-token-expiration must be between 1 hour and 2^32 seconds";
        return Err(wrong(problem, "give a time such as 24h"));
    }
    Ok(ServiceAccountConfig {
        issuers,
        signing_key,
        keys: keys.into_iter().map(PathBuf::from).collect(),
        jwks_uri: keys_uri,
        audiences: read.list("api-audiences"),
        lifetime_max,
        extends: read.switch("service-account-extend-token-expiration"),
    })
}

fn check_modes(access: &AuthConfig, given: &Given) -> Result<(), ConfigError> {
    let AuthConfig { modes, policies, webhook, .. } = access;
    if access.authorization.is_some() {
        let others = |name: &str| name == "authorization-mode" || name.starts_with("authorization-webhook-");
        if given.names().any(|name| others(name) && given.is_changed(name)) {
            let problem = "--authorization-config can not be specified when --authorization-mode or \
                           --authorization-webhook-* flags are defined";
            return Err(wrong(problem, "configure all authorizers in the file"));
        }
        return Ok(());
    }
    let has = |mode: &str| modes.iter().any(|known| known == mode);
    let known = "give some of Node, RBAC, ABAC, Webhook, AlwaysAllow, AlwaysDeny";
    if modes.is_empty() {
        return Err(wrong("at least one authorization-mode must be passed", known));
    }
    if let Some(unknown) = modes.iter().find(|mode| !MODES.contains(&mode.as_str())) {
        return Err(wrong(format!("authorization-mode {unknown:?} is not a valid mode"), known));
    }
    if (1..modes.len()).any(|at| modes[..at].contains(&modes[at])) {
        return Err(wrong(
            format!("authorization-mode {modes:?} has mode specified more than once"),
            "name each once",
        ));
    }
    let pairs = [
        ("ABAC", policies.is_some(), "authorization-policy-file", "authorization policy file"),
        ("Webhook", webhook.is_some(), "authorization-webhook-config-file", "authorization config file"),
    ];
    for (mode, is_given, flag, what) in pairs {
        if has(mode) && !is_given {
            return Err(wrong(
                format!("authorization-mode {mode}'s {what} not passed"),
                &format!("give --{flag}"),
            ));
        }
        if !has(mode) && is_given {
            let problem = format!("cannot specify --{flag} without mode {mode}");
            return Err(wrong(problem, &format!("add {mode} to --authorization-mode, or drop --{flag}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Flavor, Request, resolve};

    fn access(flags: &str) -> Result<AuthConfig, String> {
        let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
        match resolve(&flags, &[], Flavor::Server { terminal: false }).map_err(|error| error.to_string())? {
            Request::Run(resolved) => Ok(resolved.config.api_server.unwrap().auth),
            other => panic!("{flags:?} asks for {other:?}"),
        }
    }

    #[test]
    fn rbac_authorizes_by_default() {
        let usual = access("").unwrap();
        assert_eq!(
            (usual.modes.join(","), usual.oidc, usual.anonymous),
            ("Node,RBAC".to_owned(), None, None)
        );
        let named =
            access("--authorization-mode=Webhook,RBAC --authorization-webhook-config-file=w").unwrap();
        assert_eq!(named.webhook.unwrap().cache_ttl, Duration::from_secs(300));
    }

    #[test]
    fn users_of_an_issuer_have_its_name_in_front() {
        let issuer = "--oidc-issuer-url=https://i --oidc-client-id=c";
        let user = |flags: &str| access(&format!("{issuer} {flags}")).unwrap().oidc.unwrap().user;
        assert_eq!(user(""), ("sub".to_owned(), "https://i#".to_owned()));
        assert_eq!(user("--oidc-username-claim=email"), ("email".to_owned(), String::new()));
        assert_eq!(user("--oidc-username-prefix=-"), ("sub".to_owned(), String::new()));
        let required =
            access(&format!("{issuer} --oidc-required-claim=a=1 --oidc-required-claim=b=2")).unwrap();
        assert_eq!(required.oidc.unwrap().required.len(), 2);
    }

    #[test]
    fn contradictions_are_told_in_kube_apiservers_words() {
        for (flags, part) in [
            ("--oidc-issuer-url=https://i", "must be specified together when any oidc-* flags are set"),
            ("--oidc-client-id=c --authentication-config=f", "are mutually exclusive"),
            ("--authorization-mode=Roles", r#"authorization-mode "Roles" is not a valid mode"#),
            ("--authorization-mode=RBAC,RBAC", "has mode specified more than once"),
            ("--authorization-mode=ABAC", "authorization-mode ABAC's authorization policy file not passed"),
            (
                "--authorization-mode=Webhook",
                "authorization-mode Webhook's authorization config file not passed",
            ),
            ("--authorization-policy-file=p", "cannot specify --authorization-policy-file without mode ABAC"),
            (
                "--authorization-config=f --authorization-mode=RBAC",
                "--authorization-config can not be specified",
            ),
            ("--service-account-issuer=a,a", r#"service-account-issuer "a" is already specified"#),
            ("--service-account-jwks-uri=http://a", "service-account-jwks-uri requires https scheme"),
            ("--service-account-max-token-expiration=1m", "must be between 1 hour and 2^32 seconds"),
            ("--requestheader-uid-headers=X-Uid", "API aggregation will not work"),
        ] {
            let error = access(flags).unwrap_err();
            assert!(error.contains(part), "{flags}: {error}");
        }
    }
}
