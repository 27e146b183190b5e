//! The mapping from storage keys to the providers that encrypt their values.
//!
//! # Invariants
//! - Rules are immutable; a reload replaces them.
//! - An unencrypted key costs one lookup in a small table.
//!
//! Source: k8s.io/apiserver `server/options/encryptionconfig/config.go` (`transformerFromOverrides`),
//! `server/storage/storage_factory.go`.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use keelson_schema::Schema;

use super::ciphers::Cipher;
use super::configuration::{self, Configuration};
use super::kms::KmsPlugin;
use super::providers::{Chain, Provider};
use crate::access::authenticate::ACCOUNT_KEYS;
use crate::catalog::Catalog;
use crate::served_versions::ServedVersions;
use crate::server::Ambient;
use crate::store::{Keys, Write};

/// The default storage prefix.
const DEFAULT_PREFIX: &str = "/registry";
/// Folders of resources without a REST API, with upstream's resource names.
const HIDDEN: [(&str, &str); 3] = [
    ("masterleases", "apiserveripinfo"),
    ("ranges/serviceips", "serviceipallocations"),
    ("ranges/servicenodeports", "servicenodeportallocations"),
];

#[derive(Default)]
pub struct Rules {
    /// The storage prefix, with a trailing slash.
    prefix: String,
    chains: Vec<Arc<Chain>>,
    /// Index into `chains`, by folder.
    folders: HashMap<String, Option<usize>>,
    /// The same by group and resource (`*` for any), for folders that are not in `folders`.
    resources: HashMap<(String, String), usize>,
    /// Additional keys and their chains; they may be under the storage prefix.
    others: Vec<(String, usize)>,
    /// A precondition of every encrypted write.
    pub(super) condition: Option<Write>,
}

/// An unusable configuration. The message contains no key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RulesError(String);

impl Rules {
    /// The rules of an EncryptionConfiguration (YAML or JSON), for a storage prefix. Service account signing keys are encrypted
    /// like Secrets, since they give access to all Secrets.
    ///
    /// # Errors
    /// A configuration that upstream rejects.
    pub fn of(text: &[u8], prefix: &str, ambient: &Arc<dyn Ambient>) -> Result<Rules, RulesError> {
        let configuration = Configuration::parse(text).map_err(RulesError)?;
        let mut found: Vec<((String, String), Chain)> = Vec::new();
        for entry in &configuration.resources {
            for name in &entry.resources {
                let (group, resource) = configuration::split(name);
                let masks = |(by_group, by_resource): &(String, String)| {
                    by_resource == "*" && (by_group == group || by_group == "*")
                };
                if let Some(((group, _), _)) = found.iter().find(|(earlier, _)| masks(earlier)) {
                    let why = format!("resource \"{name}\" is masked by earlier rule \"*.{group}\"");
                    return Err(RulesError(why));
                }
                let chain = Chain::new(
                    entry.providers.iter().map(|provider| build_provider(provider, ambient)).collect(),
                );
                match found
                    .iter_mut()
                    .find(|(earlier, _)| (earlier.0.as_str(), earlier.1.as_str()) == (group, resource))
                {
                    Some((_, earlier)) => earlier.extend(chain),
                    None => found.push(((group.to_owned(), resource.to_owned()), chain)),
                }
            }
        }
        let (names, chains): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let mut rules = Rules {
            prefix: format!("/{}/", prefix.trim_matches('/')),
            chains: chains.into_iter().map(Arc::new).collect(),
            resources: names.into_iter().enumerate().map(|(at, name)| (name, at)).collect(),
            ..Rules::default()
        };
        rules.folders = rules.folders();
        // With a custom prefix, all of a cluster's keys are under it.
        let above = rules.prefix.trim_end_matches('/');
        let accounts = format!("{}{ACCOUNT_KEYS}", if above == DEFAULT_PREFIX { "" } else { above });
        Ok(rules.with(&accounts, "secrets"))
    }

