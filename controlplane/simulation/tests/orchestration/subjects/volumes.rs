//! Pods with claims of the local-path class, with claims that compete for volumes made by hand, and with ephemeral volumes.

use std::collections::BTreeMap;

use async_trait::async_trait;
use http::Method;
use keelson_client::{Client, User as Identity};
use keelson_controllers::local_path;
use keelson_simulation::object;
use serde_json::{Value, json};

use super::Subject;
use crate::invariants::Invariant;
use crate::observed::{Change, Object, Observed, list, text};
use crate::planted::{Bug, change};
use crate::user::User;

const PODS: &str = "/api/v1/namespaces/default/pods";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const CLAIM: &str = "PersistentVolumeClaim";
const VOLUME: &str = "PersistentVolume";
/// The beginning of the names of this subject's objects.
const PREFIX: &str = "disk-";
/// A claim of each class is made in turn: provisioned, bound by the scheduler, bound at once.
const CLASSES: [&str; 3] = ["local-path", "by-hand", ""];

#[derive(Default)]
pub(super) struct Volumes {
    made: usize,
    /// The numbers of the claims that the user has not deleted.
    claims: Vec<usize>,
}

impl Volumes {
    /// Creates a claim and its pod, and a volume unless the class provisions one.
    async fn add(&mut self, user: &User) {
        let (name, class) = (format!("{PREFIX}{}", self.made), CLASSES[self.made % CLASSES.len()]);
        let (modes, size) = (json!(["ReadWriteOnce"]), json!({ "storage": "1Gi" }));
        let spec = |class: &str| json!({ "accessModes": modes, "storageClassName": class, "resources": { "requests": size } });
        let mut claim = object("v1", CLAIM, &name);
        claim["spec"] = spec(class);
        user.cluster.create(CLAIMS, claim).await;
        let mut pod = object("v1", "Pod", &name);
        pod["spec"] = json!({
            "containers": [{ "name": "c", "image": "i" }],
            // Its volumes tie it to a node, whatever the user does to that.
            "tolerations": [{ "operator": "Exists", "effect": "NoSchedule" }],
            "volumes": [
                { "name": "data", "persistentVolumeClaim": { "claimName": name } },
                { "name": "scratch", "ephemeral": { "volumeClaimTemplate": { "spec": spec(CLASSES[0]) } } },
            ],
        });
        // Pods are refused until their service account exists; the claim is still of use.
        user.cluster.send("POST", PODS, pod).await;
        if class != CLASSES[0] {
            let mut volume = object("v1", VOLUME, &name);
            volume["spec"] = json!({ "accessModes": modes, "storageClassName": class, "capacity": size, "hostPath": { "path": "/data" } });
            user.cluster.create("/api/v1/persistentvolumes", volume).await;
        }
        self.claims.push(self.made);
        self.made += 1;
    }

    async fn remove(user: &User, number: usize) {
        for all in [CLAIMS, PODS] {
            // The pod may have been evicted.
            user.cluster.send("DELETE", &format!("{all}/{PREFIX}{number}"), json!({})).await;
        }
    }
}

#[async_trait(?Send)]
impl Subject for Volumes {
    fn invariants(&self) -> Vec<Box<dyn Invariant>> {
        vec![Box::new(OneClaim), Box::new(BoundFirst), Box::new(NoDataLost::default())]
    }

    async fn begin(&mut self, user: &User) {
        let admin =
            Client::new(user.cluster.api(), Identity::new("admin", ["system:masters".to_owned()]), "user");
        local_path::install(&admin).await.expect("the administrator's requests arrive");
        let mut class = object("storage.k8s.io/v1", "StorageClass", CLASSES[1]);
        class["provisioner"] = "kubernetes.io/no-provisioner".into();
        class["volumeBindingMode"] = "WaitForFirstConsumer".into();
        user.cluster.create("/apis/storage.k8s.io/v1/storageclasses", class).await;
        for _ in 0..2 * CLASSES.len() {
            self.add(user).await;
        }
    }

