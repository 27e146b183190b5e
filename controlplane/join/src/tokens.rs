//! The cluster's side of tokens: bootstrap token Secrets in `kube-system`.
//!
//! Besides upstream's keys a Secret may have `keelson-uses`, the number of machines that it admits; `keelson-used-by`, a line
//! for each with the hash of its key and its name; and `keelson-replaces`, the Node whose name it may take.
//!
//! # Invariants
//! - A use is counted under the Secret's resource version, so concurrent joins cannot exceed the limit.
//! - A use can be repeated with its key and its name, until that machine loses the name.
//!
//! Source: k8s.io/cluster-bootstrap `token/api`.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use keelson_client::{ApiError, Client, Clock, DeleteOptions, Timestamp};
use serde::Serialize;
use serde_json::{Value, json};

use crate::discovery::new_token;
use crate::token::{EXPIRY_MAX, ID_BYTES, SECRET_BYTES, is_part};
use crate::{ClusterInfo, Error, Pin, Refusal, Role, Token, nodes, serving_names};

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const TYPE: &str = "bootstrap.kubernetes.io/token";
const USES: &str = "keelson-uses";
const USED_BY: &str = "keelson-used-by";
const REPLACES: &str = "keelson-replaces";
/// The stand-in for the key of a use that cannot be repeated.
const RETIRED: &str = "retired";
/// A cluster's first server answers `/readyz` just before it has published its settings.
const PUBLICATION_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The settings of a new token.
#[derive(Clone, Debug)]
pub struct Options {
    /// The kind of machine that it admits.
    pub role: Role,
    /// Its lifetime; zero for no end.
    pub ttl: Duration,
    /// The number of machines that it admits; zero for any.
    pub uses: u32,
    /// A note for people.
    pub description: String,
    /// A node whose name a worker may take while that node is not Ready.
    pub replaces: Option<String>,
}

impl Options {
    /// The defaults. A server's token gives the CA keys, so it is short-lived and admits one machine.
    pub fn new(role: Role) -> Options {
        let (hours, uses) = if role == Role::Server { (2, 1) } else { (24, 0) };
        Options {
            role,
            ttl: Duration::from_secs(hours * 3600),
            uses,
            description: String::new(),
            replaces: None,
        }
    }
}

/// A token as it is listed, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listed {
    /// The public half.
    pub id: String,
    /// `server`, `worker`, or `other` for a bootstrap token that `keelson join` cannot use.
    pub role: &'static str,
    /// The end of its life, if it has one.
    pub expires: Option<Timestamp>,
    /// The number of machines that it admits; none for any.
    pub uses: Option<usize>,
    /// The names of the machines that it has admitted, if their number is limited.
    pub used_by: Vec<String>,
    /// The note for people.
    pub description: String,
}

/// Creates a token that names `servers`.
///
/// # Errors
/// The cluster takes no joins, or a request fails.
pub async fn create(
    client: &Client,
    options: &Options,
    servers: Vec<String>,
    clock: &dyn Clock,
) -> Result<Token, Error> {
    let deadline = clock.uptime() + PUBLICATION_TIME;
    let mut info = ClusterInfo::read(client).await;
    while info.as_ref().is_err_and(ApiError::is_not_found) && clock.uptime() < deadline {
        clock.sleep(POLL_INTERVAL).await;
        info = ClusterInfo::read(client).await;
    }
    let info = info.map_err(|error| match error.is_not_found() {
        true => Error::new(
            "this cluster takes no joins",
            "restart it as keelson server --peer-port=2390, without --disable-join and flags for the store's peers",
        ),
        false => Error::api("read the cluster's settings")(error),
    })?;
    let pin = Pin::of_first(&info.ca).ok_or_else(|| {
        Error::new(
            "the ConfigMap kube-system/keelson-cluster holds no CA",
            "restart a server: it rewrites it",
        )
    })?;
    if let Some(node) = &options.replaces
        && nodes::look_up(client, node).await? != Some(None)
    {
        return Err(Error::new(
            format!("--replace: no worker is named {node:?}"),
            "kubectl get nodes lists the nodes",
        ));
    }
    // The right to create a token does not include this one.
    if let Err(error) = serving_names::publish_token_addresses(client, &servers).await {
        tracing::warn!(%error, "cannot note the token's addresses, so a node could get a certificate for them");
    }
    let end = (clock.now() + options.ttl).seconds().min(EXPIRY_MAX);
    let token = Token {
        role: options.role,
        id: random_part(ID_BYTES, clock),
        secret: random_part(SECRET_BYTES, clock),
        pin,
        expires: (!options.ttl.is_zero()).then(|| Timestamp::from_seconds(end)),
        servers,
    };
    let fields = [
        ("token-id", Some(token.id.clone())),
        ("token-secret", Some(token.secret.clone())),
        ("expiration", token.expires.map(|end| end.to_string())),
        ("description", Some(options.description.clone()).filter(|text| !text.is_empty())),
        ("auth-extra-groups", Some(token.role.group().to_owned())),
        ("usage-bootstrap-authentication", Some("true".to_owned())),
        // The signature is public, and only kubeadm's discovery for nodes reads it.
        ("usage-bootstrap-signing", (token.role == Role::Worker).then(|| "true".to_owned())),
        (USES, (options.uses > 0).then(|| options.uses.to_string())),
        (REPLACES, options.replaces.clone()),
    ];
    let data: Value =
        fields.into_iter().filter_map(|(key, text)| Some((key, BASE64_STANDARD.encode(text?)))).collect();
    let metadata = json!({ "name": format!("bootstrap-token-{}", token.id) });
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": TYPE, "data": data });
    client.create(SECRETS, &secret).await.map_err(Error::api("create the token"))?;
    Ok(token)
}

