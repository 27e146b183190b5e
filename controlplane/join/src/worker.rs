//! The credentials of a worker: its first client certificate, and the renewal of that and of its serving certificate.
//!
//! | in `pki/worker` of the agent's root directory | content |
//! |---|---|
//! | `client.pem`, `serving.pem` | a certificate and its key each; the second is self-signed until the cluster has signed one |
//! | `ca.crt`, `kubeconfig` | the cluster's CA, and the agent's kubeconfig, which names the files |
//! | `cluster.json` | [`WorkerRecord`] |
//! | `join.key` | the key of a join that is under way |
//!
//! # Invariants
//! - A certificate and its key are one file, so they are replaced together. `client.pem` is written last, and completes a join.
//! - Each renewal has a new key, and the old certificate stays in use until the new one is stored.
//!
//! Source: k8s.io/client-go `util/certificate`; k8s.io/kubernetes `pkg/kubelet/certificate`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::{Client, Clock, Timestamp};
use keelson_kubeconfig::Connection;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::csr::{self, NODE_CLIENT, NODE_SERVING, Signer};
use crate::discovery::new_token;
use crate::node_keys::is_revoked;
use crate::serving_names::is_reserved;
use crate::transport::{SERVER_NAME, connect, within};
use crate::x509::{Certificate, Subject};
use crate::{ClusterInfo, Error, Found, Key, Role, Token, discover, files, nodes};

const CLIENT: &str = "client.pem";
const SERVING: &str = "serving.pem";
const CA: &str = "ca.crt";
const KUBECONFIG: &str = "kubeconfig";
const RECORD: &str = "cluster.json";
const JOIN_KEY: &str = "join.key";

/// The longest sleep: the machine may be suspended, or its clock be set.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The time between looks at a Node that the agent has not registered yet.
const REGISTRATION_POLL: Duration = Duration::from_secs(1);
/// The time that a renewal waits for its certificate.
const RENEWAL_TIME: Duration = Duration::from_secs(60);
/// The longest that a start waits to learn whether the node was removed. It must not depend on a server.
const REVOCATION_CHECK_TIME: Duration = Duration::from_secs(2);
const RETRY_FIRST: Duration = Duration::from_secs(2);

/// The facts that a worker keeps from its join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkerRecord {
    /// The node's name, which its certificate has.
    pub node: String,
    /// The servers of the token, as `host:port`.
    pub servers: Vec<String>,
    /// The default of `--cluster-dns`.
    pub cluster_dns: String,
    /// The default of `--cluster-cidr`.
    pub cluster_cidr: String,
    /// The default of `--cluster-domain`, if the cluster has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_domain: Option<String>,
}

/// The state of a worker's folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// No join was completed.
    New,
    /// The client certificate is valid.
    Joined(WorkerRecord),
    /// The client certificate has ended, at this time; only a token gives a new one.
    Expired(WorkerRecord, Timestamp),
}

/// The folder of a worker's credentials.
#[derive(Clone, Debug)]
pub struct Worker {
    folder: PathBuf,
    /// The lifetime that certificates are requested for; none for the signer's longest.
    pub lifetime: Option<Duration>,
}

impl Worker {
    /// The worker whose agent has this root directory.
    pub fn new(root_dir: &Path) -> Worker {
        Worker { folder: root_dir.join("pki/worker"), lifetime: None }
    }

    /// The agent's `--kubeconfig`.
    pub fn kubeconfig(&self) -> PathBuf {
        self.file(KUBECONFIG)
    }

    /// The agent's `--client-ca-file`.
    pub fn ca_file(&self) -> PathBuf {
        self.file(CA)
    }

    /// The agent's `--tls-cert-file` and `--tls-private-key-file`.
    pub fn serving_file(&self) -> PathBuf {
        self.file(SERVING)
    }

