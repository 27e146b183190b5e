//! Encryption to the key of a certificate request: ECDH on its curve, P-256 or P-384, HKDF-SHA256, AES-256-GCM.
//!
//! A sealed text is the sender's ephemeral public point, then the ciphertext.
//!
//! # Invariants
//! - Opening needs the request's private key, which never leaves the new machine: the store, its backups and the token do not suffice.
//! - The token's secret is the salt, so a user who may edit the request's annotations cannot forge a sealed text.
//! - Each AES key encrypts once, so the nonce is fixed.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::agreement::{self, ECDH_P256, ECDH_P384, PrivateKey, UnparsedPublicKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

use crate::Key;

/// The curve of an uncompressed point, by its length.
fn curve(point: &[u8]) -> Option<&'static agreement::Algorithm> {
    match point.len() {
        65 => Some(&ECDH_P256),
        97 => Some(&ECDH_P384),
        _ => None,
    }
}

/// Seals a text to a public point; none if that is of neither curve.
pub(crate) fn seal(text: &[u8], recipient: &[u8], token_secret: &str) -> Option<Vec<u8>> {
    let own = PrivateKey::generate(curve(recipient)?).ok()?;
    let sender = own.compute_public_key().ok()?;
    let key = shared_key(&own, recipient, [sender.as_ref(), recipient], token_secret)?;
    let mut sealed = text.to_vec();
    key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut sealed).ok()?;
    Some([sender.as_ref(), &sealed].concat())
}

/// Opens a sealed text; none if it is damaged, or for another key or token.
pub(crate) fn open(sealed: &[u8], recipient: &Key, token_secret: &str) -> Option<Vec<u8>> {
    let (sender, ciphertext) = sealed.split_at_checked(recipient.public().len())?;
    let own = PrivateKey::from_private_key_der(curve(sender)?, recipient.der()).ok()?;
    let key = shared_key(&own, sender, [sender, recipient.public()], token_secret)?;
    let mut text = ciphertext.to_vec();
    Some(key.open_in_place(nonce(), Aad::empty(), &mut text).ok()?.to_vec())
}

fn shared_key(
    own: &PrivateKey,
    other: &[u8],
    [sender, recipient]: [&[u8]; 2],
    token_secret: &str,
) -> Option<LessSafeKey> {
    let derive = |shared: &[u8]| {
        let secret = Salt::new(HKDF_SHA256, token_secret.as_bytes()).extract(shared);
        let context = [b"keelson join 1".as_slice(), sender, recipient];
        secret.expand(&context, &AES_256_GCM).map(UnboundKey::from).map_err(drop)
    };
    agreement::agree(own, UnparsedPublicKey::new(own.algorithm(), other), (), derive)
        .ok()
        .map(LessSafeKey::new)
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_with_the_token_opens_an_unchanged_text() {
        let [key, other] = [(); 2].map(|()| Key::generate().unwrap());
        let sealed = seal(b"the keys", key.public(), "secret").unwrap();
        assert_eq!(open(&sealed, &key, "secret").as_deref(), Some(b"the keys".as_slice()));
        assert_ne!(seal(b"the keys", key.public(), "secret").unwrap(), sealed);
        assert_eq!(open(&sealed, &other, "secret"), None);
        assert_eq!(open(&sealed, &key, "another"), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!((open(&changed, &key, "secret"), open(&sealed[..at], &key, "secret")), (None, None));
        }
        assert_eq!(seal(b"the keys", &[4; 65], "secret"), None);
    }
}
