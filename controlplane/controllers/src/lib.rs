//! The loops that make a cluster what its objects say.
//!
//! Owns [`Controllers`], which runs them where this process leads. Each controller is a module under upstream's name, and a row
//! of [`registry`].
//!
//! # Invariants
//! - A controller reads and writes through the API, as the user and with the rights it has upstream, so any of them can be left
//!   out and the real one run instead.
//! - Those that make and remove pods, and what only one may write, give way to a kube-controller-manager that works
//!   ([`Counterpart`]).
//! - Each decides by what is there, never by what it was told, so an event more or less changes nothing.
//!
//! Source: k8s.io/kubernetes `cmd/kube-controller-manager`.

pub mod authority;
mod bootstrap;
mod certificates;
mod clusterrole_aggregation;
mod consistency;
mod controller_ref;
mod data;
mod deployment;
mod disruption;
mod endpoint;
mod endpointslice;
mod endpointslicemirroring;
mod garbage_collector;
mod namespace;
mod nodeipam;
mod nodelifecycle;
mod per_namespace;
mod pod_status;
mod podgc;
pub mod registry;
mod replicaset;
mod resource_quota;
mod service_cidr;
mod serviceaccount;
mod tainteviction;
mod ttl;
mod ttl_after_finished;
mod volume;

use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::backoff::Backoff;
use keelson_client::{
    Api, Client, Clock, Controller, Counterpart, Informers, LeaderElector, Resource, Subscription, User,
    controller, discovery,
};
use tokio::sync::Notify;

use authority::Authority;
use controller::Watched;
use registry::Registration;

/// The Lease of the one who runs the controllers. A real kube-controller-manager has its own: it must not wait for the end of one that
/// does less.
const LEASE: &str = "keelson-controllers";
const COUNTERPART: &str = "kube-controller-manager";
const AGENT: &str = "kube-controller-manager/v1.37.0";
/// Where users define resources, and where they name servers that have more.
const DEFINING: [(&str, &str); 2] =
    [("apiextensions.k8s.io", "customresourcedefinitions"), ("apiregistration.k8s.io", "apiservices")];
/// How long both are left to settle before it is asked what they add.
const SETTLED_AFTER: Duration = Duration::from_secs(1);
/// How often it is asked anyway, as upstream.
const ASKED_EVERY: Duration = Duration::from_secs(30);

/// What the program decides.
#[derive(Clone)]
pub struct Options {
    /// The name under which this process leads: another for each, and the same after a restart.
    pub identity: String,
    /// Who signs for the cluster.
    pub authority: Arc<dyn Authority>,
    /// Which controllers run, as kube-controller-manager is told: `*` for all, a name, or `-` and a name for one that does not.
    pub enabled: Vec<String>,
    /// Ranges from which nodes have the addresses of their pods, one of each family, as `--cluster-cidr`; none where something else
    /// gives them.
    pub cluster_cidrs: Vec<String>,
}

pub struct Controllers {
    leader: LeaderElector,
    counterpart: Counterpart,
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    options: Options,
}

/// What a controller is made of.
struct Context {
    /// Asks as the controller's own service account.
    client: Client,
    /// Asks as kube-controller-manager, whose right is to read everything, for accounts that may only write.
    reader: Client,
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    authority: Arc<dyn Authority>,
    /// Everything that is served.
    resources: Arc<[Resource]>,
    /// See [`Options`].
    cluster_cidrs: Vec<String>,
}

/// The client that reads and leads for all controllers.
pub fn client(api: Arc<dyn Api>) -> Client {
    Client::new(api, User::new("system:kube-controller-manager", []), AGENT)
}

impl Controllers {
    /// Controllers that ask as `client` and know the cluster by `informers`.
    pub fn new(
        client: Client,
        informers: Arc<Informers>,
        clock: Arc<dyn Clock>,
        options: Options,
    ) -> Controllers {
        let leader = LeaderElector::new(client, Arc::clone(&clock), LEASE, options.identity.clone());
        let counterpart = Counterpart::new(&informers, &clock, COUNTERPART);
        Controllers { leader, counterpart, informers, clock, options }
    }

