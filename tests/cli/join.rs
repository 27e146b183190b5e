//! `keelson server`, `join`, `token` and `leave` from outside, with all machines on the loopback address. Workers need root:
//! their tests are in `tests/tests/node/join.rs`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::time::Duration;

use http::Method;
use keelson_controlplane::{certificates, machine};
use keelson_edge::clock;
use keelson_edge::tls::{ClientTls, TlsSettings};
use rcgen::KeyPair;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::program::{Program, free_port};
use crate::quorum::{eventually, roles, status};
use crate::running::{Api, Running};

const READY: &str = "ready to serve client requests";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
/// The failure of a command that might wait must come from the test's case, not from a busy machine.
const PATIENT: &str = "--join-timeout=10m";

/// Servers that each have the folder and the log of their name, and keep their ports.
pub(crate) struct Machines {
    running: BTreeMap<&'static str, Running>,
    pub(crate) ports: BTreeMap<&'static str, [u16; 2]>,
    program: Program,
}

impl Machines {
    /// A cluster of the server `m1`.
    pub(crate) fn new() -> Machines {
        let mut machines =
            Machines { running: BTreeMap::new(), ports: BTreeMap::new(), program: Program::new() };
        machines.begin("m1", &["server"]);
        machines.wait_until_ready("m1");
        machines
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.program.folder().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn flags(&mut self, name: &'static str) -> String {
        let [api, peer] = *self.ports.entry(name).or_insert_with(|| [free_port(), free_port()]);
        format!(
            "--name={name} --data-dir={name} --bind-address=127.0.0.1 --secure-port={api} --peer-port={peer}"
        )
    }

    /// Starts a server, with an empty log.
    pub(crate) fn begin(&mut self, name: &'static str, command: &[&str]) {
        self.running.remove(name);
        drop(fs::remove_file(self.path(&format!("{name}.log"))));
        let flags = format!("{} --log-outputs={name}.log", self.flags(name));
        let arguments: Vec<&str> = command.iter().copied().chain(flags.split(' ')).collect();
        self.running.insert(name, Running::begin(self.program.folder(), self.program.folder(), &arguments));
    }

    #[track_caller]
    pub(crate) fn wait_until_ready(&self, name: &str) {
        let path = self.path(&format!("{name}.log"));
        let is_ready = move || {
            let log = fs::read_to_string(&path).unwrap_or_default();
            assert!(!log.contains("failed to start"), "{log}");
            if log.contains(READY) { Ok(()) } else { Err(log) }
        };
        // The wait has a runtime, and so may the caller.
        std::thread::spawn(|| eventually(is_ready)).join().expect("a ready server");
    }

    /// Waits until the server `asked` reports a quorum with these roles.
    #[track_caller]
    fn expect(&self, asked: &str, expected: &str) {
        eventually(|| {
            let status = status(&self.program, asked);
            let is_so = status["quorum"] == true && roles(&status) == expected;
            if is_so { Ok(()) } else { Err(format!("{status}\n{}", self.read(&format!("{asked}.log")))) }
        });
    }

    /// The API of a server, with the administrator's certificate of another.
    fn api(&self, name: &str, admin_of: &str) -> Api {
        let url = format!("https://127.0.0.1:{}", self.ports[name][0]);
        Api::connect(&url, &self.path(admin_of).join("certificates"), Some(("admin.crt", "admin.key")))
    }

    /// The output of a command that succeeds.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        let outcome = self.program.keelson(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout.trim().to_owned()
    }

    /// Checks that a command fails with these words and a remedy.
    #[track_caller]
    pub(crate) fn refuses(&self, line: &str, words: &str) {
        let outcome = self.program.keelson(&line.split(' ').collect::<Vec<_>>());
        let is_advised = outcome.stderr.contains("help: ") || outcome.stderr.contains("remedy");
        assert!(outcome.code.is_some_and(|code| code != 0) && is_advised, "{line}: {outcome:?}");
        assert!(outcome.stderr.contains(words), "{words:?} is missing from {}", outcome.stderr);
    }

    /// The command line that joins without starting.
    fn join_only(&mut self, name: &'static str, token: &str) -> String {
        format!("join {token} --no-start {PATIENT} {}", self.flags(name))
    }
}

