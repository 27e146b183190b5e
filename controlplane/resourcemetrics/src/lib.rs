//! The resource metrics API, `metrics.k8s.io`: the CPU and memory usage of nodes and pods, for `kubectl top` and the autoscaler.
//!
//! [`ResourceMetrics`] is an extension of the API server, in the place of metrics-server.
//!
//! | file | content |
//! |---|---|
//! | `cluster.rs` | the pods and nodes that a request selects |
//! | `scraper.rs`, `rates.rs`, [`exposition`] | the usage on real nodes, from their `/metrics/resource` |
//! | `simulated.rs` | the usage on simulated nodes, from annotations |
//! | `objects.rs` | `NodeMetrics`, `PodMetrics`, their lists and tables |
//!
//! # Invariants
//! - Nodes are read only for a request, so a cluster in which nobody asks pays nothing.
//! - Nothing is stored, and every server answers by itself.
//! - A node that does not answer costs the response its own items, and adds a warning.
//!
//! Source: sigs.k8s.io/metrics-server `pkg/api`; k8s.io/metrics `pkg/apis/metrics`.

#[cfg(test)]
mod api_test;
mod cluster;
pub mod exposition;
mod objects;
mod rates;
mod scraper;
mod simulated;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{self, BoxFuture};
use keelson_apiserver::StatusError;
use keelson_apiserver::aggregation::{Extension, ExtensionRequest};
use keelson_apiserver::request::RequestInfo;
use keelson_apiserver::request::negotiation::ResponseKind;
use keelson_apiserver::request::options::ListOptions;
use keelson_apiserver::response::{self, ApiResponse, Negotiated};
use keelson_apiserver::server::Server;
use keelson_apiserver::status_error::Qualified;
use keelson_client::Clock;
use keelson_schema::Object;
use keelson_schema::go::quoted;

use cluster::{Node, NodeKind, Pod, Selection};
use objects::{Item, Resource};
use rates::NodeUsage;
use scraper::Scraper;

const GROUP: &str = "metrics.k8s.io";
/// Warnings are headers, and thousands of nodes may fail at once.
const WARNINGS_MAX: usize = 5;

/// The handlers of `metrics.k8s.io`.
pub struct ResourceMetrics {
    clock: Arc<dyn Clock>,
    scraper: Scraper,
}

/// The items of a response, and the reasons for missing ones.
#[derive(Default)]
struct Collected {
    items: Vec<Item>,
    warnings: BTreeSet<String>,
}

impl ResourceMetrics {
    /// An extension for [`Server::set_extension`].
    pub fn new(clock: Arc<dyn Clock>) -> ResourceMetrics {
        ResourceMetrics { scraper: Scraper::new(Arc::clone(&clock)), clock }
    }

    async fn respond(&self, request: ExtensionRequest<'_>) -> Result<ApiResponse, StatusError> {
        let ExtensionRequest { server, info, query, headers } = request;
        let resource = route(info)?;
        let negotiated = Negotiated::new(headers, query, ResponseKind::Transformable)?;
        let options = ListOptions::parse(query).map_err(StatusError::bad_request)?;
        let is_list = info.verb == "list";
        let selection = if is_list { list_selection(info, &options)? } else { Selection::Named(&info.name) };
        let Collected { items, warnings } = match resource {
            Resource::Nodes => self.of_nodes(server, cluster::nodes(server, &selection).await?).await?,
            Resource::Pods => {
                self.of_pods(server, cluster::pods(server, &info.namespace, &selection).await?).await?
            }
        };
        let warnings = abridged(warnings);
        if !is_list && items.is_empty() {
            let name =
                if info.namespaced { format!("{}/{}", info.namespace, info.name) } else { info.name.clone() };
            let kind = resource.kind().to_ascii_lowercase();
            let error = StatusError::not_found(Qualified { group: GROUP, name: &kind }, &name);
            return Err(StatusError { warnings, ..error });
        }
        let form = objects::Form { resource, version: &info.version, is_list, now: self.clock.now() };
        Ok(response::with_warnings(form.response(&negotiated, query, &items)?, &warnings))
    }

    async fn of_nodes(&self, server: &Server, nodes: Vec<Node>) -> Result<Collected, StatusError> {
        let mut collected = Collected::default();
        let scraped = self.scrape(server, &nodes, &mut collected.warnings).await;
        let now = self.clock.now();
        let simulated: Vec<&Node> = nodes.iter().filter(|node| node.kind == NodeKind::Simulated).collect();
        let mut sums: BTreeMap<&str, _> =
            simulated.iter().map(|node| (&*node.name, simulated::idle(now))).collect();
        let pods = match simulated.as_slice() {
            [] => Vec::new(),
            [node] => cluster::running_pods(server, Some(&node.name)).await?,
            _ => cluster::running_pods(server, None).await?,
        };
        for pod in &pods {
            let Some(sum) = sums.get_mut(pod.node.as_str()) else { continue };
            match simulated::usage(pod, now) {
                Ok(containers) => containers.iter().for_each(|(_, usage)| sum.add(usage)),
                Err(why) => drop(collected.warnings.insert(why)),
            }
        }
        for node in &nodes {
            let usage = scraped.get(&node.name).and_then(|usage| usage.node());
            if let Some(usage) = usage.or(sums.get(node.name.as_str()).copied()) {
                let (name, labels) = (node.name.clone(), node.labels.clone());
                collected.items.push(Item {
                    namespace: String::new(),
                    name,
                    labels,
                    total: usage,
                    containers: Vec::new(),
                });
            }
        }
        Ok(collected)
    }

