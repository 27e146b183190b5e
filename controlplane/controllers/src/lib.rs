//! The built-in kube-controller-manager.
//!
//! [`Controllers`] runs the controllers while this process is the leader. Each is a module under upstream's name, and a row of
//! [`registry`].
//!
//! # Invariants
//! - A controller reads and writes through the API, as the user and with the rights it has upstream, so any of them can be left
//!   out and the real one run instead.
//! - Controllers that create and delete pods, or must be the only writer, yield to a running kube-controller-manager
//!   ([`UpstreamComponent`]).
//! - Controllers are level-driven, so an event more or less changes nothing.
//!
//! Source: k8s.io/kubernetes `cmd/kube-controller-manager`.

mod bootstrap;
mod certificates;
mod clusterrole_aggregation;
mod consistency;
mod controller_ref;
pub mod cron;
mod cronjob;
mod daemon;
mod data;
mod dependents;
mod deployment;
mod disruption;
mod endpoint;
mod endpointslice;
mod endpointslicemirroring;
mod garbage_collector;
mod history;
mod job;
mod live;
mod namespace;
mod nodeipam;
mod nodelifecycle;
mod per_namespace;
mod pod_control;
mod pod_status;
mod podautoscaler;
mod podgc;
pub mod registry;
mod replicaset;
mod resource_quota;
mod service_cidr;
mod serviceaccount;
pub mod signing;
mod statefulset;
mod tainteviction;
mod ttl;
mod ttl_after_finished;
mod volume;

use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::backoff::Backoff;
use keelson_client::{
    Api, Client, Clock, Controller, Informers, LeaderElector, Resource, Subscription, UpstreamComponent,
    User, controller, discovery,
};
use tokio::sync::Notify;

use controller::Watched;
pub use nodeipam::NodeMaskSizes;
pub use podautoscaler::AutoscalerOptions;
use registry::Registration;
use signing::ClusterSigner;
pub use volume::local_path;

/// The leader lease. It is not kube-controller-manager's: the real one must not wait for a leader that does less.
const LEASE: &str = "keelson-controllers";
const UPSTREAM_LEASE: &str = "kube-controller-manager";
const AGENT: &str = "kube-controller-manager/v1.37.0";
/// Resources whose objects change discovery.
const API_EXTENSIONS: [(&str, &str); 2] =
    [("apiextensions.k8s.io", "customresourcedefinitions"), ("apiregistration.k8s.io", "apiservices")];
/// The delay between such a change and the next discovery.
const DISCOVERY_DEBOUNCE: Duration = Duration::from_secs(1);
/// As upstream.
const DISCOVERY_PERIOD: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Options {
    /// The leader election identity: unique, and stable across restarts.
    pub identity: String,
    pub signer: Arc<dyn ClusterSigner>,
    /// As `--controllers`: `*` for the default set, `name` to enable, `-name` to disable.
    pub enabled: Vec<String>,
    /// As `--cluster-cidr`, one per IP family; empty if something else allocates pod CIDRs.
    pub cluster_cidrs: Vec<String>,
}

pub struct Controllers {
    leader: LeaderElector,
    upstream: UpstreamComponent,
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    options: Options,
    autoscaler: AutoscalerOptions,
    node_masks: NodeMaskSizes,
}

/// The dependencies of a controller.
struct Context {
    /// Acts as the controller's own service account.
    client: Client,
    /// Acts as kube-controller-manager, which may read everything; for accounts that may only write.
    reader: Client,
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    signer: Arc<dyn ClusterSigner>,
    autoscaler: AutoscalerOptions,
    node_masks: NodeMaskSizes,
    /// Everything that is served.
    resources: Arc<[Resource]>,
    /// See [`Options`].
    cluster_cidrs: Vec<String>,
}

/// The client for informers and leader election.
pub fn client(api: Arc<dyn Api>) -> Client {
    Client::new(api, User::new("system:kube-controller-manager", []), AGENT)
}

impl Controllers {
    pub fn new(
        client: Client,
        informers: Arc<Informers>,
        clock: Arc<dyn Clock>,
        options: Options,
    ) -> Controllers {
        let leader = LeaderElector::new(client, Arc::clone(&clock), LEASE, options.identity.clone());
        let upstream = UpstreamComponent::new(&informers, &clock, UPSTREAM_LEASE);
        Controllers {
            leader,
            upstream,
            informers,
            clock,
            options,
            autoscaler: AutoscalerOptions::default(),
            node_masks: NodeMaskSizes::default(),
        }
    }

    /// Configures the horizontal pod autoscaler.
    #[must_use]
    pub fn with_autoscaler(self, autoscaler: AutoscalerOptions) -> Controllers {
        Controllers { autoscaler, ..self }
    }

    /// Sets the size of the nodes' pod CIDRs.
    #[must_use]
    pub fn with_node_masks(self, node_masks: NodeMaskSizes) -> Controllers {
        Controllers { node_masks, ..self }
    }

