//! The API server on its port, with bootstrap and background tasks.
//!
//! # Invariants
//! - Requests are served only once the bootstrap objects exist.
//! - Earlier connections wait in the listen backlog; none is refused.

use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use keelson_apiserver::access::authenticate;
use keelson_apiserver::access::authorize::Authorizer;
use keelson_apiserver::addresses::PortRange;
use keelson_apiserver::admission;
use keelson_apiserver::aggregation;
use keelson_apiserver::audit::Audit;
use keelson_apiserver::behavior::Behavior;
use keelson_apiserver::edge::{Edge, Limits, Policy};
use keelson_apiserver::health::StoreChecks;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::Store;
use keelson_apiserver::streams::{Kubelets, Streams};
use keelson_client::{Client, User};
use keelson_edge::listener::{self, ListenError, Listener, ServerOptions};
use keelson_inprocess::InProcess;
use keelson_schema::Schema;
use tokio::sync::watch;

use crate::ambient::SystemClock;
use crate::bootstrap::Bootstrap;
use crate::client_cert;
use crate::dialer::ClusterDialer;
use crate::loopback::LoopbackError;
use crate::network::ClusterNetwork;
use crate::post_start;
use crate::recall;
use crate::registration::{Registration, RegistrationError};
use crate::signer::Signer;

/// The control plane's configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The advertised host and port.
    pub address: String,
    /// The document of `/version`.
    pub version: Bytes,
    pub authentication: authenticate::Settings,
    /// The authorizer chain, in order.
    pub authorizers: Vec<Authorizer>,
    pub served_versions: ServedVersions,
    pub admission: admission::Settings,
    /// The range from which node ports are allocated.
    pub node_ports: PortRange,
    /// The health checks of the store.
    pub store_checks: StoreChecks,
    pub bootstrap: Bootstrap,
    pub registration: Registration,
    pub audit: Option<Arc<Audit>>,
    /// Limits on connections and requests.
    pub limits: Limits,
    /// The optional HTTP filters.
    pub policy: Policy,
    /// The settings of the handlers.
    pub behavior: Behavior,
    /// The bytes per second of an upgraded connection; `None` for no limit.
    pub connection_rate: Option<NonZeroU64>,
    /// The kubelets' preferred address types and default port.
    pub kubelets: Kubelets,
    /// The dialer for kubelets and pods.
    pub dialer: ClusterDialer,
}

pub struct ControlPlane {
    server: Arc<Server>,
    store: Arc<dyn Store>,
    edge: Arc<Edge>,
    settings: Settings,
    /// The address that has replaced the advertised one, if any has.
    moved_to: watch::Receiver<Option<IpAddr>>,
}

impl ControlPlane {
    /// A control plane whose objects are in `store`.
    pub fn new(store: Arc<dyn Store>, settings: Settings) -> ControlPlane {
        let options = Options {
            served_versions: settings.served_versions.clone(),
            address: settings.address.clone(),
            version: settings.version.clone(),
        };
        let streams = Streams::new(Arc::new(settings.dialer.clone()), settings.kubelets.clone());
        let streams = match settings.connection_rate {
            Some(rate) => streams.throttled(rate, Arc::new(SystemClock)),
            None => streams,
        };
        let server = Server::new(Schema::current(), Arc::clone(&store), Arc::new(SystemClock), options)
            .with_authentication(settings.authentication.clone())
            .with_authorization(settings.authorizers.clone())
            .with_network(Arc::new(ClusterNetwork(settings.dialer.clone())))
            .with_simulated_nodes(keelson_node::is_simulated)
            .with_streams(streams)
            .with_store_checks(settings.store_checks)
            .with_behavior(settings.behavior.clone())
            .with_admission(&settings.admission)
            .with_node_ports(settings.node_ports);
        let server = match &settings.audit {
            Some(audit) => server.with_audit(Arc::clone(audit)),
            None => server,
        };
        let server = Arc::new(server);
        let edge = Edge::with_policy(Arc::clone(&server), settings.limits.clone(), settings.policy.clone());
        ControlPlane { server, store, edge, settings, moved_to: watch::channel(None).1 }
    }

    /// The same, registered under each new address of the machine.
    #[must_use]
    pub fn following(self, moved_to: watch::Receiver<Option<IpAddr>>) -> ControlPlane {
        ControlPlane { moved_to, ..self }
    }

    /// The API server, e.g. to hand it reloaded configuration.
    pub fn server(&self) -> Arc<Server> {
        Arc::clone(&self.server)
    }

    /// The dialer of the API server's connections to nodes and pods.
    pub(crate) fn dialer(&self) -> &ClusterDialer {
        &self.settings.dialer
    }

    /// Creates missing bootstrap objects and loads the APIServices; returns the number of objects created.
    ///
    /// # Errors
    /// A request was rejected.
    pub async fn bootstrap(&self) -> Result<usize, LoopbackError> {
        let created = self.settings.bootstrap.run(&self.server).await?;
        aggregation::begin(&self.server)
            .await
            .map_err(|error| LoopbackError::from_read("apiservices", &error))?;
        Ok(created)
    }

    /// Runs registration, the post-start loops, the watch of the priority and fairness configuration and the disconnection of
    /// removed nodes, until it is dropped.
    pub fn run_background(&self) -> impl Future<Output = ()> + Send + use<> {
        let (server, store) = (Arc::clone(&self.server), Arc::clone(&self.store));
        let (registration, boot) = (self.settings.registration.clone(), self.settings.bootstrap);
        let follows = Arc::clone(&self.edge).sync_flow_control();
        let moved_to = self.moved_to.clone();
        async move {
            let loops = post_start::run(&server, &boot, &registration.host);
            futures::join!(
                registration.run(&server, &*store, moved_to),
                loops,
                follows,
                server.disconnect_removed_nodes()
            );
        }
    }

    /// Tells the nodes that have fallen silent where this server is, until it is dropped.
    pub fn recall_nodes(&self) -> impl Future<Output = ()> + Send + use<> {
        let user = User::new("system:apiserver", ["system:masters".to_owned()]);
        let client = Client::new(Arc::new(InProcess(self.server())), user, "keelson");
        let (dialer, moved_to) = (self.settings.dialer.clone(), self.moved_to.clone());
        let address = self.settings.registration.address;
        async move { recall::run(&client, &dialer, address, moved_to).await }
    }

    /// Removes this server's endpoint and identity Lease.
    ///
    /// # Errors
    /// A request failed; the leases then expire.
    pub async fn deregister(&self) -> Result<(), RegistrationError> {
        let registration = self.settings.registration.at(*self.moved_to.borrow());
        registration.deregister(&self.server, &*self.store).await
    }

    /// The signer for the CA file `authority`; `known_by` is the root CA bundle published to clients.
    pub fn signer(&self, known_by: String, authority: PathBuf) -> Signer {
        Signer::new(Arc::clone(&self.server), known_by, authority)
    }

    /// Refuses new requests until those in flight have ended, if the policy asks for that.
    pub async fn drain(&self) {
        self.edge.drain().await;
    }

    /// Begins the shutdown: watches end, and connections close after their last request.
    pub fn begin_shutdown(&self) {
        self.server.begin_shutdown();
    }

    /// Serves requests until the returned server is shut down.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn serve(
        &self,
        listeners: Vec<Listener>,
        options: ServerOptions,
    ) -> Result<listener::Server, ListenError> {
        self.edge.listen(listeners, options, Arc::new(client_cert::identify))
    }
}

impl fmt::Debug for ControlPlane {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ControlPlane").field("settings", &self.settings).finish_non_exhaustive()
    }
}