    /// Reads the folder.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn standing(&self, now: Timestamp) -> Result<Standing, Error> {
        Ok(match (files::read_json(&self.file(RECORD))?, self.certificate(CLIENT)?) {
            (Some(record), Some(client)) if client.not_after > now => Standing::Joined(record),
            (Some(record), Some(client)) => Standing::Expired(record, client.not_after),
            _ => Standing::New,
        })
    }

    /// Checks that a token is of the cluster that this worker has joined.
    ///
    /// # Errors
    /// It is of another one.
    pub fn check_cluster(&self, token: &Token) -> Result<(), Error> {
        match token.pin.select(&files::read(&self.ca_file())?.unwrap_or_default()) {
            Some(_) => Ok(()),
            None => Err(Error::new(
                format!("{} is of a cluster that is not the cluster of the token", self.folder.display()),
                "run keelson leave first, or keelson down if that cluster is gone",
            )),
        }
    }

    /// Gets a client certificate with a token, unless the folder has a valid one. The cluster is waited for `time`.
    ///
    /// # Errors
    /// The cluster is not found, the request is denied or stays pending, or a file cannot be written.
    pub async fn join(
        &self,
        token: &Token,
        node: &str,
        time: Duration,
        clock: &Arc<dyn Clock>,
    ) -> Result<WorkerRecord, Error> {
        let request = self.discover_and_request(token, node, time, clock);
        match self.standing(clock.now())? {
            Standing::Joined(record) if !self.is_removed(&record, token, clock).await => Ok(record),
            Standing::Joined(_) => request.await.map_err(|error| {
                Error::new(format!("this node was removed from the cluster, and {error}"), error.remedy())
            }),
            Standing::New => request.await,
            Standing::Expired(_, end) => request.await.map_err(|error| {
                Error::new(format!("the node's certificate expired at {end}, and {error}"), error.remedy())
            }),
        }
    }

    async fn discover_and_request(
        &self,
        token: &Token,
        node: &str,
        time: Duration,
        clock: &Arc<dyn Clock>,
    ) -> Result<WorkerRecord, Error> {
        let deadline = clock.uptime().saturating_add(time);
        let found = discover(token, deadline, clock).await?;
        let record = self.request(&found, node, deadline, &**clock).await?;
        tracing::info!(node, "joined the cluster");
        Ok(record)
    }

    /// Waits until a server accepts the node, and joins again if it was removed. [`Worker::join`] does not wait for a slow server.
    pub async fn confirm(&self, (record, token): (&WorkerRecord, &Token), clock: &Arc<dyn Clock>) {
        let mut retry = RETRY_FIRST;
        while let Ok(client) = self.client(record, Arc::clone(clock)) {
            match within(&**clock, RENEWAL_TIME, ClusterInfo::read(&client)).await {
                Some(Ok(_)) => return,
                Some(Err(error)) if is_revoked(&error) => {
                    let joined = self.discover_and_request(token, &record.node, RENEWAL_TIME, clock).await;
                    let Err(error) = joined else { return };
                    tracing::warn!(%error, remedy = error.remedy(), "this node was removed from the cluster");
                    retry = CHECK_INTERVAL.min(retry * 2);
                }
                Some(Err(_)) | None => {}
            }
            clock.sleep(retry).await;
        }
    }

    /// Whether a server says that the client certificate is revoked.
    async fn is_removed(&self, record: &WorkerRecord, token: &Token, clock: &Arc<dyn Clock>) -> bool {
        let Ok(connection) = Connection::read(&self.kubeconfig(), None) else { return false };
        let ask = |server: &String| {
            let client = connect(std::slice::from_ref(server), &connection, Arc::clone(clock));
            Box::pin(async move {
                match ClusterInfo::read(&client.map_err(drop)?).await {
                    Err(error) if is_revoked(&error) => Ok(true),
                    answer => answer.map(|_| false).map_err(drop),
                }
            })
        };
        let servers: BTreeSet<&String> = token.servers.iter().chain(&record.servers).collect();
        let questions: Vec<_> = servers.into_iter().map(ask).collect();
        !questions.is_empty()
            && matches!(
                within(&**clock, REVOCATION_CHECK_TIME, future::select_ok(questions)).await,
                Some(Ok((true, _)))
            )
    }

    /// The key for a join. That of an expired certificate shows the cluster that this is the node's own machine, unless the node was
    /// removed meanwhile.
    fn join_key(&self, now: Timestamp) -> Result<Key, Error> {
        let old = files::read(&self.file(CLIENT)).ok().flatten();
        let expired = old.filter(|old| Certificate::read(old).is_some_and(|old| old.not_after <= now));
        match expired.as_deref().and_then(Key::beside_certificate) {
            Some(key) => Ok(key),
            None => Key::load_or_create(&self.file(JOIN_KEY)),
        }
    }

    /// Gets a client certificate from a cluster that was found. `deadline` is in the clock's uptime.
    pub(crate) async fn request(
        &self,
        found: &Found,
        node: &str,
        deadline: Duration,
        clock: &dyn Clock,
    ) -> Result<WorkerRecord, Error> {
        let key = self.join_key(clock.now())?;
        let request = key.request(&subject(node, Vec::new()))?;
        let issued =
            csr::submit(&found.client, (NODE_CLIENT, &request), self.lifetime, deadline, clock).await?;
        let ClusterInfo { ca, cluster_dns, cluster_cidr, cluster_domain, .. } = found.info.clone();
        let record = WorkerRecord {
            node: node.to_owned(),
            servers: found.servers.clone(),
            cluster_dns,
            cluster_cidr,
            cluster_domain,
        };
        files::write(&self.ca_file(), &ca)?;
        files::write_json(&self.file(RECORD), &record)?;
        files::write(&self.file(CLIENT), &(issued.certificate + key.pem()))?;
        files::remove(&self.file(JOIN_KEY))?;
        Ok(record)
    }

    /// Writes the files that the agent starts with: a kubeconfig for the server at `host:port`, and a self-signed serving
    /// certificate if there is none.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn prepare(&self, record: &WorkerRecord, server: &str) -> Result<(), Error> {
        if self.certificate(SERVING)?.is_none() {
            let key = Key::generate()?;
            let certificate = key.self_signed(&subject(&record.node, vec![record.node.clone()]))?;
            files::write(&self.serving_file(), &(certificate + key.pem()))?;
        }
        let cluster = json!({ "server": format!("https://{server}"), "tls-server-name": SERVER_NAME, "certificate-authority": CA });
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "node",
            "contexts": [{ "name": "node", "context": { "cluster": "keelson", "user": "node" } }],
            "clusters": [{ "name": "keelson", "cluster": cluster }],
            "users": [{ "name": "node", "user": { "client-certificate": CLIENT, "client-key": CLIENT } }],
        });
        files::write_json(&self.kubeconfig(), &kubeconfig)
    }

    /// The port of the server in the kubeconfig that was written last.
    pub fn last_port(&self) -> Option<u16> {
        Connection::read(&self.kubeconfig(), None).ok()?.server.rsplit(':').next()?.parse().ok()
    }

    /// A client as the node, for the kubeconfig's server and those of the token.
    ///
    /// # Errors
    /// The credentials cannot be read.
    pub fn client(&self, record: &WorkerRecord, clock: Arc<dyn Clock>) -> Result<Client, Error> {
        let connection = Connection::read(&self.kubeconfig(), None)
            .map_err(|error| Error::new(crate::error::chain(&error), "run keelson join again"))?;
        let mut servers = vec![connection.server.trim_start_matches("https://").to_owned()];
        servers.extend_from_slice(&record.servers);
        connect(&servers, &connection, clock)
    }

    /// Removes the credentials.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn forget(&self) -> Result<(), Error> {
        files::remove(&self.file(CLIENT))?;
        files::remove(&self.folder)
    }

    /// Renews the certificates whenever they are due; never returns. `addresses` are those of the serving certificate, and none
    /// if the operator supplies that. A token is tried again once the client certificate has expired.
    pub async fn keep_renewing<'a>(
        &self,
        (record, token): (&WorkerRecord, impl Into<Option<&'a Token>> + Copy),
        addresses: Option<&[IpAddr]>,
        clock: &Arc<dyn Clock>,
    ) {
        let mut retry = RETRY_FIRST;
        loop {
            let renewed = async {
                if let (Standing::Expired(..), Some(token)) = (self.standing(clock.now())?, token.into()) {
                    self.join(token, &record.node, RENEWAL_TIME, clock).await?;
                }
                let client = self.client(record, Arc::clone(clock))?;
                self.renew(&client, &record.node, addresses, &**clock).await
            };
            let pause = match renewed.await {
                Ok(next) => {
                    retry = RETRY_FIRST;
                    next
                }
                Err(error) => {
                    tracing::warn!(%error, remedy = error.remedy(), ?retry, "cannot renew the node's certificates");
                    let pause = retry.min(self.longest_pause(clock.now()));
                    retry = CHECK_INTERVAL.min(retry * 2);
                    pause
                }
            };
            clock.sleep(pause).await;
        }
    }

    /// The longest pause after a failure, which leaves several attempts before the client certificate ends.
    fn longest_pause(&self, now: Timestamp) -> Duration {
        let valid = self.certificate(CLIENT).ok().flatten().filter(|client| client.not_after > now);
        valid.map_or(CHECK_INTERVAL, |client| RETRY_FIRST.max(client.not_after.since(now) / 8))
    }

    /// Renews the certificates that are due; returns the time until the next look.
    pub(crate) async fn renew(
        &self,
        client: &Client,
        node: &str,
        addresses: Option<&[IpAddr]>,
        clock: &dyn Clock,
    ) -> Result<Duration, Error> {
        let now = clock.now();
        let gone = || Error::new(format!("{} is gone", self.file(CLIENT).display()), new_token(Role::Worker));
        let current = self.certificate(CLIENT)?.ok_or_else(gone)?;
        if current.not_after <= now {
            let problem = format!("the client certificate expired at {}", current.not_after);
            return Err(Error::new(problem, new_token(Role::Worker)));
        }
        if current.renewal <= now {
            // The CA's certificate is renewed years before its end, so following it here is early enough.
            let info = ClusterInfo::read(client).await.map_err(Error::api("read the cluster's settings"))?;
            if crate::Pin::of_first(&info.ca).is_some() {
                files::write(&self.ca_file(), &info.ca)?;
            }
            self.replace(client, (CLIENT, NODE_CLIENT), &subject(node, Vec::new()), clock).await?;
            return Ok(REGISTRATION_POLL);
        }
        let until = |renewal: Timestamp| renewal.since(now).clamp(REGISTRATION_POLL, CHECK_INTERVAL);
        let Some(addresses) = addresses else { return Ok(until(current.renewal)) };
        let is_fit = |serving: &Certificate| {
            !serving.is_self_signed && serving.renewal > now && serving.addresses == addresses
        };
        if let Some(serving) = self.certificate(SERVING)?.filter(is_fit) {
            return Ok(until(serving.renewal.min(current.renewal)));
        }
        let registered = nodes::find(client, node).await.map_err(Error::api("read the Node"))?;
        let registered = nodes::addresses(&registered.unwrap_or_default());
        if addresses.iter().all(|address| registered.contains(address)) {
            let host =
                Some(node.to_owned()).filter(|node| !is_reserved(node) && node.parse::<IpAddr>().is_err());
            let names = addresses.iter().map(IpAddr::to_string).chain(host).collect();
            self.replace(client, (SERVING, NODE_SERVING), &subject(node, names), clock).await?;
        }
        Ok(REGISTRATION_POLL)
    }

    async fn replace(
        &self,
        client: &Client,
        (file, signer): (&str, Signer),
        subject: &Subject,
        clock: &dyn Clock,
    ) -> Result<(), Error> {
        let key = Key::generate()?;
        let (request, deadline) = (key.request(subject)?, clock.uptime() + RENEWAL_TIME);
        let issued = csr::submit(client, (signer, &request), self.lifetime, deadline, clock).await?;
        // Storing one that is due already would start a flood of requests.
        let Some(new) = Certificate::read(&issued.certificate).filter(|new| new.renewal > clock.now()) else {
            let remedy = "check the clocks of this machine and of the servers";
            return Err(Error::new("the new certificate is unreadable or nearly expired", remedy));
        };
        files::write(&self.file(file), &(issued.certificate + key.pem()))?;
        tracing::info!(file, expires = %new.not_after, "stored a new certificate of the node");
        Ok(())
    }

    fn certificate(&self, name: &str) -> Result<Option<Certificate>, Error> {
        Ok(files::read(&self.file(name))?.and_then(|text| Certificate::read(&text)))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }
}

fn subject(node: &str, names: Vec<String>) -> Subject {
    Subject { user: format!("system:node:{node}"), group: Some("system:nodes"), names, uri: None }
}
