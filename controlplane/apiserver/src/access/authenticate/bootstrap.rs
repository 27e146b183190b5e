//! Bootstrap token authentication, for nodes that join.
//!
//! Each token is a Secret in `kube-system` that holds its usages and its expiration.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/auth/authenticator/token/bootstrap`; k8s.io/cluster-bootstrap `token/util`,
//! `util/secrets`.

use std::collections::BTreeSet;

use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Object, Value};

use super::{is_equal, lookup};
use crate::access::Identity;
use crate::server::Server;

/// The group of every bootstrap token; extra groups begin with it and a colon.
const GROUP: &str = "system:bootstrappers";

/// The token's user; `None` if it is not a bootstrap token or no longer valid.
///
/// # Errors
/// An unavailable store.
pub(super) async fn authenticate(server: &Server, token: &str) -> Result<Option<Identity>, String> {
    let of = |text: &str, bytes: usize| {
        text.len() == bytes && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase())
    };
    let Some((id, secret)) = token.split_once('.').filter(|(id, secret)| of(id, 6) && of(secret, 16)) else {
        return Ok(None);
    };
    let name = format!("bootstrap-token-{id}");
    let found = lookup::object(server, "secrets", "kube-system", &name).await;
    let found = found.map_err(|refusal| refusal.message)?;
    Ok(found.and_then(|found| validate_secret(&found, id, secret, super::now(server))))
}

fn validate_secret(held: &Object, id: &str, secret: &str, now: i64) -> Option<Identity> {
    let data = |name: &str| match held.at(&["data", name]) {
        Some(Value::Bytes(bytes)) => std::str::from_utf8(bytes).unwrap_or_default(),
        _ => "",
    };
    let is_over = |end: &str| !time::parse(end, Precision::Second).is_ok_and(|end| end.seconds > now);
    let end = data("expiration");
    let is_good = lookup::metadata(held, "deletionTimestamp").is_empty()
        && held.str("type") == Some("bootstrap.kubernetes.io/token")
        && is_equal(data("token-secret").as_bytes(), secret.as_bytes())
        && data("token-id") == id
        && data("usage-bootstrap-authentication") == "true"
        && (end.is_empty() || !is_over(end));
    let mut groups = BTreeSet::from([GROUP]);
    groups.extend(data("auth-extra-groups").split(',').filter(|group| !group.is_empty()));
    (is_good && groups.iter().all(|group| *group == GROUP || is_valid_extra_group(group))).then(|| Identity {
        user: format!("system:bootstrap:{id}"),
        groups: groups.into_iter().map(str::to_owned).collect(),
        ..Identity::default()
    })
}

fn is_valid_extra_group(group: &str) -> bool {
    let letter = |byte: u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
    let rest =
        group.strip_prefix(GROUP).and_then(|rest| rest.strip_prefix(':')).unwrap_or_default().as_bytes();
    rest.len() <= 256
        && rest.last().is_some_and(|last| letter(*last))
        && rest.iter().all(|byte| letter(*byte) || matches!(byte, b':' | b'-'))
}
