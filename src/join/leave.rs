//! `keelson leave`: a machine's pods, node certificates, Node, Lease and membership go, in this order.
//!
//! # Invariants
//! - The last server does not leave.
//! - Local files are removed only after the cluster has let the machine go, and after its process has ended.

use std::path::{Path, PathBuf};
use std::time::Duration;

use keelson_agent::DEFAULT_ROOT_DIR;
use keelson_client::Client;
use keelson_edge::clock;
use keelson_edge::tls::{ClientTls, PeerConnector, TlsSettings};
use keelson_join::{Error, Standing, Worker, WorkerRecord, nodes};

use super::folder::{Admin, Folder, Record};
use super::of_agent;
use crate::server::identity::Identity;
use crate::server::peers::{self, AskError, Peer};

/// Longer than the graceful stop of a server.
const STOP_TIME: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The attempts to get the list of members from servers that are slow.
const LIST_ROUNDS: usize = 5;
/// The longest silence of the command.
const REMINDER_INTERVAL: Duration = Duration::from_secs(5);

/// The command's arguments.
#[derive(Clone, Debug)]
pub(crate) struct Leave {
    /// Another machine; none for this one.
    pub(crate) name: Option<String>,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) root_dir: Option<PathBuf>,
    /// `--reset`.
    pub(crate) resets: bool,
    /// `--force`.
    pub(crate) forces: bool,
    /// The time for the drain.
    pub(crate) timeout: Duration,
}

impl Leave {
    /// Runs the command; `tell` gets a line for each step that is done.
    pub(crate) async fn run(&self, tell: &dyn Fn(&str)) -> Result<(), Error> {
        if self.name.is_some() || self.data_dir.is_some() {
            return self.server(&Folder::find(self.data_dir.as_deref())?, tell).await;
        }
        let worker = Worker::new(self.root_dir());
        let standing = worker.standing(super::clock().now());
        let is_worker = matches!(standing, Ok(Standing::Joined(_) | Standing::Expired(..)));
        match (Folder::usual().filter(|_| self.root_dir.is_none()), is_worker) {
            (Some(folder), false) => self.server(&folder, tell).await,
            (Some(folder), true) => Err(Error::new(
                "this machine has a server's folder, and is a worker too",
                format!("choose one: --data-dir={} or --root-dir={DEFAULT_ROOT_DIR}", folder.0.display()),
            )),
            (None, _) => match standing? {
                Standing::Joined(record) => self.worker(&worker, &record, tell).await,
                Standing::Expired(record, end) => Err(Error::new(
                    format!("the node's certificate expired at {end}"),
                    format!("run keelson leave {} on a server, and keelson down here", record.node),
                )),
                Standing::New => Err(Error::new(
                    format!("no worker has joined with {}", self.root_dir().display()),
                    "give a server's --data-dir or a worker's --root-dir; keelson down finishes a leave that was interrupted",
                )),
            },
        }
    }

    fn root_dir(&self) -> &Path {
        self.root_dir.as_deref().unwrap_or(Path::new(DEFAULT_ROOT_DIR))
    }

    async fn worker(&self, worker: &Worker, record: &WorkerRecord, tell: &dyn Fn(&str)) -> Result<(), Error> {
        let (clock, name) = (super::clock(), &record.node);
        let client = worker.client(record, super::clock())?;
        self.drain(&client, name, tell).await?;
        match awaiting("a server to delete the Node", tell, nodes::request_deletion(&client, name, &*clock))
            .await?
        {
            true => tell(&format!("deleted the node {name}")),
            false => tell(&format!(
                "the Node stays, as it has an administrator's taints or labels, or no server takes joins: run keelson leave {name} on a server"
            )),
        }
        self.stop_node(tell).await?;
        worker.forget()
    }

