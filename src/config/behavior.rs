//! The settings of the API server's handlers, and of the `kubernetes` Service.
//!
//! Source: k8s.io/kubernetes `cmd/kube-apiserver/app/options`; k8s.io/component-base `metrics/options.go`.

use std::collections::BTreeMap;

use keelson_apiserver::addresses::PortRange;
use keelson_apiserver::behavior::Behavior;
use keelson_apiserver::metrics_filter::MetricsFilter;

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;

/// The settings of the `kubernetes` Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KubernetesService {
    /// `--kubernetes-service-node-port`.
    pub node_port: Option<u16>,
    /// Whether `--endpoint-reconciler-type` is not `none`.
    pub reconciles_endpoints: bool,
}

/// Reads the settings of the handlers.
pub(super) fn read(given: &Given) -> Result<Behavior, ConfigError> {
    let read = Reader(given);
    Ok(Behavior {
        ttl_seconds: Some(read.duration("event-ttl").as_secs()),
        lease_reuse_seconds: read.unsigned("lease-reuse-duration-seconds"),
        watch_seconds_min: read.unsigned("min-request-timeout"),
        collects_garbage: read.switch("enable-garbage-collector"),
        allows_privileged: read.switch("allow-privileged"),
        looks_up_legacy_tokens: read.switch("service-account-lookup"),
        rejects_extension_redirects: read.switch("aggregator-reject-forwarding-redirect"),
        metrics: metrics(&read)?,
    })
}

/// Reads the settings of the Service, whose node port must be in `range`.
pub(super) fn service(
    given: &Given,
    range: PortRange,
    remarks: &mut Vec<String>,
) -> Result<KubernetesService, ConfigError> {
    let read = Reader(given);
    let node_port = match read.unsigned("kubernetes-service-node-port") {
        0 => None,
        port => Some(u16::try_from(port).ok().filter(|port| range.contains(*port)).ok_or_else(|| {
            ConfigError::contradiction(
                format!("--kubernetes-service-node-port={port} is not in --service-node-port-range"),
                format!("give a port in {}, or 0", read.text("service-node-port-range")),
            )
        })?),
    };
    let reconciler = read.text("endpoint-reconciler-type");
    if reconciler == "master-count" {
        remarks.push("--endpoint-reconciler-type=master-count is taken for lease: the endpoints are the servers that are alive".to_owned());
    }
    Ok(KubernetesService { node_port, reconciles_endpoints: reconciler != "none" })
}

fn metrics(read: &Reader<'_>) -> Result<MetricsFilter, ConfigError> {
    let wrong = |flag: &str, problem: String| {
        let remedy = "map METRIC,LABEL to its values, as in apiserver_request_total,verb=GET,LIST";
        ConfigError::contradiction(format!("--{flag}: {problem}"), remedy)
    };
    let text = read.text("allow-metric-labels");
    let (flag, entries) = match read.path("allow-metric-labels-manifest").filter(|_| text.is_empty()) {
        Some(file) => {
            let flag = "allow-metric-labels-manifest";
            let unusable = |why: String| wrong(flag, format!("{}: {why}", file.display()));
            let text = std::fs::read(&file).map_err(|error| unusable(error.to_string()))?;
            let json = keelson_schema::yaml::file_to_json(&text).map_err(unusable)?.json;
            let entries: Option<BTreeMap<String, String>> =
                serde_json::from_slice(&json).map_err(|error| unusable(error.to_string()))?;
            (flag, entries.unwrap_or_default())
        }
        None => {
            let flag = "allow-metric-labels";
            // Several entries in one value are quoted, as in CSV.
            let entries = text.split(';').flat_map(|value| value.trim_matches('"').split("\",\""));
            let entries =
                entries.filter(|entry| !entry.is_empty()).map(|entry| match entry.split_once('=') {
                    Some((key, values)) => Ok((key.to_owned(), values.to_owned())),
                    None => Err(wrong(flag, format!("{entry:?} has no values"))),
                });
            (flag, entries.collect::<Result<_, _>>()?)
        }
    };
    let mut filter = MetricsFilter {
        disabled: read.list("disabled-metrics").into_iter().collect(),
        ..MetricsFilter::default()
    };
    for (key, values) in entries {
        let (metric, label) =
            key.split_once(',').ok_or_else(|| wrong(flag, format!("{key:?} is not METRIC,LABEL")))?;
        let values = values.split(',').map(str::to_owned).collect();
        filter.allowed.entry(metric.to_owned()).or_default().insert(label.to_owned(), values);
    }
    Ok(filter)
}
