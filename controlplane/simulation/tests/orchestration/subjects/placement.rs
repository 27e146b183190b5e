//! Anti-affinity, spreading and preemption, with one StatefulSet for each rule.
//!
//! The rules are chosen so that they hold at every revision, however late a scheduler learns that a pod has left: each is an upper
//! limit of pods on a node. The pods prefer the same few nodes, so the limits are reached.

use async_trait::async_trait;
use keelson_simulation::object;
use serde_json::{Value, json};

use super::{NewSubject, Subject};
use crate::invariants::Invariant;
use crate::observed::{Change, Object, Observed, Pod, list};
use crate::planted::{Bug, change};
use crate::user::User;

const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
const HOST: &str = "kubernetes.io/hostname";
/// At most one on a node.
const APART: &str = "placed-apart";
/// At most [`SKEW_MAX`] on a node: with fewer domains than `minDomains`, the skew is counted from zero.
const SPREAD: &str = "placed-spread";
const SKEW_MAX: usize = 2;
/// The only pods with a priority below the default.
const MODEST: &str = "placed-modest";
/// They need one of the [`FAVOURITES`] without a modest pod.
const URGENT: &str = "placed-urgent";
/// The user frees these of taints and cordons in the end.
const FAVOURITES: [&str; 2] = ["simulated-1", "simulated-2"];

pub(super) struct Placement {
    /// The name of each set, its replicas, and the most that it gets.
    sets: [(&'static str, u64, u64); 4],
}

impl Default for Placement {
    fn default() -> Placement {
        Placement { sets: [(APART, 3, 5), (SPREAD, 5, 7), (MODEST, 2, 3), (URGENT, 0, 2)] }
    }
}

fn stateful_set(name: &str, replicas: u64) -> Value {
    let term = |app: &str| json!({ "labelSelector": { "matchLabels": { "app": app } }, "topologyKey": HOST });
    let avoiding = |apps: &[&str]| {
        let terms: Vec<Value> = apps.iter().map(|app| term(app)).collect();
        json!({ "requiredDuringSchedulingIgnoredDuringExecution": terms })
    };
    let favourites = json!({ "matchExpressions": [{ "key": HOST, "operator": "In", "values": FAVOURITES }] });
    let preferred = json!({ "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 100, "preference": favourites }] });
    let mut spec =
        json!({ "containers": [{ "name": "c", "image": "one" }], "affinity": { "nodeAffinity": preferred } });
    match name {
        APART => spec["affinity"]["podAntiAffinity"] = avoiding(&[APART]),
        SPREAD => {
            let mut constraint = term(SPREAD);
            constraint["maxSkew"] = SKEW_MAX.into();
            constraint["minDomains"] = 100_000.into();
            constraint["whenUnsatisfiable"] = "DoNotSchedule".into();
            spec["topologySpreadConstraints"] = json!([constraint]);
        }
        MODEST => {
            spec["priorityClassName"] = MODEST.into();
            spec["affinity"]["podAntiAffinity"] = avoiding(&[MODEST]);
        }
        _ => {
            let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [favourites] } });
            spec["affinity"] =
                json!({ "nodeAffinity": required, "podAntiAffinity": avoiding(&[URGENT, MODEST]) });
        }
    }
    let labels = json!({ "app": name });
    let mut set = object("apps/v1", "StatefulSet", name);
    set["spec"] = json!({
        "replicas": replicas, "podManagementPolicy": "Parallel", "selector": { "matchLabels": labels },
        "template": {
            "metadata": { "labels": labels, "annotations": { "simulation.keelson.dev/stop-duration": "3s" } },
            "spec": spec,
        },
    });
    set
}

impl Placement {
    async fn scale(&mut self, user: &User, index: usize, replicas: u64) {
        self.sets[index].1 = replicas;
        let path = format!("{SETS}/{}", self.sets[index].0);
        user.cluster.patch(&path, json!({ "spec": { "replicas": replicas } })).await;
    }
}

#[async_trait(?Send)]
impl Subject for Placement {
    fn invariants(&self) -> Vec<Box<dyn Invariant>> {
        vec![Box::new(KeptApart), Box::new(WithinSkew), Box::new(OnlyLowerPreempted)]
    }

    async fn begin(&mut self, user: &User) {
        let mut class = object("scheduling.k8s.io/v1", "PriorityClass", MODEST);
        class["value"] = (-10).into();
        user.cluster.create("/apis/scheduling.k8s.io/v1/priorityclasses", class).await;
        for (name, replicas, _) in self.sets {
            user.cluster.create(SETS, stateful_set(name, replicas)).await;
        }
    }

