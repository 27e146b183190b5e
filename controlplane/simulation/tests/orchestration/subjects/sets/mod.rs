//! StatefulSets and a DaemonSet: the user scales, updates and rolls back; pods keep their order, limits and claims.

mod invariants;

use std::collections::BTreeMap;

use async_trait::async_trait;
use keelson_simulation::object;
use serde_json::{Value, json};

use super::Subject;
use crate::invariants::Invariant;
use crate::observed::{Observed, Pod, list, text};
use crate::user::User;

const APPS: &str = "/apis/apps/v1/namespaces/default";
const IMAGES: [&str; 3] = ["one", "two", "three"];
/// The StatefulSets. The claims of `STORED` ask for a class that nobody provisions, so its pods stay pending until it is deleted.
const ORDERED: &str = "ordered";
const PARALLEL: &str = "parallel";
const STORED: &str = "stored";
const DAEMON: &str = "daemon";
/// `maxUnavailable` of `PARALLEL`.
const PARALLEL_UNAVAILABLE_MAX: usize = 2;
/// `maxUnavailable` or `maxSurge` of `DAEMON`.
const DAEMON_PERCENT: usize = 25;

/// The subject.
#[derive(Default)]
pub(super) struct Sets {
    /// The wanted image of each set but `STORED`.
    images: BTreeMap<&'static str, &'static str>,
}

#[async_trait(?Send)]
impl Subject for Sets {
    fn invariants(&self) -> Vec<Box<dyn Invariant>> {
        invariants::all()
    }

    async fn begin(&mut self, user: &User) {
        let rolling = |limits: Value| json!({ "rollingUpdate": limits });
        let claim = json!({
            "storageClassName": "absent", "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": "1Gi" } },
        });
        let stored = json!({
            "replicas": 2, "podManagementPolicy": "Parallel",
            "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": claim }],
            "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Delete", "whenScaled": "Delete" },
        });
        let parallel = json!({
            "replicas": 5, "podManagementPolicy": "Parallel", "revisionHistoryLimit": 0,
            "updateStrategy": rolling(json!({ "maxUnavailable": PARALLEL_UNAVAILABLE_MAX })),
        });
        let share = format!("{DAEMON_PERCENT}%");
        let limits = match user.faults.random.permille(500) {
            true => json!({ "maxUnavailable": share }),
            false => json!({ "maxUnavailable": 0, "maxSurge": share }),
        };
        for (name, spec) in [
            (ORDERED, json!({ "replicas": 3, "minReadySeconds": 2 })),
            (PARALLEL, parallel),
            (STORED, stored),
            (DAEMON, json!({ "updateStrategy": rolling(limits) })),
        ] {
            user.cluster.create(&collection(name), set(name, spec)).await;
        }
        self.images = [ORDERED, PARALLEL, DAEMON].map(|name| (name, IMAGES[0])).into();
    }

    async fn act(&mut self, user: &User) {
        let random = &user.faults.random;
        let (name, spec) = if random.permille(500) {
            (*random.one_of(&[ORDERED, PARALLEL, STORED]).unwrap(), json!({ "replicas": random.below(7) }))
        } else {
            // An update of the DaemonSet replaces a pod on every node, so it is the rarest.
            let name = *random.one_of(&[ORDERED, ORDERED, PARALLEL, PARALLEL, DAEMON]).unwrap();
            let image = *random.one_of(&IMAGES).unwrap();
            self.images.insert(name, image);
            (name, json!({ "template": { "spec": { "containers": [{ "name": "c", "image": image }] } } }))
        };
        user.cluster.patch(&format!("{}/{name}", collection(name)), json!({ "spec": spec })).await;
    }

    async fn relent(&mut self, user: &User) {
        user.cluster.delete(&format!("{}/{STORED}", collection(STORED)), "Background").await;
        // A daemon whose node was tainted before the pod was bound stays pending, as upstream.
        let is_unbound = |pod: &&Pod| pod.app == DAEMON && pod.node.is_none();
        let unbound: Vec<String> =
            user.observed.lock().pods.values().filter(is_unbound).map(|pod| pod.name.clone()).collect();
        for name in unbound {
            user.cluster
                .send("DELETE", &format!("/api/v1/namespaces/default/pods/{name}"), Value::Null)
                .await;
        }
    }

    fn unsettled(&self, observed: &Observed) -> Option<String> {
        let mut objects = observed
            .others
            .values()
            .map(|object| &**object)
            .chain(observed.pods.values().map(|pod| &*pod.json));
        if let Some(left) = objects.find(|object| object["metadata"]["labels"]["app"] == STORED) {
            return Some(format!("{} {} outlives its StatefulSet", left["kind"], left["metadata"]["name"]));
        }
        self.images.iter().find_map(|(name, image)| {
            let mut sets = observed.of_kind(kind(name));
            let set = sets.find(|set| set["metadata"]["name"] == *name).expect("nobody deletes it");
            let why = if *name == DAEMON {
                daemonset(observed, set, image)
            } else {
                statefulset(observed, set, image)
            };
            why.map(|why| format!("{} {name}: {why}", kind(name)))
        })
    }
}

fn kind(name: &str) -> &'static str {
    if name == DAEMON { "DaemonSet" } else { "StatefulSet" }
}

fn collection(name: &str) -> String {
    format!("{APPS}/{}s", kind(name).to_lowercase())
}

fn set(name: &str, mut spec: Value) -> Value {
    let labels = json!({ "app": name });
    let annotations = json!({ "simulation.keelson.dev/start-duration": "2s", "simulation.keelson.dev/stop-duration": "1s" });
    spec["selector"] = json!({ "matchLabels": labels });
    spec["template"] = json!({
        "metadata": { "labels": labels, "annotations": annotations },
        "spec": { "containers": [{ "name": "c", "image": IMAGES[0] }] },
    });
    let mut set = object("apps/v1", kind(name), name);
    set["spec"] = spec;
    set
}

