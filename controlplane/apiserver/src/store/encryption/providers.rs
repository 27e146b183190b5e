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
use super::kms::KmsPlugin;
use crate::field::aggregate;

/// The prefix of every encrypted value.
const ENCRYPTED_PREFIX: &[u8] = b"k8s:enc:";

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
    Kms(Arc<KmsPlugin>),
}

/// The plaintext of a stored value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decrypted {
    pub(super) value: Bytes,
    /// Whether a write would now use another provider or key.
    pub(super) stale: bool,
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
    pub(super) fn plugins(&self) -> impl Iterator<Item = &Arc<KmsPlugin>> {
        self.0.iter().filter_map(|provider| match provider {
            Provider::Kms(plugin) => Some(plugin),
            _ => None,
        })
    }

    /// Encrypts a value with the first provider.
    ///
    /// # Errors
    /// The KMS plugin is unavailable.
    pub(super) async fn encrypt(
        &self,
        storage_key: &[u8],
        value: &Bytes,
        random: Random<'_>,
    ) -> Result<Bytes, String> {
        match self.0.first() {
            None | Some(Provider::Identity) => Ok(value.clone()),
            Some(Provider::Keys { prefix, keys }) => {
                let (name, cipher) = keys.first().ok_or("a provider without keys")?;
                let mut encrypted = Vec::with_capacity(prefix.len() + name.len() + value.len() + 96);
                encrypted.extend_from_slice(prefix.as_bytes());
                encrypted.extend_from_slice(name.as_bytes());
                cipher.encrypt(storage_key, value, random, &mut encrypted);
                Ok(encrypted.into())
            }
            Some(Provider::Kms(plugin)) => plugin.encrypt(storage_key, value, random).await.map(Bytes::from),
        }
    }

    /// Decrypts a stored value.
    ///
    /// # Errors
    /// No provider can decrypt it; the message is upstream's.
    pub(super) async fn decrypt(&self, storage_key: &[u8], stored: &Bytes) -> Result<Decrypted, String> {
        let mut errors: Vec<String> = Vec::new();
        for (at, provider) in self.0.iter().enumerate() {
            match provider {
                Provider::Identity if stored.starts_with(ENCRYPTED_PREFIX) => {}
                Provider::Identity => return Ok(Decrypted { value: stored.clone(), stale: at != 0 }),
                Provider::Keys { prefix, keys } => {
                    let Some(rest) = stored.strip_prefix(prefix.as_bytes()) else { continue };
                    match with_keys(keys, storage_key, rest) {
                        Ok(decrypted) => {
                            return Ok(Decrypted { stale: decrypted.stale || at != 0, ..decrypted });
                        }
                        Err(error) => errors.push(error),
                    }
                }
                Provider::Kms(plugin) => {
                    let Some(rest) = stored.strip_prefix(plugin.prefix()) else { continue };
                    match plugin.decrypt(storage_key, rest).await {
                        Ok(decrypted) => {
                            return Ok(Decrypted { stale: decrypted.stale || at != 0, ..decrypted });
                        }
                        Err(error) => errors.push(error),
                    }
                }
            }
        }
        Err(match errors.as_slice() {
            [] if self.0.is_empty() => "identity transformer tried to read encrypted data".to_owned(),
            [] => "no matching prefix found".to_owned(),
            errors => aggregate(errors),
        })
    }
}

/// Tries every key whose name matches, since names may repeat or be prefixes of each other.
fn with_keys(keys: &[(String, Cipher)], storage_key: &[u8], stored: &[u8]) -> Result<Decrypted, String> {
    let mut errors = Vec::new();
    for (at, (name, cipher)) in keys.iter().enumerate() {
        let Some(encrypted) = stored.strip_prefix(name.as_bytes()) else { continue };
        match cipher.decrypt(storage_key, encrypted) {
            Ok(value) => return Ok(Decrypted { value: value.into(), stale: at != 0 }),
            Err(error) => errors.push(error.to_owned()),
        }
    }
    let kind = if matches!(keys.first(), Some((_, Cipher::Secretbox(_)))) { "Secretbox" } else { "AES" };
    Err(match errors.as_slice() {
        [] => format!("no matching key was found for the provided {kind} transformer"),
        errors => aggregate(errors),
    })
}
