//! Writes the administrator's kubeconfig and prints the first commands to try.
//!
//! # Invariants
//! - Nothing but `keelson up` touches the user's kubeconfig, and only if it may.
//! - A file that cannot be written stops nothing.
//! - Nothing is printed unless stdout is a terminal.

use std::io::{IsTerminal, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use keelson_controlplane::certificates::Certificates;
use keelson_kubeconfig::{AddedContext, Entry, Environment, Error, LoadingRules, Owner};

use crate::config::apiserver::{ApiServer, UpOptions};
use crate::phases;

/// Name of the context, until another cluster has it.
pub(crate) const CONTEXT: &str = "keelson";
/// The administrator's kubeconfig beside the certificates, as of kubeadm.
const ADMIN_CONF: &str = "admin.conf";

/// The cluster's kubeconfig entry and its destination.
pub(super) struct Kubeconfig {
    first_steps: Option<UpOptions>,
    /// How many simulated nodes there are.
    nodes: u32,
    /// The name of the node with real containers, if there is one.
    real_node: Option<String>,
    certificates: Certificates,
    /// The CA file, or the serving certificate itself if one was configured.
    authority: PathBuf,
    folder: PathBuf,
    server: String,
}

impl Kubeconfig {
    pub(super) fn new(
        config: &ApiServer,
        certificates: &Certificates,
        port: u16,
        advertised: SocketAddr,
    ) -> Self {
        // From this machine a loopback address works whatever becomes of its others.
        let local = config.address.is_loopback() || (config.up.is_some() && config.address.is_unspecified());
        let server =
            if local { format!("https://127.0.0.1:{port}") } else { format!("https://{advertised}") };
        let own = config.serving_cert.as_ref().map(|(certificate, _)| certificate.clone());
        Kubeconfig {
            first_steps: config.up,
            nodes: config.nodes,
            real_node: config.node.real.as_ref().map(|node| node.name.clone()),
            certificates: certificates.clone(),
            authority: own.unwrap_or_else(|| certificates.ca.clone()),
            folder: config.certificates.clone(),
            server,
        }
    }

    /// The file with which clients verify the API server.
    pub(super) fn authority(&self) -> &Path {
        &self.authority
    }

    /// The API server's URL for clients on this machine.
    pub(super) fn server(&self) -> &str {
        &self.server
    }

    /// Writes the kubeconfig and, on a terminal, prints how to begin.
    pub(super) fn welcome(&self) {
        let (entered, is_own) = self.write();
        if self.first_steps.is_none() || !std::io::stdout().is_terminal() {
            return;
        }
        let mut out = format!(
            "Kubernetes API: {}, ready after {:.2} s\n",
            self.server,
            phases::elapsed().as_secs_f64()
        );
        if let Some(name) = &self.real_node {
            out += &format!("node: {name}; its pods run on containerd\n");
        }
        if self.nodes > 0 {
            let advice = if self.real_node.is_some() { "" } else { " (real ones: start with sudo)" };
            out +=
                &format!("simulated nodes: {} (--nodes); their pods run no containers{advice}\n", self.nodes);
        }
        let mut flag = String::new();
        match &entered {
            Ok(AddedContext { name, previous, files }) => {
                if is_own {
                    flag = format!(" --kubeconfig={}", self.folder.join(ADMIN_CONF).display());
                } else {
                    let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
                    let place =
                        if files.is_empty() { String::new() } else { format!(", in {}", files.join(", ")) };
                    out += &format!("kubectl context: {name}{place}\n");
                }
                if let Some(previous) = previous {
                    out += &format!("before it was:    {previous} (kubectl config use-context {previous})\n");
                }
            }
            // The reason has been logged.
            Err(_) => out += "kubectl cannot reach it: see the warnings above\n",
        }
        out += &format!(
            "\nTo begin with, in another terminal:\n\n  kubectl{flag} create deployment web --image=nginx --replicas=3\n  \
             kubectl{flag} get pods -o wide\n  kubectl{flag} describe node\n\nCtrl-C ends it; the next start in this folder \
             goes on with what there is.\n"
        );
        if self.real_node.is_some() {
            out += "Containers keep running meanwhile, until sudo keelson down (in a clone: sudo scripts/up down).\n";
        }
        // A terminal that is gone reads nothing, and the API is there all the same.
        let _ = std::io::stdout().lock().write_all(out.as_bytes());
    }

    /// Takes the machine's new address for the next write, unless the entry has a loopback address.
    pub(super) fn move_to(&mut self, address: IpAddr) {
        let before = self.server.trim_start_matches("https://").parse::<SocketAddr>().ok();
        if let Some(before) = before.filter(|before| !before.ip().is_loopback()) {
            self.server = format!("https://{}", SocketAddr::new(address, before.port()));
        }
    }

    /// Rewrites the entry with renewed certificates.
    pub(super) fn renew(&self) {
        drop(self.write());
    }

    /// Writes the entry to the user's kubeconfig or, if that is disabled or fails, to `admin.conf`; `true` means the latter.
    fn write(&self) -> (Result<AddedContext, Error>, bool) {
        if self.first_steps.is_some_and(|first| first.kubeconfig) {
            let entered = self.write_to(users_environment());
            if entered.is_ok() {
                return (entered, false);
            }
        }
        let own = self.folder.join(ADMIN_CONF);
        (self.write_to(Environment { kubeconfig: Some(own.into()), ..Environment::default() }), true)
    }

    fn write_to(&self, environment: Environment) -> Result<AddedContext, Error> {
        let entered = self.try_write(environment);
        match &entered {
            Ok(AddedContext { name, files, previous }) => {
                for file in files {
                    tracing::info!(file = %file.display(), context = name, previous, "added the cluster to the kubeconfig");
                }
            }
            Err(error) => tracing::warn!(%error, "cannot add the cluster to the kubeconfig"),
        }
        entered
    }

    fn try_write(&self, environment: Environment) -> Result<AddedContext, Error> {
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| Error::Io { doing: "read", path: path.clone(), error })
        };
        let entry = Entry {
            name: CONTEXT.to_owned(),
            server: self.server.clone(),
            ca: read(&self.authority)?,
            ca_file: std::path::absolute(&self.authority).ok(),
            certificate: read(&self.certificates.admin.certificate)?,
            key: read(&self.certificates.admin.key)?,
        };
        LoadingRules::new(environment)?.add_context(&entry)
    }
}