fn is_up(pod: &Pod, image: &str) -> bool {
    pod.is_active() && pod.ready_since.is_some() && pod.image == image
}

/// The first difference between a status and the count that some of its fields should have.
fn miscounted(set: &Value, fields: &[&str], count: usize) -> Option<String> {
    let status = &set["status"];
    let is_right = status["observedGeneration"] == set["metadata"]["generation"]
        && fields.iter().all(|field| status[field].as_u64().unwrap_or_default() == count as u64);
    (!is_right).then(|| format!("{count} pods are ready, and its status is {status}"))
}

fn statefulset(observed: &Observed, set: &Value, image: &str) -> Option<String> {
    let (name, uid) = (text(&set["metadata"]["name"]), text(&set["metadata"]["uid"]));
    let mut found: Vec<(String, bool)> =
        observed.pods_of(&uid).map(|pod| (pod.name.clone(), is_up(pod, image))).collect();
    found.sort();
    let replicas = set["spec"]["replicas"].as_u64().unwrap_or_default();
    if !found.iter().cloned().eq((0..replicas).map(|ordinal| (format!("{name}-{ordinal}"), true))) {
        return Some(format!("{replicas} pods are to be ready with {image}: {found:?}"));
    }
    let is_own =
        |revision: &&Value| list(&revision["metadata"]["ownerReferences"]).any(|owner| owner["uid"] == uid);
    let revisions = observed.of_kind("ControllerRevision").filter(is_own).count() as u64;
    if revisions == 0 || revisions > 1 + set["spec"]["revisionHistoryLimit"].as_u64().unwrap_or_default() {
        return Some(format!("it has {revisions} revisions"));
    }
    miscounted(set, &["replicas", "availableReplicas", "currentReplicas", "updatedReplicas"], found.len())
}

fn daemonset(observed: &Observed, set: &Value, image: &str) -> Option<String> {
    let uid = text(&set["metadata"]["uid"]);
    let mut by_node: BTreeMap<String, Vec<&Pod>> = BTreeMap::new();
    observed.pods_of(&uid).for_each(|pod| by_node.entry(invariants::slot(pod)).or_default().push(pod));
    let mut eligible = 0;
    for node in observed.nodes.values() {
        let pods = by_node.remove(&node.name).unwrap_or_default();
        let is_eligible = !invariants::is_tainted(node);
        eligible += usize::from(is_eligible);
        if pods.len() > 1 || is_eligible && pods.is_empty() || !pods.iter().all(|pod| is_up(pod, image)) {
            return Some(format!("{} is to have a ready pod with {image}: {pods:?}", node.name));
        }
    }
    miscounted(set, &["desiredNumberScheduled", "numberAvailable", "updatedNumberScheduled"], eligible)
}

mod planted {
    use bytes::Bytes;
    use http::{Method, Request};

    use super::*;
    use crate::planted::{Bug, change};

    fn finds(bug: Bug, invariant: &'static str) {
        crate::finds_among(&[|| Box::new(Sets::default())], bug, invariant);
    }

    fn creates(request: &Request<Bytes>, resource: &str) -> bool {
        request.method() == Method::POST && request.uri().path().ends_with(resource)
    }

    /// Starts an update that the controller may do all at once.
    fn lift_limits(set: &mut Value) -> bool {
        set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"] = "100%".into();
        set["spec"]["template"]["spec"]["containers"][0]["image"] = "planted".into();
        if set["kind"] == "DaemonSet" {
            set["spec"]["updateStrategy"]["rollingUpdate"]["maxSurge"] = 0.into();
            set["metadata"]["annotations"] = Value::Null;
        }
        set["metadata"]["name"] != STORED
    }

    #[test]
    fn a_pod_ahead_of_its_turn_is_found() {
        let hurry = |set: &mut Value| {
            set["spec"]["podManagementPolicy"] = "Parallel".into();
            set["spec"]["replicas"] = 12.into();
            set["metadata"]["name"] == ORDERED
        };
        finds(Bug::OnStore("statefulsets", hurry), "pods in order");
    }

    #[test]
    fn a_pod_without_its_claim_is_found() {
        let rename = |request: &mut Request<Bytes>| {
            if creates(request, "/persistentvolumeclaims") {
                change(request, |claim| claim["metadata"]["name"] = "other".into());
            }
        };
        finds(Bug::OnRequest(rename), "claims come first");
    }

    #[test]
    fn a_second_daemon_on_a_node_is_found() {
        let is_daemon = |request: &Request<Bytes>| {
            creates(request, "/pods") && String::from_utf8_lossy(request.body()).contains("DaemonSet")
        };
        finds(Bug::Doubles(is_daemon), "one daemon per node");
    }

    #[test]
    fn a_statefulset_that_updates_too_fast_is_found() {
        finds(Bug::OnStore("statefulsets", lift_limits), "sets update within limits");
    }

    #[test]
    fn a_daemonset_that_updates_too_fast_is_found() {
        finds(Bug::OnStore("daemonsets", lift_limits), "sets update within limits");
    }

    #[test]
    fn a_template_with_two_revisions_is_found() {
        let spoil = |request: &mut Request<Bytes>| {
            if creates(request, "/controllerrevisions") {
                change(request, |revision| {
                    revision["data"]["spec"]["template"]["spec"]["hostname"] = "x".into()
                });
            }
        };
        finds(Bug::OnRequest(spoil), "one revision per template");
    }
}
