//! What leaves the machine in a bundle: logs, configurations, variables, with a secret in them.
//!
//! Holds: the secret is gone, however its value is written and whatever stands around it.

use keelson::bundle::redact;
use serde_json::json;

use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "redaction",
    rule: "a secret announced by its name is in no text that leaves the machine",
    seeds,
    run,
    input_bytes_max: 512,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const CANARY: &str = "Xq7CANARYx";
const NAMES: [&str; 8] = [
    "password",
    "ETCDCTL_PASSWORD",
    "auth-token",
    "client_secret",
    "apiKey",
    "--password",
    "db.passwd",
    "Authorization",
];

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<Vec<u8>> =
        (0..8).flat_map(|shape| (0..4).map(move |name| vec![shape, name])).collect();
    seeds.push([&[0, 0, 2][..], b"\"\\", &[3], b"x\"y"].concat());
    seeds.extend(noises());
    seeds
}

/// A text without line ends and without anything that looks like the canary.
fn junk(input: &mut Input<'_>) -> String {
    String::from_utf8_lossy(input.bytes(24)).replace(['\n', '\r'], " ").replace('X', "x")
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let shape = input.below(8);
    let name = *input.pick(&NAMES);
    let (before, after, around) = (junk(&mut input), junk(&mut input), junk(&mut input));
    let value = format!("{before}{CANARY}{after}");
    let text = match shape {
        // As our own log writes it, and as a text inside a text.
        0 => json!({"msg": around, name: value, "n": 1}).to_string(),
        1 => json!({"msg": json!({name: value}).to_string()}).to_string(),
        2 => format!("{name}: {}\n", serde_json::Value::String(value)),
        3 => format!("{name}={value}\n"),
        4 => format!("{name}: {value}\n{around}"),
        5 => format!("{around}\n{name} = '{}'", value.replace('\'', "")),
        6 => {
            let user = around.replace(|c: char| !c.is_ascii_alphanumeric(), "");
            let value = value.replace(|c: char| !c.is_ascii_alphanumeric(), "%");
            format!("dial https://{user}:{value}@10.0.0.1:2379/path")
        }
        // A key's body is base64, which knows no dash.
        _ => {
            let value = value.replace('-', "");
            format!(
                "{around}\n-----BEGIN EC PRIVATE KEY-----\n{value}\n{CANARY}\n-----END EC PRIVATE KEY-----\nrest"
            )
        }
    };
    let redacted = redact::text(&text);
    assert!(!redacted.contains(CANARY), "{text}\nbecame {redacted}");
    // Anything at all.
    let _ = redact::text(&String::from_utf8_lossy(bytes));
}
