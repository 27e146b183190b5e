//! Random requests to the JSON gateway.
//!
//! # Invariants
//! - A list is a function of seed and length alone, and holds nothing that leaves a real etcd waiting, broken or in doubt: no
//!   streams without an end, no unknown alarm action (etcd crashes), no member that would cost the quorum, no id that a server
//!   chooses.

use serde_json::{Value, json};

use super::damage::damage;
use crate::random::Random;

/// The token sent along.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authorization {
    /// None.
    Absent,
    /// The one of the last login.
    Token,
    /// The same, with the word of OAuth before it.
    Bearer,
    /// One that nobody issued.
    Nonsense,
}

/// One request.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The method.
    pub method: &'static str,
    /// Path and query.
    pub path: String,
    /// Further header lines, each with its end.
    pub headers: &'static str,
    /// The token.
    pub authorization: Authorization,
    /// The body.
    pub body: String,
}

/// The requests of a run. Every second run turns authentication on half way.
pub fn generate(seed: u64, count: usize) -> Vec<Asked> {
    let mut random = Random::new(seed);
    let mut asked = Vec::with_capacity(count);
    for at in 0..count {
        if at == count / 2 && seed.is_multiple_of(2) {
            asked.extend(set_up_authentication());
        }
        asked.push(one(&mut random, at));
    }
    asked
}

fn plain(path: &str, body: Value) -> Asked {
    Asked {
        method: "POST",
        path: path.to_owned(),
        headers: "",
        authorization: Authorization::Token,
        body: body.to_string(),
    }
}

fn set_up_authentication() -> Vec<Asked> {
    let everything = json!({"permType": "READWRITE", "key": "AA==", "range_end": "AA=="});
    vec![
        plain("/v3/auth/user/add", json!({"name": "root", "password": "pw"})),
        plain("/v3/auth/user/add", json!({"name": "u", "password": "pw"})),
        plain("/v3/auth/role/add", json!({"name": "root"})),
        plain("/v3/auth/role/add", json!({"name": "r"})),
        plain("/v3/auth/user/grant", json!({"user": "root", "role": "root"})),
        plain("/v3/auth/user/grant", json!({"user": "u", "role": "r"})),
        plain("/v3/auth/role/grant", json!({"name": "r", "perm": everything})),
        plain("/v3/auth/enable", json!({})),
        plain("/v3/auth/authenticate", json!({"name": "root", "password": "pw"})),
    ]
}

fn one(random: &mut Random, at: usize) -> Asked {
    let (path, body, fragile) = request(random, at);
    let mut asked = plain(path, body);
    asked.authorization = match random.weighted(&[15, 60, 20, 5]) {
        0 => Authorization::Absent,
        1 => Authorization::Token,
        2 => Authorization::Bearer,
        _ => Authorization::Nonsense,
    };
    if !fragile && random.percent(45) {
        asked.body = damage(random, &asked.body);
    }
    if random.percent(3) {
        asked.method = *random.pick(&["GET", "PUT", "DELETE", "PATCH", "OPTIONS"]);
    }
    if random.percent(4) {
        asked.path = wrong_path(random, &asked.path);
    }
    if random.percent(8) {
        asked.headers = *random.pick(&[
            "Content-Type: application/json\r\n",
            "Content-Type: text/plain\r\n",
            "Content-Type: application/x-www-form-urlencoded\r\n",
            "Accept: text/html\r\n",
            "Grpc-Timeout: 600S\r\n",
            "Grpc-Timeout: soon\r\n",
            "Grpc-Metadata-Foo: bar\r\n",
            "X-Http-Method-Override: GET\r\n",
            "Origin: http://elsewhere.example\r\n",
        ]);
    }
    asked
}

fn wrong_path(random: &mut Random, path: &str) -> String {
    match random.below(9) {
        0 => format!("{path}/"),
        1 => format!("{path}?key=Zm9v&limit=1"),
        2 => format!("{path}:verb"),
        3 => path.to_uppercase(),
        4 => path.replace("/v3/", "/v3/%6b"),
        5 => path.replacen("/v3/", "/v3//", 1),
        6 => format!("{path}/more"),
        7 => path.replacen("/v3/", "/v3alpha/", 1),
        _ => path.replacen("/v3/", "/v3beta/", 1),
    }
}

/// Base64 of a few keys, of which some are prefixes of others.
fn key(random: &mut Random) -> Value {
    json!(*random.pick(&["YQ==", "YQ==", "YS8x", "YS8y", "Yg==", "YwA=", "/w==", "_w", "ZA"]))
}

fn end(random: &mut Random) -> Value {
    json!(*random.pick(&["Yg==", "ZQ==", "AA==", "", "YQ=="]))
}

