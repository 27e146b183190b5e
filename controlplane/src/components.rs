//! The control plane components that are clients of the API: controllers, scheduler, simulated nodes.
//!
//! # Invariants
//! - They share their informers.
//! - In-process, each acts as its own user, with the permissions it would have outside.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future;
use keelson_client::{Api, ApiError, Client, Clock, Informers, LeaderElection, LeaderElector, User};
use keelson_controllers::{Controllers, local_path};
use keelson_inprocess::InProcess;
pub use keelson_node::NODES_MAX;
use keelson_node::SimulatedNodes;
use keelson_scheduler::Scheduler;
pub use keelson_scheduler::config::{ConfigurationFile, LeaderElectionSettings};
use serde_json::json;

use crate::ambient::SystemClock;
use crate::cluster_dns::ClusterDns;
use crate::serve::ControlPlane;

/// The source of the nodes' pod CIDRs: room for 256 nodes, clear of the default Service CIDR.
pub const CLUSTER_CIDR: &str = "10.244.0.0/16";

/// The ClusterRole of a node agent's service proxy and DNS, and its binding.
const NODE_NETWORK_ROLE: &str = "keelson:node-network";
/// The binding of that role in a cluster of several machines.
const ALL_NODES_BINDING: &str = "keelson:node-network:all";

/// The leader election Lease of the simulated nodes.
const NODES_LEASE: &str = "keelson-simulated-nodes";

pub struct Components {
    api: Arc<dyn Api>,
    clock: Arc<dyn Clock>,
    informers: Arc<Informers>,
}

impl Components {
    /// Clients of a server in this process.
    pub fn in_process(control_plane: &ControlPlane) -> Components {
        Components::new(Arc::new(InProcess(control_plane.server())))
    }

    /// Clients of any server.
    pub fn new(api: Arc<dyn Api>) -> Components {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        // The controllers' user may read everything.
        let informers = Informers::new(keelson_controllers::client(Arc::clone(&api)), Arc::clone(&clock));
        Components { api, clock, informers }
    }

    /// The controller manager.
    pub fn controllers(&self, options: keelson_controllers::Options) -> Controllers {
        let client = keelson_controllers::client(Arc::clone(&self.api));
        Controllers::new(client, Arc::clone(&self.informers), Arc::clone(&self.clock), options)
    }

    /// The scheduler of a server, which yields to a kube-scheduler; `identity` is this process's name in leader election.
    pub fn scheduler(&self, identity: &str, file: ConfigurationFile) -> Scheduler {
        let options = keelson_scheduler::Options {
            informers: Some(Arc::clone(&self.informers)),
            yields_to_upstream: true,
            configuration: file.configuration,
            ..keelson_scheduler::Options::new(identity)
        };
        Scheduler::new(Arc::clone(&self.api), Arc::clone(&self.clock), options)
    }

    /// The server's share of the agents' built-in network: it reaches pods through their agents while the component runs, which
    /// keeps the Service `kube-dns` at `dns_address`.
    pub fn cluster_network(&self, control_plane: &ControlPlane, dns_address: IpAddr) -> ClusterDns {
        control_plane.dialer().reach_pods_of(self.informers.cache());
        let user = User::new("system:apiserver", ["system:masters".to_owned()]);
        ClusterDns {
            client: Client::new(Arc::clone(&self.api), user, "keelson"),
            clock: Arc::clone(&self.clock),
            informers: Arc::clone(&self.informers),
            address: dns_address,
        }
    }

    /// The simulated nodes.
    pub fn nodes(&self, identity: &str, count: u32) -> Nodes {
        let client = keelson_controllers::client(Arc::clone(&self.api));
        let leader = LeaderElector::new(client, Arc::clone(&self.clock), NODES_LEASE, identity.to_owned());
        let options = keelson_node::Options { count, ..keelson_node::Options::default() };
        let (api, clock, informers) =
            (Arc::clone(&self.api), Arc::clone(&self.clock), Arc::clone(&self.informers));
        Nodes { leader, api, clock, informers, options }
    }

    /// Creates the local-path provisioner's role and StorageClass, if the cluster never had them: at once if this process
    /// `has_nodes`, or else with the first node that can hold volumes. Claims may then ask for the class by an `alias` too.
    pub fn install_local_path(
        &self,
        has_nodes: bool,
        alias: Option<&'static str>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let (admin, clock, informers) =
            (self.admin_client(), Arc::clone(&self.clock), Arc::clone(&self.informers));
        async move {
            local_path::ensure_installed(&admin, Arc::clone(&clock), (!has_nodes).then_some(&*informers))
                .await;
            if let Some(alias) = alias {
                local_path::serve_alias(&admin, clock, &informers, alias).await;
            }
        }
    }

