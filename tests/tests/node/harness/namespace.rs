//! The namespace of one test: its objects, its kubectl, and a report on its pods if the test fails.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use keelson_tests::peers::Program;
use serde_json::{Value, json};

use super::process::last_lines;
use super::{Cluster, Part, WAIT, has_condition, items, output, text, until, world};

/// Deleted when dropped. Objects are named as `pods/a`; those outside the core group by their whole path.
pub(crate) struct Namespace<'a> {
    pub(crate) name: String,
    pub(crate) cluster: &'a Cluster,
}

impl<'a> Namespace<'a> {
    pub(super) fn of_test(cluster: &'a Cluster) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let test = keelson_tests::test_name();
        let words = test.rsplit("::").next().unwrap_or_default().chars().take(16);
        let words: String =
            words.map(|it| if it.is_ascii_alphanumeric() { it.to_ascii_lowercase() } else { '-' }).collect();
        Self::named(cluster, &format!("t-{words}-{:02}", COUNT.fetch_add(1, Ordering::Relaxed)))
    }

    /// Creates a namespace, and waits for what its pods need.
    pub(crate) fn named(cluster: &'a Cluster, name: &str) -> Self {
        cluster.api.create("/api/v1/namespaces", &json!({"metadata": {"name": name}}));
        let namespace = Namespace { name: name.to_owned(), cluster };
        for object in ["serviceaccounts/default", "configmaps/kube-root-ca.crt"] {
            namespace.until(object, "its creation", |_| true);
        }
        namespace
    }

    pub(crate) fn path(&self, object: &str) -> String {
        if object.starts_with('/') {
            object.to_owned()
        } else {
            format!("/api/v1/namespaces/{}/{object}", self.name)
        }
    }

    /// Creates an object of a namespaced kind.
    #[track_caller]
    pub(crate) fn create(&self, object: &Value) -> Value {
        let version = text(&object["apiVersion"]);
        let prefix = if version == "v1" { "api" } else { "apis" };
        let kind = text(&object["kind"]).to_lowercase();
        let resource = if kind.ends_with('s') { kind } else { format!("{kind}s") };
        self.cluster.api.create(&format!("/{prefix}/{version}/namespaces/{}/{resource}", self.name), object)
    }

    /// Creates a pod, and waits until it is Ready.
    #[track_caller]
    pub(crate) fn run(&self, pod: &Value) -> Value {
        self.ready(text(&self.create(pod)["metadata"]["name"]))
    }

    #[track_caller]
    pub(crate) fn get(&self, object: &str) -> Value {
        self.cluster.api.get(&self.path(object))
    }

    #[track_caller]
    pub(crate) fn find(&self, object: &str) -> Option<Value> {
        self.cluster.api.find(&self.path(object))
    }

    /// A strategic merge patch.
    #[track_caller]
    pub(crate) fn patch(&self, object: &str, patch: &Value) -> Value {
        self.cluster.api.patch(&self.path(object), patch)
    }

    /// Begins a deletion.
    #[track_caller]
    pub(crate) fn delete(&self, object: &str) {
        self.cluster.api.delete(&self.path(object));
    }

    #[track_caller]
    pub(crate) fn gone(&self, object: &str) {
        until(&format!("the end of {object}"), || {
            self.find(object).map_or(Ok(()), |found| Err(found["status"].to_string()))
        });
    }

    /// Waits until an object exists and has a property, and returns it.
    #[track_caller]
    pub(crate) fn until(&self, object: &str, what: &str, mut has_it: impl FnMut(&Value) -> bool) -> Value {
        until(&format!("{object}: {what}"), || {
            let found = self.find(object).ok_or("it does not exist")?;
            if has_it(&found) { Ok(found) } else { Err(found.get("status").unwrap_or(&found).to_string()) }
        })
    }

    /// Waits until the field at a JSON pointer has a value.
    #[track_caller]
    pub(crate) fn becomes(&self, object: &str, pointer: &str, value: impl Into<Value>) -> Value {
        let value = value.into();
        self.until(object, &format!("{pointer} = {value}"), |found| {
            found.pointer(pointer).unwrap_or(&Value::Null) == &value
        })
    }

    #[track_caller]
    pub(crate) fn ready(&self, pod: &str) -> Value {
        self.until(&format!("pods/{pod}"), "Ready", |found| has_condition(found, "Ready"))
    }