/// A number as JSON has it, or as protobuf writes it.
fn long(random: &mut Random, numbers: &[i64]) -> Value {
    let number = *random.pick(numbers);
    if random.percent(50) { json!(number) } else { json!(number.to_string()) }
}

const LEASES: [i64; 3] = [7, 77, 4_000_000_000_000];

fn put(random: &mut Random) -> Value {
    let mut body = json!({"key": key(random), "value": *random.pick(&["MQ==", "Mg==", "AAEC", "", "4pyT"])});
    if random.percent(25) {
        body["lease"] = long(random, &LEASES);
    }
    for flag in ["prev_kv", "ignore_value", "ignore_lease"] {
        if random.percent(12) {
            body[flag] = json!(random.percent(80));
        }
    }
    body
}

fn range(random: &mut Random) -> Value {
    let mut body = json!({"key": key(random)});
    if random.percent(50) {
        body[*random.pick(&["range_end", "rangeEnd"])] = end(random);
    }
    if random.percent(30) {
        body["limit"] = long(random, &[0, 1, 2, 10]);
    }
    if random.percent(20) {
        body["revision"] = long(random, &[0, 1, 2, 3, 100_000]);
    }
    if random.percent(25) {
        body["sort_order"] =
            random.pick(&[json!("NONE"), json!("ASCEND"), json!("DESCEND"), json!(1), json!(2)]).clone();
    }
    if random.percent(25) {
        body["sort_target"] =
            random.pick(&[json!("KEY"), json!("MOD"), json!(0), json!(3), json!("CREATE")]).clone();
    }
    for flag in ["serializable", "keys_only", "countOnly"] {
        if random.percent(15) {
            body[flag] = json!(random.percent(80));
        }
    }
    body
}

/// Never up to the end of all keys: etcd then lets a put of the same transaction through, and may break.
fn delete(random: &mut Random) -> Value {
    let mut body = json!({"key": key(random)});
    if random.percent(20) {
        body["range_end"] = json!(*random.pick(&["Yg==", "ZQ=="]));
    }
    if random.percent(30) {
        body["prev_kv"] = json!(true);
    }
    body
}

fn txn(random: &mut Random, depth: usize) -> Value {
    let compare = |random: &mut Random| match random.below(5) {
        0 => {
            json!({"target": "VERSION", "result": "EQUAL", "key": key(random), "version": long(random, &[0, 1, 2])})
        }
        1 => json!({"target": "CREATE", "result": "GREATER", "key": key(random), "create_revision": "0"}),
        2 => json!({"target": 2, "result": 2, "key": key(random), "modRevision": long(random, &[1, 5])}),
        3 => json!({"target": "VALUE", "key": key(random), "value": "MQ=="}),
        _ => json!({"target": "LEASE", "result": "NOT_EQUAL", "key": key(random), "lease": "7"}),
    };
    let operation = |random: &mut Random| match random.weighted(&[4, 4, 2, usize::from(depth == 0)]) {
        0 => json!({"request_put": put(random)}),
        1 => json!({*random.pick(&["request_range", "requestRange"]): range(random)}),
        2 => json!({"request_delete_range": delete(random)}),
        _ => json!({"request_txn": txn(random, depth + 1)}),
    };
    let several = |random: &mut Random, make: &dyn Fn(&mut Random) -> Value| -> Value {
        (0..random.below(3)).map(|_| make(random)).collect()
    };
    json!({
        "compare": several(random, &compare),
        "success": several(random, &operation),
        "failure": several(random, &operation),
    })
}

/// Path, body, and whether the body is to stay as it is.
fn request(random: &mut Random, at: usize) -> (&'static str, Value, bool) {
    let user = json!(*random.pick(&["root", "u", "v", ""]));
    let role = json!(*random.pick(&["root", "r", "s", ""]));
    let password = json!(*random.pick(&["pw", "pw", "other", ""]));
    let lease = long(random, &LEASES);
    match random.weighted(&[18, 18, 6, 12, 2, 6, 3, 3, 2, 3, 4, 3, 5, 6, 9]) {
        0 => ("/v3/kv/put", put(random), false),
        1 => ("/v3/kv/range", range(random), false),
        2 => ("/v3/kv/deleterange", delete(random), false),
        3 => ("/v3/kv/txn", txn(random, 0), false),
        4 => (
            "/v3/kv/compaction",
            json!({"revision": long(random, &[1, 2, 5, 20, 1 << 40]), "physical": random.percent(50)}),
            true,
        ),
        5 => ("/v3/lease/grant", json!({"ID": lease, "TTL": long(random, &[30_000, 90_000])}), true),
        6 => (*random.pick(&["/v3/lease/revoke", "/v3/kv/lease/revoke"]), json!({"ID": lease}), false),
        7 => (
            *random.pick(&["/v3/lease/timetolive", "/v3/kv/lease/timetolive"]),
            json!({"ID": lease, "keys": random.percent(50)}),
            false,
        ),
        8 => (*random.pick(&["/v3/lease/leases", "/v3/kv/lease/leases"]), json!({}), false),
        9 => ("/v3/lease/keepalive", json!({"ID": lease}), false),
        10 => (
            *random.pick(&[
                "/v3/cluster/member/list",
                "/v3/maintenance/status",
                "/v3/maintenance/defragment",
            ]),
            json!({}),
            false,
        ),
        11 => (
            *random.pick(&[
                "/v3/maintenance/transfer-leadership",
                "/v3/cluster/member/promote",
                "/v3/cluster/member/remove",
            ]),
            json!({"ID": "5", "targetID": "5"}),
            true,
        ),
        12 => alarm(random),
        13 => recipe(random, at),
        _ => authentication(random, user, role, password),
    }
}