    async fn server(&self, folder: &Folder, tell: &dyn Fn(&str)) -> Result<(), Error> {
        let record = folder.record()?;
        if folder.has_left() && self.name.is_none() {
            return self.finish(folder, &record.unwrap_or_default(), tell).await;
        }
        let identity = Identity::load(&folder.0).ok().flatten();
        let Some((record, identity)) = record.zip(identity) else {
            return Err(Error::new(
                format!("{} holds no server of a cluster that machines join", folder.0.display()),
                "give the server's --data-dir; with peer flags of your own, use kubectl drain and keelson ctl member remove",
            ));
        };
        let connector = connector(&folder.certificates()?)?;
        let mut urls = vec![record.peer_url.clone(), format!("https://127.0.0.1:{}", record.peer_port)];
        urls.extend(folder.noted_peers()?);
        let members = awaiting("the list of the servers", tell, list(&connector, &urls)).await?;
        let is_member = members.iter().any(|member| member.id == identity.member);
        if self.name.is_none() && !is_member {
            return self.finish(folder, &record, tell).await;
        }
        let client = Admin::of_folder(folder)?.client;
        let found = async {
            match &self.name {
                Some(name) => find(&client, &members, name, self.forces).await,
                None => Ok((Some(identity.member), nodes::of_server(&client, identity.member).await?)),
            }
        };
        let (member, node_names) = awaiting("the Kubernetes API, which needs a quorum", tell, found).await?;
        if member.is_some() && members.len() == 1 {
            return Err(Error::new(
                "this is the only server of its cluster",
                "add another server first; to end the cluster, stop this one and remove its data folder",
            ));
        }
        for name in &node_names {
            self.drain(&client, name, tell).await?;
            let had_node = nodes::delete(&client, name).await?;
            tell(&format!("revoked the certificates of the node {name}"));
            if had_node {
                tell(&format!("deleted the node {name}"));
            }
        }
        let Some(id) = member else { return Ok(()) };
        // A member that removes itself may stop before it has answered, so the others are asked first.
        let others = members.iter().filter(|other| other.id != id).flat_map(|other| other.peer_urls.clone());
        let others: Vec<String> = others.collect();
        if id == identity.member {
            folder.note_peers(&others)?;
            urls = others;
        } else {
            urls.extend(others);
        }
        let name = members.iter().find(|member| member.id == id).map_or("", |member| member.name.as_str());
        tell(&format!("removing the server {name} ({id:x})"));
        awaiting("the other servers to take over", tell, remove(&connector, &urls, id)).await?;
        tell(&format!("removed the server {name} ({id:x}); keelson status shows the others"));
        if id == identity.member { self.finish(folder, &record, tell).await } else { Ok(()) }
    }

    async fn drain(&self, client: &Client, name: &str, tell: &dyn Fn(&str)) -> Result<(), Error> {
        tell(&format!("draining the node {name}"));
        let clock = super::clock();
        let drained = nodes::drain(client, name, self.timeout, &*clock);
        match awaiting("its pods to end, or the node to be NotReady", tell, drained).await {
            Err(error) if self.forces => tell(&format!("going on regardless: {error}")),
            drained => drained?,
        }
        Ok(())
    }

    /// The local steps of a server that is no member any more.
    async fn finish(&self, folder: &Folder, record: &Record, tell: &dyn Fn(&str)) -> Result<(), Error> {
        folder.mark_left()?;
        disable(crate::systemd::unit_of_server(&folder.0), tell)?;
        let path = folder.0.display();
        let stopped = async {
            while crate::server::is_folder_in_use(&folder.0, &folder.0.join("wal")) {
                clock::sleep(POLL_INTERVAL).await;
            }
        };
        if clock::within(STOP_TIME, awaiting("this server to stop", tell, stopped)).await.is_none() {
            let problem = format!("the server of {path} was removed from its cluster, but still runs");
            return Err(Error::new(problem, "stop it, then repeat the command"));
        }
        if record.has_node {
            self.stop_node(tell).await?;
        }
        if !self.resets {
            tell(&format!(
                "this server has left; {path} still holds the cluster's data and keys (--reset removes them)"
            ));
            return Ok(());
        }
        folder.reset()?;
        tell(&format!("removed the server's data and keys from {path}"));
        if let Some(certificates) = &record.certificates {
            tell(&format!("its --cert-dir, {}, still holds the cluster's keys", certificates.display()));
        }
        Ok(())
    }

    /// As `keelson down`, and with `--reset` as `keelson down --purge`.
    async fn stop_node(&self, tell: &dyn Fn(&str)) -> Result<(), Error> {
        if !keelson_agent::has_own_runtime(self.root_dir()) {
            tell("the node's agent and its remaining containers are yours to stop");
            return Ok(());
        }
        disable(keelson_agent::unit_of(self.root_dir()).await.as_deref(), tell)?;
        let down = keelson_agent::down(self.root_dir(), self.resets, super::clock());
        awaiting("the containers to stop", tell, down).await.map_err(of_agent)?;
        tell("stopped the node, and removed its containers and credentials");
        Ok(())
    }
}

/// Ends the unit that would start the machine's part again.
fn disable(unit: Option<&str>, tell: &dyn Fn(&str)) -> Result<(), Error> {
    if let Some(unit) = unit {
        crate::systemd::systemctl(&["disable", "--now", unit])?;
        tell(&format!("disabled {unit}"));
    }
    Ok(())
}

/// Runs a step, and says at intervals `what` it waits for.
async fn awaiting<T>(what: &str, tell: &dyn Fn(&str), step: impl Future<Output = T>) -> T {
    let mut step = std::pin::pin!(step);
    let mut waited = Duration::ZERO;
    loop {
        if let Some(outcome) = clock::within(REMINDER_INTERVAL, &mut step).await {
            return outcome;
        }
        waited += REMINDER_INTERVAL;
        tell(&format!("waiting for {what} ({}s)", waited.as_secs()));
    }
}

