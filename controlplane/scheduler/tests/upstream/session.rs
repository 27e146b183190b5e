//! One case: the same steps go to upstream and to one core, and their answers are compared.

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::{Value, json};

use crate::upstream::oracle::{Case, Decision, Oracle};
use crate::upstream::ours::Ours;

/// A case in progress. After a difference only upstream goes on, since all that follows would differ for that reason.
pub(crate) struct Session<'a> {
    oracle: &'a mut Oracle,
    ours: Ours,
    /// Verdicts on single nodes are left out: there are too many, or a search would not reach them all.
    pub(crate) is_brief: bool,
    /// The lines for `tests/peers/scheduler`; the last one is open.
    requests: String,
    /// The start of the open line.
    sent: usize,
    case: Case,
    difference: Option<String>,
}

/// The result of a case.
pub(crate) struct Outcome {
    /// Upstream's answers.
    pub(crate) case: Case,
    /// The first difference, and the requests up to it.
    pub(crate) difference: Option<(String, String)>,
}

impl Session<'_> {
    /// An empty cluster with the default configuration.
    pub(crate) fn new(oracle: &mut Oracle) -> Session<'_> {
        Session {
            oracle,
            ours: Ours::new(None),
            is_brief: false,
            requests: r#"{"steps":["#.to_owned(),
            sent: 0,
            case: Case::default(),
            difference: None,
        }
    }

    /// Sets the KubeSchedulerConfiguration, before the first step.
    pub(crate) fn configure(&mut self, mut configuration: Value) {
        configuration["apiVersion"] = "kubescheduler.config.k8s.io/v1".into();
        configuration["kind"] = "KubeSchedulerConfiguration".into();
        self.requests = format!(r#"{{"configuration":{configuration},"steps":["#);
        self.follow(&configuration, |ours| {
            *ours = Ours::new(Some(&configuration));
            Ok(())
        });
    }

    /// Plays a whole request of `tests/peers/scheduler`. A pod that finds no node is deleted.
    pub(crate) fn play(&mut self, request: &Value) {
        if let Some(configuration) = request.get("configuration").filter(|file| !file.is_null()) {
            self.configure(configuration.clone());
        }
        for step in request["steps"].as_array().expect("steps") {
            match (step.get("apply"), step.get("delete")) {
                (Some(object), _) => self.apply(object),
                (_, Some(object)) => self.delete(object),
                _ => {
                    let is_placed = step["place"] == true;
                    if self.ask(&step["ask"], is_placed).node.is_empty() && is_placed {
                        self.delete(&step["ask"]);
                    }
                }
            }
        }
    }

    /// Creates or changes an object.
    pub(crate) fn apply(&mut self, object: &Value) {
        self.change("apply", object);
    }

    /// Deletes an object.
    pub(crate) fn delete(&mut self, object: &Value) {
        self.change("delete", object);
    }

    fn change(&mut self, verb: &str, object: &Value) {
        let text = object.to_string();
        self.requests.extend(["{\"", verb, "\":", &text, "},"]);
        self.follow(object, |ours| {
            ours.change(object["kind"].as_str().expect("a kind"), &text, verb == "apply");
            Ok(())
        });
    }

    /// Has the core take a step. A panic counts as a difference, so that the other cases are still compared and recorded.
    fn follow(&mut self, object: &Value, step: impl FnOnce(&mut Ours) -> Result<(), String>) {
        if self.difference.is_none() {
            let result = catch_unwind(AssertUnwindSafe(|| step(&mut self.ours)));
            let lines = result.unwrap_or_else(|_| Err("  a panic\n".to_owned())).err();
            let number = self.case.decisions.len();
            self.difference = lines.map(|lines| format!("question {number}: {object}\n{lines}"));
        }
    }

    /// Has a pod decided on. It comes back with its node, or else with the nomination that upstream would write; then it must be
    /// applied or deleted.
    pub(crate) fn place(&mut self, mut pod: Value) -> (Value, Decision) {
        let decision = self.ask(&pod, true);
        let nominated = decision.nomination(pod["status"]["nominatedNodeName"].as_str()).map(Value::from);
        if let Some(status) = pod.get_mut("status").and_then(Value::as_object_mut) {
            status.remove("nominatedNodeName");
        }
        if !decision.node.is_empty() {
            pod["spec"]["nodeName"] = decision.node.as_str().into();
        } else if let Some(node) = nominated {
            pod["status"]["nominatedNodeName"] = node;
        }
        (pod, decision)
    }

    fn ask(&mut self, pod: &Value, is_placed: bool) -> Decision {
        self.requests +=
            &format!("{}]}}\n", json!({ "ask": pod, "place": is_placed, "brief": self.is_brief }));
        let decision = self.oracle.answer(&self.requests[self.sent..]);
        self.follow(pod, |ours| ours.compare(&pod.to_string(), is_placed, &decision));
        self.sent = self.requests.len();
        self.requests += r#"{"continued":true,"steps":["#;
        self.case.decisions.push_back(decision.clone());
        decision
    }

    /// Ends the case.
    pub(crate) fn finish(mut self) -> Outcome {
        self.requests.truncate(self.sent);
        let mix = |digest: u32, byte| (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        self.case.digest = self.requests.bytes().fold(0x811c_9dc5, mix);
        Outcome { case: self.case, difference: self.difference.map(|difference| (difference, self.requests)) }
    }
}

impl Decision {
    /// The nominated node of a pod that found no node. One that may not preempt keeps what it had.
    pub(crate) fn nomination<'a>(&'a self, before: Option<&'a str>) -> Option<&'a str> {
        let is_kept = self.message.contains("preemption: not eligible");
        self.preempts.first().map(String::as_str).or(before.filter(|_| is_kept))
    }
}