fn alarm(random: &mut Random) -> (&'static str, Value, bool) {
    match random.below(4) {
        0 => ("/v3/maintenance/hashkv", json!({}), false),
        1 => ("/v3/maintenance/alarm", json!({"action": "GET"}), true),
        2 => ("/v3/maintenance/alarm", json!({"action": "GET", "memberID": "5", "alarm": "CORRUPT"}), true),
        _ => ("/v3/maintenance/alarm", json!({"action": 2, "memberID": 5, "alarm": "NOSPACE"}), true),
    }
}

/// Under a name of its own each, so that nobody waits for anybody.
fn recipe(random: &mut Random, at: usize) -> (&'static str, Value, bool) {
    use std::fmt::Write;
    let mut name = String::new();
    // Base64 of "zzz" and three digits, by hand: four letters for three bytes.
    let alphabet = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let _ = write!(name, "enp6{}{}", char::from(alphabet[at / 64 % 64]), char::from(alphabet[at % 64]));
    name.push_str("AA");
    let lease = long(random, &[7, 77]);
    match random.below(7) {
        0 | 1 => ("/v3/lock/lock", json!({"name": name, "lease": lease}), true),
        2 => ("/v3/lock/unlock", json!({"key": "enp6"}), false),
        3 | 4 => ("/v3/election/campaign", json!({"name": name, "lease": lease, "value": "MQ=="}), true),
        5 => ("/v3/election/leader", json!({"name": name}), true),
        _ => (
            *random.pick(&["/v3/election/resign", "/v3/election/proclaim"]),
            json!({"leader": {"name": name, "key": name, "rev": "5", "lease": lease}}),
            true,
        ),
    }
}

fn authentication(
    random: &mut Random,
    user: Value,
    role: Value,
    password: Value,
) -> (&'static str, Value, bool) {
    let permission = json!({"permType": *random.pick(&["READ", "WRITE", "READWRITE"]), "key": key(random), "range_end": end(random)});
    match random.weighted(&[2, 1, 8, 3, 2, 1, 1, 2, 2, 1, 2, 2, 1, 1, 2, 1]) {
        0 => ("/v3/auth/status", json!({}), false),
        1 => ("/v3/auth/enable", json!({}), false),
        // Damaged, a login may take another user's place on one side only if they differ, which is what is looked for.
        2 => ("/v3/auth/authenticate", json!({"name": user, "password": password}), false),
        3 => (
            "/v3/auth/user/add",
            json!({"name": user, "password": password, "options": {"no_password": random.percent(20)}}),
            false,
        ),
        4 => ("/v3/auth/user/get", json!({"name": user}), false),
        5 => ("/v3/auth/user/list", json!({}), false),
        6 => ("/v3/auth/user/delete", json!({"name": *random.pick(&["u", "v", ""])}), false),
        7 => (
            "/v3/auth/user/changepw",
            json!({"name": *random.pick(&["u", "v", ""]), "password": password}),
            false,
        ),
        8 => ("/v3/auth/user/grant", json!({"user": user, "role": role}), false),
        9 => ("/v3/auth/user/revoke", json!({"name": *random.pick(&["u", "v"]), "role": role}), false),
        10 => ("/v3/auth/role/add", json!({"name": role}), false),
        11 => ("/v3/auth/role/get", json!({"role": role}), false),
        12 => ("/v3/auth/role/list", json!({}), false),
        13 => ("/v3/auth/role/delete", json!({"role": *random.pick(&["r", "s"])}), false),
        14 => ("/v3/auth/role/grant", json!({"name": role, "perm": permission}), false),
        _ => (
            "/v3/auth/role/revoke",
            json!({"role": role, "key": key(random), "range_end": end(random)}),
            false,
        ),
    }
}
