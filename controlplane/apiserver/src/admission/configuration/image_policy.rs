//! The configuration of `ImagePolicyWebhook`.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/imagepolicy/config.go`.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use super::{ConfigurationError, Files, wrong};
use crate::admission::plugins::settings::ImagePolicy;
use crate::outgoing::Credentials;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    image_policy: Said,
}

/// TTLs are in seconds, the backoff in milliseconds; 0 selects the default, -1 disables.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "camelCase")]
#[derive(Default)]
struct Said {
    kube_config_file: String,
    #[serde(rename = "allowTTL")]
    allow_ttl: i64,
    #[serde(rename = "denyTTL")]
    deny_ttl: i64,
    retry_backoff: i64,
    default_allow: bool,
}

pub(super) fn read(said: Value, files: Files<'_>) -> Result<ImagePolicy, ConfigurationError> {
    let File { image_policy: said } =
        serde_json::from_value(said).map_err(|error| ConfigurationError(error.to_string()))?;
    let file = &said.kube_config_file;
    let content = |name: &str| files(name).map(Vec::from);
    let credentials = Credentials::of_file(file, content).map_err(|why| wrong("kubeConfigFile", why))?;
    let (url, peer) =
        credentials.server().ok_or_else(|| wrong("kubeConfigFile", "its current context names no server"))?;
    let (second, half_hour) = (Duration::from_secs(1), Duration::from_secs(1800));
    Ok(ImagePolicy {
        url: url.trim_end_matches('/').to_owned(),
        peer: peer.clone(),
        allowed_for: time("allowTTL", said.allow_ttl, second, (second, half_hour), Duration::from_secs(300))?,
        refused_for: time("denyTTL", said.deny_ttl, second, (second, half_hour), Duration::from_secs(30))?,
        pause: time(
            "retryBackoff",
            said.retry_backoff,
            Duration::from_millis(1),
            (Duration::from_nanos(1), Duration::from_secs(300)),
            Duration::from_millis(500),
        )?,
        allows_unjudged: said.default_allow,
    })
}

fn time(
    field: &str,
    said: i64,
    unit: Duration,
    (least, most): (Duration, Duration),
    usual: Duration,
) -> Result<Duration, ConfigurationError> {
    match said {
        -1 => return Ok(Duration::ZERO),
        0 => return Ok(usual),
        _ => {}
    }
    let count = u32::try_from(said).ok().and_then(|count| unit.checked_mul(count));
    count.filter(|time| (least..=most).contains(time)).ok_or_else(|| {
        wrong(field, format!("valid value is between {least:?} and {most:?}, got {said} times {unit:?}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(said: Value) -> Result<ImagePolicy, String> {
        let kubeconfig = "current-context: c\ncontexts: [{name: c, context: {cluster: k}}]\n\
                          clusters: [{name: k, cluster: {server: 'https://images.example.com/policy'}}]\n";
        let files =
            |name: &str| if name == "there" { Ok(kubeconfig.into()) } else { Err("no such file".to_owned()) };
        read(json!({ "imagePolicy": said }), &files).map_err(|error| error.to_string())
    }

    #[test]
    fn times_are_numbers_with_a_usual_one_and_none() {
        let found = check(json!({ "kubeConfigFile": "there", "allowTTL": 50, "denyTTL": -1 })).unwrap();
        assert_eq!(found.url, "https://images.example.com/policy");
        let times = [found.allowed_for, found.refused_for, found.pause];
        assert_eq!(times, [50_000, 0, 500].map(Duration::from_millis));
        let why = check(json!({ "kubeConfigFile": "there", "allowTTL": 1801 })).unwrap_err();
        assert!(why.starts_with("allowTTL: valid value is between 1s and 1800s"), "{why}");
        assert_eq!(check(json!({ "kubeConfigFile": "gone" })).unwrap_err(), "kubeConfigFile: no such file");
    }
}
