//! The data folder of `keelson up --servers`.
//!
//! ```text
//! servers.json        the ports of each server
//! server-1/           its data folder; likewise for the others
//! server-1.log
//! server-2.token      the token with which it has joined
//! ```
//!
//! # Invariants
//! - A server keeps its ports: if all changed at once, the servers would not find each other.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::config::apiserver::CLIENT_SOCKET;
use crate::config::data_dir;
use crate::join::folder::Folder;
use crate::server::{StartError, make_private};

const FILE: &str = "servers.json";
/// The first ports that are tried: beside the usual ones, which a single server on this machine may want.
const FIRST_PORTS: Ports = Ports { api: 16443, peer: 12380 };
const PORTS_TRIED: u16 = 100;

/// The ports of one server, on 127.0.0.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ports {
    pub(super) api: u16,
    pub(super) peer: u16,
}

/// One server of the folder.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) name: String,
    pub(super) folder: PathBuf,
    pub(super) ports: Ports,
}

impl Server {
    /// Its API server, as `host:port`.
    pub(super) fn address(&self) -> String {
        format!("{}:{}", Ipv4Addr::LOCALHOST, self.ports.api)
    }

    /// The URL of its store.
    pub(super) fn endpoint(&self) -> String {
        format!("unix://{}", self.folder.join(CLIENT_SOCKET).display())
    }

    pub(super) fn log(&self) -> PathBuf {
        self.folder.with_extension("log")
    }

    pub(super) fn token(&self) -> PathBuf {
        self.folder.with_extension("token")
    }

    /// Whether `keelson leave` has taken it out, and its folder was not emptied since.
    pub(super) fn has_left(&self) -> bool {
        Folder(self.folder.clone()).has_left()
    }

    /// Whether it has been made a member of the cluster.
    pub(super) fn has_joined(&self) -> bool {
        self.folder.join("identity.json").exists()
    }
}

/// Whether the folder is one of several servers.
pub(super) fn exists(data_dir: &Path) -> bool {
    data_dir.join(FILE).exists()
}

/// The servers of a folder; none in a new one.
pub(super) fn read(data_dir: &Path) -> Result<Vec<Server>, StartError> {
    let path = data_dir.join(FILE);
    let ports = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.and_then(|text| Ok(serde_json::from_slice::<Vec<Ports>>(&text)?)),
    };
    let failed = || {
        StartError::new(
            format!("read {}", path.display()),
            "restore the file, or begin in another --data-dir",
        )
    };
    Ok(servers(data_dir, &ports.map_err(|error| failed().caused_by(error))?))
}

/// Locks the folder, and gives its servers: `count` of them, or as many as it has. `any_port` lets the system choose new ports.
pub(super) fn open(
    data_dir: &Path,
    count: Option<usize>,
    any_port: bool,
) -> Result<(File, Vec<Server>), StartError> {
    let shown = data_dir.display();
    if !exists(data_dir) && !data_dir::is_empty(data_dir) {
        return Err(StartError::new(
            format!("--servers: {shown} holds a cluster of one server, or other files"),
            "choose an empty folder, or one that does not exist yet, as --data-dir",
        ));
    }
    make_private(data_dir)?;
    let unusable = |error: io::Error| {
        StartError::new(format!("prepare {shown}"), "check its permissions and its free space")
            .caused_by(error)
    };
    let lock = File::open(data_dir).map_err(unusable)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::Error(error) => unusable(error),
        TryLockError::WouldBlock => StartError::new(
            format!("start on {shown}: a running Keelson has this folder"),
            "go on with kubectl, which reaches it; or stop it first; another cluster needs another folder (--data-dir)",
        ),
    })?;
    let mut ports: Vec<Ports> = read(data_dir)?.iter().map(|server| server.ports).collect();
    let count = count.unwrap_or(ports.len());
    if count < ports.len() {
        return Err(StartError::new(
            format!("--servers={count}: {shown} has {} servers", ports.len()),
            "drop --servers, or begin in another --data-dir",
        ));
    }
    if count > ports.len() {
        choose_ports(&mut ports, count, any_port).map_err(|error| {
            StartError::new("find free ports for the servers", "stop other clusters on this machine")
                .caused_by(error)
        })?;
        write(data_dir, &ports).map_err(unusable)?;
    }
    Ok((lock, servers(data_dir, &ports)))
}

fn servers(data_dir: &Path, ports: &[Ports]) -> Vec<Server> {
    let server = |(ports, number): (&Ports, usize)| {
        let name = format!("server-{number}");
        Server { folder: data_dir.join(&name), name, ports: *ports }
    };
    ports.iter().zip(1..).map(server).collect()
}

fn choose_ports(ports: &mut Vec<Ports>, count: usize, any_port: bool) -> io::Result<()> {
    // Held to the end, so that no port is found twice.
    let mut held = Vec::new();
    while ports.len() < count {
        let mut free = |first: u16| {
            let tried = if any_port { 0..1 } else { first..first + PORTS_TRIED };
            let mut unused = tried.filter(|port| ports.iter().all(|own| ![own.api, own.peer].contains(port)));
            let listener = unused.find_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok());
            let listener = listener.ok_or(io::ErrorKind::AddrInUse)?;
            let port = listener.local_addr()?.port();
            held.push(listener);
            io::Result::Ok(port)
        };
        let chosen = Ports { api: free(FIRST_PORTS.api)?, peer: free(FIRST_PORTS.peer)? };
        ports.push(chosen);
    }
    Ok(())
}

fn write(data_dir: &Path, ports: &[Ports]) -> io::Result<()> {
    // The name of a leftover that `data_dir::is_empty` overlooks.
    let temporary = data_dir.join("identity.json.tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(&serde_json::to_vec_pretty(ports)?)?;
    file.sync_all()?;
    fs::rename(temporary, data_dir.join(FILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_keep_their_ports_and_may_become_more_but_not_fewer() {
        let folder = tempfile::tempdir().unwrap();
        let ports = |count| {
            let opened = open(folder.path(), count, true).map_err(|error| error.to_string());
            opened.map(|(_, servers)| servers.iter().map(|server| server.ports).collect::<Vec<_>>())
        };
        let three = ports(Some(3)).unwrap();
        assert_eq!(ports(None).unwrap(), three);
        assert_eq!(ports(Some(5)).unwrap()[..3], three);
        assert!(ports(Some(3)).unwrap_err().contains("has 5 servers"));
        let _running = open(folder.path(), None, true).unwrap();
        assert!(ports(None).unwrap_err().contains("a running Keelson has this folder"));
    }

    #[test]
    fn the_folder_of_a_single_server_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("identity.json"), "{}").unwrap();
        assert!(
            open(folder.path(), Some(3), true).unwrap_err().to_string().contains("a cluster of one server")
        );
        assert!(!exists(folder.path()));
    }
}
