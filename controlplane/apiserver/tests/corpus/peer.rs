//! A real kube-apiserver on a real etcd, behind a `kube-peer ask` process that ends on drop.
//!
//! # Invariants
//! - Answers come back masked.
//! - Requests of one call are sent at the same time.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::corpus::exchange::{Answer, Request, Said};
use crate::corpus::mask;

pub(crate) struct Peer {
    process: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

/// An answer as it came.
#[derive(Deserialize)]
struct Told {
    status: u16,
    #[serde(default)]
    headers: Option<BTreeMap<String, Vec<String>>>,
    body: String,
    #[serde(default)]
    binary: String,
}

impl Peer {
    /// Builds what is missing, which takes minutes the first time, and starts the servers.
    pub(crate) fn start() -> Peer {
        let script = "../../tests/peers/build.sh";
        let built = Command::new(script)
            .args(["etcd", "kube-apiserver", "kube-peer"])
            .stderr(Stdio::inherit())
            .output()
            .expect("the peers are built");
        assert!(built.status.success(), "tests/peers/build.sh failed");
        let built = String::from_utf8(built.stdout).expect("paths");
        let [etcd, apiserver, peer] = built.lines().collect::<Vec<_>>()[..] else {
            panic!("no paths in {built:?}")
        };
        let mut process = Command::new(peer)
            .args(["-etcd", etcd, "-apiserver", apiserver, "ask"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("kube-peer starts");
        let input = process.stdin.take();
        let output = BufReader::new(process.stdout.take().expect("a pipe"));
        Peer { process, input, output }
    }

    /// Sends requests at the same time; `said` learns from the answers under the names beside the requests.
    pub(crate) fn ask(&mut self, requests: &[(String, Request)], said: &mut Said) -> Vec<Answer> {
        let resolved: Vec<Request> = requests.iter().map(|(_, request)| request.resolved(said)).collect();
        let mut line = serde_json::to_vec(&resolved).expect("requests are JSON");
        line.push(b'\n');
        let input = self.input.as_mut().expect("open until the end");
        input.write_all(&line).and_then(|()| input.flush()).expect("kube-peer reads");
        let mut line = String::new();
        self.output.read_line(&mut line).expect("kube-peer answers");
        let told: Vec<Told> = serde_json::from_str(&line).expect("answers, or the reason above");
        let answers = requests.iter().zip(told).map(|((name, _), told)| {
            said.remember(name, &told.body);
            let body = match told.binary.as_str() {
                "" => told.body.into_bytes(),
                binary => STANDARD.decode(binary).expect("base64"),
            };
            mask::answer(told.status, told.headers.unwrap_or_default(), &body, "")
        });
        answers.collect()
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // It ends when its input does, and takes the servers along.
        drop(self.input.take());
        let _ = self.process.wait();
    }
}