    async fn of_pods(&self, server: &Server, pods: Vec<Pod>) -> Result<Collected, StatusError> {
        let mut collected = Collected::default();
        let nodes = cluster::nodes_of(server, &pods).await?;
        let scraped = self.scrape(server, &nodes, &mut collected.warnings).await;
        let simulated = nodes.iter().filter(|node| node.kind == NodeKind::Simulated);
        let (simulated, now): (BTreeSet<&str>, _) =
            (simulated.map(|node| &*node.name).collect(), self.clock.now());
        for pod in pods {
            let containers = if simulated.contains(pod.node.as_str()) {
                simulated::usage(&pod, now).map_err(|why| collected.warnings.insert(why)).unwrap_or_default()
            } else {
                scraped
                    .get(&pod.node)
                    .map(|usage| usage.containers(&pod.namespace, &pod.name))
                    .unwrap_or_default()
            };
            collected.items.extend(Item::of_pod(pod, containers));
        }
        Ok(collected)
    }

    /// The usage on the real ones of some nodes, by name.
    async fn scrape(
        &self,
        server: &Server,
        nodes: &[Node],
        warnings: &mut BTreeSet<String>,
    ) -> BTreeMap<String, Arc<NodeUsage>> {
        self.scraper.forget_unused();
        let mut found = BTreeMap::new();
        let mut scrapes = Vec::new();
        for node in nodes {
            scrapes.push(async move {
                match node.kind {
                    NodeKind::Real => self.scraper.usage(server, &node.name).await.map(Some),
                    NodeKind::Simulated => Ok(None),
                    NodeKind::Silent => Err("it has stopped posting its status".to_owned()),
                }
            });
        }
        for (node, usage) in nodes.iter().zip(future::join_all(scrapes).await) {
            match usage {
                Ok(usage) => found.extend(usage.map(|usage| (node.name.clone(), usage))),
                Err(why) => {
                    warnings.insert(format!("no metrics from node {}: {why}", quoted(&node.name)));
                }
            }
        }
        found
    }
}

impl Extension for ResourceMetrics {
    fn group(&self) -> &'static str {
        GROUP
    }

    fn versions(&self) -> &'static [&'static str] {
        &["v1", "v1beta1"]
    }

    fn resources(&self, version: &str) -> Object {
        objects::resource_list(version)
    }

    fn handle<'a>(
        &'a self,
        request: ExtensionRequest<'a>,
    ) -> BoxFuture<'a, Result<ApiResponse, StatusError>> {
        Box::pin(self.respond(request))
    }
}

/// The resource of a `get` or `list`. The request was authorized in the namespace of its path, so no node is reached through one.
fn route(info: &RequestInfo) -> Result<Resource, StatusError> {
    let resource = match (info.resource.as_str(), info.namespaced, info.parts.len()) {
        ("nodes", false, 1 | 2) => Resource::Nodes,
        ("pods", true, 1 | 2) | ("pods", false, 1) => Resource::Pods,
        _ => return Err(StatusError::no_resource()),
    };
    match info.verb.as_str() {
        "get" | "list" => Ok(resource),
        "watch" => {
            Err(StatusError::method_not_supported(Qualified { group: GROUP, name: &info.resource }, "watch"))
        }
        _ => Err(StatusError::method_not_allowed()),
    }
}

fn list_selection<'a>(info: &'a RequestInfo, options: &'a ListOptions) -> Result<Selection<'a>, StatusError> {
    let mut fields = options.fields.terms().iter().map(|term| term.field.as_str());
    match fields.find(|field| !matches!(*field, "metadata.name" | "metadata.namespace")) {
        None => Ok(Selection::Matching { labels: &info.label_selector, fields: &options.fields }),
        Some(field) => Err(StatusError::bad_request(format!(
            "{} is not a known field selector: only \"metadata.name\", \"metadata.namespace\"",
            quoted(field)
        ))),
    }
}

fn abridged(warnings: BTreeSet<String>) -> Vec<String> {
    let more = warnings.len().saturating_sub(WARNINGS_MAX);
    let rest = (more > 0).then(|| format!("{more} more nodes or pods have no metrics"));
    warnings.into_iter().take(WARNINGS_MAX).chain(rest).collect()
}
