//! Builds authenticators and authorizers from their settings, and reloads their configuration files.
//!
//! # Invariants
//! - An invalid file fails the start.
//! - A failed reload is logged, and the previous configuration stays in use.
//!
//! Source: k8s.io/kubernetes `pkg/kubeapiserver/options` (`authentication.go`, `authorization.go`).

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_apiserver::access::authenticate::{
    ClaimMappings, Issuer, IssuerSettings, Keys, Mapping, ProxyHeaders, Settings, TokenWebhook,
    TokenWebhookSettings, parse_token_file,
};
use keelson_apiserver::access::authorize::{Authorizer, Mode, Policies, Webhook, WebhookSettings};
use keelson_apiserver::access::configuration::{Authentication, authentication, authorization};
use keelson_apiserver::outgoing::{Credentials, Peer};
use keelson_apiserver::server::Server;
use keelson_controlplane::authentication_trust::ClusterAuthenticationInfo;
use keelson_edge::clock;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use crate::config::auth::{AuthConfig as Config, Oidc, ServiceAccountConfig};
use crate::lifecycle;
use crate::server::StartError;

/// The timeout of the authorization webhook.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Auth {
    pub(super) authentication: Settings,
    pub(super) authorizers: Vec<Authorizer>,
    policies: Option<Arc<Policies>>,
}

fn unusable(flag: &str, file: &Path) -> StartError {
    StartError::new(format!("use {}", file.display()), format!("correct the file, or --{flag}"))
}

/// The bytes of a file. A byte order mark would become a part of the first token.
fn read_as_utf8(file: &Path) -> std::io::Result<Vec<u8>> {
    let bytes = fs::read(file)?;
    Ok(keelson_kubeconfig::text::decode(&bytes).map_or(bytes, String::into_bytes))
}

fn read(flag: &str, file: &Path) -> Result<Vec<u8>, StartError> {
    read_as_utf8(file).map_err(|error| unusable(flag, file).caused_by(error))
}

/// Reads a file that a configuration file refers to.
fn content(name: &str) -> Result<Vec<u8>, String> {
    read_as_utf8(name.as_ref()).map_err(|error| format!("{name}: {error}"))
}

impl Auth {
    /// Reads all files that the settings name.
    pub(super) fn new(config: &Config, client_ca: &Path) -> Result<Auth, StartError> {
        check_proxies(config, client_ca)?;
        let policies = match &config.policies {
            None => None,
            Some(file) => {
                let wrong = || unusable("authorization-policy-file", file);
                let text = String::from_utf8(read("authorization-policy-file", file)?);
                let text = text.map_err(|error| wrong().caused_by(error))?;
                let policies = Policies::new(&file.display().to_string(), &text);
                Some(Arc::new(policies.map_err(|error| wrong().caused_by(error))?))
            }
        };
        let authorizers = authorizers(config, policies.as_ref())?;
        let mut authentication = authentication_settings(config)?;
        let allows_all = authorizers.iter().any(|one| matches!(one.mode, Mode::AlwaysAllow));
        if authentication.anonymous && allows_all && config.authorization.is_none() {
            tracing::warn!(
                "anonymous authentication is disabled: it is not allowed with --authorization-mode=AlwaysAllow"
            );
            authentication.anonymous = false;
        }
        Ok(Auth { authentication, authorizers, policies })
    }

    /// Reloads `--authentication-config` and `--authorization-config`, periodically and on SIGHUP.
    pub(super) async fn reload_loop(config: Config, policies: Option<Arc<Policies>>, server: Arc<Server>) {
        let mut reloads = lifecycle::reload_requests();
        let files = [&config.authentication, &config.authorization];
        let mut known = files.map(|file| file.as_ref().and_then(|file| read_as_utf8(file).ok()));
        if known.iter().all(Option::is_none) {
            return;
        }
        loop {
            tokio::select! {
                () = clock::sleep(RELOAD_INTERVAL) => {}
                asked = reloads.changed() => if asked.is_err() { return },
            }
            for (at, file) in files.into_iter().enumerate() {
                let Some(file) = file else { continue };
                let found = read_as_utf8(file).map_err(|error| error.to_string());
                if found.as_ref().ok() == known[at].as_ref() {
                    continue;
                }
                let applied = found.and_then(|text| {
                    known[at] = Some(text.clone());
                    if at == 0 {
                        change_issuers(&config, text.into(), &server)
                    } else {
                        let chain = authorization(&text.into(), policies.as_ref(), &content);
                        chain.map(|chain| server.set_authorizers(chain)).map_err(|error| error.to_string())
                    }
                });
                match applied {
                    Ok(()) => tracing::info!(file = %file.display(), "reloaded the configuration file"),
                    Err(why) => {
                        tracing::error!(file = %file.display(), why, "cannot reload the configuration file; keeping the previous configuration")
                    }
                }
            }
        }
    }

