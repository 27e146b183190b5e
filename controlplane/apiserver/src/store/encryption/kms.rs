//! Envelope encryption with a KMS v2 plugin.
//!
//! # Invariants
//! - The plugin encrypts seeds, never values.
//! - A seed is used for as long as the plugin reports the same key ID.
//! - While the plugin is unavailable, reads continue, and writes continue for three minutes.
//!
//! Source: k8s.io/apiserver `storage/value/encrypt/envelope/kmsv2`; k8s.io/kms `apis/v2/api.proto`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, Either};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use prost::Message;
use sha2::{Digest, Sha256};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use super::ciphers::{Cipher, Random};
use super::providers::Decrypted;
use crate::metadata;
use crate::server::Ambient;

/// How often the plugin's status is polled.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// The same after a failure.
const PROBE_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a seed is used for writes after the last successful probe.
const SEED_WRITE_TTL: Duration = Duration::from_secs(180);
/// The maximum size of a key ID, and of an encrypted seed.
const FIELD_BYTES_MAX: usize = 1024;
/// The size of the seed cache; each server start generates a seed.
const SEEDS_MAX: usize = 4096;
/// A seed from which the keys of values are derived, as opposed to a key for all of them.
const DEK_SOURCE_SEED: i32 = 1;

/// The stored envelope.
#[derive(Clone, PartialEq, Message)]
struct EncryptedObject {
    #[prost(bytes = "vec", tag = "1")]
    value: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(bytes = "vec", tag = "3")]
    seed: Vec<u8>,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
    #[prost(int32, tag = "5")]
    kind: i32,
}

#[derive(Clone, PartialEq, Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

#[derive(Clone, PartialEq, Message)]
struct DecryptRequest {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
    #[prost(string, tag = "3")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct DecryptResponse {
    #[prost(bytes = "vec", tag = "1")]
    plaintext: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct EncryptRequest {
    #[prost(bytes = "vec", tag = "1")]
    plaintext: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
}

#[derive(Clone, PartialEq, Message)]
struct EncryptResponse {
    #[prost(bytes = "vec", tag = "1")]
    ciphertext: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "3")]
    annotations: BTreeMap<String, Vec<u8>>,
}

pub(super) struct KmsPlugin {
    name: String,
    prefix: Vec<u8>,
    channel: Channel,
    timeout: Duration,
    ambient: Arc<dyn Ambient>,
    write_state: Mutex<WriteState>,
    /// Decrypted seeds, by [`cache_key`].
    seeds: Mutex<HashMap<[u8; 32], Arc<Cipher>>>,
}

/// The seed that encrypts new values, and the plugin's health.
#[derive(Clone, Default)]
struct WriteState {
    /// The envelope without its value, and the cipher.
    template: Option<Arc<(EncryptedObject, Arc<Cipher>)>>,
    /// Uptime at which the plugin is probed again.
    next_probe: Duration,
    /// Uptime after which writes fail.
    expires: Duration,
    error: String,
}

impl KmsPlugin {
    /// The plug-in behind a socket, e.g. `unix:///run/kms.sock`. Nothing is connected yet.
    pub(super) fn new(name: &str, socket: &str, timeout: Duration, ambient: &Arc<dyn Ambient>) -> KmsPlugin {
        KmsPlugin {
            name: name.to_owned(),
            prefix: format!("k8s:enc:kms:v2:{name}:").into_bytes(),
            channel: Endpoint::from_shared(socket.to_owned()).expect("it was checked").connect_lazy(),
            timeout,
            ambient: Arc::clone(ambient),
            write_state: Mutex::default(),
            seeds: Mutex::default(),
        }
    }

    /// The prefix of its stored values.
    pub(super) fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// Checks the plugin's health.
    ///
    /// # Errors
    /// It is unhealthy; the message is upstream's.
    pub(super) async fn check(&self) -> Result<(), String> {
        let state = self.current_state().await;
        if state.error.is_empty() { Ok(()) } else { Err(state.error) }
    }

