//! Upstream's example of an extension API server, behind Keelson and behind a real kube-apiserver: clients see no difference.
//!
//! `cargo test -p keelson-tests --test processes extensions::`. Its groups, conditions and certificates are tested without programs in
//! `controlplane/apiserver/tests/outgoing/extensions.rs`.

mod mirror;

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keelson_tests::certificates::{Authority, Subject};
use keelson_tests::clock::{Deadline, pause_thread};
use keelson_tests::cluster::{READY_WAIT, free_port};
use keelson_tests::control_plane::{Access, ControlPlane};
use keelson_tests::golden::mask::Mask;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::kubernetes::RealApiServer;
use keelson_tests::peers::Program;

const AVAILABLE: &str = "get apiservice v1alpha1.wardle.example.com \
     -o jsonpath={.status.conditions[0].status}:{.status.conditions[0].reason}:{.status.conditions[0].message}";
const FLUNDER: &str = r#"{"apiVersion":"wardle.example.com/v1alpha1","kind":"Flunder",
    "metadata":{"name":"first","namespace":"default","labels":{"color":"red"}},"spec":{"reference":"other"}}"#;
const FISCHER: &str = r#"{"apiVersion":"wardle.example.com/v1alpha1","kind":"Fischer",
    "metadata":{"name":"strict"},"disallowedFlunders":["second"]}"#;
const EVERYBODY: &str = r#"{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","metadata":{"name":"readers"},
    "rules":[{"apiGroups":["wardle.example.com"],"resources":["flunders"],"verbs":["get","list"]}]}"#;

/// What is asked while the extension server runs, in this order.
const COMMANDS: &[&str] = &[
    "api-resources --api-group=wardle.example.com --no-headers",
    "api-versions",
    "get flunders",
    "apply -f flunder.json",
    "apply -f flunder.json",
    "get flunders",
    "get flunder first -o json",
    "get flunders -l color=red -o name",
    "get flunders -l color=blue -o name",
    "get flunders -A -o wide",
    "explain flunders",
    "explain flunder.spec",
    "explain fischers --recursive",
    "label flunder first size=large",
    "annotate flunder first a=b --overwrite",
    "patch flunder first --type=merge -p {\"spec\":{\"reference\":\"third\"}}",
    "patch flunder first --type=json -p [{\"op\":\"add\",\"path\":\"/metadata/labels/x\",\"value\":\"y\"}]",
    "apply --server-side --force-conflicts --field-manager=other -f flunder.json",
    "get --raw /apis/wardle.example.com/v1alpha1",
    "get --raw /apis/wardle.example.com",
    // The extension server's own admission refuses it.
    "create -f fischer.json",
    "create -f second.json",
    "delete fischer strict",
    "create -f second.json",
    // One manager alone: several have the order of their seconds.
    "get flunder second -o json --show-managed-fields",
    // A watch: what there is, and an end when its time is over.
    "get --raw /apis/wardle.example.com/v1alpha1/namespaces/default/flunders?watch=1&timeoutSeconds=5&fieldSelector=metadata.name%3Dsecond",
    // Who may not is told so by the server in front; who may is known by name behind it.
    "get flunders --as=nobody",
    "create -f role.json",
    "create clusterrolebinding readers --clusterrole=readers --user=ann",
    "get flunders --as=ann -o name",
    "delete flunder second --as=ann",
    "auth can-i list flunders.wardle.example.com --as=ann",
    "get flunder missing",
    "get --raw /apis/wardle.example.com/v1alpha1/nothing",
    "get --raw /apis/wardle.example.com/v9",
    "delete flunder second",
];

/// The example, which can be stopped and started.
struct Extension {
    program: PathBuf,
    flags: Vec<String>,
    folder: tempfile::TempDir,
    process: Child,
}