#[test]
fn three_servers_are_formed_restarted_replaced_and_dissolved() {
    let mut machines = Machines::new();
    let token = machines.read("m1/server-token").trim().to_owned();
    assert_eq!(fs::metadata(machines.path("m1/server-token")).unwrap().permissions().mode() & 0o777, 0o600);
    let secret = json!({ "metadata": { "name": "kept" }, "stringData": { "a": "b" } }).to_string();
    assert_eq!(machines.api("m1", "m1").send(Method::POST, SECRETS, &secret).0, 201);
    machines.refuses("leave --data-dir=m1", "the only server");

    machines.begin("m2", &["join", &token, PATIENT]);
    machines.begin("m3", &["join", "--token-file=m1/server-token", PATIENT]);
    ["m2", "m3"].iter().for_each(|name| machines.wait_until_ready(name));
    machines.expect("m1", "m1=voter m2=voter m3=voter");
    let is_kept = |machines: &Machines, name| {
        machines.api(name, "m3").get(&format!("{SECRETS}/kept")).1["data"]["a"] == "Yg=="
    };
    assert!(is_kept(&machines, "m2"), "one CA, and the keys of Secrets");
    let line = machines.join_only("m4", &token);
    machines.refuses(&line, "has been used up");
    for name in ["m1.log", "m2.log"] {
        assert!(
            !machines.read(name).contains(token.split('.').nth(3).unwrap()),
            "{name} shows the token's secret"
        );
    }

    // The same lines after a loss of power, with a spent token and without the first server.
    machines.running.clear();
    machines.begin("m2", &["join", &token]);
    machines.begin("m3", &["server"]);
    ["m2", "m3"].iter().for_each(|name| machines.wait_until_ready(name));

    // The first server has lost its data, and comes back at its old address.
    for lost in ["wal", "db"] {
        fs::remove_dir_all(machines.path("m1").join(lost)).unwrap();
    }
    fs::remove_file(machines.path("m1/identity.json")).unwrap();
    let flags = machines.flags("m1");
    machines.refuses(&format!("server {flags}"), "none of its data");
    let token = machines.run("token create --server --data-dir=m2");
    machines.begin("m1", &["join", &token, PATIENT]);
    machines.wait_until_ready("m1");
    machines.expect("m2", "m1=voter m2=voter m3=voter");

    machines.running.remove("m3");
    machines.refuses("leave m9 --data-dir=m1", "no server and no node named m9");
    let twin = json!({ "metadata": { "name": "m3" } }).to_string();
    assert_eq!(machines.api("m1", "m1").send(Method::POST, "/api/v1/nodes", &twin).0, 201);
    machines.refuses("leave m3 --data-dir=m1", "of a server and of a worker's node");
    assert_eq!(machines.api("m1", "m1").send(Method::DELETE, "/api/v1/nodes/m3", "").0, 200);
    let told = machines.run("leave m3 --data-dir=m1");
    assert!(told.starts_with("removing the server m3") || told.starts_with("waiting for"), "{told}");
    assert!(told.contains("removed the server m3"), "{told}");
    // Of two servers one votes, and either may leave.
    assert!(machines.run("leave --data-dir=m2").contains("still holds the cluster's data"));
    assert_eq!(machines.running.remove("m2").unwrap().end().0, None, "it ends by itself");
    machines.expect("m1", "m1=voter");
    assert!(is_kept(&machines, "m1"));
    let flags = machines.flags("m2");
    machines.refuses(&format!("server {flags}"), "has left its cluster");
    machines.run("leave --data-dir=m2 --reset");
    assert!(!machines.path("m2").exists());
}

