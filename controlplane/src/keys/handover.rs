//! Key exchange: how a joining server obtains the encryption keys, and how running servers follow a rotation.
//!
//! # Invariants
//! - The store sees only public keys and ciphertext between two servers, so its files and backups reveal nothing.
//! - Write access to these store keys implies full control of the cluster anyway.
//! - Requests and responses expire with their leases.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::agreement::{self, EphemeralPrivateKey, UnparsedPublicKey, X25519};
use aws_lc_rs::rand::SystemRandom;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::future::{self, Either};
use futures::{StreamExt, pin_mut};
use keelson_apiserver::metadata;
use keelson_apiserver::server::Ambient;
use keelson_apiserver::store::{
    Change, Committed, Keys, Range, Store, StoreError, StoreEvent, StoredObject, Write, WriteOp,
};
use sha2::{Digest, Sha256};

use super::ring::KeyRing;
use super::{GeneratedKeys, RING_KEY};
use crate::ambient::SystemClock;

/// Both prefixes start with the key ring's store key, so that one watch covers all three.
const REQUESTS: &str = "/keelson/encryption-keys-wanted/";
const RESPONSES: &str = "/keelson/encryption-keys-given/";
/// The TTL of requests and responses.
const TTL_SECONDS: u64 = 60;
/// How long a server waits for another one.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay before a failed watch is retried.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const PUBLIC_BYTES: usize = 32;

/// Asks the other servers of the cluster for the keys.
///
/// # Errors
/// None answers.
pub(super) async fn request_keys(store: &dyn Store, ambient: &dyn Ambient) -> Result<KeyRing, StoreError> {
    let (own, public) = pair()?;
    let id = metadata::new_uid(ambient);
    let after = put(store, format!("{REQUESTS}{id}"), public).await?.unwrap_or_default();
    let event = store.watch(Keys::Single(format!("{RESPONSES}{id}")), after).await?.changes;
    let event = event.filter_map(|event| future::ready(value_of(event)));
    pin_mut!(event);
    let Either::Left((Some(response), _)) =
        future::select(event.next(), ambient.sleep(RESPONSE_TIMEOUT)).await
    else {
        let why = "this server lacks the encryption keys of the cluster's Secrets, and no server that has them responds";
        return Err(StoreError::Failed(why.to_owned()));
    };
    let damaged =
        || StoreError::Failed("cannot decode the encryption keys received from another server".to_owned());
    let (other, encrypted) = response.split_first_chunk::<PUBLIC_BYTES>().ok_or_else(damaged)?;
    let between = shared_key(own, other).ok_or_else(damaged)?;
    between.decrypt(&Bytes::copy_from_slice(encrypted)).await.ok_or_else(damaged)
}

/// Serves key requests and learns rotated keys, until it is dropped.
pub async fn serve_keys(keys: Arc<GeneratedKeys>, store: Arc<dyn Store>) {
    loop {
        if let Err(error) = list_and_watch(&keys, &*store).await {
            tracing::debug!(%error, "cannot watch the encryption keys; retrying");
        }
        SystemClock.sleep(RETRY_DELAY).await;
    }
}

async fn list_and_watch(keys: &GeneratedKeys, store: &dyn Store) -> Result<(), StoreError> {
    let there = store.list(Range::of(Keys::Prefix(RING_KEY.to_owned()))).await?;
    for stored in &there.found.items {
        handle(keys, store, stored).await?;
    }
    let mut changes = store.watch(Keys::Prefix(RING_KEY.to_owned()), there.revision).await?.changes;
    while let Some(event) = changes.next().await {
        if let StoreEvent::Change(Change { now: Some(stored), .. }) = event? {
            handle(keys, store, &stored).await?;
        }
    }
    Ok(())
}

async fn handle(keys: &GeneratedKeys, store: &dyn Store, stored: &StoredObject) -> Result<(), StoreError> {
    if stored.key.starts_with(REQUESTS.as_bytes()) {
        respond(keys, store, &stored.key, &stored.value).await
    } else if stored.key == RING_KEY.as_bytes() {
        // The watch delivers every revision, so no key ring is missed that is needed to decrypt the next.
        keys.learn(&stored.value).await.map(drop)
    } else {
        Ok(())
    }
}

async fn respond(
    keys: &GeneratedKeys,
    store: &dyn Store,
    request: &[u8],
    public: &[u8],
) -> Result<(), StoreError> {
    let id = String::from_utf8_lossy(request).replace(REQUESTS, "");
    let (own, own_public) = pair()?;
    let Some(between) = shared_key(own, public) else { return Ok(()) };
    let encrypted = keys.held().encrypt(&between, &SystemClock).await?;
    let response = [own_public, encrypted.to_vec()].concat();
    if put(store, format!("{RESPONSES}{id}"), response).await?.is_some() {
        tracing::info!("sent the encryption keys to a joining server");
    }
    Ok(())
}

fn value_of(event: Result<StoreEvent, StoreError>) -> Option<Bytes> {
    match event {
        Ok(StoreEvent::Change(Change { now: Some(stored), .. })) => Some(stored.value),
        _ => None,
    }
}

/// Creates a key with a lease; returns its revision, or `None` if another server was faster.
async fn put(store: &dyn Store, key: String, value: Vec<u8>) -> Result<Option<u64>, StoreError> {
    let lease = store.lease(TTL_SECONDS).await?;
    let write = Write { key, mod_revision: 0, op: WriteOp::Put(value.into(), lease) };
    match store.commit(vec![write]).await? {
        Committed::Done(revision) => Ok(Some(revision)),
        Committed::Conflict(_) => Ok(None),
    }
}

fn pair() -> Result<(EphemeralPrivateKey, Vec<u8>), StoreError> {
    let made = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new());
    let made = made.and_then(|own| own.compute_public_key().map(|public| (own, public.as_ref().to_vec())));
    made.map_err(|_| StoreError::Failed("cannot generate a key pair for the key exchange".to_owned()))
}

/// The key that two servers share.
fn shared_key(own: EphemeralPrivateKey, other: &[u8]) -> Option<KeyRing> {
    let other = UnparsedPublicKey::new(&X25519, other);
    let secret = agreement::agree_ephemeral(own, other, (), |shared| {
        Ok(Sha256::new().chain_update(b"keelson keys of Secrets").chain_update(shared).finalize())
    });
    Some(KeyRing::of_one("handover", &BASE64_STANDARD.encode(secret.ok()?)))
}
