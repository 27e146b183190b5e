//! The scheduler as a client of the API: its settings, and its life under leader election.
//!
//! # Invariants
//! - Of several processes one schedules, and its writes carry the version of its Lease.
//! - Each term begins with an empty core, which learns all that exists.
//! - The roles `system:kube-scheduler` and `system:volume-scheduler` allow every request but those for another Lease.
//!
//! Source: k8s.io/kubernetes `cmd/kube-scheduler/app`, `pkg/scheduler/scheduler.go`.

mod advice;
mod dispatch;
mod watches;
mod writes;

use std::sync::Arc;

use futures::future;
use keelson_client::{Api, Client, Clock, Informers, LeaderElection, LeaderElector, UpstreamComponent, User};

use crate::core::Core;
use crate::events::Events;
use crate::profile::Configuration;
use dispatch::Dispatcher;
use watches::Watches;
use writes::Writer;

const USER: &str = "system:kube-scheduler";
const AGENT: &str = "kube-scheduler/v1.37.0";
/// That of a real kube-scheduler, so the two never schedule at once.
const LEASE: &str = "kube-scheduler";
/// The Lease of a scheduler that yields to it.
const OWN_LEASE: &str = "keelson-scheduler";

/// Settings of a scheduler.
#[derive(Clone)]
pub struct Options {
    /// The leader election identity: unique, and stable across restarts.
    pub identity: String,
    /// Caches shared with other parts of the process. Without them the scheduler has its own.
    pub informers: Option<Arc<Informers>>,
    /// Whether this scheduler stops while a real kube-scheduler runs, and holds the Lease `keelson-scheduler` in the place of
    /// `kube-scheduler`. Otherwise the two compete for one Lease.
    pub yields_to_upstream: bool,
    /// The profiles.
    pub configuration: Configuration,
    /// The Lease that a process must hold to schedule. With none, no second process may run.
    pub leader_election: Option<LeaderElection>,
    /// Bindings in flight.
    pub bindings_max: usize,
}

impl Options {
    /// The defaults for a process.
    pub fn new(identity: impl Into<String>) -> Options {
        Options {
            identity: identity.into(),
            informers: None,
            yields_to_upstream: false,
            configuration: Configuration::default(),
            leader_election: Some(LeaderElection::new(LEASE)),
            // A store that syncs its log once for many writes gains from many at once; more only delay the renewal of Leases.
            bindings_max: 64,
        }
    }
}

/// Watches the API, and writes what a [`Core`] decides.
pub struct Scheduler {
    clock: Arc<dyn Clock>,
    informers: Arc<Informers>,
    leader: Option<LeaderElector>,
    upstream: Option<UpstreamComponent>,
    writer: Writer,
    options: Options,
}

impl Scheduler {
    /// A scheduler of the cluster behind an API.
    pub fn new(api: Arc<dyn Api>, clock: Arc<dyn Clock>, options: Options) -> Scheduler {
        let client = Client::new(api, User::new(USER, []), AGENT);
        let own = || Informers::new(client.clone(), Arc::clone(&clock));
        let informers = options.informers.clone().unwrap_or_else(own);
        let lease = if options.yields_to_upstream { OWN_LEASE } else { LEASE };
        let leader = options.leader_election.clone().map(|mut election| {
            if election.name == LEASE {
                lease.clone_into(&mut election.name);
            }
            LeaderElector::new(client.clone(), Arc::clone(&clock), lease, options.identity.clone())
                .with_election(election)
        });
        let upstream = options.yields_to_upstream.then(|| UpstreamComponent::new(&informers, &clock, LEASE));
        let writer = Writer {
            client: leader.as_ref().map_or_else(|| client.clone(), LeaderElector::client),
            events: Events::new(client, Arc::clone(&clock), &options.identity),
            clock: Arc::clone(&clock),
        };
        Scheduler { clock, informers, leader, upstream, writer, options }
    }

    /// Schedules pods whenever this process leads; never returns.
    pub async fn run(&self) {
        let schedule = async || match &self.upstream {
            Some(upstream) => upstream.run_while_inactive(|| self.schedule()).await,
            None => self.schedule().await,
        };
        let lead = async {
            match &self.leader {
                Some(leader) => leader.run(schedule).await,
                None => schedule().await,
            }
        };
        future::join(self.informers.run(), lead).await;
    }

    /// Releases the leader lease, so that another process can acquire it at once. Call it after [`Self::run`] has been dropped.
    pub async fn release_lease(&self) {
        if let Some(leader) = &self.leader {
            leader.release().await;
        }
    }

    /// Schedules pods for one term; never returns.
    async fn schedule(&self) {
        let core = Core::configured(&self.options.configuration);
        let watches = Watches::new(core, &self.informers, &self.writer.client, &self.clock);
        let _subscriptions = watches.subscribe().await;
        // Caches of its own were filled just now.
        if self.options.informers.is_some() {
            watches.caught_up().await;
        }
        Dispatcher::new(&self.writer, self.options.bindings_max).run(&watches.shared).await;
    }
}
