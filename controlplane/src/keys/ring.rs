//! A key ring: encryption keys, the write key first.
//!
//! It has two forms: a file, and a stored value that is encrypted with one of its keys.
//!
//! # Invariants
//! - Each key has a random name, which prefixes every value it encrypts.
//! - `Debug` output contains no key material.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use keelson_apiserver::server::Ambient;
use keelson_apiserver::store::StoreError;
use keelson_apiserver::store::encryption::Rules;
use keelson_schema::yaml;
use serde_json::Value;

use super::{RING_KEY, world};

const HEAD: &str = "\
# The keys of this cluster's Secrets, made by Keelson: who has this file can read them all.
# A kube-apiserver on the same store takes it as its --encryption-provider-config.
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - secretbox:
      keys:
";
const TAIL: &str = "  - identity: {}\n";

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct KeyRing(Vec<Key>);

#[derive(Clone, PartialEq, Eq)]
struct Key {
    name: String,
    /// In base64.
    secret: String,
}

impl KeyRing {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// This ring with a new write key.
    pub(super) fn with_new_key(&self, ambient: &dyn Ambient) -> KeyRing {
        let (mut name, mut secret) = ([0; 6], [0; 32]);
        ambient.random(&mut name);
        ambient.random(&mut secret);
        let name: String = name.iter().map(|byte| format!("{byte:02x}")).collect();
        let new = Key { name: format!("key-{name}"), secret: BASE64_STANDARD.encode(secret) };
        KeyRing([&[new], self.0.as_slice()].concat())
    }

    /// These, and behind them those of `others` that are not among them.
    pub(super) fn merged_with(&self, others: &KeyRing) -> KeyRing {
        let others = others.0.iter().filter(|key| !self.0.contains(key));
        KeyRing(self.0.iter().chain(others).cloned().collect())
    }

    /// A ring of one key, for the exchange between two servers.
    pub(super) fn of_one(name: &str, secret: &str) -> KeyRing {
        KeyRing(vec![Key { name: name.to_owned(), secret: secret.to_owned() }])
    }

    /// Parses the file form. Comments and layout are free; other settings are refused, since they would not be followed.
    pub(super) fn of_file(text: &[u8]) -> Option<KeyRing> {
        let tree = |text: &[u8]| serde_json::from_slice::<Value>(&yaml::file_to_json(text).ok()?.json).ok();
        let file = tree(text)?;
        let key = |key: &Value| {
            Some(Key { name: key["name"].as_str()?.to_owned(), secret: key["secret"].as_str()?.to_owned() })
        };
        let keys = file["resources"][0]["providers"][0]["secretbox"]["keys"].as_array()?;
        let ring = KeyRing(keys.iter().map(key).collect::<Option<_>>()?);
        let own = ring.as_file();
        (tree(own.as_bytes())? == file && Rules::of(own.as_bytes(), "/registry", &world()).is_ok())
            .then_some(ring)
    }

    pub(super) fn as_file(&self) -> String {
        let key = |key: &Key| format!("      - name: {}\n        secret: {}\n", key.name, key.secret);
        [HEAD, &self.0.iter().map(key).collect::<String>(), TAIL].concat()
    }

    /// The encryption configuration for these keys.
    pub(super) fn rules(&self) -> Rules {
        let rules = Rules::of(self.as_file().as_bytes(), "/registry", &world());
        rules.expect("a file of ours is a good configuration")
    }

    /// The stored form, encrypted with the write key of `with`.
    pub(super) async fn encrypt(&self, with: &KeyRing, ambient: &dyn Ambient) -> Result<Bytes, StoreError> {
        let rules = with.rules().with(RING_KEY, "secrets");
        let encrypted = rules.encrypt(RING_KEY, &self.as_file().into(), ambient).await;
        encrypted.map_err(|error| StoreError::Failed(error.to_string()))
    }

    /// The key ring in a stored value, if one of these keys decrypts it.
    pub(super) async fn decrypt(&self, value: &Bytes) -> Option<KeyRing> {
        if self.is_empty() {
            return None;
        }
        KeyRing::of_file(&self.rules().with(RING_KEY, "secrets").decrypt(RING_KEY, value).await.ok()?)
    }

    /// Whether a stored value is encrypted with the write key.
    pub(super) fn is_write_key_of(&self, value: &Bytes) -> bool {
        let start = self.0.first().map(|key| format!("k8s:enc:secretbox:v1:{}:", key.name));
        start.is_some_and(|start| value.starts_with(start.as_bytes()))
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.0.iter().map(|key| &key.name)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_file_is_read_unless_its_meaning_has_changed() {
        let ring = KeyRing::default().with_new_key(&*world());
        let read = |from: &str, to: &str| KeyRing::of_file(ring.as_file().replace(from, to).as_bytes());
        for (from, to) in
            [("# The keys", "\u{feff}# name: mine\n\n#"), ("\n", " \r\n"), ("[secrets]", "['secrets']")]
        {
            assert_eq!(read(from, to).as_ref(), Some(&ring), "{to:?}");
        }
        for (from, to) in
            [("[secrets]", "[secrets, configmaps]"), ("secretbox", "aescbc"), ("secret: ", "secret: x")]
        {
            assert_eq!(read(from, to), None, "{to:?}");
        }
    }
}
