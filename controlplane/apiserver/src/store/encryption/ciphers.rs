//! The ciphers of upstream's providers.
//!
//! # Invariants
//! - Every value gets a new random nonce.
//! - Tampered values fail to decrypt, except with CBC, which is not authenticated.
//!
//! Source: k8s.io/apiserver `storage/value/encrypt/{aes,secretbox}`.

use aws_lc_rs::aead::{AES_128_GCM, AES_192_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{
    AES_128, AES_192, AES_256, DecryptionContext, EncryptionContext, PaddedBlockDecryptingKey,
    PaddedBlockEncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Prk};
use crypto_secretbox::{AeadInPlace, KeyInit, XSalsa20Poly1305};

/// Fills bytes with randomness.
pub(super) type Random<'a> = &'a (dyn Fn(&mut [u8]) + Sync);

const GCM_NONCE: usize = 12;
const BLOCK: usize = 16;
const BOX_NONCE: usize = 24;
const TAG: usize = 16;
/// Length of the HKDF info that, with the seed, derives the key for one value.
const INFO: usize = 32;

pub(super) enum Cipher {
    /// AES-GCM. The storage key is authenticated data, so a value decrypts under no other storage key.
    Gcm(Box<LessSafeKey>),
    /// AES-CBC.
    Cbc(Box<(PaddedBlockEncryptingKey, PaddedBlockDecryptingKey)>),
    /// XSalsa20 and Poly1305.
    Secretbox(Box<XSalsa20Poly1305>),
    /// AES-GCM with a key for each value, derived from a seed.
    Derived(Box<Prk>),
}

/// A decryption failure, with upstream's message.
pub(super) type DecryptError = &'static str;

const TOO_SHORT: DecryptError = "the stored data was shorter than the required size";

impl Cipher {
    /// AES-GCM, if the key has one of its sizes.
    pub(super) fn gcm(key: &[u8]) -> Option<Cipher> {
        let algorithm = match key.len() {
            16 => &AES_128_GCM,
            24 => &AES_192_GCM,
            32 => &AES_256_GCM,
            _ => return None,
        };
        Some(Cipher::Gcm(Box::new(LessSafeKey::new(UnboundKey::new(algorithm, key).ok()?))))
    }

    /// AES-CBC, if the key has one of its sizes.
    pub(super) fn cbc(key: &[u8]) -> Option<Cipher> {
        let algorithm = match key.len() {
            16 => &AES_128,
            24 => &AES_192,
            32 => &AES_256,
            _ => return None,
        };
        let key = || UnboundCipherKey::new(algorithm, key).ok();
        let sealing = PaddedBlockEncryptingKey::cbc_pkcs7(key()?).ok()?;
        Some(Cipher::Cbc(Box::new((sealing, PaddedBlockDecryptingKey::cbc_pkcs7(key()?).ok()?))))
    }

    /// A secretbox, if the key has its size.
    pub(super) fn secretbox(key: &[u8]) -> Option<Cipher> {
        Some(Cipher::Secretbox(Box::new(XSalsa20Poly1305::new_from_slice(key).ok()?)))
    }

    /// A key for each value, derived from a seed.
    pub(super) fn derived(seed: &[u8]) -> Option<Cipher> {
        (seed.len() >= INFO).then(|| Cipher::Derived(Box::new(Prk::new_less_safe(HKDF_SHA256, seed))))
    }

    /// Encrypts a value and appends it to `out`.
    pub(super) fn encrypt(&self, storage_key: &[u8], value: &[u8], random: Random<'_>, out: &mut Vec<u8>) {
        match self {
            Cipher::Gcm(key) => encrypt_gcm(key, storage_key, value, random, out),
            Cipher::Derived(seed) => {
                let info = random_bytes::<INFO>(random);
                out.extend_from_slice(&info);
                encrypt_gcm(&derive(seed, &info), storage_key, value, random, out);
            }
            Cipher::Cbc(keys) => {
                let start = random_bytes::<BLOCK>(random);
                let mut encrypted = value.to_vec();
                let context = EncryptionContext::Iv128(start.into());
                keys.0.less_safe_encrypt(&mut encrypted, context).expect("a whole number of blocks");
                out.extend_from_slice(&start);
                out.extend_from_slice(&encrypted);
            }
            Cipher::Secretbox(key) => {
                let nonce = random_bytes::<BOX_NONCE>(random);
                out.extend_from_slice(&nonce);
                let mut encrypted = value.to_vec();
                let tag = key.encrypt_in_place_detached(&nonce.into(), b"", &mut encrypted);
                // NaCl's layout: the tag comes first.
                out.extend_from_slice(&tag.expect("values are smaller than the cipher's limit"));
                out.extend_from_slice(&encrypted);
            }
        }
    }

    /// Decrypts the output of [`Cipher::encrypt`], or of upstream's provider.
    pub(super) fn decrypt(&self, storage_key: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, DecryptError> {
        match self {
            Cipher::Gcm(key) => decrypt_gcm(key, storage_key, encrypted),
            Cipher::Derived(seed) => {
                let (info, encrypted) = encrypted.split_first_chunk::<INFO>().ok_or(TOO_SHORT)?;
                decrypt_gcm(&derive(seed, info), storage_key, encrypted)
            }
            Cipher::Cbc(keys) => {
                let (start, encrypted) = encrypted.split_first_chunk::<BLOCK>().ok_or(TOO_SHORT)?;
                if encrypted.len() % BLOCK != 0 {
                    return Err("the stored data is not a multiple of the block size");
                }
                let mut value = encrypted.to_vec();
                let context = DecryptionContext::Iv128((*start).into());
                let decrypted =
                    keys.1.decrypt(&mut value, context).map_err(|_| "invalid padding on input")?;
                let length = decrypted.len();
                value.truncate(length);
                Ok(value)
            }
            Cipher::Secretbox(key) => {
                let (nonce, encrypted) = encrypted.split_first_chunk::<BOX_NONCE>().ok_or(TOO_SHORT)?;
                let (tag, encrypted) = encrypted.split_first_chunk::<TAG>().ok_or(TOO_SHORT)?;
                let mut value = encrypted.to_vec();
                let (nonce, tag) = ((*nonce).into(), (*tag).into());
                key.decrypt_in_place_detached(&nonce, b"", &mut value, &tag)
                    .map_err(|_| "output array was not large enough for encryption")?;
                Ok(value)
            }
        }
    }
}

fn random_bytes<const BYTES: usize>(random: Random<'_>) -> [u8; BYTES] {
    let mut drawn = [0; BYTES];
    random(&mut drawn);
    drawn
}

fn encrypt_gcm(key: &LessSafeKey, storage_key: &[u8], value: &[u8], random: Random<'_>, out: &mut Vec<u8>) {
    let nonce = random_bytes::<GCM_NONCE>(random);
    out.extend_from_slice(&nonce);
    let mut encrypted = value.to_vec();
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(storage_key), &mut encrypted)
        .expect("values are smaller than the cipher's limit");
    out.extend_from_slice(&encrypted);
}

fn decrypt_gcm(key: &LessSafeKey, storage_key: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, DecryptError> {
    let (nonce, encrypted) = encrypted.split_first_chunk::<GCM_NONCE>().ok_or(TOO_SHORT)?;
    let mut value = encrypted.to_vec();
    let decrypted =
        key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(storage_key), &mut value);
    let length = decrypted.map_err(|_| "cipher: message authentication failed")?.len();
    value.truncate(length);
    Ok(value)
}

/// The length of the keys that are derived.
struct KeyBytes;

impl KeyType for KeyBytes {
    fn len(&self) -> usize {
        32
    }
}

fn derive(seed: &Prk, info: &[u8; INFO]) -> LessSafeKey {
    let mut key = [0; 32];
    seed.expand(&[info], KeyBytes).and_then(|made| made.fill(&mut key)).expect("it is short enough");
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).expect("it has the size of a key"))
}
