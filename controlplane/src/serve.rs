//! The API server on its port, with the objects that every cluster begins with.
//!
//! # Invariants
//! - Clients are answered only when the first objects are there.
//! - Connections that came earlier have waited in the port's queue, none was refused.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use keelson_api::edge::listener::{self, ListenError, Listener, ServerOptions};
use keelson_apiserver::access::authenticate;
use keelson_apiserver::access::authorize::Authorizer;
use keelson_apiserver::addresses::PortRange;
use keelson_apiserver::admission;
use keelson_apiserver::aggregation;
use keelson_apiserver::audit::Audit;
use keelson_apiserver::edge::{Edge, Limits};
use keelson_apiserver::offer::Offer;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::Store;
use keelson_apiserver::streams::{Kubelets, Streams};
use keelson_schema::Schema;

use crate::ambient::World;
use crate::boot::Boot;
use crate::identify::Identify;
use crate::network::Internet;
use crate::own::OwnError;
use crate::presence::{Presence, PresenceError};
use crate::reach::Reach;
use crate::signer::Signer;
use crate::upkeep;

/// What the program decides.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Host and port at which clients reach the server, as it tells them.
    pub address: String,
    /// The document of `/version`.
    pub version: Bytes,
    /// Who is recognised.
    pub authentication: authenticate::Settings,
    /// Who judges requests, in this order.
    pub authorizers: Vec<Authorizer>,
    /// Which versions are served.
    pub offer: Offer,
    /// What the cluster wants of objects beyond the rules of their kinds.
    pub admission: admission::Settings,
    /// Which ports of nodes services get.
    pub node_ports: PortRange,
    /// What the first objects say of the cluster.
    pub boot: Boot,
    /// What the cluster is told of this server.
    pub presence: Presence,
    /// Where requests are written down.
    pub audit: Option<Arc<Audit>>,
    /// What clients may cost.
    pub limits: Limits,
    /// How kubelets are found.
    pub kubelets: Kubelets,
    /// How connections to them and to pods are made.
    pub reach: Reach,
}

pub struct ControlPlane {
    server: Arc<Server>,
    store: Arc<dyn Store>,
    edge: Arc<Edge>,
    settings: Settings,
}

impl ControlPlane {
    /// A control plane whose objects are in `store`.
    pub fn new(store: Arc<dyn Store>, settings: Settings) -> ControlPlane {
        let options = Options {
            offer: settings.offer.clone(),
            address: settings.address.clone(),
            version: settings.version.clone(),
        };
        let streams = Streams::new(Arc::new(settings.reach.clone()), settings.kubelets.clone());
        let server = Server::new(Schema::current(), Arc::clone(&store), Arc::new(World), options)
            .with_authentication(settings.authentication.clone())
            .with_authorization(settings.authorizers.clone())
            .with_network(Arc::new(Internet))
            .with_simulated_nodes(keelson_node::is_simulated)
            .with_streams(streams)
            .with_admission(&settings.admission)
            .with_node_ports(settings.node_ports);
        let server = match &settings.audit {
            Some(audit) => server.with_audit(Arc::clone(audit)),
            None => server,
        };
        let server = Arc::new(server);
        let edge = Edge::new(Arc::clone(&server), settings.limits.clone());
        ControlPlane { server, store, edge, settings }
    }

    /// The server itself: who watches over its files tells it what changed.
    pub fn server(&self) -> Arc<Server> {
        Arc::clone(&self.server)
    }

    /// Makes the first objects that are missing, and finds out who else serves any; gives how many it made.
    ///
    /// # Errors
    /// One was refused.
    pub async fn boot(&self) -> Result<usize, OwnError> {
        let made = self.settings.boot.run(&self.server).await?;
        aggregation::begin(&self.server)
            .await
            .map_err(|refused| OwnError::unread("apiservices", &refused))?;
        Ok(made)
    }

    /// Tells the cluster of this server, sees to what every server sees to, and follows what the cluster says of the priorities
    /// of requests, until it is dropped.
    pub fn stay(&self) -> impl Future<Output = ()> + Send + use<> {
        let (server, store) = (Arc::clone(&self.server), Arc::clone(&self.store));
        let (presence, boot) = (self.settings.presence.clone(), self.settings.boot);
        let follows = Arc::clone(&self.edge).follow();
        async move {
            let upkeep = upkeep::run(&server, &boot, &presence.host);
            futures::join!(presence.stay(&server, &*store), upkeep, follows);
        }
    }

    /// Tells the cluster that this server goes.
    ///
    /// # Errors
    /// Something was refused; the cluster finds out by itself.
    pub async fn depart(&self) -> Result<(), PresenceError> {
        self.settings.presence.leave(&self.server, &*self.store).await
    }

    /// What signs for the cluster, with the authority in a file; `known_by` is what others are told to trust.
    pub fn signer(&self, known_by: String, authority: PathBuf) -> Signer {
        Signer::new(Arc::clone(&self.server), known_by, authority)
    }

    /// Says that the server goes: watches end, and connections with their last request.
    pub fn leave(&self) {
        self.server.leave();
    }

    /// Answers clients until the server it gives is shut down.
    ///
    /// # Errors
    /// A thread cannot be made.
    pub fn serve(
        &self,
        listeners: Vec<Listener>,
        options: ServerOptions,
    ) -> Result<listener::Server, ListenError> {
        let edge = Arc::clone(&self.edge);
        listener::Server::start(listeners, options, move |_| Identify { inner: edge.requests() })
    }
}

impl fmt::Debug for ControlPlane {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ControlPlane").field("settings", &self.settings).finish_non_exhaustive()
    }
}
