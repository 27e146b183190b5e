//! The credentials and rights of the node agent that `keelson up` or `keelson server` runs.

use std::path::Path;
use std::time::Duration;

use keelson_agent::NodeCredentials;
use keelson_client::Client;
use keelson_controlplane::certificates;
use keelson_controlplane::components::Components;
use keelson_controlplane::serve::ControlPlane;
use keelson_edge::clock;
use keelson_join::{Pin, admit_server_node};

use super::welcome::Kubeconfig;
use crate::config::apiserver::{ApiServer, RealNode};
use crate::server::StartError;
use crate::up;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Grants the node what its service proxy and DNS need, and starts its agent.
pub(super) async fn start(
    control_plane: &ControlPlane,
    config: &ApiServer,
    node: &RealNode,
    kubeconfig: &Kubeconfig,
) -> Result<(), StartError> {
    let components = Components::in_process(control_plane);
    // Several servers would take turns in a binding for one node.
    let granted = match config.up {
        Some(_) => components.grant_node_network(&node.name).await,
        None => components.grant_network_to_all_nodes().await,
    };
    granted.map_err(|error| {
        let remedy = "check the admission plugins, webhooks and policies that apply to ClusterRoles";
        StartError::new("grant the node the rights of its service proxy and DNS", remedy).caused_by(error)
    })?;
    send_credentials(&components.admin_client(), config, node, kubeconfig)?;
    tracing::info!(node = node.name, "starting the node agent: its pods run on containerd");
    Ok(())
}

/// Issues the node's certificates and hands them to the agent.
pub(super) fn send_credentials(
    admin: &Client,
    config: &ApiServer,
    node: &RealNode,
    kubeconfig: &Kubeconfig,
) -> Result<(), StartError> {
    let remedy = "check --data-dir and --cert-dir";
    let issued =
        certificates::issue_node(&config.certificates, &node.name, &node.addresses, clock::unix_now());
    let issued =
        issued.map_err(|error| StartError::new("issue the node's certificates", remedy).caused_by(error))?;
    let key = Pin::of_first(&issued.client.0).expect("it was just issued");
    tokio::spawn(admit_key(admin.clone(), node.name.clone(), key));
    let read = |path: &Path| {
        let failed = StartError::new(format!("read {}", path.display()), remedy);
        std::fs::read_to_string(path).map_err(|error| failed.caused_by(error))
    };
    let credentials = NodeCredentials {
        server: node
            .balancer_port
            .map_or_else(|| kubeconfig.server().to_owned(), |port| format!("https://127.0.0.1:{port}")),
        server_ca: read(kubeconfig.authority())?,
        client_ca: read(&config.certificates.join("ca.crt"))?,
        client: issued.client,
        serving: issued.serving,
    };
    up::send(&credentials).map_err(|error| {
        StartError::new("hand the certificates to the node agent", "start the program again").caused_by(error)
    })
}

/// Has the cluster accept the node's key, in case another machine has had its name. After a move the quorum may take a while.
async fn admit_key(admin: Client, node: String, key: Pin) {
    while let Err(error) = admit_server_node(&admin, &node, key, crate::join::clock().now()).await {
        tracing::warn!(%error, "cannot record the key of this server's node; retrying");
        clock::sleep(RETRY_DELAY).await;
    }
}
