//! The chain of encryption providers for a resource, in the order of the configuration.
//!
//! # Invariants
//! - The first provider writes, all of them read.
//! - A value's prefix names its provider in upstream's format, so that a real kube-apiserver can read it.
//!
//! Source: k8s.io/apiserver `storage/value/transformer.go`, `server/options/encryptionconfig/config.go`.

use std::sync::Arc;

use bytes::Bytes;

use super::ciphers::{Cipher, Random};
use super::plugin::Plugin;
use crate::field::aggregate;

/// The prefix of every encrypted value.
const SEALED: &[u8] = b"k8s:enc:";

#[derive(Default)]
pub(super) struct Chain(Vec<Provider>);

/// An encryption provider.
pub(super) enum Provider {
    /// No encryption.
    Identity,
    /// Keys with their names; the first writes.
    Keys {
        /// The prefix of its stored values.
        prefix: &'static str,
        /// `name:` and the key.
        keys: Vec<(String, Cipher)>,
    },
    /// A KMS plugin.
    Plugin(Arc<Plugin>),
}

/// The plaintext of a stored value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Opened {
    pub(super) value: Bytes,
    /// Whether a write would now use another provider or key.
    pub(super) dated: bool,
}

impl Chain {
    pub(super) fn new(providers: Vec<Provider>) -> Chain {
        Chain(providers)
    }

    /// Appends the providers of a later entry of the configuration.
    pub(super) fn extend(&mut self, more: Chain) {
        self.0.extend(more.0);
    }

    /// The KMS plugins in the chain.
    pub(super) fn plugins(&self) -> impl Iterator<Item = &Arc<Plugin>> {
        self.0.iter().filter_map(|provider| match provider {
            Provider::Plugin(plugin) => Some(plugin),
            _ => None,
        })
    }

    /// Encrypts a value with the first provider.
    ///
    /// # Errors
    /// The KMS plugin is unavailable.
    pub(super) async fn seal(
        &self,
        place: &[u8],
        value: &Bytes,
        random: Random<'_>,
    ) -> Result<Bytes, String> {
        match self.0.first() {
            None | Some(Provider::Identity) => Ok(value.clone()),
            Some(Provider::Keys { prefix, keys }) => {
                let (name, cipher) = keys.first().ok_or("a provider without keys")?;
                let mut sealed = Vec::with_capacity(prefix.len() + name.len() + value.len() + 96);
                sealed.extend_from_slice(prefix.as_bytes());
                sealed.extend_from_slice(name.as_bytes());
                cipher.seal(place, value, random, &mut sealed);
                Ok(sealed.into())
            }
            Some(Provider::Plugin(plugin)) => plugin.seal(place, value, random).await.map(Bytes::from),
        }
    }

    /// Decrypts a stored value.
    ///
    /// # Errors
    /// No provider can decrypt it; the message is upstream's.
    pub(super) async fn open(&self, place: &[u8], stored: &Bytes) -> Result<Opened, String> {
        let mut faults: Vec<String> = Vec::new();
        for (at, provider) in self.0.iter().enumerate() {
            match provider {
                Provider::Identity if stored.starts_with(SEALED) => {}
                Provider::Identity => return Ok(Opened { value: stored.clone(), dated: at != 0 }),
                Provider::Keys { prefix, keys } => {
                    let Some(rest) = stored.strip_prefix(prefix.as_bytes()) else { continue };
                    match with_keys(keys, place, rest) {
                        Ok(opened) => return Ok(Opened { dated: opened.dated || at != 0, ..opened }),
                        Err(fault) => faults.push(fault),
                    }
                }
                Provider::Plugin(plugin) => {
                    let Some(rest) = stored.strip_prefix(plugin.prefix()) else { continue };
                    match plugin.open(place, rest).await {
                        Ok(opened) => return Ok(Opened { dated: opened.dated || at != 0, ..opened }),
                        Err(fault) => faults.push(fault),
                    }
                }
            }
        }
        Err(match faults.as_slice() {
            [] if self.0.is_empty() => "identity transformer tried to read encrypted data".to_owned(),
            [] => "no matching prefix found".to_owned(),
            faults => aggregate(faults),
        })
    }
}

/// Tries every key whose name matches, since names may repeat or be prefixes of each other.
fn with_keys(keys: &[(String, Cipher)], place: &[u8], stored: &[u8]) -> Result<Opened, String> {
    let mut faults = Vec::new();
    for (at, (name, cipher)) in keys.iter().enumerate() {
        let Some(sealed) = stored.strip_prefix(name.as_bytes()) else { continue };
        match cipher.open(place, sealed) {
            Ok(value) => return Ok(Opened { value: value.into(), dated: at != 0 }),
            Err(fault) => faults.push(fault.to_owned()),
        }
    }
    let kind = if matches!(keys.first(), Some((_, Cipher::Secretbox(_)))) { "Secretbox" } else { "AES" };
    Err(match faults.as_slice() {
        [] => format!("no matching key was found for the provided {kind} transformer"),
        faults => aggregate(faults),
    })
}