/// All bootstrap tokens of the cluster, by their IDs.
///
/// # Errors
/// The request fails.
pub async fn list(client: &Client) -> Result<Vec<Listed>, Error> {
    Ok(secrets(client).await.map_err(Error::api("list the tokens"))?.iter().map(listed).collect())
}

/// Deletes a token that is named by its ID, as `ID.SECRET`, or by its whole text; returns the ID.
///
/// # Errors
/// There is no such token, or the request fails.
pub async fn delete(client: &Client, named: &str) -> Result<String, Error> {
    const LIST: &str = "keelson token list shows the IDs";
    let id = match named.parse::<Token>() {
        Ok(token) => token.id,
        Err(_) => named.split('.').next().unwrap_or_default().to_owned(),
    };
    if !is_part(&id, ID_BYTES) {
        return Err(Error::new(
            "expected a token or its ID, which has six lower-case letters and digits",
            LIST,
        ));
    }
    match client.delete(&path(&id), &DeleteOptions::default()).await {
        Ok(()) => Ok(id),
        Err(error) if error.is_not_found() => Err(Error::new(format!("there is no token {id}"), LIST)),
        Err(error) => Err(Error::api("delete the token")(error)),
    }
}

/// Counts the use of a token by the machine with this key and name, unless that is done; returns the token's secret.
pub(crate) async fn claim(
    client: &Client,
    id: &str,
    role: Role,
    (key, name): (Pin, &str),
    now: Timestamp,
) -> Result<String, Refusal> {
    let deny = |problem: String| Refusal::Denied(Error::new(problem, new_token(role)));
    let found = if is_part(id, ID_BYTES) { client.find::<Value>(&path(id)).await? } else { None };
    let Some(mut secret) = found.filter(|secret| secret["type"] == TYPE) else {
        return Err(deny(format!("the token {id} was deleted or has expired")));
    };
    let token = listed(&secret);
    if token.role != role.name() {
        return Err(deny(format!("the token {id} is not a {} token", role.name())));
    }
    if let Some(end) = token.expires.filter(|end| *end <= now) {
        return Err(deny(format!("the token {id} expired at {end}")));
    }
    let used_by = field(&secret, USED_BY);
    let own = format!("{} {}", key.hex(), name.escape_debug());
    if let Some(uses) = token.uses.filter(|_| !used_by.lines().any(|line| line == own)) {
        if token.used_by.len() >= uses {
            return Err(deny(format!("the token {id} has been used up, by {}", token.used_by.join(", "))));
        }
        secret["data"][USED_BY] = BASE64_STANDARD.encode(format!("{used_by}{own}\n")).into();
        client.update(&path(id), &secret).await?;
    }
    Ok(field(&secret, "token-secret"))
}

/// Whether a token was made to replace this node.
pub(crate) async fn replaces(client: &Client, id: &str, node: &str) -> Result<bool, ApiError> {
    let found = if is_part(id, ID_BYTES) { client.find::<Value>(&path(id)).await? } else { None };
    Ok(found.is_some_and(|secret| field(&secret, REPLACES) == node))
}

/// Keeps the machines that have had a node's name, except its `heir`, from repeating their joins with spent tokens.
pub(crate) async fn retire_uses(client: &Client, node: &str, heir: Option<Pin>) -> Result<(), ApiError> {
    let heir = heir.map(Pin::hex);
    let retire = |line: &str| match line.split_once(' ') {
        Some((key, name)) if name == node && heir.as_deref() != Some(key) => format!("{RETIRED} {name}\n"),
        _ => format!("{line}\n"),
    };
    for mut secret in secrets(client).await? {
        let token = listed(&secret);
        let before = field(&secret, USED_BY);
        let after: String = before.lines().map(retire).collect();
        if after != before && token.role == Role::Worker.name() && is_part(&token.id, ID_BYTES) {
            secret["data"][USED_BY] = BASE64_STANDARD.encode(after).into();
            client.update(&path(&token.id), &secret).await?;
        }
    }
    Ok(())
}

async fn secrets(client: &Client) -> Result<Vec<Value>, ApiError> {
    client.list(&format!("{SECRETS}?fieldSelector=type%3D{TYPE}")).await
}

/// A malformed expiry has passed, and a malformed limit is zero.
fn listed(secret: &Value) -> Listed {
    let given = |key: &str| Some(field(secret, key)).filter(|text| !text.is_empty());
    let groups = field(secret, "auth-extra-groups");
    let role = Role::ALL.into_iter().find(|role| groups.split(',').any(|group| group == role.group()));
    let name = |line: &str| line.split_once(' ').unwrap_or_default().1.to_owned();
    Listed {
        id: field(secret, "token-id"),
        role: role.map_or("other", Role::name),
        expires: given("expiration").map(|end| Timestamp::parse(&end).unwrap_or(Timestamp::from_seconds(0))),
        uses: given(USES).map(|uses| uses.parse().unwrap_or(0)),
        used_by: field(secret, USED_BY).lines().map(name).collect(),
        description: field(secret, "description"),
    }
}

fn path(id: &str) -> String {
    format!("{SECRETS}/bootstrap-token-{id}")
}

fn field(secret: &Value, key: &str) -> String {
    String::from_utf8(crate::csr::bytes(&secret["data"][key])).unwrap_or_default()
}

fn random_part(bytes: usize, clock: &dyn Clock) -> String {
    let draw = || {
        let mut byte = [0];
        clock.random(&mut byte);
        // Draws of 36 and above are dropped, so that all characters are equally likely.
        char::from_digit(u32::from(byte[0] % 64), 36)
    };
    std::iter::repeat_with(draw).flatten().take(bytes).collect()
}
