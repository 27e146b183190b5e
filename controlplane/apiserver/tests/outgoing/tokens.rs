//! OIDC and webhook token authentication: upstream's results (`record/access/tokens`), and key rotation.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::authenticate::{
    ClaimMappings, Issuer, IssuerSettings, Mapping, Settings, TokenWebhook, TokenWebhookSettings,
};
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::outgoing::Peer;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::proxies::Proxied;
use super::world::{self, Others, Way};
use crate::clock::Clock;

fn server(clock: Arc<Clock>, others: Arc<Others>, settings: Settings) -> Server {
    let options = Options {
        served_versions: ServedVersions::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::from_static(b"{}"),
    };
    Server::new(Schema::current(), Arc::new(Memory::default()), clock, options)
        .with_authentication(settings)
        .with_network(Arc::new(Way(others)))
}

/// What a review says of a token.
async fn review(server: &Server, token: &str) -> Value {
    let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": { "token": token } });
    let request = Request::post("/apis/authentication.k8s.io/v1/tokenreviews")
        .header("Content-Type", "application/json")
        .extension(Identity::new("admin", [MASTERS.to_owned()]))
        .body(Bytes::from(review.to_string()));
    let answer = server.handle(&request.unwrap()).await.into_body().collected().await;
    serde_json::from_slice::<Value>(&answer).unwrap()["status"].clone()
}

fn texts(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().map(|text| text.as_str().unwrap().to_owned()).collect()
}

fn issuer(settings: &Value, authority: &str) -> Issuer {
    let text = |name: &str| settings[name].as_str().unwrap().to_owned();
    let required = settings["required"].as_object().into_iter().flatten();
    Issuer::new(IssuerSettings {
        url: "https://issuer.example".to_owned(),
        discovery_url: "https://others.example/where".to_owned(),
        ca_bundle: authority.to_owned().into(),
        audiences: texts(&settings["audiences"]),
        algorithms: texts(&settings["algorithms"]),
        claims: ClaimMappings {
            username: Mapping { claim: text("username"), prefix: text("usernamePrefix") },
            groups: Mapping { claim: text("groups"), prefix: text("groupsPrefix") },
            uid: text("uid"),
            required: required
                .map(|(claim, value)| (claim.clone(), value.as_str().unwrap().to_owned()))
                .collect(),
        },
    })
}

/// Somebody who publishes keys.
fn publisher(keys: Arc<Mutex<Value>>, asked: Arc<AtomicUsize>) -> Arc<Others> {
    Others::new(move |request| {
        asked.fetch_add(1, Ordering::Relaxed);
        let place = json!({ "issuer": "https://issuer.example", "jwks_uri": "https://others.example/keys" });
        let said = if request.uri().path() == "/keys" { keys.lock().clone() } else { place };
        Some(world::json(&said))
    })
}

#[tokio::test]
async fn oidc_authentication_matches_upstream() {
    let record: Value = serde_json::from_str(include_str!("../recorded/tokens.json")).unwrap();
    let (mut asked, mut wrong) = (0, Vec::new());
    for configuration in record["configurations"].as_array().unwrap() {
        let others = publisher(Arc::new(Mutex::new(record["keys"].clone())), Arc::default());
        let issuer = issuer(&configuration["settings"], &others.authority);
        let settings = Settings { issuers: vec![Arc::new(issuer)], ..Settings::default() };
        let server = server(Arc::default(), others, settings);
        for answer in configuration["answers"].as_array().unwrap() {
            let found = review(&server, answer["token"].as_str().unwrap()).await;
            let wanted = if answer["known"] == true {
                let mut groups = texts(&answer["groups"]);
                groups.push("system:authenticated".to_owned());
                let mut user = json!({ "username": answer["user"], "groups": groups });
                for name in ["uid", "extra"] {
                    if !answer[name].is_null() && answer[name] != "" {
                        user[name] = answer[name].clone();
                    }
                }
                json!({ "authenticated": true, "user": user, "audiences": found["audiences"] })
            } else if answer["error"] == "" {
                json!({ "user": {}, "error": "invalid bearer token" })
            } else {
                json!({ "user": {}, "error": format!("[invalid bearer token, {}]", answer["error"].as_str().unwrap()) })
            };
            asked += 1;
            if found != wanted {
                wrong.push(format!("{}:\n  {found}\n  {wanted}", answer["name"]));
            }
        }
    }
    assert!(asked >= 100, "{asked} tokens");
    assert!(wrong.is_empty(), "{} of {asked} differ:\n{}", wrong.len(), wrong.join("\n"));
}

