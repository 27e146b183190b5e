//! The usage of the node, its pods and their containers: `/stats/summary` and the three kinds of `/metrics`.
//!
//! # Invariants
//! - Counters are read when they are asked for; nothing is sampled in the background.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/server/stats`, `pkg/kubelet/stats`, `pkg/kubelet/metrics`.

mod cadvisor;
mod disk;
mod machine;
mod rates;
mod resource;
mod snapshot;
mod summary;
mod text;

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_cri::{error_text, labels, v1};
use keelson_metrics::text::{CONTENT_TYPE, FamilyWriter, Kind, to_f64};
use keelson_metrics::{Registry, process};

use crate::request::Request;
use crate::response::{self, Refusal, Response};
use crate::server::{Options, Ports};
use crate::{blocking, pods};
use disk::Directories;
pub use disk::walk as disk_usage;
use rates::Baseline;
use snapshot::{Depth, Snapshot};
use summary::Storage;

/// The state that outlives a request.
pub(crate) struct Stats {
    options: Arc<Options>,
    baseline: Baseline,
    directories: Arc<Directories>,
    process: Registry,
}

impl Stats {
    pub(crate) fn new(options: Arc<Options>) -> Stats {
        let registry = Registry::default();
        process::register(&registry);
        Stats { options, baseline: Baseline::default(), directories: Arc::default(), process: registry }
    }

    /// Serves `/stats/summary`.
    pub(crate) async fn summary(&self, ports: &Ports, request: &Request) -> Result<Response, Refusal> {
        let is_brief = request.first("only_cpu_and_memory") == Some("true");
        let depth = if is_brief { Depth::CpuAndMemory } else { Depth::Storage };
        let failed = |status| Refusal::internal(format!("Internal Error: {}", error_text(&status)));
        let (snapshot, rates) = self.baseline.measure(ports, depth).await.map_err(failed)?;
        let bound = ports.node.pods().await;
        let images =
            if is_brief { None } else { ports.runtime.image_fs_info(v1::ImageFsInfoRequest {}).await.ok() };
        let (options, directories, clock) =
            (Arc::clone(&self.options), Arc::clone(&self.directories), Arc::clone(&ports.clock));
        Ok(blocking(move || {
            let storage = (!is_brief).then(|| Storage::new(&options, &directories, &*clock, images));
            response::json(&summary::summary(&options.node_name, &snapshot, &rates, &bound, storage.as_ref()))
        })
        .await)
    }

    /// Serves `/metrics/resource`.
    pub(crate) async fn resource_metrics(&self, ports: &Ports) -> Response {
        let snapshot = Snapshot::take(ports, Depth::CpuAndMemory).await;
        let log = |status: &_| {
            tracing::warn!(error = error_text(status), "cannot list containers for resource metrics")
        };
        response::ok(CONTENT_TYPE, resource::text(snapshot.inspect_err(log).ok().as_ref()))
    }

    /// Serves `/metrics/cadvisor`.
    pub(crate) async fn cadvisor_metrics(&self, ports: &Ports) -> Result<Response, Refusal> {
        let snapshot = Snapshot::take(ports, Depth::Network)
            .await
            .map_err(|status| Refusal::internal(error_text(&status)))?;
        Ok(response::ok(CONTENT_TYPE, blocking(move || cadvisor::text(&snapshot)).await))
    }

    /// Serves `/metrics`. While the runtime is away its numbers are missing.
    pub(crate) async fn kubelet_metrics(&self, ports: &Ports) -> Response {
        let mut out = String::new();
        let help = "The node's name. The count is always 1.";
        FamilyWriter::new(&mut out, "kubelet_node_name", help, Kind::Gauge)
            .sample(&[("node", &self.options.node_name)], 1.0);
        if let Ok(listed) = ports.runtime.list_containers(v1::ListContainersRequest::default()).await {
            let mut counts = BTreeMap::new();
            for container in
                listed.containers.iter().filter(|container| container.labels.contains_key(labels::POD_UID))
            {
                let state =
                    container.state().as_str_name().trim_start_matches("CONTAINER_").to_ascii_lowercase();
                *counts.entry(state).or_insert(0.0) += 1.0;
            }
            let help = "Containers of the runtime, by state.";
            let mut family = FamilyWriter::new(&mut out, "kubelet_running_containers", help, Kind::Gauge);
            for (state, count) in &counts {
                family.sample(&[("container_state", state)], *count);
            }
        }
        if let Ok(sandboxes) = pods::ready_sandboxes(&ports.runtime, &[]).await {
            let (help, count) = ("Pods that have a running sandbox.", to_f64(sandboxes.len() as u64));
            FamilyWriter::new(&mut out, "kubelet_running_pods", help, Kind::Gauge).sample(&[], count);
        }
        out.push_str(&self.process.text());
        response::ok(CONTENT_TYPE, out)
    }
}

#[cfg(test)]
mod tests;
