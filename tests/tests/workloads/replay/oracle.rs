//! Upstream's scheduler as a child process: a cluster and pending pods go in, its verdicts come out.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

pub(super) struct Oracle {
    process: Child,
    answers: BufReader<ChildStdout>,
    /// A KubeSchedulerConfiguration.
    pub(super) configuration: Value,
}

impl Oracle {
    /// One with the default profile.
    pub(super) fn start(program: &Path) -> Oracle {
        let spawned = Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = spawned.expect("the oracle starts");
        let answers = BufReader::new(process.stdout.take().expect("a pipe"));
        Oracle { process, answers, configuration: json!({}) }
    }

    /// The verdict on each pod, if it were the next to be tried in a cluster.
    pub(super) fn ask(&mut self, cluster: &[&Value], pods: &[&Value]) -> Vec<Value> {
        let applied = cluster.iter().map(|object| format!("{{\"apply\":{object}}}"));
        let steps: Vec<String> = applied.chain(pods.iter().map(|pod| format!("{{\"ask\":{pod}}}"))).collect();
        let case = format!("{{\"configuration\":{},\"steps\":[{}]}}\n", self.configuration, steps.join(","));
        self.process.stdin.as_mut().expect("a pipe").write_all(case.as_bytes()).expect("the oracle reads");
        let mut line = String::new();
        self.answers.read_line(&mut line).expect("the oracle answers");
        let verdicts: Vec<Value> = serde_json::from_str(&line).expect("a list of verdicts");
        assert_eq!(verdicts.len(), pods.len());
        verdicts
    }
}

impl Drop for Oracle {
    fn drop(&mut self) {
        // It ends with its input.
        drop(self.process.stdin.take());
        let _ = self.process.wait();
    }
}