/// Each state is one that a kill leaves: the files of a join are written in this order.
#[test]
fn a_join_that_was_interrupted_at_any_step_is_finished_with_the_same_token() {
    let mut machines = Machines::new();
    let token = machines.run("token create --server --data-dir=m1");
    let line = machines.join_only("m2", &token);
    // A folder in the place of a file stops the join there.
    for file in
        ["certificates/peer-ca.key", "certificates/ca.key", "certificates/peer.crt", "identity.json.tmp"]
    {
        let obstacle = machines.path("m2").join(file);
        fs::create_dir_all(obstacle.join("x")).unwrap();
        machines.refuses(&line, file);
        fs::remove_dir_all(obstacle).unwrap();
        let flags = machines.flags("m2");
        machines.refuses(&format!("server {flags}"), "a join that was not completed");
    }
    machines.run(&line);
    assert!(!machines.path("m2/certificates/join.key").exists());
    machines.begin("m2", &["join", &token]);
    machines.wait_until_ready("m2");
    machines.expect("m1", "m1=voter m2=learner");

    // The only voter leaves, by a command on the learner.
    machines.run("leave m1 --data-dir=m2");
    machines.expect("m2", "m2=voter");
}

#[test]
fn a_server_joins_with_a_stored_key_on_p_384_and_another_key_is_named() {
    let mut machines = Machines::new();
    let token = machines.run("token create --server --data-dir=m1");
    let folder = machines.path("m2/certificates");
    fs::create_dir_all(&folder).unwrap();
    let store = |algorithm| {
        fs::write(folder.join("join.key"), KeyPair::generate_for(algorithm).unwrap().serialize_pem())
    };
    store(&rcgen::PKCS_ED25519).unwrap();
    let line = machines.join_only("m2", &token);
    machines.refuses(&line, "the server's key is not an ECDSA key on P-256 or P-384");
    store(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    machines.begin("m2", &["join", &token, PATIENT]);
    machines.wait_until_ready("m2");
    machines.expect("m1", "m1=voter m2=learner");
}

#[test]
fn tokens_are_managed_and_wrong_ones_say_why() {
    let (mut machines, other) = (Machines::new(), Machines::new());
    let token = machines.run("token create --server --uses=3 --ttl=0 --description=spare --data-dir=m1");
    let (id, secret) = (token.split('.').nth(2).unwrap(), token.split('.').nth(3).unwrap());
    let table = machines.run("token list --kubeconfig=m1/certificates/admin.conf");
    let row = table.lines().find(|line| line.starts_with(id)).unwrap();
    assert_eq!(row.split_whitespace().collect::<Vec<_>>(), [id, "server", "never", "0", "of", "3", "spare"]);
    let listed: Value = serde_json::from_str(&machines.run("token list -o json --data-dir=m1")).unwrap();
    assert_eq!(listed.as_array().unwrap().len(), 3, "two of the first start: {listed}");
    assert!(!format!("{table}{listed}").contains(secret));

    let line = machines.join_only("m2", &token);
    machines
        .refuses(&format!("{line} --service-cluster-ip-range=10.1.0.0/16"), "10.96.0.0/12 in the cluster");
    machines.refuses(&format!("{line} --peer-port={}", machines.ports["m1"][1]), "is a member already");
    machines.refuses(&format!("join {token} --initial-cluster-state=existing"), "generates the settings");
    machines.refuses(&format!("join {}", &token[..token.len() - 3]), "incomplete");
    machines.refuses(&format!("join --no-start {token}"), "not the first argument");
    machines.refuses("join", "needs a token");
    machines.refuses(
        &format!("join {} --data-dir=m2", machines.read("m1/worker-token").trim()),
        "a worker's token",
    );

    let elsewhere = format!("127.0.0.1:{}", other.ports["m1"][0]);
    let misled = machines.run(&format!("token create --server --address={elsewhere} --data-dir=m1"));
    machines.refuses(&line.replace(&token, &misled), "its CA has another key");
    let lost =
        machines.run(&format!("token create --server --address=127.0.0.1:{} --data-dir=m1", free_port()));
    machines.refuses(&format!("{} --join-timeout=0", line.replace(&token, &lost)), "cannot reach 127.0.0.1");
    let expired = machines.run("token create --server --ttl=1ms --data-dir=m1");
    machines.refuses(&line.replace(&token, &expired), "expired at");
    assert_eq!(machines.run(&format!("token revoke {id} --data-dir=m1")), format!("deleted the token {id}"));
    machines.refuses(&line, "was deleted");

    machines.running.clear();
    let foreign = machines.join_only("m1", other.read("m1/server-token").trim());
    machines.refuses(&foreign, "not the cluster of the token");
    machines.refuses("token list --data-dir=m1", "cannot list the tokens");
}

#[test]
fn a_running_server_renews_its_certificates() {
    let mut machines = Machines::new();
    let folder = machines.path("m1/certificates");
    let stored = |name: &str| CertificateDer::from_pem_file(folder.join(name)).unwrap();
    let all = || ["apiserver.crt", "peer.crt", "admin.crt", "front-proxy-client.crt"].map(stored);
    let (first, kubeconfig) = (all(), machines.read("m1/certificates/admin.conf"));

    // The same certificates, 300 days older.
    let then = clock::unix_now() - Duration::from_secs(300 * 24 * 3600);
    let mut names = machine::names();
    let service = ["", ".default", ".default.svc", ".default.svc.cluster.local"];
    names.extend(service.map(|domain| format!("kubernetes{domain}")));
    names.extend(["localhost", "127.0.0.1", "::1", "10.96.0.1"].map(str::to_owned));
    for name in ["apiserver.crt", "peer.crt", "admin.crt", "front-proxy-client.crt"] {
        fs::remove_file(folder.join(name)).unwrap();
    }
    certificates::ensure_peer(&folder, &names, then).unwrap();
    certificates::ensure(&folder, &names, then).unwrap();
    let aged = all();

    machines.running["m1"].hang_up();
    eventually(|| match machines.read("m1/certificates/admin.conf") {
        unchanged if unchanged == kubeconfig => Err(machines.read("m1.log")),
        _ => Ok(()),
    });
    let renewed = all();
    assert!(renewed.iter().all(|new| !first.contains(new) && !aged.contains(new)));
    for (port, expected) in machines.ports["m1"].into_iter().zip(&renewed) {
        eventually(|| if served(port) == *expected { Ok(()) } else { Err(format!("the old one at {port}")) });
    }
    let token = machines.run("token create --server --data-dir=m1");
    machines.begin("m2", &["join", &token, PATIENT]);
    machines.expect("m1", "m1=voter m2=learner");
}

#[test]
fn the_peer_port_answers_servers_only() {
    let machines = Machines::new();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for own in [Some("peer"), Some("admin"), Some("front-proxy-client"), None] {
        let file = |ending: &str| own.map(|own| machines.path(&format!("m1/certificates/{own}.{ending}")));
        let (cert_file, key_file) = (file("crt"), file("key"));
        let settings =
            TlsSettings { cert_file, key_file, insecure_skip_verify: true, ..TlsSettings::default() };
        let mut answer = [0; 12];
        let exchange = runtime.block_on(async {
            let stream =
                tokio::net::TcpStream::connect(("127.0.0.1", machines.ports["m1"][1])).await.unwrap();
            let mut stream = ClientTls::load(settings).unwrap().connect_http1("localhost", stream).await?;
            stream.write_all(b"GET /members HTTP/1.1\r\nhost: localhost\r\n\r\n").await?;
            stream.flush().await?;
            stream.read_exact(&mut answer).await
        });
        assert_eq!(exchange.is_ok(), own == Some("peer"), "{own:?}: {exchange:?}");
    }
}

/// The certificate that a local port shows.
fn served(port: u16) -> CertificateDer<'static> {
    let tls = ClientTls::load(TlsSettings { insecure_skip_verify: true, ..TlsSettings::default() }).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let stream = tls.connect("localhost", stream).await.unwrap();
        stream.get_ref().1.peer_certificates().unwrap()[0].clone().into_owned()
    })
}

#[test]
fn a_server_starts_without_its_first_tokens_and_makes_them_later() {
    let mut machines = Machines { running: BTreeMap::new(), ports: BTreeMap::new(), program: Program::new() };
    let obstacle = machines.path("m1/server-token");
    fs::create_dir_all(obstacle.join("x")).unwrap();
    let mut start = || {
        machines.begin("m1", &["server"]);
        machines.wait_until_ready("m1");
        (machines.read("m1/server-token"), fs::metadata(machines.path("m1/cluster.json")).unwrap().ino())
    };
    assert_eq!(start().0, "");
    fs::remove_dir_all(obstacle).unwrap();
    let made = start();
    assert_ne!(made.0, "");
    assert_eq!(start(), made, "a later start writes neither");
}
