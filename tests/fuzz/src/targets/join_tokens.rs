//! The argument of `keelson join`.
//!
//! Holds: a token that is accepted is written back as it was given, and names at least one server; no error shows its secret.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use keelson_join::Token;
use sha2::{Digest as _, Sha256};

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "join-tokens",
    rule: "an accepted token is written back unchanged, and no error shows the secret",
    seeds,
    run,
    input_bytes_max: 512,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const SECRET: &str = "0123456789abcdef";

fn seeds() -> Vec<Vec<u8>> {
    let fields =
        [&[7; 32][..], &1_800_000_000_i64.to_be_bytes(), b"192.0.2.1:6443,[2001:db8::1]:443"].concat();
    [wrap(&fields).into_bytes(), fields].into_iter().chain(noises()).collect()
}

/// A token with these fields and the right checksum, so that the fields are reached.
fn wrap(fields: &[u8]) -> String {
    let head = format!("keelson1.server.abc123.{SECRET}.");
    let sum = Sha256::new().chain_update(&head).chain_update(fields).finalize();
    head + &BASE64_URL_SAFE_NO_PAD.encode([&sum[..4], fields].concat())
}

fn run(bytes: &[u8]) {
    for text in [String::from_utf8_lossy(bytes).into_owned(), wrap(bytes)] {
        match text.parse::<Token>() {
            Ok(token) => assert!(token.reveal() == text.trim() && !token.servers.is_empty()),
            Err(error) => assert!(!error.to_string().contains(SECRET)),
        }
    }
}