    /// The events so far of the objects with this name.
    pub(crate) fn events(&self, name: &str) -> Vec<Value> {
        items(&self.get(&format!("events?fieldSelector=involvedObject.name%3D{name}"))["items"]).to_vec()
    }

    /// Waits for an event, and returns its message.
    #[track_caller]
    pub(crate) fn event(&self, name: &str, reason: &str) -> String {
        until(&format!("the event {reason} of {name}"), || {
            let found = self.events(name).into_iter().find(|event| event["reason"] == reason);
            found.map(|event| text(&event["message"]).to_owned()).ok_or_else(|| "there is none".to_owned())
        })
    }

    /// kubectl in this namespace, with blanks between its arguments.
    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(Program::Kubectl.require());
        command.args(["--namespace", &self.name]).args(arguments.split_whitespace());
        command.env("KUBECONFIG", self.cluster.kubeconfig());
        command
    }

    /// The standard output of kubectl, or both outputs if it fails or hangs.
    fn finish(&self, arguments: &str, more: &[&str]) -> Result<String, String> {
        let kubectl = self.command(arguments);
        let mut command = Command::new("timeout");
        command.args(["--verbose", &WAIT.as_secs().to_string()]).arg(kubectl.get_program());
        output(command.args(kubectl.get_args()).args(more).env("KUBECONFIG", self.cluster.kubeconfig()))
    }

    pub(crate) fn try_kubectl(&self, arguments: &str) -> Result<String, String> {
        self.finish(arguments, &[])
    }

    #[track_caller]
    pub(crate) fn kubectl(&self, arguments: &str) -> String {
        match self.try_kubectl(arguments) {
            Ok(text) => text,
            Err(error) => panic!("kubectl {arguments}: {error}"),
        }
    }

    /// Runs a shell script in a pod, named as `a` or `a -c container`.
    pub(crate) fn try_exec(&self, pod: &str, script: &str) -> Result<String, String> {
        self.finish(&format!("exec {pod} -- sh -c"), &[script])
    }

    #[track_caller]
    pub(crate) fn exec(&self, pod: &str, script: &str) -> String {
        match self.try_exec(pod, script) {
            Ok(text) => text,
            Err(error) => panic!("{script} in {pod}: {error}"),
        }
    }

    /// Repeats a script until it prints exactly this.
    #[track_caller]
    pub(crate) fn exec_until(&self, pod: &str, script: &str, expected: &str) {
        until(&format!("{expected:?} from {script}"), || {
            let found = self.try_exec(pod, script)?;
            if found == expected { Ok(()) } else { Err(found) }
        });
    }

    /// Waits until `kubectl logs` prints a text, and returns all that it prints.
    #[track_caller]
    pub(crate) fn logs_until(&self, arguments: &str, expected: &str) -> String {
        until(&format!("{expected:?} in the logs of {arguments}"), || {
            let found = self.try_kubectl(&format!("logs {arguments}"))?;
            if found.contains(expected) { Ok(found) } else { Err(found) }
        })
    }

    fn report(&self) {
        let list = |resource| self.cluster.api.send("GET", &self.path(resource), None).unwrap_or_default();
        let mut words = vec![self.name.clone()];
        for pod in items(&list("pods")["items"]) {
            println!("---- pod {}/{}\n{}", self.name, text(&pod["metadata"]["name"]), pod["status"]);
            words.push(text(&pod["metadata"]["uid"]).to_owned());
        }
        println!("---- events");
        for event in items(&list("events")["items"]) {
            let (object, reason) = (text(&event["involvedObject"]["name"]), text(&event["reason"]));
            println!("{object} {reason} x{}: {}", event["count"], text(&event["message"]));
        }
        let log = self.cluster.log(Part::Agent);
        let is_relevant = |line: &&str| {
            line.contains(r#""level":"error""#)
                || line.contains("panic")
                || words.iter().any(|word| line.contains(word))
        };
        let lines: Vec<&str> = log.lines().filter(is_relevant).collect();
        println!("---- the agent's log\n{}", last_lines(&lines.join("\n"), 40));
    }
}

impl Drop for Namespace<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.report();
        }
        // An own world ends with its test. In the shared one the node needs the room.
        if !world::is_own() {
            self.cluster.api.send("DELETE", &format!("/api/v1/namespaces/{}", self.name), None).ok();
        }
    }
}