/// The member and the Nodes of the machine that `name` stands for. With `forces`, an unknown name is a former worker's.
async fn find(
    client: &Client,
    members: &[Peer],
    name: &str,
    forces: bool,
) -> Result<(Option<u64>, Vec<String>), Error> {
    let node = nodes::look_up(client, name).await?;
    let of_node = node.flatten().filter(|id| members.iter().any(|member| member.id == *id));
    match named(members, name)?.or(of_node) {
        // A worker chooses its own name.
        Some(id) if node == Some(None) => Err(Error::new(
            format!("{name} is the name of a server and of a worker's node"),
            format!(
                "for the server run keelson leave {id:x}; for the worker, kubectl drain and kubectl delete node"
            ),
        )),
        Some(id) => Ok((Some(id), nodes::of_server(client, id).await?)),
        None if node.is_some() || forces || nodes::has_joined(client, name).await? => {
            Ok((None, vec![name.to_owned()]))
        }
        None => Err(Error::new(
            format!("the cluster has no server and no node named {name}"),
            "keelson status lists the servers, and kubectl get nodes the nodes; --force revokes the certificates of a former node",
        )),
    }
}

/// The one member with this name or hexadecimal ID.
fn named(members: &[Peer], name: &str) -> Result<Option<u64>, Error> {
    let id = u64::from_str_radix(name, 16).ok();
    let is_meant = |member: &&Peer| Some(member.id) == id || (member.name == name && !name.is_empty());
    match members.iter().filter(is_meant).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [one] => Ok(Some(one.id)),
        ref several => {
            let one = |member: &&Peer| format!("{:x} at {}", member.id, member.peer_urls.join(","));
            let all = several.iter().map(one).collect::<Vec<_>>().join(", ");
            Err(Error::new(format!("several servers are named {name}: {all}"), "give the ID of one"))
        }
    }
}

/// The way to the peer ports, under this server's peer certificate.
fn connector(certificates: &Path) -> Result<PeerConnector, Error> {
    let tls = ClientTls::load(TlsSettings {
        cert_file: Some(certificates.join("peer.crt")),
        key_file: Some(certificates.join("peer.key")),
        trusted_ca_file: Some(certificates.join("peer-ca.crt")),
        ..TlsSettings::default()
    });
    let tls =
        tls.map_err(|error| Error::new(error.to_string(), "run the command as the data folder's owner"))?;
    Ok(PeerConnector::new(Some(tls)))
}

/// The members, from the first server that answers.
async fn list(connector: &PeerConnector, urls: &[String]) -> Result<Vec<Peer>, Error> {
    for _ in 0..LIST_ROUNDS {
        let mut is_any_slow = false;
        for url in urls {
            match peers::ask(connector, url).await {
                Ok(answer) if !answer.members.is_empty() => return Ok(answer.members),
                Err(AskError::Slow(_)) => is_any_slow = true,
                Ok(_) | Err(_) => {}
            }
        }
        if !is_any_slow {
            break;
        }
    }
    Err(Error::new(
        format!("no server answers at {}", urls.join(", ")),
        "start this server first; to remove one that cannot run, use keelson leave NAME on another, and then delete its folder",
    ))
}

/// Has the first server that answers remove a member.
async fn remove(connector: &PeerConnector, urls: &[String], id: u64) -> Result<(), Error> {
    let mut why = String::new();
    for url in urls {
        match peers::remove(connector, url, id).await {
            Ok(()) => return Ok(()),
            Err(AskError::Refused(refusal)) => {
                why = refusal;
                break;
            }
            Err(error) => why = error.to_string(),
        }
    }
    Err(Error::new(
        format!("cannot remove the server {id:x}: {why}"),
        "correct that, then repeat the command; if the server is to stay, a restart registers its Node again",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_mean_one_server() {
        let peer = |(id, name): (u64, &str)| Peer {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("https://192.0.2.{id}:2380")],
            client_urls: Vec::new(),
            is_learner: false,
        };
        let members = [(1, "m1"), (10, "twin"), (11, "twin"), (12, "")].map(peer);
        for (name, expected) in [("m1", Some(1)), ("b", Some(11)), ("0c", Some(12)), ("", None), ("m2", None)]
        {
            assert_eq!(named(&members, name), Ok(expected), "{name}");
        }
        let error = named(&members, "twin").unwrap_err().to_string();
        assert!(error.ends_with("a at https://192.0.2.10:2380, b at https://192.0.2.11:2380"), "{error}");
    }
}
