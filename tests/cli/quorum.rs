//! The quorum of servers from outside: promotion, spares, moves, `keelson status` and `keelson up --servers`.
//!
//! A move is a restart with another peer port: to the other members that is a new address like any other.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use http::Method;
use keelson_edge::clock;
use serde_json::{Value, json};

use crate::program::{Program, free_port};
use crate::running::{Api, Running};

/// Longer than anything takes that comes to a good end, also on a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);
const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Waits until `look` gives no error; the last one is the failure's text.
#[track_caller]
pub(crate) fn eventually<T>(mut look: impl FnMut() -> Result<T, String>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let deadline = clock::now() + PATIENCE;
    loop {
        match look() {
            Ok(found) => return found,
            Err(seen) => assert!(clock::now() < deadline, "waited in vain; last seen: {seen}"),
        }
        runtime.block_on(clock::sleep(Duration::from_millis(200)));
    }
}

/// The JSON of `keelson status`; null if there is none.
pub(crate) fn status(program: &Program, folder: &str) -> Value {
    let outcome = program.keelson(&["status", "--data-dir", folder, "-o", "json"]);
    serde_json::from_str(&outcome.stdout).unwrap_or_default()
}

/// The servers of a status in short: `a=voter b=learner c=voter(unreachable)`. The leader is a voter like any other.
pub(crate) fn roles(status: &Value) -> String {
    let short = |server: &Value| {
        let text = |field: &str| server[field].as_str().unwrap_or_default().replace("leader", "voter");
        let state = if server["state"] == "ready" {
            String::new()
        } else {
            format!("({})", server["state"].as_str().unwrap())
        };
        format!("{}={}{state}", text("name"), text("role"))
    };
    status["servers"].as_array().into_iter().flatten().map(short).collect::<Vec<_>>().join(" ")
}

/// Servers that are put together by hand, and left to choose their voters. Each has the folder of its name.
struct Servers {
    running: BTreeMap<&'static str, Running>,
    peer_urls: BTreeMap<&'static str, String>,
    program: Program,
}

impl Servers {
    /// The first server, `a`.
    fn new() -> Servers {
        let mut servers =
            Servers { running: BTreeMap::new(), peer_urls: BTreeMap::new(), program: Program::new() };
        servers.relocate("a");
        servers.start("a", &[]);
        servers.expect("a", "a=voter");
        servers
    }

    /// Gives a server a new peer URL for its next start.
    fn relocate(&mut self, name: &'static str) {
        self.peer_urls.insert(name, format!("http://127.0.0.1:{}", free_port()));
    }

    fn certificates(&self, name: &str) -> PathBuf {
        self.program.folder().join(name).join("certificates")
    }

    fn start(&mut self, name: &'static str, more: &[&str]) {
        let url = &self.peer_urls[name];
        let flags = format!(
            "server --name={name} --data-dir={name} --log-outputs={name}.log --listen-peer-urls={url} \
             --initial-advertise-peer-urls={url} --bind-address=127.0.0.1 --secure-port=0 --controllers= --disable-scheduler \
             --voters=auto --voter-replace-after=5s"
        );
        let arguments: Vec<&str> = flags.split(' ').chain(more.iter().copied()).collect();
        self.running.insert(name, Running::begin(self.program.folder(), self.program.folder(), &arguments));
    }

    /// Adds a learner through `a`, and starts it.
    fn add(&mut self, name: &'static str) {
        self.relocate(name);
        let peer_urls = format!("--peer-urls={}", self.peer_urls[name]);
        let added = self.program.keelson(&[
            "ctl",
            "--endpoints=unix://a/store.sock",
            "member",
            "add",
            name,
            "--learner",
            &peer_urls,
        ]);
        assert_eq!(added.code, Some(0), "{added:?}");
        fs::create_dir_all(self.certificates(name)).unwrap();
        for file in ["ca.crt", "ca.key"] {
            fs::copy(self.certificates("a").join(file), self.certificates(name).join(file)).unwrap();
        }
        let members: Vec<String> = self.peer_urls.iter().map(|(name, url)| format!("{name}={url}")).collect();
        self.start(
            name,
            &["--initial-cluster-state=existing", &format!("--initial-cluster={}", members.join(","))],
        );
    }

