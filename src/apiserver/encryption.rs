//! Sets up encryption at rest, and re-encrypts for `keelson secrets rotate`.
//!
//! # Invariants
//! - By default Secrets are encrypted in the embedded store.
//! - By default nothing is encrypted in an external store, since its other API servers may lack the keys.
//! - A reloaded configuration takes effect only if it is complete and valid.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use keelson_apiserver::server::Ambient;
use keelson_apiserver::store::encryption::{EncryptedStore, Reencrypted, Rules};
use keelson_apiserver::store::remote::Remote;
use keelson_apiserver::store::{Store, StoreError};
use keelson_controlplane::ambient::SystemClock;
use keelson_controlplane::keys::{self, GeneratedKeys};
use keelson_controlplane::prefixed::Prefixed;
use keelson_controlplane::remote;
use keelson_ctl::Settings;
use keelson_edge::clock;
use keelson_edge::tls::{ClientTls, PeerConnector, TlsSettings};

use crate::config::apiserver::ApiServer;
use crate::config::protection::Encryption;
use crate::server::StartError;

/// The same interval as upstream's.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The wait for a quorum, or for other servers that are still starting.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const DEFAULT_PREFIX: &str = "/registry";

/// Wraps the store with encryption and `--etcd-prefix`.
pub(super) async fn wrap_store(
    config: &ApiServer,
    store: Arc<dyn Store>,
) -> Result<Arc<dyn Store>, StartError> {
    let prefix = config.external_store.as_ref().map_or(DEFAULT_PREFIX, |external| &external.prefix);
    let store: Arc<dyn Store> = match &config.protection.encryption {
        Some(encryption) => {
            let encrypted = EncryptedStore::new(store, rules(encryption, prefix)?, world());
            if encryption.reload {
                tokio::spawn(reload_loop(encryption.clone(), prefix.to_owned(), encrypted.clone()));
            }
            Arc::new(encrypted)
        }
        None if config.external_store.is_some() => store,
        None => with_generated_keys(config, store).await?,
    };
    let is_usual = prefix.trim_matches('/') == DEFAULT_PREFIX.trim_matches('/');
    Ok(if is_usual { store } else { Arc::new(Prefixed::new(store, prefix)) })
}

async fn with_generated_keys(
    config: &ApiServer,
    store: Arc<dyn Store>,
) -> Result<Arc<dyn Store>, StartError> {
    let own = GeneratedKeys::open(&config.certificates).map_err(|error| {
        let remedy =
            "restore the file from a backup or from another server; without it no Secret can be read";
        StartError::new("read the encryption keys of Secrets", remedy).caused_by(error)
    })?;
    let own = Arc::new(own);
    let encrypted = loop {
        match EncryptedStore::shared(Arc::clone(&store), own.clone(), world()).await {
            Ok(encrypted) => break encrypted,
            // No exit: the other members need this one's vote.
            Err(error) => {
                let remedy =
                    "start another server of the cluster, or copy encryption.yaml from its --cert-dir";
                tracing::warn!(%error, remedy, "cannot load the encryption keys of Secrets yet; retrying");
                clock::sleep(RETRY_DELAY).await;
            }
        }
    };
    tokio::spawn(keys::serve_keys(own, store));
    Ok(Arc::new(encrypted))
}

fn world() -> Arc<dyn Ambient> {
    Arc::new(SystemClock)
}

fn rules(encryption: &Encryption, prefix: &str) -> Result<Rules, StartError> {
    let doing = || format!("read {}", encryption.file.display());
    let remedy = "check --encryption-provider-config";
    let text =
        std::fs::read(&encryption.file).map_err(|error| StartError::new(doing(), remedy).caused_by(error))?;
    Rules::of(&text, prefix, &world()).map_err(|error| StartError::new(doing(), remedy).caused_by(error))
}

