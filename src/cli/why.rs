//! `keelson why`: the standing of a pod or workload in any Kubernetes cluster, by the scheduler's own code.
//!
//! # Invariants
//! - It only reads.
//! - The exit code is 0 whenever there is an answer, whatever the answer says.

mod api;
mod imagined;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use keelson_client::views::{DaemonSet, Deployment, Job, Pod, ReplicaSet, StatefulSet, View};
use keelson_join::Error;
use keelson_scheduler::Configuration;
use keelson_scheduler::config::ConfigurationFile;
use keelson_scheduler::why::{Answer, Circumstances, Cluster, State, Workload, printable};
use serde::Deserialize;
use serde_json::Value;

use super::{agent, report};
use api::{Api, Binding};
use imagined::Imagined;

/// A kind that can be asked about.
#[derive(Debug)]
struct Kind {
    /// The singular, then the other names that kubectl takes.
    names: &'static [&'static str],
    path: fn(&str, &str) -> String,
}

const KINDS: [Kind; 6] = [
    Kind { names: &["pod", "pods", "po"], path: Pod::path },
    Kind { names: &["deployment", "deployments", "deploy"], path: Deployment::path },
    Kind { names: &["replicaset", "replicasets", "rs"], path: ReplicaSet::path },
    Kind { names: &["statefulset", "statefulsets", "sts"], path: StatefulSet::path },
    Kind { names: &["daemonset", "daemonsets", "ds"], path: DaemonSet::path },
    Kind { names: &["job", "jobs"], path: Job::path },
];

/// The command.
pub(super) fn tree() -> Command {
    let file = |name: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .value_name("FILE")
            .value_hint(ValueHint::FilePath)
            .value_parser(value_parser!(PathBuf))
            .help(help)
    };
    Command::new("why")
        .about("Explain why a pod is pending or has its node, and what would help")
        .args([
            Arg::new("subject").value_name("KIND/NAME").required(true).num_args(1..=2).help(
                "A pod, deployment, replicaset, statefulset, daemonset or job; a name alone is a pod's",
            ),
            Arg::new("namespace")
                .long("namespace")
                .short('n')
                .value_name("NAME")
                .help("Its namespace [default: that of the context]"),
            file("if", "Answer as if the pod or the nodes were as in this YAML or JSON file; - for stdin")
                .action(ArgAction::Append),
            file("config", "The scheduler's KubeSchedulerConfiguration, if it runs with one"),
            file("kubeconfig", "Kubeconfig [default: kubectl's, else that of this machine's server]"),
            Arg::new("context").long("context").value_name("NAME").help("Context of the kubeconfig"),
            Arg::new("output")
                .long("output")
                .short('o')
                .value_name("FORMAT")
                .value_parser(["text", "json"])
                .help("Output format"),
        ])
        .after_help(
            "Changes nothing in the cluster.\n\nExample:\n  keelson why pod/web-0\n  keelson why -n shop \
             deployment/web --if=bigger-node.yaml",
        )
}

/// Answers the question.
pub(super) fn run(matches: &ArgMatches) -> ExitCode {
    let words: Vec<&str> =
        matches.get_many::<String>("subject").into_iter().flatten().map(String::as_str).collect();
    let (kind, name) = match subject(&words) {
        Ok(subject) => subject,
        Err(error) => return report::usage(&printable(&error.to_string()), error.remedy(), 2),
    };
    let file =
        match matches.get_one::<PathBuf>("config").map(|path| crate::config::scheduler::read_file(path)) {
            Some(Err(error)) => return report::config(&error),
            Some(Ok(file)) => Some(file),
            None => None,
        };
    let work = async {
        // Servers and files may put anything into an error.
        let escaped = |error: Error| Error::new(printable(&error.to_string()), printable(error.remedy()));
        answer(matches, kind, name, file).await.map_err(escaped)
    };
    agent::block_on(&agent::warnings(), work, |answer| {
        report::print(&match matches.get_one::<String>("output").map(String::as_str) {
            Some("json") => serde_json::to_string_pretty(&answer).expect("it has only texts as keys") + "\n",
            _ => answer.to_string(),
        })
    })
}