    async fn act(&mut self, user: &User) {
        let random = &user.faults.random;
        match random.one_of(&self.claims).copied().filter(|_| random.permille(500)) {
            None => self.add(user).await,
            Some(number) if number.is_multiple_of(CLASSES.len()) && random.permille(500) => {
                let patch = json!({ "spec": { "resources": { "requests": { "storage": format!("{}Gi", self.made) } } } });
                // Only a bound claim may grow.
                user.cluster.send("PATCH", &format!("{CLAIMS}/{PREFIX}{number}"), patch).await;
            }
            Some(number) => {
                self.claims.retain(|held| *held != number);
                Volumes::remove(user, number).await;
            }
        }
    }

    /// Deletes the claims that are tied to a node which takes no pods, and those whose pod was evicted.
    async fn relent(&mut self, user: &User) {
        let is_closed = |observed: &Observed, claim: &Value| {
            let node = observed
                .nodes
                .get(&text(&claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"]));
            node.is_some_and(|node| {
                node.taints.iter().any(|(key, effect)| key == "user" && effect == "NoExecute")
            })
        };
        for number in self.claims.clone() {
            let names = [format!("{PREFIX}{number}"), format!("{PREFIX}{number}-scratch")];
            let is_stuck = {
                let observed = user.observed.lock();
                !observed.pods.values().any(|pod| pod.name == names[0])
                    || names
                        .iter()
                        .filter_map(|name| named(&observed, CLAIM, name))
                        .any(|claim| is_closed(&observed, claim))
            };
            if is_stuck {
                self.claims.retain(|held| *held != number);
                Volumes::remove(user, number).await;
            }
        }
    }

    fn unsettled(&self, observed: &Observed) -> Option<String> {
        let mut pods = observed.pods.values().filter(|pod| pod.name.starts_with(PREFIX));
        if let Some(pod) = pods.find(|pod| pod.ready_since.is_none() && !pod.has_ended()) {
            return Some(format!("{} does not run: {}", pod.name, pod.json["status"]));
        }
        for claim in
            observed.of_kind(CLAIM).filter(|claim| text(&claim["metadata"]["name"]).starts_with(PREFIX))
        {
            let (metadata, spec, status) = (&claim["metadata"], &claim["spec"], &claim["status"]);
            let is_bound = status["phase"] == "Bound";
            if metadata["deletionTimestamp"].is_string()
                || list(&metadata["ownerReferences"])
                    .any(|owner| !observed.pods.contains_key(&text(&owner["uid"])))
                || is_bound && status["capacity"] != spec["resources"]["requests"]
                || !is_bound && spec["storageClassName"] == ""
            {
                return Some(format!("{} is {status}", metadata["name"]));
            }
        }
        let is_left = |volume: &&Value| {
            let has_claim = observed.others.contains_key(&text(&volume["spec"]["claimRef"]["uid"]));
            volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete" && !has_claim
        };
        observed
            .of_kind(VOLUME)
            .find(is_left)
            .map(|volume| format!("{} outlives its claim", volume["metadata"]["name"]))
    }
}

fn named<'a>(observed: &'a Observed, kind: &'a str, name: &str) -> Option<&'a Value> {
    observed.of_kind(kind).find(|object| object["metadata"]["name"] == name)
}

/// A volume never passes from one claim to another, and a claim names only a volume that names it.
struct OneClaim;

impl Invariant for OneClaim {
    fn name(&self) -> &'static str {
        "one claim per volume"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let (Some(Object::Other(before)), Some(Object::Other(after))) = (&change.before, &change.after)
        else {
            return Ok(());
        };
        let (name, owner) =
            (&after["metadata"]["name"], |volume: &Value| volume["spec"]["claimRef"]["uid"].clone());
        if after["kind"] == VOLUME
            && owner(before).is_string()
            && owner(after).is_string()
            && owner(before) != owner(after)
        {
            return Err(format!("{name} was of {} and is of {}", owner(before), owner(after)));
        }
        let volume = text(&after["spec"]["volumeName"]);
        if after["kind"] == CLAIM
            && after["spec"]["volumeName"] != before["spec"]["volumeName"]
            && named(observed, VOLUME, &volume).is_none_or(|volume| owner(volume) != after["metadata"]["uid"])
        {
            return Err(format!("{name} is bound to {volume}, which is not reserved for it"));
        }
        Ok(())
    }
}

/// A pod gets a node only when its claims have volumes that the node reaches.
struct BoundFirst;

impl Invariant for BoundFirst {
    fn name(&self) -> &'static str {
        "volumes before node"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let (Some(Object::Pod(before)), Some(Object::Pod(pod))) = (&change.before, &change.after) else {
            return Ok(());
        };
        let Some(node) = pod.node.as_ref().filter(|_| before.node.is_none() && pod.name.starts_with(PREFIX))
        else {
            return Ok(());
        };
        let claims = [pod.name.clone(), format!("{}-scratch", pod.name)];
        for claim in claims.iter().filter_map(|name| named(observed, CLAIM, name)) {
            let volume = named(observed, VOLUME, &text(&claim["spec"]["volumeName"]));
            let home = volume.map(|volume| &volume["metadata"]["annotations"]["local-path.keelson.dev/node"]);
            if home.is_none_or(|home| home.is_string() && home != node) {
                return Err(format!(
                    "{} is on {node}, and the volume of {} on {home:?}",
                    pod.name, claim["metadata"]["name"]
                ));
            }
        }
        Ok(())
    }
}

