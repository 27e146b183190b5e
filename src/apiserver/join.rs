//! A running server's part in joining: the published objects, the approver, and the cluster's first tokens.
//!
//! # Invariants
//! - Only a cluster's first start waits for the objects, and no start fails without them or without the first tokens.
//! - A token goes to a private file and to a terminal, never to the log.

use std::io::{IsTerminal as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_api::AppState;
use keelson_client::Client;
use keelson_controlplane::ambient::SystemClock;
use keelson_controlplane::components::Components;
use keelson_edge::clock;
use keelson_edge::tls::PeerIdentity;
use keelson_join::{Approver, ClusterInfo, Error, Role, Token, files, nodes, publish_server_names, tokens};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use super::Api;
use crate::config::apiserver::ApiServer;
use crate::config::{EffectiveConfig, network};
use crate::join::folder::{Folder, Record};
use crate::join::members::Members;

/// The CA's certificate is renewed years before its end.
const PUBLISHED_EVERY: Duration = Duration::from_secs(24 * 3600);
const RETRY_DELAY: Duration = Duration::from_secs(10);
const RETRY_MAX: Duration = Duration::from_secs(3600);
/// The time between looks at this machine's addresses.
const NAMES_POLL: Duration = Duration::from_secs(10);
/// The time between looks for the Node of this server's agent.
const NODE_POLL: Duration = Duration::from_secs(1);
/// The uses of the first server token: with two more servers a cluster survives the loss of one.
const FIRST_SERVERS: u32 = 2;

impl Api {
    /// Lets machines join through this server, if it has generated peer settings.
    pub(crate) async fn take_joins(&mut self, config: &EffectiveConfig, state: &AppState) {
        let Some(api) = &config.api_server else { return };
        let Some(member) = &api.join.member else { return };
        let components = Components::in_process(&self.control_plane);
        let (client, address) = (components.admin_client(), self.advertised);
        let member_id = state.options.member_id;
        if let Some(node) = &api.node.real {
            self.tasks.push(tokio::spawn(label_node(client.clone(), node.name.clone(), member_id)));
        }
        let folder = Folder(config.member.data_dir.clone());
        if member.is_new
            && let Err(error) = found(&components, &folder, api, address, member_id).await
        {
            tracing::warn!(%error, remedy = error.remedy(), "cannot make the first tokens; the next start tries again");
        }
        self.tasks.push(tokio::spawn(keep_names_published(client.clone(), api.clone(), member_id)));
        let signer = self.control_plane.signer(String::new(), api.certificates.join("peer-ca.crt"));
        let members = Members { state: state.clone(), certificates: api.certificates.clone(), signer };
        let (approver, api) = (Approver::new(client, crate::join::clock(), Arc::new(members)), api.clone());
        self.tasks.push(tokio::spawn(async move {
            if api.join.is_disabled {
                return approver.passive().run().await;
            }
            future::join(approver.run(), keep_published(&components, &api, address)).await;
        }));
    }
}

/// The first start of a cluster's first server.
async fn found(
    components: &Components,
    folder: &Folder,
    api: &ApiServer,
    address: SocketAddr,
    member: u64,
) -> Result<(), Error> {
    if !api.join.is_disabled {
        let published = publish_server_names(&components.admin_client(), member, &own_names(api)).await;
        published.map_err(Error::api("publish this server's names"))?;
        publish(components, api, address).await?;
        welcome(folder, api, &first_tokens(&components.admin_client(), folder, address).await?);
    }
    folder.record()?.map_or(Ok(()), |record| folder.save(&Record { is_new: false, ..record }))
}

async fn keep_published(components: &Components, api: &ApiServer, mut address: SocketAddr) {
    let (mut moves, mut retry) = (crate::quorum::address::subscribe(), RETRY_DELAY);
    loop {
        address.set_ip(moves.borrow_and_update().unwrap_or(address.ip()));
        let published = publish(components, api, address).await;
        if let Err(error) = &published {
            tracing::warn!(%error, remedy = error.remedy(), "cannot publish the objects for joining; retrying");
        }
        let pause = if published.is_ok() { PUBLISHED_EVERY } else { retry };
        retry = if published.is_ok() { RETRY_DELAY } else { RETRY_MAX.min(retry * 2) };
        clock::within(pause, moves.changed()).await;
    }
}

/// Keeps workers from getting certificates for this server's names; never returns.
async fn keep_names_published(client: Client, mut api: ApiServer, member: u64) {
    let moves = crate::quorum::address::subscribe();
    let mut published = Vec::new();
    loop {
        api.advertised = moves.borrow().or(api.advertised);
        let names = own_names(&api);
        if names != published {
            match publish_server_names(&client, member, &names).await {
                Ok(()) => published = names,
                Err(error) => tracing::warn!(%error, "cannot publish this server's names; retrying"),
            }
        }
        clock::sleep(NAMES_POLL).await;
    }
}

/// All the names and addresses under which clients may expect this server.
fn own_names(api: &ApiServer) -> Vec<String> {
    let mut names = super::names(api);
    // A server at one address leaves the machine's others to a worker.
    if !api.address.is_unspecified() {
        let own = [Some(api.address), api.advertised];
        names.retain(|name| {
            name.parse().ok().is_none_or(|address| own.contains(&Some(address)))
                || api.network.server_names.contains(name)
        });
    }
    if let Some(host) = &api.serving.external_host {
        let without_port = host.rsplit_once(':').filter(|_| host.parse::<IpAddr>().is_err());
        names.push(without_port.map_or(host.as_str(), |(host, _)| host.trim_matches(['[', ']'])).to_owned());
    }
    for named in &api.serving.named_certificates {
        let shown =
            CertificateDer::from_pem_file(&named.cert_file).ok().as_ref().and_then(PeerIdentity::parse);
        names.extend(named.names.iter().cloned().chain(shown.unwrap_or_default().dns_names));
    }
    names
}

async fn publish(components: &Components, api: &ApiServer, address: SocketAddr) -> Result<(), Error> {
    let path = api.certificates.join("ca.crt");
    let info = ClusterInfo {
        ca: std::fs::read_to_string(&path).map_err(Error::io("read", &path))?,
        service_range: api.services.to_string(),
        cluster_dns: api.services.dns().to_string(),
        cluster_cidr: api.network.cluster_cidr(),
        cluster_domain: Some(api.network.domain.clone()).filter(|domain| domain != network::DOMAIN),
    };
    if let Ok(before) = ClusterInfo::read(&components.admin_client()).await
        && let Err(error) = crate::join::start::check_settings(api, &before)
    {
        tracing::warn!(%error, remedy = error.remedy(), "changing a setting of the cluster, which joined nodes do not follow");
    }
    components.grant_network_to_all_nodes().await.map_err(Error::api("grant the nodes their rights"))?;
    let published = info.publish(&components.admin_client(), &format!("https://{address}")).await;
    published.map_err(Error::api("publish the cluster's settings"))
}

/// Creates a token for servers and one for workers, and stores them.
async fn first_tokens(client: &Client, folder: &Folder, address: SocketAddr) -> Result<Vec<Token>, Error> {
    let mut made = Vec::new();
    for role in Role::ALL {
        let mut options = tokens::Options {
            description: "made at the first start".to_owned(),
            ..tokens::Options::new(role)
        };
        if role == Role::Server {
            options.uses = FIRST_SERVERS;
        }
        let token = tokens::create(client, &options, vec![address.to_string()], &SystemClock).await?;
        let file = folder.token_file(role);
        files::write(&file, &(token.reveal() + "\n"))?;
        tracing::info!(file = %file.display(), "other machines join as {}s with: keelson join --token-file=FILE", role.name());
        made.push(token);
    }
    Ok(made)
}

fn welcome(folder: &Folder, api: &ApiServer, tokens: &[Token]) {
    if std::io::stdout().is_terminal() {
        // A terminal that is gone reads nothing, and the tokens are in their files all the same.
        let _ = std::io::stdout().lock().write_all(greeting(&folder.0, &api.certificates, tokens).as_bytes());
    }
}

fn greeting(data_dir: &Path, certificates: &Path, tokens: &[Token]) -> String {
    let mut text = format!(
        "\nThe cluster is ready:\n\n  kubectl --kubeconfig={}/admin.conf get nodes\n",
        certificates.display()
    );
    for token in tokens {
        let until = token.expires.map(|end| format!(" until {end}")).unwrap_or_default();
        let (purpose, sudo) = match token.role {
            Role::Server => ("To survive the loss of a server, run this on two more machines", ""),
            Role::Worker => ("To add a worker, run this on it", "sudo "),
        };
        text += &format!("\n{purpose}{until}:\n\n  {sudo}keelson join {}\n", token.reveal());
    }
    text + &format!("\nFurther tokens: keelson token create --data-dir={} [--server]\n\n", data_dir.display())
}

/// Labels this server's Node, once its agent has registered it.
async fn label_node(client: Client, name: String, member: u64) {
    while let Err(error) = nodes::label_server(&client, &name, member).await {
        let is_awaited = error.is_not_found();
        if !is_awaited {
            tracing::warn!(%error, "cannot give this server's Node its role label; retrying");
        }
        clock::sleep(if is_awaited { NODE_POLL } else { RETRY_DELAY }).await;
    }
}
