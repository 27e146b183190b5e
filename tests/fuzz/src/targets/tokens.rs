//! Tokens that requests show, and the keys that check them.
//!
//! Holds: no token is taken that was not signed with the key; one that was signed, with whatever claims, gives a user only
//! with claims of the right types and in its time; a damaged key file is refused.

use std::sync::OnceLock;
use std::time::Duration;

use keelson_api::auth::Jwt;
use keelson_api::seams;

use crate::input::{Input, noises, patch};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "tokens",
    rule: "only a token signed with the key names a user, and only with sound claims",
    seeds,
    run,
    input_bytes_max: 1024,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const NOW: u64 = 1_000_000;
const SECRET: &[u8] = b"a secret that nobody else knows";

fn folder() -> &'static tempfile::TempDir {
    static FOLDER: OnceLock<tempfile::TempDir> = OnceLock::new();
    FOLDER.get_or_init(|| tempfile::tempdir().expect("a folder"))
}

fn load(options: &str) -> Option<Jwt> {
    Jwt::load(options, |text| text.parse().ok().map(Duration::from_secs)).ok()
}

fn with_key(method: &str, name: &str, key: &[u8]) -> Option<Jwt> {
    let path = folder().path().join(name);
    std::fs::write(&path, key).expect("a scratch file can be written");
    load(&format!("sign-method={method},priv-key={}", path.display()))
}

/// One that shares a secret, one with a pair of keys, and the PEM of the latter.
fn signers() -> &'static (Jwt, Jwt, Vec<u8>) {
    static SIGNERS: OnceLock<(Jwt, Jwt, Vec<u8>)> = OnceLock::new();
    SIGNERS.get_or_init(|| {
        let pem = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .expect("a key")
            .serialize_pem()
            .into_bytes();
        let shared = with_key("HS256", "shared", SECRET).expect("any secret will do");
        let pair = with_key("ES256", "pair.pem", &pem).expect("a key of P-256");
        (shared, pair, pem)
    })
}

fn seeds() -> Vec<Vec<u8>> {
    let token = seams::sign(&signers().0, "alice", 7, NOW).expect("a signer");
    let mut seeds = vec![
        [&[0][..], token.as_bytes()].concat(),
        vec![1, 0],
        vec![2, 0],
        [&[3][..], br#"{"username":"alice","revision":7,"exp":1000001}"#].concat(),
        [&[3][..], br#"{"username":"alice","revision":-1e300,"nbf":0.5}"#].concat(),
        [&[4][..], b"sign-method=HS256,ttl=5,priv-key="].concat(),
        vec![5, 0, 0, 0],
    ];
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let (shared, pair, pem) = signers();
    let mut input = Input::new(bytes);
    match input.below(6) {
        0 => {
            let token = String::from_utf8_lossy(input.rest()).into_owned();
            let real = seams::sign(shared, "alice", 7, NOW).expect("a signer");
            for jwt in [shared, pair] {
                let found = seams::verify(jwt, &token, NOW);
                assert!(found.is_none() || token == real, "a made-up token is taken: {token}");
            }
        }
        kind @ (1 | 2) => {
            let jwt = if kind == 1 { shared } else { pair };
            let mut token = seams::sign(jwt, "alice", 7, NOW).expect("a signer").into_bytes();
            let changed = patch(&mut token, &mut input);
            let found = seams::verify(jwt, &String::from_utf8_lossy(&token), NOW);
            assert_eq!(found.is_none(), changed, "{found:?}");
        }
        3 => {
            let claims = String::from_utf8_lossy(input.rest()).into_owned();
            let token = signed(&claims);
            if let Some((user, revision)) = seams::verify(shared, &token, NOW) {
                let claims: serde_json::Value = serde_json::from_str(&claims).expect("claims that were read");
                assert_eq!(claims["username"].as_str(), Some(user.as_str()));
                assert!(claims["revision"].is_number(), "revision {revision} of {claims}");
                assert!(claims.get("exp").is_none_or(|end| end.as_f64() > Some(NOW as f64)));
                assert!(claims.get("nbf").is_none_or(|begin| begin.as_f64() <= Some(NOW as f64)));
            }
        }
        4 => drop(load(&String::from_utf8_lossy(input.rest()))),
        _ => {
            let mut key = pem.clone();
            let method = input.pick(&["ES256", "ES384", "RS256", "EdDSA", "HS256"]);
            patch(&mut key, &mut input);
            if let Some(jwt) = with_key(method, "damaged.pem", &key) {
                let token = seams::sign(&jwt, "bob", 1, NOW);
                let taken = token.is_none_or(|token| seams::verify(&jwt, &token, NOW).is_some());
                assert!(taken, "a key that does not take its own tokens");
            }
        }
    }
}

/// A token of the shared secret with these claims, whatever they are.
fn signed(claims: &str) -> String {
    use base64::Engine;
    let part = |text: &str| base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(text);
    let message = format!("{}.{}", part(r#"{"alg":"HS256","typ":"JWT"}"#), part(claims));
    let signature = seams::signature(&signers().0, message.as_bytes()).expect("a signer");
    format!("{message}.{}", base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(signature))
}