/// An issuer that changes its keys is asked for them by the first token of the new one; forged tokens, however many, make it
/// no work.
#[tokio::test]
async fn keys_are_fetched_when_they_change_and_not_for_every_forgery() {
    let record: Value = serde_json::from_str(include_str!("../recorded/tokens.json")).unwrap();
    let configuration = &record["configurations"][0];
    let token = |name: &str| {
        let answers = configuration["answers"].as_array().unwrap();
        let found = answers.iter().find(|answer| answer["name"] == name).unwrap();
        found["token"].as_str().unwrap().to_owned()
    };
    let (keys, asked) = (Arc::new(Mutex::new(json!({ "keys": [] }))), Arc::new(AtomicUsize::new(0)));
    let others = publisher(Arc::clone(&keys), Arc::clone(&asked));
    let issuer = issuer(&configuration["settings"], &others.authority);
    let settings = Settings { issuers: vec![Arc::new(issuer)], ..Settings::default() };
    let clock = Arc::new(Clock::default());
    let server = server(Arc::clone(&clock), others, settings);
    for _ in 0..50 {
        assert_ne!(review(&server, &token("signed by RS256 rsa")).await["authenticated"], true);
    }
    assert_eq!(asked.load(Ordering::Relaxed), 2, "the place and the keys");
    *keys.lock() = record["keys"].clone();
    clock.advance(Duration::from_secs(6));
    assert_eq!(review(&server, &token("signed by RS256 rsa")).await["authenticated"], true);
    assert_eq!(review(&server, &token("signed by ES256 p256")).await["authenticated"], true);
    assert_eq!(asked.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn an_issuer_is_reached_through_the_proxy() {
    let record: Value = serde_json::from_str(include_str!("../recorded/tokens.json")).unwrap();
    let configuration = &record["configurations"][0];
    let known = configuration["answers"].as_array().unwrap().iter().find(|answer| answer["known"] == true);
    let others = publisher(Arc::new(Mutex::new(record["keys"].clone())), Arc::default());
    let issuer = issuer(&configuration["settings"], &others.authority);
    let settings = Settings { issuers: vec![Arc::new(issuer)], ..Settings::default() };
    let network = Proxied::new(&others, &["HTTPS_PROXY=proxy.example:3128"]);
    let server = server(Arc::default(), others, settings).with_network(network.clone());
    assert_eq!(review(&server, known.unwrap()["token"].as_str().unwrap()).await["authenticated"], true);
    assert!(
        network.seen().split("; ").all(|seen| seen == "CONNECT others.example:443"),
        "{}",
        network.seen()
    );
}

#[tokio::test]
async fn a_webhook_knows_tokens_for_some_time() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&asked);
    let others = Others::new(move |request| {
        let question: Value = serde_json::from_slice(request.body()).unwrap();
        let status = match question["spec"]["token"].as_str().unwrap() {
            "good" => {
                json!({ "authenticated": true, "user": { "username": "jane", "groups": ["dev"], "extra": { "k": ["v"] } } })
            }
            "elsewhere" => {
                json!({ "authenticated": true, "user": { "username": "jane" }, "audiences": ["x"] })
            }
            _ => json!({ "authenticated": false, "error": "who is that" }),
        };
        let answer =
            json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "status": status });
        kept.lock().push(question);
        Some(world::json(&answer))
    });
    let webhook = TokenWebhook::new(TokenWebhookSettings {
        url: "https://127.0.0.1:9443/who".to_owned(),
        peer: Peer { ca_bundle: others.authority.clone().into(), ..Peer::default() },
        is_v1: true,
        cache_ttl: Duration::from_secs(120),
    });
    let clock = Arc::new(Clock::default());
    let settings = Settings { webhook: Some(Arc::new(webhook)), ..Settings::default() };
    let server = server(Arc::clone(&clock), others, settings);
    for _ in 0..5 {
        let found = review(&server, "good").await;
        assert_eq!(found["user"]["groups"], json!(["dev", "system:authenticated"]), "{found}");
        assert_eq!(found["user"]["extra"], json!({ "k": ["v"] }));
    }
    assert_eq!(asked.lock().len(), 1);
    let issuer = "https://kubernetes.default.svc.cluster.local";
    assert_eq!(asked.lock()[0]["spec"], json!({ "token": "good", "audiences": [issuer] }));
    clock.advance(Duration::from_secs(121));
    review(&server, "good").await;
    assert_eq!(asked.lock().len(), 2);
    assert_eq!(review(&server, "elsewhere").await["error"], "invalid bearer token");
    assert_eq!(review(&server, "bad").await["error"], "[invalid bearer token, who is that]");
}
