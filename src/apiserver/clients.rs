//! What works beside an API server: controllers, scheduler, simulated nodes.
//!
//! # Invariants
//! - At a stop they end first, and another server can go on at once.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_api::edge::clock;
use keelson_controllers::Options;
use keelson_controlplane::clients::{Clients, Part};
use keelson_controlplane::machine;
use keelson_controlplane::serve::ControlPlane;
use tokio::task::JoinHandle;

use crate::config::apiserver::ApiServer;
use crate::server::StartError;

/// A store without a quorum must not keep the program from stopping.
const GIVE_WAY_WITHIN: Duration = Duration::from_secs(1);

/// From it nodes have the addresses of their pods: room for 256 of them, beside the usual range of services.
const CLUSTER_CIDR: &str = "10.244.0.0/16";

#[derive(Default)]
pub(super) struct Running {
    parts: Vec<Arc<dyn Part>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Running {
    /// Starts what the configuration names. `trusted` is the file by which clients know the API, `authority` that of the certificate with
    /// which the cluster signs.
    pub(super) fn start(
        control_plane: &ControlPlane,
        config: &ApiServer,
        address: SocketAddr,
        trusted: &Path,
        authority: &Path,
    ) -> Result<Running, StartError> {
        let clients = Clients::beside(control_plane);
        // The address alone may be a loopback one, as on other machines.
        let machine = machine::names().into_iter().next().unwrap_or_default();
        let identity = format!("{machine}_{address}");
        let mut running = Running::default();
        if !config.controllers.is_empty() {
            let trusted = std::fs::read_to_string(trusted).map_err(|error| {
                StartError::new(format!("read {}", trusted.display()), "see the cause").caused_by(error)
            })?;
            let options = Options {
                identity: identity.clone(),
                authority: Arc::new(control_plane.signer(trusted, authority.to_owned())),
                enabled: config.controllers.clone(),
                cluster_cidrs: vec![CLUSTER_CIDR.to_owned()],
            };
            running.begin(clients.controllers(options));
        }
        if config.schedules {
            running.begin(clients.scheduler(&identity));
        }
        if config.nodes > 0 {
            tracing::info!(nodes = config.nodes, "nodes are simulated: their pods are played, not run");
            running.begin(clients.nodes(&identity, config.nodes));
        }
        Ok(running)
    }

    fn begin(&mut self, part: impl Part + 'static) {
        let part: Arc<dyn Part> = Arc::new(part);
        self.parts.push(Arc::clone(&part));
        self.tasks.push(tokio::spawn(async move { part.run().await }));
    }

    /// Ends them and gives their lead back.
    pub(super) async fn stop(self) {
        for task in &self.tasks {
            task.abort();
        }
        // The error is that they were ended.
        drop(future::join_all(self.tasks).await);
        let resigned = future::join_all(self.parts.iter().map(|part| part.resign()));
        if clock::within(GIVE_WAY_WITHIN, resigned).await.is_none() {
            tracing::info!("could not give the lead of the controllers back; it ends by itself");
        }
    }
}
