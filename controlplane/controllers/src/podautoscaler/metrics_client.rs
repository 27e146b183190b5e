//! The client of `metrics.k8s.io`, `custom.metrics.k8s.io` and `external.metrics.k8s.io`, for one namespace.
//!
//! # Invariants
//! - Requests and error texts are upstream's, so adapters such as KEDA and prometheus-adapter see no difference.
//!
//! Source: k8s.io/kubernetes `pkg/controller/podautoscaler/metrics`; k8s.io/metrics `pkg/client`.

use std::collections::HashMap;
use std::time::Duration;

use keelson_client::{Client, Selector, Timestamp};
use keelson_schema::go::duration;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::object::{Milli, ObjectReference, null_as_empty};
use super::replica_calculator::{PodMetric, PodMetrics};
use super::scale::{Mapper, describe, path};

const CUSTOM: &str = "custom.metrics.k8s.io";
/// The versions of that group; the fields that are read here are the same in both.
const CUSTOM_VERSIONS: [&str; 2] = ["v1beta2", "v1beta1"];

pub(super) struct MetricsClient<'a> {
    client: &'a Client,
    mapper: &'a Mapper,
    namespace: &'a str,
}

#[derive(Deserialize)]
struct ResourceItem {
    metadata: Named,
    #[serde(default)]
    timestamp: Option<Timestamp>,
    #[serde(default)]
    window: String,
    #[serde(default, deserialize_with = "null_as_empty")]
    containers: Vec<ContainerItem>,
}

#[derive(Deserialize)]
struct ContainerItem {
    name: String,
    #[serde(default)]
    usage: Option<HashMap<String, Milli>>,
}

/// An item of the custom or the external metrics API.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ValueItem {
    #[serde(default)]
    described_object: Named,
    value: Milli,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Named {
    name: String,
}