/// Reads `KIND/NAME`, `KIND NAME` or the name of a pod.
fn subject<'a>(words: &[&'a str]) -> Result<(&'static Kind, &'a str), Error> {
    let (written, name) = match *words {
        [kind, name] => (kind, name),
        [word, ..] => word.split_once('/').unwrap_or(("pod", word)),
        [] => ("pod", ""),
    };
    // `kubectl get -o name` writes the group too.
    let kind = written.trim_end_matches(".apps").trim_end_matches(".batch").to_lowercase();
    let Some(kind) = KINDS.iter().find(|known| known.names.contains(&kind.as_str())) else {
        return Err(Error::new(
            format!("cannot explain the kind {written:?}"),
            "name a pod, deployment, replicaset, statefulset, daemonset or job, as in pod/web-0; a namespace goes after -n",
        ));
    };
    Ok((kind, checked("name", name)?))
}

/// A name that can be a segment of a path.
fn checked<'a>(what: &str, name: &'a str) -> Result<&'a str, Error> {
    let is_allowed = |one: char| matches!(one, 'a'..='z' | '0'..='9' | '-' | '.');
    if name.len() <= 253 && name.starts_with(char::is_alphanumeric) && name.chars().all(is_allowed) {
        return Ok(name);
    }
    Err(Error::new(
        format!("{name:?} is not a valid {what}"),
        "use lower-case letters, digits, '-' and '.', as in: keelson why -n shop pod/web-0",
    ))
}

async fn answer(
    matches: &ArgMatches,
    kind: &Kind,
    name: &str,
    file: Option<ConfigurationFile>,
) -> Result<Answer, Error> {
    let text = |name: &str| matches.get_one::<String>(name).map(String::as_str);
    let files: Vec<&Path> =
        matches.get_many::<PathBuf>("if").into_iter().flatten().map(PathBuf::as_path).collect();
    let imagined = Imagined::read(&files)?;
    let api = Api::connect(matches.get_one::<PathBuf>("kubeconfig").map(PathBuf::as_path), text("context"))?;
    let namespace = checked("namespace", text("namespace").unwrap_or(&api.namespace))?;
    let (path, kind) = (kind.path, kind.names[0]);
    let is_pod = kind == "pod";
    if imagined.has_pod() && !is_pod {
        return Err(Error::new(
            format!("--if has a pod or a patch of one, but the question is about a {kind}"),
            "ask about one of its pods: keelson why pod/NAME --if FILE",
        ));
    }
    let found = api.find(&path(namespace, name), &format!("{kind}/{name}")).await?;
    let mut assumed = Vec::new();
    let changed = imagined.pod(&api, found.as_ref(), namespace, name).await?;
    if changed.is_some() {
        assumed.push(if found.is_some() { "the changed pod" } else { "the new pod" }.to_owned());
    }
    let Some(object) = changed.or(found) else {
        return Err(Error::new(
            format!("there is no {kind}/{name} in the namespace {namespace} at {}", api.server),
            format!("give its namespace with -n; kubectl get {kind}s -A lists all"),
        ));
    };
    let nodes = imagined.nodes(&api).await?;
    for (is_new, word) in [(true, "new"), (false, "changed")] {
        match nodes.iter().filter(|(_, one)| *one == is_new).collect::<Vec<_>>().as_slice() {
            [] => {}
            [(node, _)] => assumed.push(format!("the {word} node {}", node.metadata.name)),
            several => assumed.push(format!("{} {word} nodes", several.len())),
        }
    }

    let leases = api.leases(file.as_ref().map(|file| &file.leader_election)).await;
    let circumstances = Circumstances { now: crate::join::clock().now(), leases, assumed };
    let configuration = file.map(|file| file.configuration).unwrap_or_default();
    let snapshot = api.snapshot(None).await?;
    let mut cluster = Cluster::new(&configuration, snapshot.objects);
    nodes.into_iter().for_each(|(node, _)| cluster.imagine(node));
    let mut answer = if is_pod {
        let pod: Pod = view(&object)?;
        let mut answer = cluster.pod(&pod, &circumstances);
        // Two snapshots of a large cluster need not be in memory at once.
        drop(cluster);
        if matches!(answer.state, State::Fits | State::WouldPreempt) && answer.assumed.is_empty() {
            answer.notes.extend(last_refusal(&object).into_iter().flatten());
        }
        if answer.state == State::Bound {
            answer.notes.extend(waiting_containers(&object));
            if !pod.is_ready() && answer.next.is_empty() {
                answer.next.push(format!("kubectl -n {namespace} describe pod {name}"));
            }
            score_as_of_binding(&api, &configuration, &pod, &mut answer).await;
        }
        answer
    } else {
        let metadata = view(&object["metadata"])?;
        let failures = api.failures(&metadata).await;
        cluster.workload(&Workload { kind, metadata, object, failures }, &circumstances)
    };
    if !snapshot.unread.is_empty() {
        answer
            .notes
            .push(format!("The answer may be wrong: you may not list {}.", snapshot.unread.join(", ")));
    }
    Ok(answer)
}

