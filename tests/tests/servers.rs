//! Several API servers on one quorum are one: what is written through any is there for all at once, and what is taken away is gone.
//!
//! `cargo test -p keelson-tests --test processes servers::`. The questions are asked by client-go (`tests/clients/kubernetes/go/several.go`).

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use keelson_tests::clock::{self, Deadline};
use keelson_tests::cluster::READY_WAIT;
use keelson_tests::control_plane::{Access, ControlPlane, Quorum};
use keelson_tests::http::{Answer, parse};
use keelson_tests::kubernetes::RealApiServer;
use keelson_tests::peers::Program;
use keelson_tests::recording::Recording;
use serde_json::{Value, json};

/// What a real server says of versions and ours does not, and why. One that agrees must not be listed.
const DIFFERENT: &[(&str, &str)] = &[
    ("list first Exact after", FORGOTTEN),
    ("page first  after", FORGOTTEN),
    ("page first Exact after", FORGOTTEN),
    ("watch first after", FORGOTTEN),
];
/// A real server answers for a while from its own copy of what the store has forgotten. There is no second copy here, and a
/// client that is told "expired" lists again, as it does with a real server that was restarted.
const FORGOTTEN: &str = "what is compacted is gone";

/// Longer than a leader is held up on a busy machine, in milliseconds.
const PATIENT: u64 = 10_000;

/// A kubeconfig for each server.
fn kubeconfigs(folder: &Path, servers: &[Access]) -> Vec<PathBuf> {
    let write = |(number, access): (usize, &Access)| {
        let path = folder.join(format!("server-{number}"));
        std::fs::write(&path, access.kubeconfig("default")).unwrap();
        path
    };
    servers.iter().enumerate().map(write).collect()
}

#[test]
fn what_one_server_did_holds_on_all() {
    let client = Program::KubeGoClient.require();
    let quorum = Quorum::start(3, PATIENT);
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new(client)
        .arg("agree")
        .args(kubeconfigs(folder.path(), &quorum.access()))
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    let said: Value = serde_json::from_slice(&output.stdout).expect("the client ends with its figures");
    println!("{said}");
    assert_eq!(
        said["fresh"],
        json!({ "reads": 1800, "stale": 0, "lost": 0 }),
        "broken promise: stale reads or lost writes"
    );
    assert_eq!(said["revoked"], json!({ "asked": 1000, "allowed": 0, "refused before": 0 }));
    assert_eq!(said["alone"], json!({ "names": 60, "wrong": 0 }));
}

/// The program that asks for versions, before and after the store forgets the old ones.
struct Questions(Child);

impl Questions {
    fn of(client: &Path, servers: &[Access]) -> (Questions, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let process = Command::new(client)
            .arg("versions")
            .args(kubeconfigs(folder.path(), servers))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        (Questions(process), folder)
    }