    /// Runs them whenever this process has the lead; never ends.
    pub async fn run(&self) {
        // Watches that are open are read whoever leads.
        future::join(self.informers.run(), self.leader.run(|| self.work())).await;
    }

    /// Lets another have the lead, once nothing runs here any more.
    pub async fn resign(&self) {
        self.leader.resign().await;
    }

    /// Runs all that are to run.
    async fn work(&self) {
        let reader = self.leader.client();
        let resources = self.resources(&reader).await;
        future::join(self.known(&reader, &resources), self.general(&reader, Arc::clone(&resources))).await;
    }

    /// Runs those for kinds that every server has, and others once some give way or need not any more. Nodes that were silent for a while
    /// are known here, so these go on whatever users do to the rest.
    async fn known(&self, reader: &Client, resources: &Arc<[Resource]>) {
        let mut gives_way = self.counterpart.works().await;
        let mut held = Vec::new();
        loop {
            let is_due = |known: &Registration| !(known.is_general || gives_way && known.gives_way);
            let run = self.run_those(reader, resources, is_due, &mut held);
            tokio::select! {
                biased;
                () = self.counterpart.until(!gives_way) => {}
                () = run => return,
            }
            gives_way = !gives_way;
        }
    }

    /// Runs those for whatever is served, and anew whenever users have changed that.
    async fn general(&self, reader: &Client, mut resources: Arc<[Resource]>) {
        let mut held = Vec::new();
        loop {
            let run = self.run_those(reader, &resources, |known| known.is_general, &mut held);
            let changed = tokio::select! {
                biased;
                changed = self.changed(reader, &resources) => changed,
                () = run => return,
            };
            resources = changed;
        }
    }

    /// Runs some of those that are enabled; `held` is what those before them were told of, and then what these are.
    async fn run_those(
        &self,
        reader: &Client,
        resources: &Arc<[Resource]>,
        are_meant: impl Fn(&Registration) -> bool,
        held: &mut Vec<Watched>,
    ) {
        let controllers = self.controllers(reader, resources, are_meant);
        // Those before are dropped only when the new ones are there, so what both watch stays in the caches.
        *held = controller::subscribe(&controllers, resources, &self.informers);
        controller::run(&controllers, held, &self.informers, &*self.clock).await;
    }

    /// What is served once that is not the same any more.
    async fn changed(&self, client: &Client, known: &Arc<[Resource]>) -> Arc<[Resource]> {
        let is_told = Arc::new(Notify::new());
        let defining =
            known.iter().filter(|known| DEFINING.iter().any(|(group, name)| known.is(group, name)));
        let subscribe = |resource| {
            let is_told = Arc::clone(&is_told);
            self.informers.subscribe(resource, move |_| is_told.notify_one())
        };
        let _subscriptions: Vec<Subscription> = defining.map(subscribe).collect();
        loop {
            tokio::select! {
                biased;
                // They mostly come several at once, and each changes several times.
                () = is_told.notified() => self.clock.sleep(SETTLED_AFTER).await,
                // An extension server that is updated says nothing.
                () = self.clock.sleep(ASKED_EVERY) => {}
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
                Err(error) => tracing::warn!(%error, "cannot find out what the API serves"),
            }
        }
    }

    /// Those that are enabled and meant.
    fn controllers(
        &self,
        reader: &Client,
        resources: &Arc<[Resource]>,
        are_meant: impl Fn(&Registration) -> bool,
    ) -> Vec<Arc<dyn Controller>> {
        let make = |known: &registry::Registration| {
            (known.new)(&Context {
                client: if known.account.is_empty() {
                    reader.clone()
                } else {
                    reader.as_account(known.account)
                },
                reader: reader.clone(),
                informers: Arc::clone(&self.informers),
                clock: Arc::clone(&self.clock),
                authority: Arc::clone(&self.options.authority),
                resources: Arc::clone(resources),
                cluster_cidrs: self.options.cluster_cidrs.clone(),
            })
        };
        let enabled = registry::REGISTRY.iter().filter(|known| known.is_enabled(&self.options.enabled));
        enabled.filter(|known| are_meant(known)).map(make).collect()
    }
}