    /// Adds a key, or a folder if it ends with a slash, that is encrypted like `resource`.
    #[must_use]
    pub fn with(mut self, key: &str, resource: &str) -> Rules {
        let (group, resource) = configuration::split(resource);
        if let Some(at) = self.named(group, resource) {
            self.others.push((key.to_owned(), at));
        }
        self
    }

    /// Adds a precondition to every encrypted write.
    #[must_use]
    pub fn with_condition(mut self, condition: Write) -> Rules {
        self.condition = Some(condition);
        self
    }

    /// Encrypts a value for a storage key, for callers that bypass [`super::EncryptedStore`].
    ///
    /// # Errors
    /// No provider covers the key, or the KMS plugin is unavailable.
    pub async fn encrypt(
        &self,
        key: &str,
        value: &Bytes,
        ambient: &dyn Ambient,
    ) -> Result<Bytes, RulesError> {
        let random = |bytes: &mut [u8]| ambient.random(bytes);
        let chain = self
            .chain(key.as_bytes())
            .ok_or_else(|| RulesError(format!("no encryption provider for {key}")))?;
        chain.encrypt(key.as_bytes(), value, &random).await.map_err(RulesError)
    }

    /// Decrypts the output of [`Rules::encrypt`].
    ///
    /// # Errors
    /// None of the keys fits.
    pub async fn decrypt(&self, key: &str, encrypted: &Bytes) -> Result<Bytes, RulesError> {
        let chain = self
            .chain(key.as_bytes())
            .ok_or_else(|| RulesError(format!("no encryption provider for {key}")))?;
        chain.decrypt(key.as_bytes(), encrypted).await.map(|decrypted| decrypted.value).map_err(RulesError)
    }

    /// Checks the health of all KMS plugins.
    ///
    /// # Errors
    /// The error of the first unhealthy plugin.
    pub async fn check(&self) -> Result<(), String> {
        for chain in &self.chains {
            for plugin in chain.plugins() {
                plugin.check().await?;
            }
        }
        Ok(())
    }

    /// The keys and prefixes whose values are encrypted, except those of custom resources.
    pub(super) fn encrypted_keys(&self) -> Vec<Keys> {
        let folders = self.folders.iter().filter(|(_, chain)| chain.is_some());
        let folders = folders.map(|(folder, _)| Keys::Prefix(format!("{}{folder}/", self.prefix)));
        let others = self.others.iter().map(|(key, _)| match key.ends_with('/') {
            true => Keys::Prefix(key.clone()),
            false => Keys::Single(key.clone()),
        });
        folders.chain(others).collect()
    }

    /// Disjoint prefixes that hold all encrypted custom resources, among other keys.
    pub(super) fn custom_resource_keys(&self) -> Vec<Keys> {
        let groups: BTreeSet<_> = self.resources.keys().map(|(group, _)| group.as_str()).collect();
        if groups.contains("*") {
            return vec![Keys::Prefix(self.prefix.clone())];
        }
        let groups = groups.into_iter().filter(|group| group.contains('.'));
        groups.map(|group| Keys::Prefix(format!("{}{group}/", self.prefix))).collect()
    }

    /// Whether a key holds an encrypted custom resource. The group of a CRD always contains a dot.
    pub(super) fn is_encrypted_custom_resource(&self, key: &[u8]) -> bool {
        let path = String::from_utf8_lossy(key.strip_prefix(self.prefix.as_bytes()).unwrap_or_default());
        let mut segments = path.split('/');
        let (Some(group), Some(resource)) = (segments.next(), segments.next()) else { return false };
        group.contains('.')
            && !self.folders.contains_key(&format!("{group}/{resource}"))
            && self.chain(key).is_some()
    }