/// Replaces the scores by those as of the binding, or notes why they stay as of now.
async fn score_as_of_binding(api: &Api, configuration: &Configuration, pod: &Pod, answer: &mut Answer) {
    let note = match api.binding(pod).await {
        Some(Binding::After(revision)) if let Ok(then) = api.snapshot(Some(revision)).await => {
            return Cluster::new(configuration, then.objects).rescore(answer, pod, revision);
        }
        Some(Binding::AtCreation) => "It was created with its nodeName; no scheduler chose the node.",
        _ => "The API no longer serves the revision of its binding.",
    };
    answer.notes.push(note.to_owned());
}

/// The scheduler's last word on a pod that could have a node.
fn last_refusal(pod: &Value) -> Option<[String; 2]> {
    let conditions = pod["status"]["conditions"].as_array()?;
    let refusal = conditions.iter().find(|one| one["type"] == "PodScheduled" && one["status"] == "False")?;
    Some([
        format!("The scheduler last said: {}", refusal["message"].as_str()?),
        "It may not have tried again yet. If it runs with a configuration file, pass that with --config."
            .to_owned(),
    ])
}

/// A sentence for each container that waits.
fn waiting_containers(pod: &Value) -> Vec<String> {
    let lists = ["initContainerStatuses", "containerStatuses"].map(|list| pod["status"][list].as_array());
    let sentence = |status: &Value| {
        let waiting = &status["state"]["waiting"];
        let message = waiting["message"].as_str().map(|message| format!(": {message}")).unwrap_or_default();
        Some(format!(
            "The container {} waits with {}{message}",
            status["name"].as_str()?,
            waiting["reason"].as_str()?
        ))
    };
    lists.into_iter().flatten().flatten().filter_map(sentence).collect()
}

fn view<'a, T: Deserialize<'a>>(object: &'a Value) -> Result<T, Error> {
    T::deserialize(object).map_err(|error| {
        Error::new(
            format!("cannot read an object: {error}"),
            "check that the kubeconfig names a Kubernetes API server",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_named_as_for_kubectl() {
        let read = |text: &str| {
            let words: Vec<&str> = text.split(' ').collect();
            subject(&words)
                .map(|(kind, name)| format!("{}/{name}", kind.names[0]))
                .map_err(|error| error.to_string())
        };
        for text in ["statefulset/web", "sts web", "statefulset.apps/web", "StatefulSet/web"] {
            assert_eq!(read(text).as_deref(), Ok("statefulset/web"));
        }
        assert_eq!(read("web-0").as_deref(), Ok("pod/web-0"));
        assert_eq!(read("node/a").unwrap_err(), "cannot explain the kind \"node\"");
        for text in ["pod/", "pod/..", "pod/a/b", "pod/a?b", "pod/é", "pod pod/a"] {
            assert!(read(text).unwrap_err().ends_with("is not a valid name"), "{text}");
        }
    }
}
