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
use keelson_apiserver::store::{Change, Committed, Kept, Keys, Range, Store, StoreError, Then, Told, Write};
use sha2::{Digest, Sha256};

use super::ring::Ring;
use super::{OwnKeys, PLACE};
use crate::ambient::World;

/// Both prefixes start with the key ring's store key, so that one watch covers all three.
const QUESTIONS: &str = "/keelson/encryption-keys-wanted/";
const ANSWERS: &str = "/keelson/encryption-keys-given/";
/// The TTL of requests and responses.
const SECONDS: u64 = 60;
/// How long a server waits for another one.
const PATIENCE: Duration = Duration::from_secs(15);
/// The delay before a failed watch is retried.
const PAUSE: Duration = Duration::from_secs(5);
const PUBLIC_BYTES: usize = 32;

/// Asks the other servers of the cluster for the keys.
///
/// # Errors
/// None answers.
pub(super) async fn ask(store: &dyn Store, ambient: &dyn Ambient) -> Result<Ring, StoreError> {
    let (own, public) = pair()?;
    let id = metadata::new_uid(ambient);
    let after = put(store, format!("{QUESTIONS}{id}"), public).await?.unwrap_or_default();
    let told = store.watch(Keys::Only(format!("{ANSWERS}{id}")), after).await?.changes;
    let told = told.filter_map(|told| future::ready(held(told)));
    pin_mut!(told);
    let Either::Left((Some(answer), _)) = future::select(told.next(), ambient.sleep(PATIENCE)).await else {
        let why = "this server lacks the encryption keys of the cluster's Secrets, and no server that has them responds";
        return Err(StoreError::Failed(why.to_owned()));
    };
    let damaged = || StoreError::Failed("cannot decode the encryption keys received from another server".to_owned());
    let (other, sealed) = answer.split_first_chunk::<PUBLIC_BYTES>().ok_or_else(damaged)?;
    let between = between(own, other).ok_or_else(damaged)?;
    between.open(&Bytes::copy_from_slice(sealed)).await.ok_or_else(damaged)
}

/// Serves key requests and learns rotated keys, until it is dropped.
pub async fn stay(keys: Arc<OwnKeys>, store: Arc<dyn Store>) {
    loop {
        if let Err(error) = follow(&keys, &*store).await {
            tracing::debug!(%error, "cannot watch the encryption keys; retrying");
        }
        World.sleep(PAUSE).await;
    }
}

async fn follow(keys: &OwnKeys, store: &dyn Store) -> Result<(), StoreError> {
    let there = store.list(Range::of(Keys::Under(PLACE.to_owned()))).await?;
    for kept in &there.found.kept {
        heed(keys, store, kept).await?;
    }
    let mut changes = store.watch(Keys::Under(PLACE.to_owned()), there.revision).await?.changes;
    while let Some(told) = changes.next().await {
        if let Told::Change(Change { now: Some(kept), .. }) = told? {
            heed(keys, store, &kept).await?;
        }
    }
    Ok(())
}

async fn heed(keys: &OwnKeys, store: &dyn Store, kept: &Kept) -> Result<(), StoreError> {
    if kept.key.starts_with(QUESTIONS.as_bytes()) {
        give(keys, store, &kept.key, &kept.value).await
    } else if kept.key == PLACE.as_bytes() {
        // The watch delivers every revision, so no key ring is missed that is needed to decrypt the next.
        keys.learn(&kept.value).await.map(drop)
    } else {
        Ok(())
    }
}

async fn give(keys: &OwnKeys, store: &dyn Store, question: &[u8], public: &[u8]) -> Result<(), StoreError> {
    let id = String::from_utf8_lossy(question).replace(QUESTIONS, "");
    let (own, own_public) = pair()?;
    let Some(between) = between(own, public) else { return Ok(()) };
    let sealed = keys.held().sealed(&between, &World).await?;
    let answer = [own_public, sealed.to_vec()].concat();
    if put(store, format!("{ANSWERS}{id}"), answer).await?.is_some() {
        tracing::info!("sent the encryption keys to a joining server");
    }
    Ok(())
}

fn held(told: Result<Told, StoreError>) -> Option<Bytes> {
    match told {
        Ok(Told::Change(Change { now: Some(kept), .. })) => Some(kept.value),
        _ => None,
    }
}

/// Creates a key with a lease; returns its revision, or `None` if another server was faster.
async fn put(store: &dyn Store, key: String, value: Vec<u8>) -> Result<Option<u64>, StoreError> {
    let lease = store.lease(SECONDS).await?;
    let write = Write { key, after: 0, then: Then::Put(value.into(), lease) };
    match store.commit(vec![write]).await? {
        Committed::Done(revision) => Ok(Some(revision)),
        Committed::Other(_) => Ok(None),
    }
}

fn pair() -> Result<(EphemeralPrivateKey, Vec<u8>), StoreError> {
    let made = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new());
    let made = made.and_then(|own| own.compute_public_key().map(|public| (own, public.as_ref().to_vec())));
    made.map_err(|_| StoreError::Failed("cannot generate a key pair for the key exchange".to_owned()))
}

/// The key that two servers share.
fn between(own: EphemeralPrivateKey, other: &[u8]) -> Option<Ring> {
    let other = UnparsedPublicKey::new(&X25519, other);
    let secret = agreement::agree_ephemeral(own, other, (), |shared| {
        Ok(Sha256::new().chain_update(b"keelson keys of Secrets").chain_update(shared).finalize())
    });
    Some(Ring::of_one("handover", &BASE64_STANDARD.encode(secret.ok()?)))
}