    /// The providers for a key; none if it is stored unencrypted.
    pub(super) fn chain(&self, key: &[u8]) -> Option<&Arc<Chain>> {
        if self.chains.is_empty() {
            return None;
        }
        let mut others = self.others.iter();
        let other = others.find(|(other, _)| match other.ends_with('/') {
            true => key.starts_with(other.as_bytes()),
            false => key == other.as_bytes(),
        });
        if let Some((_, at)) = other {
            return Some(&self.chains[*at]);
        }
        let path = key.strip_prefix(self.prefix.as_bytes())?;
        let mut slashes = path.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
        let (first, second) = (slashes.next()?, slashes.next());
        let text = |bytes| std::str::from_utf8(bytes).ok();
        let first_folder = text(&path[..first])?;
        let known = second.and_then(|second| self.folders.get(text(&path[..second])?));
        let at = match known.or_else(|| self.folders.get(first_folder)) {
            Some(known) => *known,
            // Custom resources are stored under their group.
            None => self.named(first_folder, text(&path[first + 1..second.unwrap_or(path.len())])?),
        };
        at.map(|at| &self.chains[at])
    }

    /// Whether some of these keys may hold encrypted values.
    pub(super) fn may_encrypt(&self, keys: &Keys) -> bool {
        let start = keys.start();
        match keys {
            _ if self.chains.is_empty() => false,
            // A whole folder at least: all its keys are alike.
            Keys::Prefix(prefix) if prefix.ends_with('/') && prefix.len() > self.prefix.len() => {
                self.chain(start.as_bytes()).is_some()
                    || self.others.iter().any(|(other, _)| other.starts_with(start))
            }
            Keys::Prefix(_) => true,
            Keys::Single(key) => self.chain(key.as_bytes()).is_some(),
        }
    }

    fn named(&self, group: &str, resource: &str) -> Option<usize> {
        let of = |group: &str, resource: &str| {
            self.resources.get(&(group.to_owned(), resource.to_owned())).copied()
        };
        of(group, resource).or_else(|| of(group, "*")).or_else(|| of("*", "*"))
    }

    fn folders(&self) -> HashMap<String, Option<usize>> {
        let named = |&(folder, group, resource): &Folder| (folder.to_owned(), self.named(group, resource));
        folders().iter().map(named).collect()
    }
}

/// A storage folder, with the group and name of its resource.
type Folder = (&'static str, &'static str, &'static str);

/// The folders of every resource that the schema knows, whether it is served or not.
fn folders() -> &'static [Folder] {
    static FOLDERS: OnceLock<Vec<Folder>> = OnceLock::new();
    FOLDERS.get_or_init(|| {
        let everything: ServedVersions = "api/all=true,api/removed=true".parse().expect("it is written here");
        let catalog = Catalog::new(Schema::current(), &everything);
        let mut found: Vec<Folder> = HIDDEN.map(|(folder, name)| (folder, "", name)).into();
        let versions = catalog.groups().iter().flat_map(|group| &group.versions);
        for served in versions.flat_map(|version| &version.resources) {
            let Some(stored) = served.stored.filter(|_| !served.resource.name.contains('/')) else {
                continue;
            };
            found.push((stored.path, stored.kind.group, served.resource.name));
        }
        found
    })
}

fn build_provider(provider: &configuration::Provider, ambient: &Arc<dyn Ambient>) -> Provider {
    let keys = |prefix, keys: &configuration::Keys, cipher: fn(&[u8]) -> Option<Cipher>| {
        let key = |key: &configuration::Key| {
            (format!("{}:", key.name), cipher(&key.secret()).expect("its size was checked"))
        };
        Provider::Keys { prefix, keys: keys.keys.iter().map(key).collect() }
    };
    if let Some(found) = &provider.aesgcm {
        keys("k8s:enc:aesgcm:v1:", found, Cipher::gcm)
    } else if let Some(found) = &provider.aescbc {
        keys("k8s:enc:aescbc:v1:", found, Cipher::cbc)
    } else if let Some(found) = &provider.secretbox {
        keys("k8s:enc:secretbox:v1:", found, Cipher::secretbox)
    } else if let Some(service) = &provider.kms {
        Provider::Kms(Arc::new(KmsPlugin::new(&service.name, &service.endpoint, service.timeout(), ambient)))
    } else {
        Provider::Identity
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Rules").field("resources", &self.resources.keys()).finish_non_exhaustive()
    }
}