    async fn act(&mut self, user: &User) {
        let random = &user.faults.random;
        let index = random.below(self.sets.len() as u64) as usize;
        self.scale(user, index, random.below(self.sets[index].2 + 1)).await;
    }

    /// In the end urgent pods have both favourites, whoever was there.
    async fn relent(&mut self, user: &User) {
        self.scale(user, 3, FAVOURITES.len() as u64).await;
    }

    fn unsettled(&self, observed: &Observed) -> Option<String> {
        self.sets.into_iter().find_map(|(name, wanted, _)| {
            let pods: Vec<&Pod> = observed.pods.values().filter(|pod| pod.app == name).collect();
            let waiting = pods.iter().find(|pod| !pod.is_active() || pod.ready_since.is_none());
            let status = waiting.map_or(&Value::Null, |pod| &pod.json["status"]);
            (pods.len() as u64 != wanted || waiting.is_some()).then(|| {
                format!("{name} is to have {wanted} ready pods, has {}, and one with {status}", pods.len())
            })
        })
    }
}

/// The pod that a change binds, and the others on its node that have not ended.
fn neighbours<'a>(observed: &'a Observed, change: &'a Change) -> Option<(&'a Pod, Vec<&'a Pod>)> {
    let (Some(Object::Pod(before)), Some(Object::Pod(pod))) = (&change.before, &change.after) else {
        return None;
    };
    let is_neighbour = |other: &&Pod| other.node == pod.node && other.uid != pod.uid && !other.has_ended();
    (before.node.is_none() && pod.node.is_some())
        .then(|| (pod, observed.pods.values().filter(is_neighbour).collect()))
}

/// Anti-affinity holds in both directions, and for terminating pods.
struct KeptApart;

impl Invariant for KeptApart {
    fn name(&self) -> &'static str {
        "kept apart"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some((pod, others)) = neighbours(observed, change) else { return Ok(()) };
        let is_rival = |other: &&&Pod| match pod.app.as_str() {
            APART => other.app == APART,
            MODEST | URGENT => [MODEST, URGENT].contains(&other.app.as_str()),
            _ => false,
        };
        match others.iter().find(is_rival) {
            Some(rival) => Err(format!("{} and {} are on {:?}", pod.name, rival.name, pod.node)),
            None => Ok(()),
        }
    }
}

/// Terminating pods do not count for spreading.
struct WithinSkew;

impl Invariant for WithinSkew {
    fn name(&self) -> &'static str {
        "within skew"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some((pod, others)) = neighbours(observed, change) else { return Ok(()) };
        let count = others.iter().filter(|other| other.app == SPREAD && other.is_active()).count();
        match pod.app == SPREAD && count >= SKEW_MAX {
            true => Err(format!("{} joins {count} of its set on {:?}", pod.name, pod.node)),
            false => Ok(()),
        }
    }
}

/// All pods but the modest ones have the same priority, so none of them is a victim.
struct OnlyLowerPreempted;

impl Invariant for OnlyLowerPreempted {
    fn name(&self) -> &'static str {
        "only lower priorities are preempted"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        let Some(Object::Pod(pod)) = &change.after else { return Ok(()) };
        let is_victim =
            list(&pod.json["status"]["conditions"]).any(|one| one["reason"] == "PreemptionByScheduler");
        match is_victim && pod.app != MODEST {
            true => Err(format!("{} is preempted on {:?}", pod.name, pod.node)),
            false => Ok(()),
        }
    }
}

const ALONE: &[NewSubject] = &[|| Box::new(Placement::default())];

#[test]
fn rivals_on_one_node_are_found() {
    crate::finds_among(ALONE, Bug::OneNode, "kept apart");
}

#[test]
fn a_skew_beyond_the_maximum_is_found() {
    crate::finds_among(ALONE, Bug::OneNode, "within skew");
}

/// The mark of a victim goes to a pod of another set. This also shows that the runs preempt.
#[test]
fn a_victim_of_equal_priority_is_found() {
    let bug = Bug::OnRequest(|request| {
        if String::from_utf8_lossy(request.body()).contains("PreemptionByScheduler") {
            *request.uri_mut() = format!("/api/v1/namespaces/default/pods/{APART}-0/status").parse().unwrap();
            change(request, |patch| patch["metadata"] = json!({}));
        }
    });
    crate::finds_among(ALONE, bug, "only lower priorities are preempted");
}