/// Reloads the configuration when it changes, once all its KMS plugins respond.
async fn reload_loop(encryption: Encryption, prefix: String, encrypted: EncryptedStore) {
    let mut seen = std::fs::read(&encryption.file).unwrap_or_default();
    loop {
        clock::sleep(RELOAD_INTERVAL).await;
        let Ok(text) = std::fs::read(&encryption.file) else { continue };
        if text == seen {
            continue;
        }
        let taken = match rules(&encryption, &prefix) {
            Ok(rules) => rules.check().await.map(|()| rules),
            Err(error) => Err(error.source().map_or_else(|| error.to_string(), ToString::to_string)),
        };
        let file = encryption.file.display();
        match taken {
            Ok(rules) => {
                encrypted.set_rules(rules);
                seen = text;
                tracing::info!(%file, "reloaded the encryption configuration");
            }
            Err(why) => {
                tracing::error!(%file, why, "cannot reload the encryption configuration; keeping the previous one")
            }
        }
    }
}

/// Re-encrypts with a new key, or according to `--encryption-provider-config`. Returns the command's output.
pub(crate) async fn rotate(config: &ApiServer, settings: &Settings) -> Result<String, StartError> {
    let store = connect(settings)?;
    let failed = |error: StoreError| {
        StartError::new("re-encrypt all Secrets", "run the command again to resume").caused_by(error)
    };
    if let Some(encryption) = &config.protection.encryption {
        let prefix = config.external_store.as_ref().map_or(DEFAULT_PREFIX, |external| &external.prefix);
        let encrypted = EncryptedStore::new(store, rules(encryption, prefix)?, world());
        let values = encrypted.reencrypt().await.map_err(failed)?;
        return Ok(summary(values, "objects", &format!("as {} says", encryption.file.display())));
    }
    let file = config.certificates.join("encryption.yaml");
    if !file.exists() {
        let remedy =
            "run it on a server of the cluster, with the --data-dir or --cert-dir it was started with";
        return Err(StartError::new(format!("find keys in {}", config.certificates.display()), remedy));
    }
    let done = keys::rotate(&config.certificates, store).await.map_err(failed)?;
    let begun = if done.resumed { "resumed with the key of an earlier run" } else { "made a new key" };
    let kept = format!(
        "the keys are in {}: keep a copy of it with your backups, whose Secrets need the older ones",
        file.display()
    );
    Ok(format!("{begun}\n{}{kept}\n", summary(done.values, "Secrets", "with it")))
}

/// The summary line. Objects that were written meanwhile already use the new configuration.
fn summary(Reencrypted { written, found }: Reencrypted, what: &str, how: &str) -> String {
    match found - written {
        _ if found == 0 => format!("there are no {what} yet\n"),
        0 => format!("encrypted all {what} {how}: {found}\n"),
        already => format!("encrypted {written} of {found} {what} {how}: {already} were already\n"),
    }
}

/// Connects to the store as a client.
fn connect(settings: &Settings) -> Result<Arc<dyn Store>, StartError> {
    let remedy = "give --endpoints, as in https://10.0.0.9:2379, --cacert, --cert and --key";
    let failed = || StartError::new("reach the store", remedy);
    let Some(ca) = &settings.ca else {
        return Ok(Arc::new(Remote::new(&settings.endpoints).map_err(|error| failed().caused_by(error))?));
    };
    let tls = ClientTls::load(TlsSettings {
        cert_file: settings.cert.clone(),
        key_file: settings.key.clone(),
        trusted_ca_file: Some(ca.clone()),
        ..TlsSettings::default()
    });
    let tls = tls.map_err(|error| failed().caused_by(error))?;
    let servers = settings.endpoints.iter().map(|endpoint| endpoint.parse()).collect::<Result<Vec<_>, _>>();
    let servers = servers.map_err(|error| failed().caused_by(error))?;
    Ok(Arc::new(remote::connect(servers, PeerConnector::new(Some(tls)))))
}