impl Extension {
    /// Starts it with its objects in `store`, and names it to the API server.
    fn start(
        program: PathBuf,
        command: &[&str],
        access: &Access,
        store: &str,
        kubectl: &Kubectl,
    ) -> Extension {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::new("wardle");
        let subject = Subject { name: "wardle", hosts: &["api.wardle.svc"], expired: false };
        let pair = authority.issue(subject).write(folder.path(), "serving");
        let config = folder.path().join("config");
        std::fs::write(&config, access.kubeconfig("default")).unwrap();
        let port = free_port();
        let config = config.display();
        let flags = [
            format!("--secure-port={port}"),
            "--bind-address=127.0.0.1".to_owned(),
            format!("--tls-cert-file={}", pair.cert.display()),
            format!("--tls-private-key-file={}", pair.key.display()),
            format!("--kubeconfig={config}"),
            format!("--authentication-kubeconfig={config}"),
            format!("--authorization-kubeconfig={config}"),
            format!("--etcd-servers={store}"),
        ];
        let flags: Vec<String> = command.iter().map(|word| (*word).to_owned()).chain(flags).collect();
        let process = spawn(&program, &flags, &folder);
        let extension = Extension { program, flags, folder, process };
        let bundle = BASE64_STANDARD.encode(authority.pem());
        let service = r#"{"apiVersion":"v1","kind":"Service","metadata":{"name":"api","namespace":"wardle"},
            "spec":{"type":"ExternalName","externalName":"localhost"}}"#;
        let named = format!(
            r#"{{"apiVersion":"apiregistration.k8s.io/v1","kind":"APIService",
            "metadata":{{"name":"v1alpha1.wardle.example.com"}},
            "spec":{{"group":"wardle.example.com","version":"v1alpha1","groupPriorityMinimum":1000,"versionPriority":15,
            "caBundle":"{bundle}","service":{{"namespace":"wardle","name":"api","port":{port}}}}}}}"#
        );
        kubectl.run("create namespace wardle");
        for (name, object) in [("service.json", service), ("named.json", &named)] {
            std::fs::write(kubectl.folder().join(name), object).unwrap();
            let said = kubectl.run(&format!("create -f {name}"));
            assert!(said.ends_with("created"), "{said}");
        }
        extension
    }

    fn stop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).expect("an extension server that runs");
    }

    fn restart(&mut self) {
        self.process = spawn(&self.program, &self.flags, &self.folder);
    }
}