    fn ask(&mut self) -> Value {
        use std::io::{BufRead, BufReader};
        self.0.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        let mut line = String::new();
        // It says one line at a time, so nothing is left in the reader.
        BufReader::new(self.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        serde_json::from_str(&line).expect("a line of JSON")
    }
}

impl Drop for Questions {
    fn drop(&mut self) {
        // Without stdin it ends by itself.
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// What the servers say of versions: before a compaction, and after one that all members of the store have seen.
fn outcomes(client: &Path, servers: &[Access], stores: &str) -> [Value; 2] {
    let (mut questions, _folder) = Questions::of(client, servers);
    let before = questions.ask();
    let etcdctl = Program::Etcdctl.require();
    let newest = before["newest"].to_string();
    for command in [&["compact", &newest][..], &["endpoint", "health"]] {
        let deadline = Deadline::after(READY_WAIT);
        loop {
            let output = Command::new(&etcdctl)
                .args([&format!("--endpoints={stores}"), "--command-timeout=120s", "--dial-timeout=120s"])
                .args(command)
                .output()
                .unwrap();
            let errors = String::from_utf8_lossy(&output.stderr);
            // The first answer may be lost with a leader of the store; then the second says that it is done.
            if output.status.success() || errors.contains("has been compacted") {
                break;
            }
            assert!(!deadline.passed(), "{command:?}: {errors}");
            clock::pause_thread(Duration::from_millis(100));
        }
    }
    let after = questions.ask();
    [before["said"].clone(), after["said"].clone()]
}

const VERSIONS: Recording = Recording("versions");

#[test]
#[ignore = "stage kubernetes"]
fn versions_mean_on_one_and_on_three_servers_what_they_mean_upstream() {
    let real = RealApiServer::start(&[]);
    let upstream = outcomes(&Program::KubeGoClient.require(), &[real.access()], real.etcd_url());
    VERSIONS.offer(&upstream);
    assert_versions(&upstream);
}

#[test]
fn versions_mean_on_one_and_on_three_servers_what_was_recorded() {
    assert_versions(&VERSIONS.read());
}

fn assert_versions(upstream: &[Value; 2]) {
    let client = Program::KubeGoClient.require();
    let (one, three) = (ControlPlane::start(), Quorum::start(3, PATIENT));
    let asked = [(vec![one.access()], one.store()), (three.access(), three.stores())];
    let client = client.as_path();
    // Most of the time is that of watches which wait for their end: all at once.
    let [by_one, by_three] = thread::scope(|scope| {
        let asking =
            asked.each_ref().map(|(servers, stores)| scope.spawn(move || outcomes(client, servers, stores)));
        asking.map(|answers| answers.join().expect("answers"))
    });
    let mut wrong = Vec::new();
    for (servers, found) in [("one", by_one), ("three", by_three)] {
        for (when, (upstream, found)) in ["before", "after"].iter().zip(upstream.iter().zip(&found)) {
            for (name, answer) in found.as_object().unwrap() {
                let (_, question) = name.split_once(' ').unwrap();
                let wanted = &upstream[format!("0 {question}")];
                let listed = DIFFERENT.iter().any(|(known, _)| *known == format!("{question} {when}"));
                if (answer == wanted) == listed {
                    wrong.push(format!("{servers}: {name} {when}: {answer} instead of {wanted}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
}

/// What an API server says, and how long that took.
fn ask(access: &Access, method: &str, path: &str, body: &str) -> (Answer, Duration) {
    let address = access.server.trim_start_matches("https://");
    let file = |path: &Path| path.display().to_string();
    let mut client = Command::new(Program::Openssl.require())
        .args(["s_client", "-quiet", "-connect", address, "-CAfile", &file(&access.authority)])
        .args(["-cert", &file(&access.certificate), "-key", &file(&access.key)])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    let begun = clock::now();
    client.stdin.as_mut().unwrap().write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    client.stdout.as_mut().unwrap().read_to_string(&mut text).unwrap();
    client.wait().unwrap();
    (parse(&text).unwrap(), begun.elapsed())
}

/// Asks until the answer, and how long it took, is as it should be.
fn until(
    access: &Access,
    [method, path, body]: [&str; 3],
    is_right: impl Fn(&Answer, Duration) -> bool,
) -> Answer {
    let deadline = Deadline::after(READY_WAIT);
    loop {
        let (answer, time) = ask(access, method, path, body);
        if is_right(&answer, time) {
            return answer;
        }
        assert!(!deadline.passed(), "{method} {path} still says after {time:?}: {answer:?}");
    }
}

/// Who asks a server without a quorum is told at once that nothing was done and when to try again, reads what the server knows, and
/// is told that it is not ready; the process itself is well, and a new one would know no more.
#[test]
fn without_a_quorum_writes_are_refused_at_once_and_old_reads_go_on() {
    let mut quorum = Quorum::start(3, 1000);
    let server = quorum.access().swap_remove(0);
    let configmaps = "/api/v1/namespaces/default/configmaps";
    let object = |name: &str| format!(r#"{{"metadata":{{"name":"{name}"}}}}"#);
    // Where the first answer is lost with a leader, the second says that it is there.
    until(&server, ["POST", configmaps, &object("before")], |answer, _| matches!(answer.status, 201 | 409));
    quorum.kill(1);
    quorum.kill(2);
    // Until an election would be over, a leader may still come.
    let late = ask(&server, "POST", configmaps, &object("meanwhile")).0;
    assert!(matches!(late.status, 503 | 504), "{late:?}");
    for (method, path, body) in
        [("POST", configmaps, object("after")), ("GET", &format!("{configmaps}/before"), String::new())]
    {
        // A request that waits for a leader takes seven seconds.
        let answer = until(&server, [method, path, &body], |answer, time| {
            answer.status == 503 && time < Duration::from_secs(5)
        });
        assert!(answer.headers.to_lowercase().contains("\r\nretry-after: 1"), "{answer:?}");
    }
    let (known, _) = ask(&server, "GET", &format!("{configmaps}?resourceVersion=0"), "");
    assert!(
        known.status == 200 && known.body.contains("before") && !known.body.contains("after"),
        "{known:?}"
    );
    assert_eq!(ask(&server, "GET", "/readyz", "").0.status, 500);
    assert_eq!(ask(&server, "GET", "/livez?exclude=etcd", "").0.status, 200);
}
