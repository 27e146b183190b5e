//! How a member without data finds the other first members, where `--initial-cluster` does not list them.
//!
//! # Invariants
//! - Only a member without data asks.
//! - What it finds has this member in it.
//!
//! Source: etcd server/embed/config.go and server/etcdserver/bootstrap.go for when it is asked.

mod dns;
mod service;
mod wire;

use keelson_api::clock::TokioClock;
use keelson_ctl::srv::SystemDns;

use crate::config::EffectiveConfig;
use crate::config::cluster::parse_members;
use crate::config::discovery::Discovery;
use crate::lifecycle;
use crate::server::StartError;
use crate::server::identity::first_members;

/// The configuration with the first members found; as it is, where they are listed. `None`: a stop was asked for.
///
/// Waits at a discovery service until the cluster is complete.
///
/// # Errors
/// What was tried, what came back, and what to do.
pub fn complete(mut config: EffectiveConfig) -> Result<Option<EffectiveConfig>, StartError> {
    let Some(discovery) = config.cluster.discovery.clone() else { return Ok(Some(config)) };
    config.cluster.initial_members = match discovery {
        Discovery::Dns { domain, suffix } => {
            let wanted = dns::Wanted {
                domain: &domain,
                suffix: &suffix,
                name: &config.member.name,
                advertised: &config.cluster.advertise_peer_urls,
            };
            dns::members(&SystemDns, dns::system_addresses, &wanted)?
        }
        Discovery::Service(_) if config.cluster.join_existing => {
            return Err(StartError::new(
                "--discovery-endpoints is set and --initial-cluster-state is existing",
                "a cluster that exists is not found at a discovery service: list its members with --initial-cluster",
            ));
        }
        Discovery::Service(settings) => {
            let own = &first_members(&config)[0];
            let entry: Vec<String> = own.peer_urls.iter().map(|url| format!("{}={url}", own.name)).collect();
            let member = service::Entering {
                token: &settings.token,
                id: format!("{:x}", own.id),
                entry: entry.join(","),
            };
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(|error| {
                StartError::new("start a runtime", "check the limit of open files").caused_by(error)
            })?;
            let found = runtime.block_on(async {
                let (registry, clock) = (wire::Wire::new(&settings), TokioClock::new());
                tokio::select! {
                    biased;
                    () = lifecycle::stop_requested() => None,
                    found = service::join(registry, &clock, &member) => Some(found),
                }
            });
            let Some(found) = found.transpose()? else { return Ok(None) };
            parse_members(&found).map_err(|error| {
                StartError::new(
                    format!("the discovery service lists an invalid member in {found:?}"),
                    format!(
                        "look at the keys under {} there; use a new token for the next try",
                        service::members_key(&settings.token)
                    ),
                )
                .caused_by(error)
            })?
        }
    };
    Ok(Some(config))
}