    /// The ABAC policies, which [`Auth::reload_loop`] needs.
    pub(super) fn policies(&self) -> Option<Arc<Policies>> {
        self.policies.clone()
    }
}

/// Replaces the JWT issuers. The settings of anonymous access cannot change while the server runs.
fn change_issuers(config: &Config, text: Bytes, server: &Server) -> Result<(), String> {
    let found = authentication(&text, &config.service_accounts.issuers).map_err(|error| error.to_string())?;
    if found.anonymous != server.anonymous_by_file() {
        return Err("anonymous: Forbidden: changed from initial configuration file".to_owned());
    }
    server.set_issuers(found.issuers);
    Ok(())
}

fn authentication_settings(config: &Config) -> Result<Settings, StartError> {
    let mut settings = Settings {
        issuers: config.oidc.iter().map(issuer).collect::<Result<_, _>>()?,
        bootstrap: config.bootstrap,
        anonymous: config.anonymous.unwrap_or(true),
        proxy_headers: proxy_headers(config),
        ..accounts(&config.service_accounts)?
    };
    if let Some(file) = &config.tokens {
        let text = String::from_utf8(read("token-auth-file", file)?);
        let text = text.map_err(|error| unusable("token-auth-file", file).caused_by(error))?;
        settings.tokens =
            parse_token_file(&text).map_err(|error| unusable("token-auth-file", file).caused_by(error))?;
    }
    if let Some(hook) = &config.token_webhook {
        let (url, peer) = webhook_target("authentication-token-webhook-config-file", &hook.file)?;
        let (is_stable, known_for) = (hook.version == "v1", hook.cache_ttl);
        let webhook =
            TokenWebhook::new(TokenWebhookSettings { url, peer, is_v1: is_stable, cache_ttl: known_for });
        settings.webhook = Some(Arc::new(webhook));
    }
    if let Some(file) = &config.authentication {
        let wrong = || unusable("authentication-config", file);
        let text = read("authentication-config", file)?.into();
        let found = authentication(&text, &config.service_accounts.issuers);
        let Authentication { issuers, anonymous } = found.map_err(|error| wrong().caused_by(error))?;
        if anonymous.is_some() && config.anonymous.is_some() {
            let why = "anonymous: Forbidden: --anonymous-auth flag cannot be set when anonymous field is configured in \
                       authentication configuration file";
            return Err(wrong().caused_by(why));
        }
        settings.issuers = issuers;
        settings.anonymous_by_file.clone_from(&anonymous);
        if let Some((is_on, paths)) = anonymous {
            (settings.anonymous, settings.anonymous_paths) = (is_on, paths);
        }
    }
    Ok(settings)
}

fn accounts(config: &ServiceAccountConfig) -> Result<Settings, StartError> {
    let ServiceAccountConfig {
        issuers,
        signing_key,
        keys,
        jwks_uri: keys_uri,
        audiences,
        lifetime_max,
        extends,
    } = config;
    let keys = match signing_key {
        None => None,
        Some(file) => {
            let signing = read("service-account-signing-key-file", file)?;
            let mut verifying = Vec::new();
            for file in keys {
                verifying.extend(read("service-account-key-file", file)?);
                verifying.push(b'\n');
            }
            let found = Keys::from_files(&signing, &verifying);
            let wrong = || unusable("service-account-signing-key-file", file);
            Some(Arc::new(found.map_err(|error| wrong().caused_by(error))?))
        }
    };
    let lifetime_max = i64::try_from(lifetime_max.as_secs()).ok().filter(|most| *most > 0);
    Ok(Settings {
        issuer: issuers[0].clone(),
        previous_issuers: issuers[1..].to_vec(),
        keys,
        jwks_uri: keys_uri.clone(),
        audiences: audiences.clone(),
        lifetime_max,
        extend_expiration: *extends,
        ..Settings::default()
    })
}

fn issuer(oidc: &Oidc) -> Result<Arc<Issuer>, StartError> {
    let mapping =
        |(claim, prefix): &(String, String)| Mapping { claim: claim.clone(), prefix: prefix.clone() };
    let authorities = match &oidc.ca {
        Some(file) => read("oidc-ca-file", file)?,
        None => Vec::new(),
    };
    Ok(Arc::new(Issuer::new(IssuerSettings {
        url: oidc.url.clone(),
        discovery_url: String::new(),
        ca_bundle: authorities.into(),
        audiences: vec![oidc.client_id.clone()],
        algorithms: oidc.algorithms.clone(),
        claims: ClaimMappings {
            username: mapping(&oidc.user),
            groups: mapping(&oidc.groups),
            uid: String::new(),
            required: oidc.required.clone(),
        },
    })))
}