    /// Runs the controllers whenever this process is the leader; never returns.
    pub async fn run(&self) {
        // Open watches are drained on followers too.
        future::join(self.informers.run(), self.leader.run(|| self.work())).await;
    }

    /// Releases the leader lease. Call it after [`Self::run`] has been dropped.
    pub async fn release_lease(&self) {
        self.leader.release().await;
    }

    async fn work(&self) {
        let reader = self.leader.client();
        let resources = self.resources(&reader).await;
        future::join(
            self.run_builtin(&reader, &resources),
            self.run_dynamic(&reader, Arc::clone(&resources)),
        )
        .await;
    }

    /// Runs the controllers of built-in kinds, and restarts them when a kube-controller-manager appears or disappears. Discovery
    /// changes do not restart them, since that would reset the nodes' grace periods.
    async fn run_builtin(&self, reader: &Client, resources: &Arc<[Resource]>) {
        let mut is_yielding = self.upstream.is_active().await;
        let mut watched = Vec::new();
        loop {
            let is_due =
                |known: &Registration| !(known.is_dynamic || is_yielding && known.yields_to_upstream);
            let run = self.run_selected(reader, resources, is_due, &mut watched);
            tokio::select! {
                biased;
                () = self.upstream.until(!is_yielding) => {}
                () = run => return,
            }
            is_yielding = !is_yielding;
        }
    }

    /// Runs the controllers that depend on discovery, and restarts them when it changes.
    async fn run_dynamic(&self, reader: &Client, mut resources: Arc<[Resource]>) {
        let mut watched = Vec::new();
        loop {
            let run = self.run_selected(reader, &resources, |known| known.is_dynamic, &mut watched);
            let changed = tokio::select! {
                biased;
                changed = self.discovery_changed(reader, &resources) => changed,
                () = run => return,
            };
            resources = changed;
        }
    }

    /// Runs the selected controllers. `watched` has the previous subscriptions, and receives the new ones.
    async fn run_selected(
        &self,
        reader: &Client,
        resources: &Arc<[Resource]>,
        is_selected: impl Fn(&Registration) -> bool,
        watched: &mut Vec<Watched>,
    ) {
        let controllers = self.controllers(reader, resources, is_selected);
        // The old subscriptions are dropped after the new ones exist, so shared caches survive.
        *watched = controller::subscribe(&controllers, resources, &self.informers);
        controller::run(&controllers, watched, &self.informers, &*self.clock).await;
    }

    /// Waits until discovery changes; returns the new resources.
    async fn discovery_changed(&self, client: &Client, known: &Arc<[Resource]>) -> Arc<[Resource]> {
        let notify = Arc::new(Notify::new());
        let defining =
            known.iter().filter(|known| API_EXTENSIONS.iter().any(|(group, name)| known.is(group, name)));
        let subscribe = |resource| {
            let notify = Arc::clone(&notify);
            self.informers.subscribe(resource, move |_| notify.notify_one())
        };
        let _subscriptions: Vec<Subscription> = defining.map(subscribe).collect();
        loop {
            tokio::select! {
                biased;
                // They mostly come several at once, and each changes several times.
                () = notify.notified() => self.clock.sleep(DISCOVERY_DEBOUNCE).await,
                // An upgraded extension server causes no event.
                () = self.clock.sleep(DISCOVERY_PERIOD) => {}
            }
            let found = self.resources(client).await;
            if found != *known {
                return found;
            }
        }
    }

    async fn resources(&self, client: &Client) -> Arc<[Resource]> {
        let mut backoff = Backoff::new(Arc::clone(&self.clock));
        loop {
            backoff.wait().await;
            match discovery::discover(client).await {
                Ok(discovered) => return discovered.resources.into(),
                Err(error) => tracing::warn!(%error, "API discovery failed; retrying"),
            }
        }
    }

    fn controllers(
        &self,
        reader: &Client,
        resources: &Arc<[Resource]>,
        is_selected: impl Fn(&Registration) -> bool,
    ) -> Vec<Arc<dyn Controller>> {
        let make = |known: &registry::Registration| {
            (known.new)(&Context {
                client: if known.account.is_empty() {
                    reader.clone()
                } else {
                    reader.as_service_account(known.account)
                },
                reader: reader.clone(),
                informers: Arc::clone(&self.informers),
                clock: Arc::clone(&self.clock),
                signer: Arc::clone(&self.options.signer),
                autoscaler: self.autoscaler,
                node_masks: self.node_masks,
                resources: Arc::clone(resources),
                cluster_cidrs: self.options.cluster_cidrs.clone(),
            })
        };
        let enabled = registry::REGISTRY.iter().filter(|known| known.is_enabled(&self.options.enabled));
        enabled.filter(|known| is_selected(known)).map(make).collect()
    }
}
