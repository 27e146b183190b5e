//! The files that joining adds to a server's data folder, and the administrator's client that the folder gives.
//!
//! | file | content |
//! |---|---|
//! | `cluster.json` | [`Record`]; its presence makes the server one with generated peer settings |
//! | `certificates/join.key` | the key of a join that is under way |
//! | `server-token`, `worker-token` | the cluster's first tokens, on its first server |
//! | `leaving.json`, `left` | the peers that `keelson leave` asks, and the mark that it is done |

use std::path::{Path, PathBuf};

use keelson_client::Client;
use keelson_join::{Error, Role, files};
use keelson_kubeconfig::Connection;
use serde::{Deserialize, Serialize};

use crate::config::data_dir::FORCED;
use crate::config::url::Url;

/// The data folders that commands look for: the default of `--data-dir`, and that of the systemd unit.
const USUAL: [&str; 2] = ["keelson.data", "/var/lib/keelson"];
const RECORD: &str = "cluster.json";
const LEAVING: &str = "leaving.json";
const LEFT: &str = "left";
/// The key of a join that is under way, in the folder of the certificates.
pub(crate) const JOIN_KEY: &str = "join.key";

/// The facts that a server keeps between starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Record {
    /// The default of `--name`.
    pub(crate) name: String,
    /// The default of `--peer-port`.
    pub(crate) peer_port: u16,
    /// The peer URL of the last start.
    pub(crate) peer_url: String,
    /// The servers of the token that it joined with. The route to them gives the default of `--advertise-address`.
    pub(crate) servers: Vec<String>,
    /// `--cert-dir`, if it is not the default.
    pub(crate) certificates: Option<PathBuf>,
    /// Whether the last start had a real node.
    pub(crate) has_node: bool,
    /// Whether it has founded the cluster and not made the first tokens yet.
    pub(crate) is_new: bool,
}

/// A server's data folder.
#[derive(Clone, Debug)]
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    /// The first of the usual folders that exists.
    pub(crate) fn usual() -> Option<Folder> {
        USUAL.iter().map(PathBuf::from).find(|path| path.is_dir()).map(Folder)
    }

    /// The given folder, or else a usual one.
    pub(crate) fn find(given: Option<&Path>) -> Result<Folder, Error> {
        given.map(|path| Folder(path.to_owned())).or_else(Folder::usual).ok_or_else(|| {
            let problem = format!("there is no server's data folder at {}", USUAL.join(" or "));
            Error::new(problem, "run the command on a server, with its --data-dir")
        })
    }

    /// Whether a member of the store has begun here, by founding a cluster or by a completed join.
    pub(crate) fn has_member(&self) -> bool {
        self.0.join("identity.json").exists()
    }

    pub(crate) fn record(&self) -> Result<Option<Record>, Error> {
        files::read_json(&self.0.join(RECORD))
    }

    pub(crate) fn save(&self, record: &Record) -> Result<(), Error> {
        files::write_json(&self.0.join(RECORD), record)
    }

    /// The folder of the certificates.
    pub(crate) fn certificates(&self) -> Result<PathBuf, Error> {
        let given = self.record()?.and_then(|record| record.certificates);
        Ok(given.unwrap_or_else(|| self.0.join("certificates")))
    }

    /// The administrator's kubeconfig.
    pub(crate) fn kubeconfig(&self) -> Result<PathBuf, Error> {
        let path = self.certificates()?.join("admin.conf");
        if files::read(&path)?.is_some() {
            return Ok(path);
        }
        Err(Error::new(
            format!("there is no {}", path.display()),
            "give the --data-dir of a keelson server that has started, such as /var/lib/keelson; a cluster of keelson up takes no joins",
        ))
    }

    /// The file of one of the cluster's first tokens.
    pub(crate) fn token_file(&self, role: Role) -> PathBuf {
        self.0.join(format!("{}-token", role.name()))
    }

    /// The peer URLs that an earlier `keelson leave` has noted.
    pub(crate) fn noted_peers(&self) -> Result<Vec<String>, Error> {
        Ok(files::read_json(&self.0.join(LEAVING))?.unwrap_or_default())
    }

    /// Notes the peer URLs, so that an interrupted `keelson leave` can be finished after this server has stopped.
    pub(crate) fn note_peers(&self, urls: &[String]) -> Result<(), Error> {
        files::write_json(&self.0.join(LEAVING), &urls)
    }

    pub(crate) fn has_left(&self) -> bool {
        self.0.join(LEFT).exists()
    }

    pub(crate) fn mark_left(&self) -> Result<(), Error> {
        files::write(&self.0.join(LEFT), "")
    }

    /// Removes the files of a server that has left, and the folder if no other file is in it. The mark goes last.
    pub(crate) fn reset(&self) -> Result<(), Error> {
        let own = [
            "identity.json",
            "wal",
            "db",
            "certificates",
            "store.sock",
            "peers.sock",
            FORCED,
            LEAVING,
            RECORD,
        ];
        let tokens = Role::ALL.map(|role| self.token_file(role));
        own.iter().map(|name| self.0.join(name)).chain(tokens).try_for_each(|path| files::remove(&path))?;
        files::remove(&self.0.join(LEFT))?;
        drop(std::fs::remove_dir(&self.0));
        Ok(())
    }
}

