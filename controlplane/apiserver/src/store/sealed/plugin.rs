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
use super::providers::Opened;
use crate::metadata;
use crate::server::Ambient;

/// How often the plugin's status is polled.
const ASKED_EVERY: Duration = Duration::from_secs(60);
/// The same after a failure.
const ASKED_AGAIN: Duration = Duration::from_secs(10);
/// How long a seed is used for writes after the last successful probe.
const WRITES_ON: Duration = Duration::from_secs(180);
/// The maximum size of a key ID, and of an encrypted seed.
const WORD_BYTES_MAX: usize = 1024;
/// The size of the seed cache; each server start generates a seed.
const SEEDS_MAX: usize = 4096;
/// A seed from which the keys of values are derived, as opposed to a key for all of them.
const OF_SEED: i32 = 1;

/// The stored envelope.
#[derive(Clone, PartialEq, Message)]
struct Sealed {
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

pub(super) struct Plugin {
    name: String,
    prefix: Vec<u8>,
    channel: Channel,
    timeout: Duration,
    ambient: Arc<dyn Ambient>,
    writing: Mutex<Writing>,
    /// Decrypted seeds, by [`cache_key`].
    seeds: Mutex<HashMap<[u8; 32], Arc<Cipher>>>,
}

/// The seed that encrypts new values, and the plugin's health.
#[derive(Clone, Default)]
struct Writing {
    /// The envelope without its value, and the cipher.
    form: Option<Arc<(Sealed, Arc<Cipher>)>>,
    /// Uptime at which the plugin is probed again.
    ask_at: Duration,
    /// Uptime after which writes fail.
    ends: Duration,
    fault: String,
}

impl Plugin {
    /// The plug-in behind a socket, e.g. `unix:///run/kms.sock`. Nothing is connected yet.
    pub(super) fn new(name: &str, socket: &str, timeout: Duration, ambient: &Arc<dyn Ambient>) -> Plugin {
        Plugin {
            name: name.to_owned(),
            prefix: format!("k8s:enc:kms:v2:{name}:").into_bytes(),
            channel: Endpoint::from_shared(socket.to_owned()).expect("it was checked").connect_lazy(),
            timeout,
            ambient: Arc::clone(ambient),
            writing: Mutex::default(),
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
        let writing = self.now().await;
        if writing.fault.is_empty() { Ok(()) } else { Err(writing.fault) }
    }

    /// Encrypts a value.
    ///
    /// # Errors
    /// The plugin has been unhealthy for too long.
    pub(super) async fn seal(
        &self,
        place: &[u8],
        value: &Bytes,
        random: Random<'_>,
    ) -> Result<Vec<u8>, String> {
        let writing = self.now().await;
        let form = writing.form.filter(|_| self.ambient.uptime() <= writing.ends).ok_or(writing.fault)?;
        let (form, cipher) = &*form;
        let mut sealed = form.clone();
        cipher.seal(place, value, random, &mut sealed.value);
        Ok([self.prefix.as_slice(), &sealed.encode_to_vec()].concat())
    }

    /// Decrypts the bytes after the prefix.
    ///
    /// # Errors
    /// The value is corrupt, or the plugin does not decrypt its seed.
    pub(super) async fn open(&self, place: &[u8], stored: &[u8]) -> Result<Opened, String> {
        let sealed = Sealed::decode(stored).map_err(|error| error.to_string())?;
        check(&sealed)?;
        let mark = mark(&sealed);
        let known = self.seeds.lock().get(&mark).cloned();
        let cipher = match known {
            Some(cipher) => cipher,
            None => self.learn(&sealed, mark).await?,
        };
        let value = cipher.open(place, &sealed.value)?;
        let writing = self.writing.lock().form.clone();
        let dated =
            writing.is_some_and(|form| (&form.0.key_id, form.0.kind) != (&sealed.key_id, sealed.kind));
        Ok(Opened { value: value.into(), dated })
    }

    /// Has the plugin decrypt a seed, and caches it.
    async fn learn(&self, sealed: &Sealed, mark: [u8; 32]) -> Result<Arc<Cipher>, String> {
        let request = DecryptRequest {
            ciphertext: sealed.seed.clone(),
            uid: self.uid(),
            key_id: sealed.key_id.clone(),
            annotations: sealed.annotations.clone(),
        };
        let answer: DecryptResponse = self
            .call("Decrypt", request)
            .await
            .map_err(|why| format!("failed to decrypt DEK, error: {why}"))?;
        let made = if sealed.kind == OF_SEED { Cipher::derived } else { Cipher::gcm };
        let cipher = made(&answer.plaintext).map(Arc::new).ok_or("KMS plugin returned a key of invalid size")?;
        self.remember(mark, &cipher);
        Ok(cipher)
    }

    fn remember(&self, mark: [u8; 32], cipher: &Arc<Cipher>) {
        let mut seeds = self.seeds.lock();
        if seeds.len() >= SEEDS_MAX {
            seeds.clear();
        }
        seeds.insert(mark, Arc::clone(cipher));
    }

    /// The write state, after probing the plugin if a probe is due.
    async fn now(&self) -> Writing {
        let now = self.ambient.uptime();
        {
            let mut writing = self.writing.lock();
            if writing.ask_at > now {
                return writing.clone();
            }
            // Concurrent writers keep using the current seed, if there is one.
            if writing.form.is_some() {
                writing.ask_at = now + ASKED_AGAIN;
            }
        }
        let found = self.ask().await;
        let mut writing = self.writing.lock();
        match found {
            Ok(form) => {
                let (ask_at, ends) = (now + ASKED_EVERY, now + WRITES_ON);
                *writing = Writing { form: Some(form), ask_at, ends, fault: String::new() };
            }
            Err(fault) => {
                tracing::warn!(plugin = self.name, error = fault, "KMS plugin is unhealthy");
                writing.fault = format!("kmsv2 Provider {} is not healthy, error: {fault}", self.name);
                writing.ask_at = now + ASKED_AGAIN;
            }
        }
        writing.clone()
    }

    /// Gets the plugin's status, and has a new seed encrypted if the key ID has changed.
    async fn ask(&self) -> Result<Arc<(Sealed, Arc<Cipher>)>, String> {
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
        let held = self.writing.lock().form.clone();
        if let Some(held) = held.filter(|held| held.0.key_id == status.key_id) {
            return Ok(held);
        }
        let mut seed = [0; 32];
        self.ambient.random(&mut seed);
        let request = EncryptRequest { plaintext: seed.to_vec(), uid: self.uid() };
        let answer: EncryptResponse = self
            .call("Encrypt", request)
            .await
            .map_err(|why| format!("failed to encrypt DEK, error: {why}"))?;
        if answer.key_id != status.key_id {
            return Err("the KMS key ID changed while encrypting the DEK seed".to_owned());
        }
        let EncryptResponse { ciphertext, key_id, annotations } = answer;
        let form = Sealed { value: Vec::new(), key_id, seed: ciphertext, annotations, kind: OF_SEED };
        check(&Sealed { value: vec![0], ..form.clone() })?;
        let cipher = Arc::new(Cipher::derived(&seed).expect("it has the size of a seed"));
        self.remember(mark(&form), &cipher);
        Ok(Arc::new((form, cipher)))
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
            let answer = client.unary(tonic::Request::new(request), path, codec).await;
            answer.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
        };
        match future::select(Box::pin(asked), self.ambient.sleep(self.timeout)).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err("context deadline exceeded".to_owned()),
        }
    }

