//! The machines of `tests/node/machines`, and a cluster of three servers and two workers on them.
//!
//! # Invariants
//! - A new cluster has three voters, and [`BUSYBOX`] on every node.
//! - Nothing is copied between machines but the tokens.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use keelson_tests::environment::{switch, tests_folder};
use keelson_tests::peers::Program;
use serde_json::Value;

use super::process::last_lines;
use super::{Api, BUSYBOX, Image, RUNTIME, has_condition, items, keelson, output, text, until, world};

/// The machines' disks, a folder each.
const DISKS: &str = "/var/tmp/machines";
const DATA_DIR: &str = "--data-dir=/var/lib/keelson";
/// An archive that every machine sees, because its /etc is a copy of the world's.
const ARCHIVE: &str = "/etc/busybox.tar";

/// The world's machines. A failed test prints the ends of their logs.
pub(crate) struct Machines {
    /// `PATH` with the program under test and kubectl.
    path: OsString,
}

impl Machines {
    pub(crate) const SERVERS: [&'static str; 3] = ["m1", "m2", "m3"];
    pub(crate) const WORKERS: [&'static str; 2] = ["w1", "w2"];
    pub(crate) const ALL: [&'static str; 5] = ["m1", "m2", "m3", "w1", "w2"];

    /// A world without machines yet.
    pub(crate) fn new() -> Machines {
        assert!(world::is_own(), "machines need own_world");
        fs::write(ARCHIVE, Image::busybox().archive(BUSYBOX)).expect("an archive");
        let links = Path::new("/etc/programs");
        fs::create_dir(links).expect("a folder");
        for (name, which) in [("keelson", Program::Keelson), ("kubectl", Program::Kubectl)] {
            let target = which.require().canonicalize().expect("a program");
            std::os::unix::fs::symlink(target, links.join(name)).expect("a link");
        }
        let mut path = OsString::from(links);
        path.extend([":".into(), std::env::var_os("PATH").unwrap_or_default()]);
        Machines { path }
    }

    /// Five machines that have joined one cluster, all at once. `w2` is behind a router, so pods meet host routes and VXLAN.
    ///
    /// With `disk_mib`, each server's data is on an ext4 disk of that size.
    pub(crate) fn five(server_flags: &[&str], disk_mib: Option<u32>) -> Machines {
        let machines = Machines::new();
        let disk = disk_mib.map(|mib| mib.to_string()).unwrap_or_default();
        for (name, address) in Self::SERVERS.iter().zip(["10.0.0.1", "10.0.0.2", "10.0.0.3"]) {
            machines.run(&format!("add {name} {address} {disk}"));
        }
        machines.run("add w1 10.0.0.11");
        machines.run("add w2 10.0.1.12");
        let flags = format!("{DATA_DIR} {}", server_flags.join(" "));
        machines.run(&format!("start m1 keelson server {flags}"));
        let token = |options: &str| {
            until("a token", || machines.try_run(&format!("on m1 keelson token create {DATA_DIR} {options}")))
        };
        let (for_servers, for_workers) = (token("--server --uses=2"), token(""));
        for name in ["m2", "m3"] {
            machines.run(&format!("start {name} keelson join {for_servers} {flags}"));
        }
        for name in Self::WORKERS {
            machines.run(&format!("start {name} keelson join {for_workers}"));
        }
        machines.await_servers();
        let nodes: &[&str] =
            if server_flags.contains(&"--runtime=containerd") { &Self::ALL } else { &Self::WORKERS };
        machines.await_nodes(nodes);
        for name in nodes {
            until("the image", || machines.try_run(&format!("on {name} keelson image load {ARCHIVE}")));
        }
        machines
    }

    /// A script of `tests/node`, with the programs on its `PATH`.
    pub(crate) fn script(&self, name: &str) -> Command {
        let mut command = Command::new(tests_folder().join("node").join(name));
        command.env("PATH", &self.path);
        command
    }

    /// The archive of [`BUSYBOX`].
    pub(crate) fn archive(&self) -> &Path {
        Path::new(ARCHIVE)
    }

    /// The output of `tests/node/machines`, with blanks between its arguments.
    pub(crate) fn try_run(&self, arguments: &str) -> Result<String, String> {
        output(self.script("machines").args(arguments.split_whitespace()))
    }

    #[track_caller]
    pub(crate) fn run(&self, arguments: &str) -> String {
        match self.try_run(arguments) {
            Ok(text) => text,
            Err(error) => panic!("machines {arguments}: {error}"),
        }
    }

    pub(crate) fn address(&self, name: &str) -> String {
        fs::read_to_string(disk(name).join("address")).expect("a machine").trim().to_owned()
    }

    /// The folder in `/proc` of a process that has a running machine's mounts and network.
    pub(crate) fn process(&self, name: &str) -> PathBuf {
        let pid = fs::read_to_string(disk(name).join("pid")).expect("a machine that runs");
        Path::new("/proc").join(pid.trim())
    }

    /// The trimmed content of a file of a running machine.
    pub(crate) fn read(&self, name: &str, path: &str) -> Result<String, String> {
        let content = fs::read_to_string(self.process(name).join(format!("root{path}")));
        content.map(|text| text.trim().to_owned()).map_err(|error| format!("{path} of {name}: {error}"))
    }

    /// The administrator's client of a server, with the certificates that the first server made.
    pub(crate) fn api(&self, server: &str) -> Api {
        Api::new(
            &format!("https://{}:6443", self.address(server)),
            &disk("m1").join("lib/keelson/certificates"),
        )
    }

    /// The URL of a server's member of the store.
    pub(crate) fn store(&self, server: &str) -> String {
        format!("unix://{}", disk(server).join("lib/keelson/store.sock").display())
    }

    pub(crate) fn cri(&self, node: &str) -> keelson_cri::Client {
        let _context = RUNTIME.enter();
        keelson_cri::Client::new(self.process(node).join("root/run/keelson-agent/containerd.sock"))
    }

    /// The output of `keelson status` on a server that has a quorum.
    pub(crate) fn status(&self, server: &str) -> Result<Value, String> {
        let folder = disk(server).join("lib/keelson");
        let printed = output(keelson().args(["status", "-o", "json", "--data-dir"]).arg(folder))?;
        Ok(serde_json::from_str(&printed).expect("JSON"))
    }

    /// The leader of the store, as a server sees it.
    pub(crate) fn leader(&self, asked: &str) -> Result<&'static str, String> {
        let status = self.status(asked)?;
        let leader = items(&status["servers"]).iter().find(|server| server["role"] == "leader");
        let name =
            Self::SERVERS.into_iter().find(|name| leader.is_some_and(|leader| leader["name"] == *name));
        name.ok_or_else(|| status.to_string())
    }

    /// Waits until every server serves the API and sees three ready voters.
    #[track_caller]
    pub(crate) fn await_servers(&self) {
        for server in Self::SERVERS {
            until(&format!("three ready voters, seen from {server}"), || {
                let status = self.status(server)?;
                if status["survives"] == 1 { Ok(()) } else { Err(status.to_string()) }
            });
            until(&format!("the API of {server}"), || self.api(server).send("GET", "/readyz", None));
        }
    }

    /// Waits until nodes are Ready and take pods.
    #[track_caller]
    pub(crate) fn await_nodes(&self, names: &[&str]) {
        let api = self.api("m1");
        for name in names {
            until(&format!("the Ready node {name}"), || {
                let node = api.send("GET", &format!("/api/v1/nodes/{name}"), None)?;
                let is_open =
                    items(&node["spec"]["taints"]).is_empty() && !text(&node["spec"]["podCIDR"]).is_empty();
                if is_open && has_condition(&node, "Ready") { Ok(()) } else { Err(node.to_string()) }
            });
        }
    }

    /// The output of each machine's service, over all its starts; also of machines that were destroyed.
    pub(crate) fn logs(&self) -> Vec<(String, String)> {
        let mut paths: Vec<PathBuf> =
            fs::read_dir(DISKS).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
        paths.sort();
        let read = |path: PathBuf| {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            let bytes = fs::read(if path.is_dir() { path.join("log/service.log") } else { path });
            (name, String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
        };
        paths.into_iter().map(read).collect()
    }

    #[track_caller]
    pub(crate) fn assert_no_panic(&self) {
        for (name, log) in self.logs() {
            let line = log.lines().find(|line| line.contains("panic: ") || line.contains("panicked at "));
            assert_eq!(line, None, "in the log of {name}");
        }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        let lines = match (switch("KEELSON_TEST_LOGS"), std::thread::panicking()) {
            (true, _) => usize::MAX,
            (false, true) => 30,
            (false, false) => return,
        };
        for (name, log) in self.logs() {
            println!("---- the log of {name}\n{}", last_lines(&log, lines));
        }
    }
}

fn disk(name: &str) -> PathBuf {
    Path::new(DISKS).join(name)
}
