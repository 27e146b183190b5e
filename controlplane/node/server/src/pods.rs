//! The pods of the agent and of the runtime: `/pods`, `/runningpods`, and the one that a path names.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet_pods.go`, `pkg/kubelet/container/runtime.go` (`ToAPIPod`).

use std::collections::BTreeMap;

use keelson_cri::{Client, Status, error_text, labels, v1};
use serde_json::{Value, json};

use crate::response::{self, Refusal, Response};
use crate::server::Ports;

/// The lists of containers in a pod's spec.
const CONTAINER_LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// The pod, and perhaps the container, in a path.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) pod: &'a str,
    pub(crate) uid: Option<&'a str>,
    /// Empty for a whole pod.
    pub(crate) container: &'a str,
}

impl<'a> Target<'a> {
    /// Reads `NAMESPACE/POD[/UID]`.
    pub(crate) fn pod(path: &[&'a str]) -> Option<Target<'a>> {
        match *path {
            [namespace, pod] => Some(Target { namespace, pod, uid: None, container: "" }),
            [namespace, pod, uid] => Some(Target { namespace, pod, uid: Some(uid), container: "" }),
            _ => None,
        }
    }

    /// Reads `NAMESPACE/POD[/UID]/CONTAINER`.
    pub(crate) fn container(path: &[&'a str]) -> Option<Target<'a>> {
        let (container, pod) = path.split_last()?;
        Some(Target { container, ..Target::pod(pod)? })
    }

    /// The kubelet's name of the pod in errors.
    pub(crate) fn full_name(&self) -> String {
        format!("{}_{}", self.pod, self.namespace)
    }
}

/// A field that is a string; empty if it is absent.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The element with a name in one of the `lists` of an object.
pub(crate) fn named<'a>(object: &'a Value, lists: &[&str], name: &str) -> Option<&'a Value> {
    lists.iter().filter_map(|list| object[list].as_array()).flatten().find(|one| one["name"] == name)
}

/// The spec of a pod's container.
pub(crate) fn container_spec<'a>(pod: &'a Value, name: &str) -> Option<&'a Value> {
    named(&pod["spec"], &CONTAINER_LISTS, name)
}

/// The value of a label; empty if it is absent.
pub(crate) fn label<'a>(labels: &'a BTreeMap<String, String>, name: &str) -> &'a str {
    labels.get(name).map_or("", String::as_str)
}

fn selector(labels: &[(&str, &str)]) -> BTreeMap<String, String> {
    labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// The running containers of pods that have these labels, newest first.
pub(crate) async fn running_containers(
    runtime: &Client,
    with: &[(&str, &str)],
) -> Result<Vec<v1::Container>, Status> {
    let state = Some(v1::ContainerStateValue { state: v1::ContainerState::ContainerRunning.into() });
    let filter = Some(v1::ContainerFilter { state, label_selector: selector(with), ..Default::default() });
    let mut found = runtime.list_containers(v1::ListContainersRequest { filter }).await?.containers;
    found.retain(|container| container.labels.contains_key(labels::POD_UID));
    found.sort_by_key(|container| std::cmp::Reverse(container.created_at));
    Ok(found)
}

/// The ready sandboxes that have these labels, newest first.
pub(crate) async fn ready_sandboxes(
    runtime: &Client,
    with: &[(&str, &str)],
) -> Result<Vec<v1::PodSandbox>, Status> {
    let state = Some(v1::PodSandboxStateValue { state: v1::PodSandboxState::SandboxReady.into() });
    let filter = Some(v1::PodSandboxFilter { state, label_selector: selector(with), ..Default::default() });
    let mut found = runtime.list_pod_sandbox(v1::ListPodSandboxRequest { filter }).await?.items;
    found.retain(|sandbox| sandbox.labels.contains_key(labels::POD_UID));
    found.sort_by_key(|sandbox| std::cmp::Reverse(sandbox.created_at));
    Ok(found)
}

/// Serves `/pods`.
pub(crate) async fn bound(ports: &Ports) -> Response {
    let item =
        |pod: &Value| json!({ "metadata": pod["metadata"], "spec": pod["spec"], "status": pod["status"] });
    list(ports.node.pods().await.iter().map(|pod| item(pod)).collect())
}

/// Serves `/runningpods`.
pub(crate) async fn running(ports: &Ports) -> Result<Response, Refusal> {
    let listed =
        futures::try_join!(ready_sandboxes(&ports.runtime, &[]), running_containers(&ports.runtime, &[]));
    let (sandboxes, containers) = listed.map_err(|status| Refusal::internal(error_text(&status)))?;
    let mut pods = BTreeMap::new();
    for of in sandboxes.iter().map(|one| &one.labels).chain(containers.iter().map(|one| &one.labels)) {
        pods.insert(label(of, labels::POD_UID), of);
    }
    let item = |(uid, of): (&str, &BTreeMap<String, String>)| {
        let own = containers.iter().filter(|container| label(&container.labels, labels::POD_UID) == uid);
        let spec = |container: &v1::Container| {
            let image = container.image.as_ref().map_or("", |image| &image.image);
            json!({ "name": label(&container.labels, labels::CONTAINER_NAME), "image": image, "resources": {} })
        };
        json!({
            "metadata": { "name": label(of, labels::POD_NAME), "namespace": label(of, labels::POD_NAMESPACE), "uid": uid },
            "spec": { "containers": own.map(spec).collect::<Vec<_>>() },
            "status": {},
        })
    };
    Ok(list(pods.into_iter().map(item).collect()))
}

fn list(items: Vec<Value>) -> Response {
    let mut list = json!({ "kind": "PodList", "apiVersion": "v1", "metadata": {} });
    list["items"] = Value::Array(items);
    response::json(&list)
}
