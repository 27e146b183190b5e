//! `keelson join` with a worker's token: the node agent, with credentials that are fetched and renewed beside it.
//!
//! # Invariants
//! - The node keeps the name of its certificate, whatever becomes of the host name.
//! - The operator's flags come last, and so override the cluster's defaults.

use std::net::{Ipv4Addr, TcpListener};

use clap::ArgMatches;
use futures::future::OptionFuture;
use keelson_agent::{Options, RuntimeOptions};
use keelson_join::{Error, Standing, Token, Worker, WorkerRecord};

use super::{Joining, of_agent};
use crate::config::agent;
use crate::lifecycle;

/// The ports for the loopback balancer. The first is the one that pods in the host's network can be configured with; a server on
/// the same machine has it.
const BALANCER_PORTS: std::ops::Range<u16> = 6443..6543;

/// A worker that has its credentials.
pub(crate) struct Joined {
    worker: Worker,
    record: WorkerRecord,
    /// The agent's settings.
    pub(crate) options: Options,
    /// Whether the serving certificate is the cluster's, and not the operator's.
    has_generated_certificate: bool,
}

/// The operator's flags for the agent, parsed. They name no kubeconfig, so one stands in.
pub(crate) fn parse(arguments: &[String]) -> Result<ArgMatches, clap::Error> {
    agent::matches(&[["--kubeconfig=/".to_owned()].as_slice(), arguments].concat())
}

/// Joins unless that is done, and writes the agent's files. `given` is [`parse`] of `arguments`, and `options` are read from it.
pub(crate) async fn join(
    joining: Option<&Joining>,
    worker: Worker,
    (arguments, given, options): (&[String], &ArgMatches, &Options),
) -> Result<Joined, Error> {
    if options.kubeconfig.as_os_str() != "/" {
        return Err(Error::new(
            "--kubeconfig is set, but keelson join writes its own",
            "drop it, or run keelson agent",
        ));
    }
    let clock = super::clock();
    let claim = keelson_agent::claim(options, &*clock).await.map_err(of_agent)?;
    let standing = worker.standing(clock.now())?;
    let mut node = options.node_name.clone();
    if let Standing::Joined(record) | Standing::Expired(record, _) = &standing {
        joining.map(|joining| worker.check_cluster(&joining.token)).transpose()?;
        if agent::is_given(given, "hostname-override") && node != record.node {
            let problem = format!("--hostname-override={node}: this machine has joined as {}", record.node);
            return Err(Error::new(problem, "drop the flag, or run keelson leave first"));
        }
        node.clone_from(&record.node);
    }
    let record = match (joining, standing) {
        (Some(joining), _) => worker.join(&joining.token, &node, joining.timeout, &clock).await?,
        (None, Standing::Joined(record)) => record,
        (None, _) => {
            let remedy = "give a new one; keelson token create, on a server, prints it";
            return Err(Error::new("the node's certificate has expired, and there is no token", remedy));
        }
    };
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    // A lower port is free only until the server of this machine has started.
    let first =
        worker.last_port().filter(|port| BALANCER_PORTS.contains(port)).unwrap_or(BALANCER_PORTS.start);
    let port = (first..BALANCER_PORTS.end).find(is_free).unwrap_or(first);
    worker.prepare(&record, &format!("127.0.0.1:{port}"))?;
    drop(claim);

    let all = [agent_flags(&worker, &record, options).as_slice(), arguments].concat();
    let wrong = |problem: String| {
        Error::new(problem, "correct the ConfigMap kube-system/keelson-cluster, and join again")
    };
    let matches = agent::matches(&all).map_err(|error| wrong(error.to_string()))?;
    let flags = agent::read(&matches).map_err(|error| Error::new(error.to_string(), error.remedy()))?;
    let has_generated_certificate = options.serving_certificate.is_none();
    Ok(Joined { worker, record, options: flags.options, has_generated_certificate })
}

impl Joined {
    /// Confirms the join, renews the certificates when they are due, and looks at them at each SIGHUP; never returns.
    pub(crate) async fn keep_renewing(&self, token: Option<&Token>) {
        let addresses = self.has_generated_certificate.then_some(self.options.node_ips.as_slice());
        let (mut hangups, clock) = (lifecycle::reload_requests(), super::clock());
        let renewals = async {
            loop {
                tokio::select! {
                    () = self.worker.keep_renewing((&self.record, token), addresses, &clock) => {}
                    _ = hangups.changed() => {}
                }
            }
        };
        let confirmation =
            OptionFuture::from(token.map(|token| self.worker.confirm((&self.record, token), &clock)));
        let (_, ()) = tokio::join!(confirmation, renewals);
    }
}

/// The agent's flags that follow from the join.
fn agent_flags(worker: &Worker, record: &WorkerRecord, given: &Options) -> Vec<String> {
    let mut flags = vec![
        format!("--kubeconfig={}", worker.kubeconfig().display()),
        format!("--client-ca-file={}", worker.ca_file().display()),
        format!("--tls-cert-file={}", worker.serving_file().display()),
        format!("--tls-private-key-file={}", worker.serving_file().display()),
        format!("--hostname-override={}", record.node),
        format!("--cluster-dns={}", record.cluster_dns),
        format!("--api-servers={}", record.servers.join(",")),
    ];
    flags.extend(record.cluster_domain.iter().map(|domain| format!("--cluster-domain={domain}")));
    if matches!(given.runtime, RuntimeOptions::Own(_)) {
        flags.push(format!("--cluster-cidr={}", record.cluster_cidr));
    }
    flags
}
