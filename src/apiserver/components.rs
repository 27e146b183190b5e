//! Starts and stops the in-process components: controllers, scheduler, simulated nodes.
//!
//! # Invariants
//! - At shutdown they stop first and release their leases, so another server can take over at once.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_controllers::{Options, local_path};
use keelson_controlplane::components::{Component, Components, ConfigurationFile};
use keelson_controlplane::machine;
use keelson_controlplane::serve::ControlPlane;
use keelson_edge::clock;
use tokio::task::JoinHandle;

use crate::config::apiserver::ApiServer;
use crate::server::StartError;

/// A store without a quorum must not keep the program from stopping.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The content of `--scheduler-config`, or the defaults.
pub(super) fn scheduler_file(config: &ApiServer) -> Result<ConfigurationFile, StartError> {
    let Some(path) = &config.scheduler_config else { return Ok(ConfigurationFile::default()) };
    crate::config::scheduler::read_file(path)
        .map_err(|error| StartError::new(format!("--scheduler-config: {error}"), error.remedy()))
}

#[derive(Default)]
pub(super) struct Running {
    components: Vec<Arc<dyn Component>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Running {
    /// Starts the configured components. `trusted` is the root CA file published to clients, `authority` the signing CA's file.
    pub(super) fn start(
        control_plane: &ControlPlane,
        config: &ApiServer,
        scheduler: ConfigurationFile,
        address: SocketAddr,
        trusted: &Path,
        authority: &Path,
    ) -> Result<Running, StartError> {
        let clients = Components::in_process(control_plane);
        // The address alone may be a loopback one, as on other machines.
        let machine = machine::names().into_iter().next().unwrap_or_default();
        let identity = format!("{machine}_{address}");
        let mut running = Running::default();
        running.spawn(clients.cluster_network(control_plane, config.services.dns()));
        if !config.controllers.is_empty() {
            let trusted = std::fs::read_to_string(trusted).map_err(|error| {
                StartError::new(
                    format!("read {}", trusted.display()),
                    "check that the file exists and is readable",
                )
                .caused_by(error)
            })?;
            let options = Options {
                identity: identity.clone(),
                signer: Arc::new(control_plane.signer(trusted, authority.to_owned())),
                enabled: config.controllers.clone(),
                cluster_cidrs: config.network.cluster_cidrs.iter().map(ToString::to_string).collect(),
            };
            let controllers = clients.controllers(options).with_autoscaler(config.autoscaler);
            running.spawn(controllers.with_node_masks(config.network.node_masks));
        }
        if local_path::is_enabled(&config.controllers) {
            // Charts written for kind and minikube name the class `standard`.
            let alias = config.up.is_some().then_some("standard");
            let has_nodes = config.nodes > 0 || config.node.real.is_some();
            running.tasks.push(tokio::spawn(clients.install_local_path(has_nodes, alias)));
        }
        if config.schedules {
            running.spawn(clients.scheduler(&identity, scheduler));
        }
        if config.nodes > 0 {
            let real_ones = config.up.filter(|_| config.node.real.is_none()).map(|_| "sudo keelson up");
            tracing::info!(
                nodes = config.nodes,
                real_ones,
                "nodes are simulated: their pods run no containers"
            );
        }
        // Beside a real node the count may be 0: that removes the simulated nodes of an earlier start.
        if config.nodes > 0 || config.node.real.is_some() {
            running.spawn(clients.nodes(&identity, config.nodes));
        }
        Ok(running)
    }

    fn spawn(&mut self, component: impl Component + 'static) {
        let component: Arc<dyn Component> = Arc::new(component);
        self.components.push(Arc::clone(&component));
        self.tasks.push(tokio::spawn(async move { component.run().await }));
    }

    /// Stops the components and releases their leader leases.
    pub(super) async fn stop(self) {
        for task in &self.tasks {
            task.abort();
        }
        // The errors only report the abort.
        drop(future::join_all(self.tasks).await);
        let resigned = future::join_all(self.components.iter().map(|component| component.resign()));
        if clock::within(RELEASE_TIMEOUT, resigned).await.is_none() {
            tracing::info!("could not release the controllers' leader lease; it will expire");
        }
    }
}
