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

pub(super) fn read(config: Value, files: Files<'_>) -> Result<ImagePolicy, ConfigurationError> {
    let File { image_policy: config } =
        serde_json::from_value(config).map_err(|error| ConfigurationError(error.to_string()))?;
    let file = &config.kube_config_file;
    let content = |name: &str| files(name).map(Vec::from);
    let credentials = Credentials::of_file(file, content).map_err(|why| wrong("kubeConfigFile", why))?;
    let (url, peer) =
        credentials.server().ok_or_else(|| wrong("kubeConfigFile", "its current context names no server"))?;
    let (second, half_hour) = (Duration::from_secs(1), Duration::from_secs(1800));
    Ok(ImagePolicy {
        url: url.trim_end_matches('/').to_owned(),
        peer: peer.clone(),
        allow_ttl: time("allowTTL", config.allow_ttl, second, (second, half_hour), Duration::from_secs(300))?,
        deny_ttl: time("denyTTL", config.deny_ttl, second, (second, half_hour), Duration::from_secs(30))?,
        retry_backoff: time(
            "retryBackoff",
            config.retry_backoff,
            Duration::from_millis(1),
            (Duration::from_nanos(1), Duration::from_secs(300)),
            Duration::from_millis(500),
        )?,
        default_allow: config.default_allow,
    })
}

fn time(
    field: &str,
    config: i64,
    unit: Duration,
    (least, most): (Duration, Duration),
    usual: Duration,
) -> Result<Duration, ConfigurationError> {
    match config {
        -1 => return Ok(Duration::ZERO),
        0 => return Ok(usual),
        _ => {}
    }
    let count = u32::try_from(config).ok().and_then(|count| unit.checked_mul(count));
    count.filter(|time| (least..=most).contains(time)).ok_or_else(|| {
        wrong(field, format!("valid value is between {least:?} and {most:?}, got {config} times {unit:?}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(config: Value) -> Result<ImagePolicy, String> {
        let kubeconfig = "current-context: c\ncontexts: [{name: c, context: {cluster: k}}]\n\
                          clusters: [{name: k, cluster: {server: 'https://images.example.com/policy'}}]\n";
        let files =
            |name: &str| if name == "there" { Ok(kubeconfig.into()) } else { Err("no such file".to_owned()) };
        read(json!({ "imagePolicy": config }), &files).map_err(|error| error.to_string())
    }

    #[test]
    fn times_are_numbers_with_a_usual_one_and_none() {
        let found = check(json!({ "kubeConfigFile": "there", "allowTTL": 50, "denyTTL": -1 })).unwrap();
        assert_eq!(found.url, "https://images.example.com/policy");
        let times = [found.allow_ttl, found.deny_ttl, found.retry_backoff];
        assert_eq!(times, [50_000, 0, 500].map(Duration::from_millis));
        let why = check(json!({ "kubeConfigFile": "there", "allowTTL": 1801 })).unwrap_err();
        assert!(why.starts_with("allowTTL: valid value is between 1s and 1800s"), "{why}");
        assert_eq!(check(json!({ "kubeConfigFile": "gone" })).unwrap_err(), "kubeConfigFile: no such file");
    }
}