    fn kill(&mut self, name: &str) {
        self.running.remove(name).expect("it runs");
    }

    /// Waits until the server `asked` reports a quorum with these roles, and with the current peer URLs.
    #[track_caller]
    fn expect(&self, asked: &str, expected: &str) -> Value {
        eventually(|| {
            let status = status(&self.program, asked);
            let stored = status["servers"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|server| server["peerURLs"][0].as_str());
            let is_stored = stored.eq(self.peer_urls.values().map(|url| Some(url.as_str())));
            match status["quorum"] == true && roles(&status) == expected && is_stored {
                true => Ok(status),
                false => Err(format!("{status}\n{}", self.log(asked))),
            }
        })
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.program.folder().join(format!("{name}.log"))).unwrap_or_default()
    }

    /// The API of a server that has been started once.
    fn api(&self, name: &str) -> Api {
        eventually(|| {
            self.log(name)
                .contains("ready to serve client requests")
                .then_some(())
                .ok_or_else(|| self.log(name))
        });
        let certificates = self.certificates(name);
        Api::of(&certificates.join("admin.conf"), &certificates)
    }
}

fn create(api: &mut Api, name: &str) {
    let body = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name } }).to_string();
    // 409: an attempt without an answer had taken effect.
    eventually(|| match api.send(Method::POST, CONFIGMAPS, &body) {
        (201 | 409, _) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
fn voters_grow_to_odd_counts_and_a_spare_replaces_one_that_is_gone() {
    let mut servers = Servers::new();
    servers.api("a");
    servers.add("b");
    assert_eq!(servers.expect("b", "a=voter b=learner")["survives"], 0);
    create(&mut servers.api("b"), "through-a-learner");
    servers.add("c");
    servers.expect("c", "a=voter b=voter c=voter");
    let text = servers.program.keelson(&["status", "--data-dir=a"]);
    assert!(
        text.stdout.contains("3 of 3 voters are ready: the cluster survives the loss of 1 server\n"),
        "{text:?}"
    );

    // The spare comes while the voter is down, which etcd's strict check would refuse.
    servers.kill("c");
    assert_eq!(servers.expect("a", "a=voter b=voter c=voter(unreachable)")["survives"], 0);
    servers.add("d");
    assert_eq!(servers.expect("a", "a=voter b=voter c=learner(unreachable) d=voter")["survives"], 1);

    // The former voter comes back as the spare, and replaces the first server.
    servers.start("c", &[]);
    servers.expect("c", "a=voter b=voter c=learner d=voter");
    servers.kill("a");
    servers.expect("b", "a=learner(unreachable) b=voter c=voter d=voter");
    assert!(servers.api("d").names(CONFIGMAPS).contains(&"through-a-learner".to_owned()));

    servers.kill("c");
    servers.kill("d");
    eventually(|| match servers.program.keelson(&["status", "--data-dir=b"]) {
        outcome if outcome.code == Some(1) && outcome.stdout.contains("the cluster has no quorum") => Ok(()),
        outcome => Err(format!("{outcome:?}")),
    });
}

#[test]
fn servers_find_each_other_at_new_addresses() {
    const ALL: &str = "a=voter b=voter c=voter";
    let mut servers = Servers::new();
    servers.api("a");
    servers.kill("a");
    servers.relocate("a");
    servers.start("a", &[]);
    servers.expect("a", "a=voter");
    servers.add("b");
    servers.expect("b", "a=voter b=learner");
    servers.add("c");
    servers.expect("c", ALL);

    // A majority moves, so the new addresses cannot be stored before they are used.
    for name in ["a", "b"] {
        servers.kill(name);
        servers.relocate(name);
    }
    for name in ["a", "b"] {
        servers.start(name, &[]);
    }
    servers.expect("c", ALL);

    // Two swap their addresses.
    servers.kill("b");
    servers.kill("c");
    let swapped = [("b", servers.peer_urls["c"].clone()), ("c", servers.peer_urls["b"].clone())];
    servers.peer_urls.extend(swapped);
    servers.start("b", &[]);
    servers.start("c", &[]);
    servers.expect("a", ALL);

    // All move, and two are told where the third is.
    for name in ["a", "b", "c"] {
        servers.kill(name);
        servers.relocate(name);
    }
    let hint = format!("--find-servers-at={}", servers.peer_urls["a"].trim_start_matches("http://"));
    for name in ["a", "b", "c"] {
        servers.start(name, &[&hint]);
    }
    servers.expect("b", ALL);
}

#[test]
fn the_copy_of_a_running_server_ends() {
    let mut servers = Servers::new();
    servers.api("a");
    servers.add("b");
    servers.expect("b", "a=voter b=learner");
    servers.running.remove("b").unwrap().stop();
    let copied = Command::new("cp").args(["-a", "b", "copy"]).current_dir(servers.program.folder()).status();
    assert!(copied.unwrap().success());
    servers.start("b", &[]);
    servers.expect("b", "a=voter b=learner");
    servers.relocate("copy");
    servers.start("copy", &["--name=b"]);
    servers.running.remove("copy").unwrap().end();
    assert!(servers.log("copy").contains("is a copy of that of a running server"), "{}", servers.log("copy"));
    servers.peer_urls.remove("copy");
    servers.expect("a", "a=voter b=learner");
}

#[test]
fn status_says_where_to_run_it() {
    let program = Program::new();
    let outcome = program.keelson(&["status", "--data-dir=nowhere"]);
    assert!(
        outcome.code == Some(1) && outcome.stderr.contains("nowhere holds no data of a server"),
        "{outcome:?}"
    );
    assert_eq!(program.keelson(&["status", "-o", "yaml"]).code, Some(2));
    assert!(program.keelson(&["status", "--help"]).stdout.contains("--output"));
}

#[test]
fn up_repeats_why_a_server_does_not_start() {
    let outcome =
        Program::new().keelson(&["up", "--servers=2", "--secure-port=0", "--token-auth-file=absent"]);
    let reason = "server-1 has ended (exit status: 1): use absent: No such file";
    assert!(outcome.code == Some(1) && outcome.stderr.contains(reason), "{outcome:?}");
}

#[test]
fn up_plays_three_servers_and_two_nodes_and_outlives_the_loss_of_one() {
    const ALL: &str = "server-1=voter server-2=voter server-3=voter";
    let program = Program::new();
    let (folder, own) = (program.folder(), program.folder().join("keelson.data/server-1/certificates"));
    let api = || Api::of(&folder.join(".kube/config"), &own);
    let mut running = Running::start(folder, folder, &["up", "--servers=3", "--nodes=2", "--secure-port=0"]);
    assert_eq!(roles(&status(&program, "keelson.data")), ALL);
    eventually(|| {
        Some(api().names("/api/v1/nodes")).filter(|nodes| nodes.len() == 2).ok_or("too few nodes".to_owned())
    });
    create(&mut api(), "before");

    let mut lines = running.said.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let first =
        lines.find(|line| line["server"] == "server-1" && line["pid"].is_number()).expect("its process ID");
    assert!(Command::new("kill").args(["-9", &first["pid"].to_string()]).status().unwrap().success());
    running.wait_for("a server has ended");
    create(&mut api(), "without-the-first");
    running.wait_for("restarted a server");
    eventually(|| {
        Some(roles(&status(&program, "keelson.data")))
            .filter(|roles| roles == ALL)
            .ok_or("not back".to_owned())
    });
    running.stop();

    let alone = program.keelson(&["server", "--secure-port=0"]);
    assert!(alone.stderr.contains("holds the servers of keelson up --servers"), "{alone:?}");

    // The folder remembers its servers.
    let _running = Running::start(folder, folder, &["up", "--secure-port=0"]);
    assert_eq!(roles(&status(&program, "keelson.data")), ALL);
    let names = api().names(CONFIGMAPS);
    assert!(
        names.contains(&"before".to_owned()) && names.contains(&"without-the-first".to_owned()),
        "{names:?}"
    );
}