/// A volume is neither released nor deleted while its claim names it, and a claim is never lost.
#[derive(Default)]
struct NoDataLost {
    /// The claims' uids, by the names of their volumes.
    claims: BTreeMap<String, String>,
}

impl Invariant for NoDataLost {
    fn name(&self) -> &'static str {
        "no data lost"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some(Object::Other(object)) = change.after.as_ref().or(change.before.as_ref()) else {
            return Ok(());
        };
        let (name, phase) = (text(&object["metadata"]["name"]), &object["status"]["phase"]);
        if object["kind"] == CLAIM {
            self.claims.insert(text(&object["spec"]["volumeName"]), text(&object["metadata"]["uid"]));
            return if phase == "Lost" { Err(format!("{name} is lost")) } else { Ok(()) };
        }
        let is_given_up = change.after.is_none() || phase == "Released";
        let is_needed = self.claims.get(&name).is_some_and(|claim| observed.others.contains_key(claim));
        if object["kind"] == VOLUME && is_given_up && is_needed {
            return Err(format!("{name} is given up while its claim exists"));
        }
        Ok(())
    }
}

fn finds(bug: Bug, invariant: &'static str) {
    crate::finds_among(&[|| Box::new(Volumes::default())], bug, invariant);
}

#[test]
fn a_claim_that_takes_anothers_volume_is_found() {
    let bug = Bug::OnRequest(|request| {
        if request.method() == Method::PUT && request.uri().path().starts_with(CLAIMS) {
            change(request, |claim| {
                if claim["spec"]["volumeName"].is_string() {
                    claim["spec"]["volumeName"] = format!("{PREFIX}2").into();
                }
            });
        }
    });
    finds(bug, "one claim per volume");
}

#[test]
fn a_pod_away_from_its_volume_is_found() {
    let bug = Bug::OnRequest(|request| {
        if request.uri().path().ends_with("/binding") {
            change(request, |binding| binding["target"]["name"] = "simulated-1".into());
        }
    });
    finds(bug, "volumes before node");
}

#[test]
fn a_volume_that_is_released_too_early_is_found() {
    let bug = Bug::OnStore("persistentvolumes", |volume| {
        let is_bound = volume["status"]["phase"] == "Bound";
        volume["status"]["phase"] = "Released".into();
        is_bound
    });
    finds(bug, "no data lost");
}