    /// Lets one node read what its built-in service proxy and DNS need beyond a node's rights.
    ///
    /// # Errors
    /// The role or its binding is refused.
    pub async fn grant_node_network(&self, node: &str) -> Result<(), ApiError> {
        self.grant_network(NODE_NETWORK_ROLE, ["User", &format!("system:node:{node}")]).await
    }

    /// The same for every node, by a binding of its own.
    ///
    /// # Errors
    /// As [`Components::grant_node_network`].
    pub async fn grant_network_to_all_nodes(&self) -> Result<(), ApiError> {
        self.grant_network(ALL_NODES_BINDING, ["Group", "system:nodes"]).await
    }

    /// A client with all rights, as the API server itself.
    pub fn admin_client(&self) -> Client {
        Client::new(
            Arc::clone(&self.api),
            User::new("system:apiserver", ["system:masters".to_owned()]),
            "keelson",
        )
    }

    async fn grant_network(&self, binding_name: &str, [kind, subject]: [&str; 2]) -> Result<(), ApiError> {
        const GROUP: &str = "rbac.authorization.k8s.io";
        let rule = |group, resource| json!({ "apiGroups": [group], "resources": [resource], "verbs": ["list", "watch"] });
        let role = json!({
            "kind": "ClusterRole",
            "rules": [
                rule("", "namespaces"),
                rule("", "nodes"),
                rule("discovery.k8s.io", "endpointslices"),
                rule("networking.k8s.io", "servicecidrs"),
            ],
        });
        let binding = json!({
            "kind": "ClusterRoleBinding",
            "roleRef": { "apiGroup": GROUP, "kind": "ClusterRole", "name": NODE_NETWORK_ROLE },
            "subjects": [{ "apiGroup": GROUP, "kind": kind, "name": subject }],
        });
        let client = self.admin_client();
        let objects =
            [("clusterroles", NODE_NETWORK_ROLE, role), ("clusterrolebindings", binding_name, binding)];
        for (resource, name, mut object) in objects {
            object["apiVersion"] = format!("{GROUP}/v1").into();
            object["metadata"] = json!({ "name": name });
            let path = format!("/apis/{GROUP}/v1/{resource}/{name}");
            client.apply(&path, "keelson", object.to_string().into()).await?;
        }
        Ok(())
    }
}

/// The scheduler as a process of its own, with its own caches and the election that the file describes.
pub fn standalone_scheduler(api: Arc<dyn Api>, identity: &str, file: ConfigurationFile) -> Scheduler {
    let settings = file.leader_election;
    let options = keelson_scheduler::Options {
        configuration: file.configuration,
        leader_election: settings.leader_elect.then_some(LeaderElection {
            namespace: settings.resource_namespace,
            name: settings.resource_name,
            lease_duration: settings.lease_duration,
            renew_deadline: settings.renew_deadline,
            retry_period: settings.retry_period,
        }),
        ..keelson_scheduler::Options::new(identity)
    };
    Scheduler::new(api, Arc::new(SystemClock), options)
}

/// A component that runs under leader election.
#[async_trait]
pub trait Component: Send + Sync {
    /// Runs whenever this process is the leader; never returns.
    async fn run(&self);

    /// Releases the leader lease, after the component has stopped.
    async fn resign(&self);
}

#[async_trait]
impl Component for Controllers {
    async fn run(&self) {
        Controllers::run(self).await;
    }

    async fn resign(&self) {
        Controllers::release_lease(self).await;
    }
}

#[async_trait]
impl Component for Scheduler {
    async fn run(&self) {
        Scheduler::run(self).await;
    }

    async fn resign(&self) {
        Scheduler::release_lease(self).await;
    }
}

/// Simulated nodes.
pub struct Nodes {
    leader: LeaderElector,
    api: Arc<dyn Api>,
    clock: Arc<dyn Clock>,
    informers: Arc<Informers>,
    options: keelson_node::Options,
}

#[async_trait]
impl Component for Nodes {
    async fn run(&self) {
        let Nodes { leader, api, clock, informers, options } = self;
        let simulate = || {
            let (api, clock, informers) = (Arc::clone(api), Arc::clone(clock), Arc::clone(informers));
            let nodes = SimulatedNodes::with_informers(api, clock, informers, options.clone());
            async move { nodes.run().await }
        };
        // Open watches are drained whether or not this process leads.
        future::join(informers.run(), leader.run(simulate)).await;
    }

    async fn resign(&self) {
        self.leader.release().await;
    }
}

impl fmt::Debug for Components {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Clients").finish_non_exhaustive()
    }
}