    /// Encrypts a value.
    ///
    /// # Errors
    /// The plugin has been unhealthy for too long.
    pub(super) async fn encrypt(
        &self,
        storage_key: &[u8],
        value: &Bytes,
        random: Random<'_>,
    ) -> Result<Vec<u8>, String> {
        let state = self.current_state().await;
        let template =
            state.template.filter(|_| self.ambient.uptime() <= state.expires).ok_or(state.error)?;
        let (template, cipher) = &*template;
        let mut encrypted = template.clone();
        cipher.encrypt(storage_key, value, random, &mut encrypted.value);
        Ok([self.prefix.as_slice(), &encrypted.encode_to_vec()].concat())
    }

    /// Decrypts the bytes after the prefix.
    ///
    /// # Errors
    /// The value is corrupt, or the plugin does not decrypt its seed.
    pub(super) async fn decrypt(&self, storage_key: &[u8], stored: &[u8]) -> Result<Decrypted, String> {
        let encrypted = EncryptedObject::decode(stored).map_err(|error| error.to_string())?;
        check(&encrypted)?;
        let digest = cache_key(&encrypted);
        let known = self.seeds.lock().get(&digest).cloned();
        let cipher = match known {
            Some(cipher) => cipher,
            None => self.decrypt_seed(&encrypted, digest).await?,
        };
        let value = cipher.decrypt(storage_key, &encrypted.value)?;
        let state = self.write_state.lock().template.clone();
        let stale = state.is_some_and(|template| {
            (&template.0.key_id, template.0.kind) != (&encrypted.key_id, encrypted.kind)
        });
        Ok(Decrypted { value: value.into(), stale })
    }

    /// Has the plugin decrypt a seed, and caches it.
    async fn decrypt_seed(
        &self,
        encrypted: &EncryptedObject,
        digest: [u8; 32],
    ) -> Result<Arc<Cipher>, String> {
        let request = DecryptRequest {
            ciphertext: encrypted.seed.clone(),
            uid: self.uid(),
            key_id: encrypted.key_id.clone(),
            annotations: encrypted.annotations.clone(),
        };
        let response: DecryptResponse = self
            .call("Decrypt", request)
            .await
            .map_err(|why| format!("failed to decrypt DEK, error: {why}"))?;
        let made = if encrypted.kind == DEK_SOURCE_SEED { Cipher::derived } else { Cipher::gcm };
        let cipher =
            made(&response.plaintext).map(Arc::new).ok_or("KMS plugin returned a key of invalid size")?;
        self.remember(digest, &cipher);
        Ok(cipher)
    }

    fn remember(&self, digest: [u8; 32], cipher: &Arc<Cipher>) {
        let mut seeds = self.seeds.lock();
        if seeds.len() >= SEEDS_MAX {
            seeds.clear();
        }
        seeds.insert(digest, Arc::clone(cipher));
    }

    /// The write state, after probing the plugin if a probe is due.
    async fn current_state(&self) -> WriteState {
        let now = self.ambient.uptime();
        {
            let mut state = self.write_state.lock();
            if state.next_probe > now {
                return state.clone();
            }
            // Concurrent writers keep using the current seed, if there is one.
            if state.template.is_some() {
                state.next_probe = now + PROBE_RETRY_INTERVAL;
            }
        }
        let found = self.probe().await;
        let mut state = self.write_state.lock();
        match found {
            Ok(template) => {
                let (ask_at, ends) = (now + PROBE_INTERVAL, now + SEED_WRITE_TTL);
                *state = WriteState {
                    template: Some(template),
                    next_probe: ask_at,
                    expires: ends,
                    error: String::new(),
                };
            }
            Err(error) => {
                tracing::warn!(plugin = self.name, error = error, "KMS plugin is unhealthy");
                state.error = format!("kmsv2 Provider {} is not healthy, error: {error}", self.name);
                state.next_probe = now + PROBE_RETRY_INTERVAL;
            }
        }
        state.clone()
    }