fn spawn(program: &PathBuf, flags: &[String], folder: &tempfile::TempDir) -> Child {
    let log = File::options().create(true).append(true).open(folder.path().join("log")).unwrap();
    let mut command = Command::new(program);
    command.args(flags).current_dir(folder.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    command.spawn().expect("the extension server starts")
}

impl Drop for Extension {
    fn drop(&mut self) {
        // One that has ended by itself has nothing left to end.
        drop((self.process.kill(), self.process.wait()));
        if std::thread::panicking() {
            println!("{}", std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default());
        }
    }
}

/// Waits for what the servers learn a moment after they were told: documents of the extension server, rights, and names that its own
/// admission refuses.
fn let_it_learn(kubectl: &Kubectl, command: &str) {
    if command.starts_with("explain") {
        let deadline = Deadline::after(READY_WAIT);
        while kubectl.run(command).starts_with("error") && !deadline.passed() {
            pause_thread(Duration::from_millis(100));
        }
    }
    if command.starts_with("get") && command.contains("--as=ann") {
        kubectl.comes_to_say("auth can-i list flunders.wardle.example.com --as=ann", "yes");
    }
    if command == "create -f second.json" {
        let is_refused = kubectl.run("get fischers -o name").contains("strict");
        let expected = if is_refused { "this name may not be used" } else { "created (server dry run)" };
        kubectl.comes_to_say("create -f second.json --dry-run=server", expected);
    }
}

/// A command, and the lines it printed.
type Said = (String, Vec<String>);

/// What kubectl says, command by command, while the extension server runs, is away, and is back.
fn said(access: &Access, store: &str) -> Vec<Said> {
    let kubectl = &Kubectl::new(&Program::Kubectl.require(), access);
    let second = FLUNDER.replace("first", "second");
    for (name, object) in [
        ("flunder.json", FLUNDER),
        ("second.json", &second),
        ("fischer.json", FISCHER),
        ("role.json", EVERYBODY),
    ] {
        std::fs::write(kubectl.folder().join(name), object).unwrap();
    }
    let mut extension = Extension::start(Program::KubeExtension.require(), &[], access, store, kubectl);
    let mask = Mask::new(kubectl.folder(), &access.server);
    let mut all = Vec::new();
    let mut say = |when: &str, command: &str| {
        all.push((format!("{when}: {command}"), mask.lines(&kubectl.run(command))));
    };
    kubectl.becomes(AVAILABLE, "True:Passed:all checks passed");
    // Documents of all groups are fetched by a loop of their own.
    kubectl.comes_to_say("get flunders", "No resources found in default namespace.");
    for command in COMMANDS {
        let_it_learn(kubectl, command);
        say("there", command);
    }

    // What is changed reaches whoever watches at once, though the answer never ends.
    let mut waits =
        kubectl.command("wait flunder/first --for=jsonpath={.metadata.labels.seen}=yes --timeout=100s");
    let waits = waits.stdout(Stdio::piped()).spawn().unwrap();
    kubectl.comes_to_say("label flunder first seen=yes --overwrite", "/first not labeled");
    assert!(waits.wait_with_output().unwrap().status.success());

    extension.stop();
    kubectl.becomes(&AVAILABLE.replace(":{.status.conditions[0].message}", ""), "False:FailedDiscoveryCheck");
    say("away", "get flunders");
    say("away", "get --raw /apis/wardle.example.com/v1alpha1");
    say("away", "get configmaps");
    extension.restart();
    kubectl.becomes(AVAILABLE, "True:Passed:all checks passed");
    // The way there opens a moment after that is said.
    kubectl.comes_to_say("get flunders -o name", "/first");
    say("back", "get flunders -o name");
    say("back", "delete flunder first");
    say("back", "delete apiservice v1alpha1.wardle.example.com");
    kubectl.becomes("api-resources --api-group=wardle.example.com --no-headers", "");
    say("gone", "get --raw /apis/wardle.example.com/v1alpha1");
    all
}

/// A real kube-apiserver with the certificates for extension servers, which are in the folder.
fn real_server() -> (RealApiServer, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let proxies = Authority::new("front-proxy-ca");
    let shown = proxies.issue(Subject { name: "front-proxy-client", hosts: &[], expired: false });
    let shown = shown.write(folder.path(), "proxy");
    let authority = keelson_tests::certificates::write(folder.path(), "proxies.pem", &proxies.pem());
    let flags = [
        format!("--proxy-client-cert-file={}", shown.cert.display()),
        format!("--proxy-client-key-file={}", shown.key.display()),
        format!("--requestheader-client-ca-file={}", authority.display()),
        "--requestheader-allowed-names=front-proxy-client".to_owned(),
        "--requestheader-username-headers=X-Remote-User".to_owned(),
        "--requestheader-uid-headers=X-Remote-Uid".to_owned(),
        "--requestheader-group-headers=X-Remote-Group".to_owned(),
        "--requestheader-extra-headers-prefix=X-Remote-Extra-".to_owned(),
    ];
    (RealApiServer::start(&flags.each_ref().map(String::as_str)), folder)
}

#[test]
#[ignore = "stage kubernetes"]
fn an_extension_server_is_to_clients_what_it_is_behind_the_real_one() {
    let (real, _folder) = real_server();
    let upstream = said(&real.access(), real.etcd_url());
    let keelson = ControlPlane::start();
    // Its objects are in the store beside Keelson, as an etcd of its own.
    assert_same(&upstream, &said(&keelson.access(), &keelson.store()));
}

fn assert_same(upstream: &[Said], ours: &[Said]) {
    assert_eq!(upstream.len(), ours.len());
    let differs = |((command, upstream), (_, ours)): (&Said, &Said)| {
        (upstream != ours).then(|| {
            format!("{command}\n--- upstream\n{}\n--- ours\n{}", upstream.join("\n"), ours.join("\n"))
        })
    };
    let wrong: Vec<String> = upstream.iter().zip(ours).filter_map(differs).collect();
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), upstream.len(), wrong.join("\n\n"));
}