impl<'a> MetricsClient<'a> {
    pub(super) fn new(client: &'a Client, mapper: &'a Mapper, namespace: &'a str) -> MetricsClient<'a> {
        MetricsClient { client, mapper, namespace }
    }

    pub(super) fn namespace(&self) -> &str {
        self.namespace
    }

    /// The usage of a resource by pods, or by one container of each. A pod without a value for some container has none.
    pub(super) async fn resource(
        &self,
        name: &str,
        container: &str,
        pods: &Selector,
    ) -> Result<PodMetrics, String> {
        let selector = pods.to_string();
        let listed = self.list("metrics.k8s.io", "v1beta1", &["pods"], &[("labelSelector", &selector)]).await;
        let items: Vec<ResourceItem> = some("resource", listed)?;
        let metric = |item: ResourceItem| {
            let counted = item.containers.iter().filter(|one| container.is_empty() || one.name == container);
            let values = counted.map(|one| Some(one.usage.as_ref()?.get(name)?.0));
            let value = values.reduce(|sum, value| Some(sum?.saturating_add(value?)))??;
            let window = duration::parse_unsigned(&item.window).unwrap_or_default();
            Some((item.metadata.name, PodMetric { value, timestamp: item.timestamp, window }))
        };
        Ok(items.into_iter().filter_map(metric).collect())
    }

    /// A custom metric of pods.
    pub(super) async fn pods(
        &self,
        name: &str,
        series: &Selector,
        pods: &Selector,
    ) -> Result<PodMetrics, String> {
        let (pods, series) = (pods.to_string(), series.to_string());
        let parameters = [("labelSelector", pods.as_str()), ("metricLabelSelector", series.as_str())];
        let listed = match self.custom_version().await {
            Ok(version) => self.list(CUSTOM, version, &["pods", "*", name], &parameters).await,
            Err(why) => Err(why),
        };
        let items: Vec<ValueItem> = some("custom", listed)?;
        // Only samples of CPU are judged by their time.
        let metric = |Milli(value)| PodMetric { value, timestamp: None, window: Duration::ZERO };
        Ok(items.into_iter().map(|item| (item.described_object.name, metric(item.value))).collect())
    }

    /// A custom metric of one object, in thousandths.
    pub(super) async fn object(
        &self,
        name: &str,
        series: &Selector,
        object: &ObjectReference,
    ) -> Result<i64, String> {
        let items = self.object_items(name, series, object).await.map_err(|why| unable("custom", &why))?;
        match items.as_slice() {
            [item] => Ok(item.value.0),
            _ => {
                let count = items.len();
                let why = format!(
                    "the custom metrics API server returned {count} results when we asked for exactly one"
                );
                Err(unable("custom", &why))
            }
        }
    }

    /// The sum of the series of an external metric, in thousandths.
    pub(super) async fn external(&self, name: &str, series: &Selector) -> Result<i64, String> {
        // The name stands in the place of a resource, which client-go writes in lower case.
        let (name, selector) = (name.to_lowercase(), series.to_string());
        let listed =
            self.list("external.metrics.k8s.io", "v1beta1", &[&name], &[("labelSelector", &selector)]).await;
        let items: Vec<ValueItem> = some("external", listed)?;
        Ok(items.iter().fold(0, |sum: i64, item| sum.saturating_add(item.value.0)))
    }

    async fn object_items(
        &self,
        name: &str,
        series: &Selector,
        object: &ObjectReference,
    ) -> Result<Vec<ValueItem>, String> {
        let (version, series) = (self.custom_version().await?, series.to_string());
        let parameters = [("metricLabelSelector", series.as_str())];
        let (group, kind) = (object.group().unwrap_or_default(), object.kind.as_str());
        if (group, kind) == ("", "Namespace") {
            // Always the autoscaler's own, whichever the reference names.
            return self.list(CUSTOM, version, &["metrics", name], &parameters).await;
        }
        let qualified =
            |name: &str| if group.is_empty() { name.to_owned() } else { format!("{name}.{group}") };
        let found = self.mapper.resource(group, kind).await;
        let resource =
            found.map_err(|why| format!("unable to map kind {} to resource: {why}", qualified(kind)))?;
        self.list(CUSTOM, version, &[&qualified(&resource.name), &object.name, name], &parameters).await
    }

    /// The most preferred of the served versions of the custom metrics API that this client knows.
    async fn custom_version(&self) -> Result<&'static str, String> {
        let group =
            self.client.find::<Value>(&format!("/apis/{CUSTOM}")).await.map_err(|error| error.message)?;
        let group = group.ok_or_else(|| format!("no custom metrics API ({CUSTOM}) registered"))?;
        let mut served = [&group["preferredVersion"]]
            .into_iter()
            .chain(group["versions"].as_array().into_iter().flatten());
        let known = served.find_map(|one| CUSTOM_VERSIONS.into_iter().find(|known| one["version"] == *known));
        known.ok_or_else(|| "no known available metric versions found".to_owned())
    }

    /// The items at a path of the namespace; `segments` are resource, name and subresource.
    async fn list<T: DeserializeOwned>(
        &self,
        group: &str,
        version: &str,
        segments: &[&str],
        parameters: &[(&str, &str)],
    ) -> Result<Vec<T>, String> {
        let path =
            path(&format!("/apis/{group}/{version}/namespaces/{}", self.namespace), segments, parameters)?;
        self.client.list(&path).await.map_err(|error| {
            let name = segments.get(1).map(|name| format!(" {name}")).unwrap_or_default();
            describe(error, &format!("{}.{group}{name}", segments[0]))
        })
    }
}

/// The items of a list that must have some.
fn some<T>(api: &str, listed: Result<Vec<T>, String>) -> Result<Vec<T>, String> {
    match listed {
        Ok(items) if items.is_empty() => Err(format!("no metrics returned from {api} metrics API")),
        listed => listed.map_err(|why| unable(api, &why)),
    }
}

fn unable(api: &str, why: &str) -> String {
    format!("unable to fetch metrics from {api} metrics API: {why}")
}