/// An administrator's client, and the `host:port` of its server.
pub(crate) struct Admin {
    pub(crate) client: Client,
    pub(crate) server: String,
}

impl Admin {
    /// The client of a kubeconfig.
    pub(crate) fn of_kubeconfig(path: &Path) -> Result<Admin, Error> {
        Admin::connect(path, false)
    }

    /// The client of a server on this machine. Its kubeconfig may name an address that the machine has lost.
    pub(crate) fn of_folder(folder: &Folder) -> Result<Admin, Error> {
        Admin::connect(&folder.kubeconfig()?, true)
    }

    fn connect(path: &Path, is_local: bool) -> Result<Admin, Error> {
        const REMEDY: &str = "give the admin.conf of a server";
        let connection = Connection::read(path, None).map_err(|error| {
            let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}"));
            Error::new(format!("{error}{}", cause.unwrap_or_default()), REMEDY)
        })?;
        let text = connection.server.trim_end_matches('/');
        let url =
            Url::parse(text).or_else(|_| Url::parse(&format!("{text}:443"))).ok().filter(Url::is_secure);
        let Some((server, port)) = url.and_then(|url| Some((url.authority()?, url.port()))) else {
            return Err(Error::new(
                format!("the server {text} of {} is not https://HOST:PORT", path.display()),
                REMEDY,
            ));
        };
        let mut servers = vec![server.clone()];
        servers.extend(is_local.then(|| format!("127.0.0.1:{port}")).filter(|local| *local != server));
        Ok(Admin { client: keelson_join::connect(&servers, &connection, super::clock())?, server })
    }

    /// The servers for a new token: the running ones, this client's first.
    pub(crate) async fn servers(&self) -> Result<Vec<String>, Error> {
        let running = keelson_join::addresses(&self.client).await?;
        Ok(token_servers(&self.server, running))
    }
}

/// A loopback address is named only by a cluster that has no other.
fn token_servers(own: &str, mut running: Vec<String>) -> Vec<String> {
    let is_loopback = own.parse().is_ok_and(|own: std::net::SocketAddr| own.ip().is_loopback());
    if running.is_empty() || !(is_loopback || own.starts_with("localhost:")) {
        running.retain(|server| server != own);
        running.insert(0, own.to_owned());
    }
    running
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_loopback_only_for_want_of_another_address() {
        let servers =
            |own, running: &[&str]| token_servers(own, running.iter().map(|&one| one.to_owned()).collect());
        assert_eq!(servers("192.0.2.2:1", &["192.0.2.1:1", "192.0.2.2:1"]), ["192.0.2.2:1", "192.0.2.1:1"]);
        assert_eq!(servers("127.0.0.1:1", &["192.0.2.1:1"]), ["192.0.2.1:1"]);
        assert_eq!(servers("127.0.0.1:1", &[]), ["127.0.0.1:1"]);
    }

    #[test]
    fn a_reset_leaves_the_files_of_others() {
        let top = tempfile::tempdir().unwrap();
        let folder = Folder(top.path().join("data"));
        for name in ["wal/0.wal", "certificates/ca.key", "identity.json", "server-token", "notes.txt"] {
            files::write(&folder.0.join(name), "x").unwrap();
        }
        folder.save(&Record::default()).unwrap();
        folder.mark_left().unwrap();
        folder.reset().unwrap();
        let names: Vec<_> =
            std::fs::read_dir(&folder.0).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(names, ["notes.txt"]);
    }
}