/// The server URL and connection settings of a kubeconfig's current context.
pub(super) fn webhook_target(flag: &str, file: &Path) -> Result<(String, Peer), StartError> {
    let wrong = || unusable(flag, file);
    let credentials = Credentials::of_file(&file.display().to_string(), content);
    let credentials = credentials.map_err(|error| wrong().caused_by(error))?;
    let (url, peer) =
        credentials.server().ok_or_else(|| wrong().caused_by("its current context names no server"))?;
    Ok((url.to_owned(), peer.clone()))
}

fn authorizers(config: &Config, policies: Option<&Arc<Policies>>) -> Result<Vec<Authorizer>, StartError> {
    if let Some(file) = &config.authorization {
        let text = read("authorization-config", file)?.into();
        let found = authorization(&text, policies, &content);
        return found.map_err(|error| unusable("authorization-config", file).caused_by(error));
    }
    let mut found: Vec<Authorizer> = Vec::new();
    for name in &config.modes {
        let mode = match (Mode::named(name), policies, &config.webhook) {
            (Some(mode), ..) => mode,
            (None, Some(policies), _) if name == "ABAC" => Mode::Abac(Arc::clone(policies)),
            (None, _, Some(hook)) => {
                let (url, peer) = webhook_target("authorization-webhook-config-file", &hook.file)?;
                Mode::Webhook(Arc::new(Webhook::new(WebhookSettings {
                    url,
                    peer,
                    is_v1: hook.version == "v1",
                    timeout: WEBHOOK_TIMEOUT,
                    authorized_ttl: hook.cache_ttl,
                    unauthorized_ttl: config.unauthorized_ttl,
                    fails_closed: false,
                })))
            }
            _ => unreachable!("{name} was checked with the other settings"),
        };
        // Upstream's name for the webhook that is configured by flags.
        let name = if matches!(mode, Mode::Webhook(_)) { "default".to_owned() } else { mode.default_name() };
        found.push(Authorizer { name, mode });
    }
    Ok(found)
}

/// The request header settings, in lower case for lookups.
fn proxy_headers(config: &Config) -> ProxyHeaders {
    let lowercase = |names: &[String]| names.iter().map(|name| name.to_ascii_lowercase()).collect();
    let ProxyHeaders { allowed_names: names, users, uids, groups, extra_prefixes } =
        config.front_proxy.headers.clone();
    ProxyHeaders {
        allowed_names: names,
        users: lowercase(&users),
        uids: lowercase(&uids),
        groups: lowercase(&groups),
        extra_prefixes: lowercase(&extra_prefixes),
    }
}

/// Rejects settings under which an ordinary client certificate could act as a front proxy.
fn check_proxies(config: &Config, client_ca: &Path) -> Result<(), StartError> {
    let Some(file) =
        config.front_proxy.ca.as_ref().filter(|_| config.front_proxy.headers.allowed_names.is_empty())
    else {
        return Ok(());
    };
    let certificates = |text: &[u8]| -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_slice_iter(text).filter_map(Result::ok).collect()
    };
    let users = certificates(&read("client-ca-file", client_ca)?);
    let proxies = certificates(&read("requestheader-client-ca-file", file)?);
    if proxies.iter().all(|proxy| !users.contains(proxy)) {
        return Ok(());
    }
    let why = "--requestheader-client-ca-file and --client-ca-file contain overlapping certificates; \
               --requestheader-allowed-names must be specified to ensure regular client certificates cannot set \
               authenticating proxy headers for arbitrary users";
    Err(StartError::new(why, "give --requestheader-allowed-names"))
}

/// The authentication settings published to extension API servers.
pub(super) fn trust(config: &Config, client_ca: &Path) -> Result<ClusterAuthenticationInfo, StartError> {
    let text = |flag, file: &Path| {
        let text = String::from_utf8(read(flag, file)?);
        text.map_err(|error| unusable(flag, file).caused_by(error))
    };
    let proxies = config.front_proxy.ca.as_ref().map(|file| text("requestheader-client-ca-file", file));
    Ok(ClusterAuthenticationInfo {
        client_ca: text("client-ca-file", client_ca)?,
        request_header_ca: proxies.transpose()?.unwrap_or_default(),
        headers: config.front_proxy.headers.clone(),
    })
}