/// The variables that name the kubeconfig of the user who runs this program.
pub(crate) fn users_environment() -> Environment {
    Environment {
        kubeconfig: std::env::var_os("KUBECONFIG"),
        home: std::env::var_os("HOME").map(PathBuf::from),
        sudo_user: sudo_user(),
    }
}

/// The user who ran `sudo`, and who owns the kubeconfig.
fn sudo_user() -> Option<Owner> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let number = |name: &str| std::env::var(name).ok()?.parse::<u32>().ok();
    let (uid, gid) = (number("SUDO_UID").filter(|uid| *uid != 0)?, number("SUDO_GID")?);
    let told = std::env::var_os("SUDO_HOME").map(PathBuf::from);
    let home = told.or_else(|| home_in(&std::fs::read_to_string("/etc/passwd").ok()?, uid))?;
    Some(Owner { uid, gid, home })
}

/// The home directory in a table as in passwd(5).
fn home_in(table: &str, uid: u32) -> Option<PathBuf> {
    table.lines().find_map(|line| {
        let fields: Vec<&str> = line.split(':').collect();
        (fields.get(2)?.parse() == Ok(uid)).then(|| fields.get(5).map(PathBuf::from))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn homes_are_found_by_number() {
        let table = "root:x:0:0:root:/r:/bin/sh\njane:x:1000:1000:Jane,,,:/h/jane:/bin/sh\nbroken\n";
        assert_eq!(home_in(table, 1000), Some("/h/jane".into()));
        assert_eq!(home_in(table, 7), None);
    }
}