    /// Gets the plugin's status, and has a new seed encrypted if the key ID has changed.
    async fn probe(&self) -> Result<Arc<(EncryptedObject, Arc<Cipher>)>, String> {
        let status: StatusResponse = self.call("Status", StatusRequest {}).await.map_err(|why| {
            format!(
                "failed to perform status section of the healthz check for KMS Provider {}, error: {why}",
                self.name
            )
        })?;
        if status.healthz != "ok" {
            return Err(format!("got unexpected healthz status: {}", status.healthz));
        }
        if !matches!(status.version.as_str(), "v2" | "v2beta1") {
            return Err(format!("expected KMSv2 API version v2, got {}", status.version));
        }
        check_key_id(&status.key_id)?;
        let current = self.write_state.lock().template.clone();
        if let Some(current) = current.filter(|current| current.0.key_id == status.key_id) {
            return Ok(current);
        }
        let mut seed = [0; 32];
        self.ambient.random(&mut seed);
        let request = EncryptRequest { plaintext: seed.to_vec(), uid: self.uid() };
        let response: EncryptResponse = self
            .call("Encrypt", request)
            .await
            .map_err(|why| format!("failed to encrypt DEK, error: {why}"))?;
        if response.key_id != status.key_id {
            return Err("the KMS key ID changed while encrypting the DEK seed".to_owned());
        }
        let EncryptResponse { ciphertext, key_id, annotations } = response;
        let template = EncryptedObject {
            value: Vec::new(),
            key_id,
            seed: ciphertext,
            annotations,
            kind: DEK_SOURCE_SEED,
        };
        check(&EncryptedObject { value: vec![0], ..template.clone() })?;
        let cipher = Arc::new(Cipher::derived(&seed).expect("it has the size of a seed"));
        self.remember(cache_key(&template), &cipher);
        Ok(Arc::new((template, cipher)))
    }

    async fn call<Q, A>(&self, method: &str, request: Q) -> Result<A, String>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut client = Grpc::new(self.channel.clone());
        let path =
            PathAndQuery::try_from(format!("/v2.KeyManagementService/{method}")).expect("it is a path");
        let asked = async {
            client.ready().await.map_err(|error| error.to_string())?;
            let codec = ProstCodec::<Q, A>::default();
            let response = client.unary(tonic::Request::new(request), path, codec).await;
            response.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
        };
        match future::select(Box::pin(asked), self.ambient.sleep(self.timeout)).await {
            Either::Left((response, _)) => response,
            Either::Right(_) => Err("context deadline exceeded".to_owned()),
        }
    }

    fn uid(&self) -> String {
        metadata::new_uid(&*self.ambient)
    }
}

/// A digest of everything that is stored about a seed.
fn cache_key(encrypted: &EncryptedObject) -> [u8; 32] {
    let template = EncryptedObject { value: Vec::new(), ..encrypted.clone() };
    Sha256::digest(template.encode_to_vec()).into()
}

fn check(encrypted: &EncryptedObject) -> Result<(), String> {
    if !matches!(encrypted.kind, 0 | DEK_SOURCE_SEED) {
        return Err(format!("unknown encryptedDEKSourceType: {}", encrypted.kind));
    }
    if encrypted.value.is_empty() {
        return Err("encrypted data is empty".to_owned());
    }
    if encrypted.seed.is_empty() {
        return Err("failed to validate encrypted DEK source: encrypted DEK source is empty".to_owned());
    }
    if encrypted.seed.len() > FIELD_BYTES_MAX {
        let bytes = encrypted.seed.len();
        let why =
            format!("encrypted DEK source is {bytes} bytes, which exceeds the max size of {FIELD_BYTES_MAX}");
        return Err(format!("failed to validate encrypted DEK source: {why}"));
    }
    check_key_id(&encrypted.key_id).map_err(|why| format!("failed to validate key id: {why}"))
}

fn check_key_id(id: &str) -> Result<(), String> {
    match id.len() {
        0 => Err("keyID is empty".to_owned()),
        1..=FIELD_BYTES_MAX => Ok(()),
        bytes => Err(format!("keyID is {bytes} bytes, which exceeds the max size of {FIELD_BYTES_MAX}")),
    }
}