    fn uid(&self) -> String {
        metadata::new_uid(&*self.ambient)
    }
}

/// A digest of everything that is stored about a seed.
fn mark(sealed: &Sealed) -> [u8; 32] {
    let form = Sealed { value: Vec::new(), ..sealed.clone() };
    Sha256::digest(form.encode_to_vec()).into()
}

fn check(sealed: &Sealed) -> Result<(), String> {
    if !matches!(sealed.kind, 0 | OF_SEED) {
        return Err(format!("unknown encryptedDEKSourceType: {}", sealed.kind));
    }
    if sealed.value.is_empty() {
        return Err("encrypted data is empty".to_owned());
    }
    if sealed.seed.is_empty() {
        return Err("failed to validate encrypted DEK source: encrypted DEK source is empty".to_owned());
    }
    if sealed.seed.len() > WORD_BYTES_MAX {
        let bytes = sealed.seed.len();
        let why =
            format!("encrypted DEK source is {bytes} bytes, which exceeds the max size of {WORD_BYTES_MAX}");
        return Err(format!("failed to validate encrypted DEK source: {why}"));
    }
    check_key_id(&sealed.key_id).map_err(|why| format!("failed to validate key id: {why}"))
}

fn check_key_id(id: &str) -> Result<(), String> {
    match id.len() {
        0 => Err("keyID is empty".to_owned()),
        1..=WORD_BYTES_MAX => Ok(()),
        bytes => Err(format!("keyID is {bytes} bytes, which exceeds the max size of {WORD_BYTES_MAX}")),
    }
}
