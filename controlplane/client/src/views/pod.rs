//! Pods.
//!
//! # Invariants
//! - Pods of one template share one interned [`PodSpec`].
//! - Per-pod fields are outside it, so a pod takes some hundred bytes.
//!
//! Source: k8s.io/api `core/v1`.

mod decoder;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, IntoDeserializer, MapAccess, Visitor};

use super::affinity::{Affinity, Toleration, TopologySpreadConstraint};
use super::common::{Condition, ResourceList, condition, list};
use super::disk::{AzureDiskSource, Disk, GcePersistentDiskSource, IscsiSource, RbdSource, VolumeIdSource};
use super::metadata::{Labels, Metadata, NamespacedName};
use crate::clock::Timestamp;
use crate::interned::{intern, interned, name};
pub(crate) use decoder::PodDecoder;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "RawPod")]
pub struct Pod {
    pub metadata: Metadata,
    /// What does not differ between the pods of a template.
    pub spec: Arc<PodSpec>,
    /// Outside the spec, since each pod of a DaemonSet names its node here.
    pub affinity: Option<Arc<Affinity>>,
    /// The PersistentVolumeClaims that it mounts. Beside the spec, since each pod of a StatefulSet has its own.
    pub claims: Arc<Vec<Claim>>,
    /// Its node, once it has one.
    pub node_name: Option<Arc<str>>,
    pub hostname: Option<Arc<str>>,
    pub status: PodStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodStatus {
    pub phase: PodPhase,
    /// Why, in one word, such as `Evicted`.
    pub reason: Option<Arc<str>>,
    pub conditions: Box<[Condition]>,
    /// Its addresses, that of the first family first.
    pub pod_ips: Box<[IpAddr]>,
    /// When its node accepted it.
    pub start_time: Option<Timestamp>,
    pub nominated_node_name: Option<Arc<str>>,
    /// The highest restart count among the regular containers, and among the sidecars.
    pub restarts: [u32; 2],
    /// The sum of the restart counts of all containers, init containers included.
    pub restarts_total: u32,
    /// The containers that have ended with a code other than 0; init containers last.
    pub failed_containers: Arc<Vec<FailedContainer>>,
    /// When the last of its regular containers and sidecars ended; none while one has not.
    pub finished_at: Option<Timestamp>,
    /// Allocated and actual resources; they differ from the spec during a resize.
    pub container_resources: Arc<Vec<ContainerResources>>,
    /// The same for the pod as a whole, with an empty name; none if its status has neither.
    pub pod_resources: Option<Arc<ContainerResources>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
pub enum PodPhase {
    #[default]
    Pending,
    Running,
    Succeeded,
    Failed,
    #[serde(other)]
    Unknown,
}

/// The part of a pod's spec that controllers and the scheduler read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSpec {
    pub containers: Vec<Container>,
    /// Sidecars have the restart policy `Always`.
    pub init_containers: Vec<Container>,
    pub ephemeral_containers: Vec<Container>,
    pub overhead: ResourceList,
    /// Pod-level resources.
    pub resources: ResourceRequirements,
    /// Labels that its node must have.
    pub node_selector: Labels,
    pub tolerations: Vec<Toleration>,
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    pub priority: i32,
    /// Anything but `Never` allows preemption.
    #[serde(deserialize_with = "name")]
    pub preemption_policy: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub scheduler_name: Arc<str>,
    pub scheduling_gates: Vec<SchedulingGate>,
    /// Conditions that must hold before it is ready.
    pub readiness_gates: Vec<ReadinessGate>,
    /// `Always`, `OnFailure` or `Never`.
    #[serde(deserialize_with = "name")]
    pub restart_policy: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub service_account_name: Arc<str>,
    /// The domain of its name in DNS: that of a headless service.
    #[serde(deserialize_with = "name")]
    pub subdomain: Arc<str>,
    pub host_network: bool,
    /// False for a user namespace of its own.
    pub host_users: Option<bool>,
    pub termination_grace_period_seconds: Option<u64>,
    pub active_deadline_seconds: Option<i64>,
    /// Devices that it uses.
    pub resource_claims: Vec<ResourceClaim>,
    /// Images that it mounts as volumes.
    #[serde(skip)]
    pub image_volumes: Vec<Box<str>>,
    /// Disks that it mounts without a claim.
    #[serde(skip)]
    pub disks: Vec<Disk>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    /// Unique in its pod.
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub image: Arc<str>,
    pub ports: Vec<ContainerPort>,
    pub resources: ResourceRequirements,
    /// Empty for that of the pod.
    #[serde(deserialize_with = "name")]
    pub restart_policy: Arc<str>,
    /// Whether one of its restart rules has the action `RestartAllContainers`.
    #[serde(rename = "restartPolicyRules", deserialize_with = "restarts_all")]
    pub restarts_all_containers: bool,
    /// Whether one of its mounts has `bindMountOptions`. The mounts themselves differ between the pods of a template.
    #[serde(rename = "volumeMounts", deserialize_with = "has_bind_options")]
    pub has_bind_mount_options: bool,
}

fn restarts_all<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Rule {
        action: Name,
    }
    Ok(list::<D, Rule>(from)?.iter().any(|rule| &*rule.action.0 == "RestartAllContainers"))
}

fn has_bind_options<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Mount {
        bind_mount_options: Option<Vec<IgnoredAny>>,
    }
    let has_options = |mount: &Mount| mount.bind_mount_options.as_ref().is_some_and(|all| !all.is_empty());
    Ok(list::<D, Mount>(from)?.iter().any(has_options))
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerPort {
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    pub container_port: u16,
    /// `TCP`, `UDP` or `SCTP`.
    #[serde(deserialize_with = "name")]
    pub protocol: Arc<str>,
    /// 0 for none.
    pub host_port: u16,
    /// Empty for all addresses.
    #[serde(rename = "hostIP", deserialize_with = "name")]
    pub host_ip: Arc<str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct ResourceRequirements {
    pub requests: ResourceList,
    pub limits: ResourceList,
}

/// The resources in a container's status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerResources {
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    /// What its node has set aside.
    pub allocated_resources: Option<ResourceList>,
    /// What it runs with.
    pub resources: Option<ResourceRequirements>,
}

/// A container in the state `terminated`, with an exit code other than 0.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FailedContainer {
    pub name: Arc<str>,
    pub exit_code: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
pub struct SchedulingGate {
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
}

/// A condition that must hold before a pod is ready.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadinessGate {
    #[serde(deserialize_with = "name")]
    pub condition_type: Arc<str>,
}

/// Devices that a pod uses, by the name of a claim or of a template for one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ResourceClaim {
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    pub resource_claim_name: Option<Arc<str>>,
    pub resource_claim_template_name: Option<Arc<str>>,
}

/// A PersistentVolumeClaim that a pod mounts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    pub name: Arc<str>,
    /// Whether it belongs to a generic ephemeral volume, and is deleted with the pod.
    pub is_ephemeral: bool,
}

impl Pod {
    /// Whether the phase is `Succeeded` or `Failed`.
    pub fn is_terminal(&self) -> bool {
        matches!(self.status.phase, PodPhase::Succeeded | PodPhase::Failed)
    }

    /// Whether the pod is neither terminal nor terminating.
    pub fn is_active(&self) -> bool {
        !self.is_terminal() && !self.metadata.is_deleting()
    }

    /// The keys of the PersistentVolumeClaims that it mounts.
    pub fn claim_keys(&self) -> impl Iterator<Item = NamespacedName> {
        let namespace = &self.metadata.namespace;
        self.claims
            .iter()
            .map(|claim| NamespacedName { namespace: Arc::clone(namespace), name: Arc::clone(&claim.name) })
    }

    /// The condition of a type, if it is there.
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        condition(&self.status.conditions, kind)
    }

    pub fn is_ready(&self) -> bool {
        self.condition("Ready").is_some_and(Condition::is_true)
    }

    /// From when on it is available: so many seconds after it became ready; none while it is not.
    ///
    /// Source: k8s.io/kubernetes `pkg/api/v1/pod` (`IsPodAvailable`).
    pub fn available_at(&self, min_ready_seconds: u32) -> Option<Timestamp> {
        let ready = self.condition("Ready").filter(|ready| ready.is_true())?;
        Some(ready.last_transition_time? + std::time::Duration::from_secs(min_ready_seconds.into()))
    }
}

interned!(PodSpec, Affinity, Vec<Claim>, ContainerResources, Vec<ContainerResources>, Vec<FailedContainer>);

#[derive(Deserialize)]
struct RawPod {
    #[serde(default)]
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

/// A spec, split into per-pod and shared fields.
#[derive(Default)]
struct Spec {
    own: PerPodFields,
    shared: PodSpec,
}

#[derive(Default)]
struct PerPodFields {
    affinity: Option<Affinity>,
    volumes: Vec<Volume>,
    node_name: Name,
    hostname: Name,
}

/// An interned string; empty means absent.
#[derive(Default, Deserialize)]
#[serde(transparent)]
struct Name(#[serde(deserialize_with = "name")] Arc<str>);

impl Name {
    fn some(self) -> Option<Arc<str>> {
        Some(self.0).filter(|name| !name.is_empty())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Volume {
    #[serde(deserialize_with = "name")]
    name: Arc<str>,
    persistent_volume_claim: Option<ClaimSource>,
    ephemeral: Option<IgnoredAny>,
    image: Option<ImageSource>,
    aws_elastic_block_store: Option<Box<VolumeIdSource>>,
    azure_disk: Option<Box<AzureDiskSource>>,
    cinder: Option<Box<VolumeIdSource>>,
    gce_persistent_disk: Option<Box<GcePersistentDiskSource>>,
    iscsi: Option<Box<IscsiSource>>,
    portworx_volume: Option<Box<VolumeIdSource>>,
    rbd: Option<Box<RbdSource>>,
}

impl Volume {
    fn disk(&self) -> Option<Disk> {
        let aws = self.aws_elastic_block_store.as_deref().cloned().map(Disk::AwsElasticBlockStore);
        aws.or_else(|| self.azure_disk.as_deref().cloned().map(Disk::AzureDisk))
            .or_else(|| self.cinder.as_deref().cloned().map(Disk::Cinder))
            .or_else(|| self.gce_persistent_disk.as_deref().cloned().map(Disk::GcePersistentDisk))
            .or_else(|| self.iscsi.as_deref().cloned().map(Disk::Iscsi))
            .or_else(|| self.portworx_volume.as_deref().cloned().map(Disk::Portworx))
            .or_else(|| self.rbd.as_deref().cloned().map(Disk::Rbd))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ImageSource {
    reference: Box<str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClaimSource {
    #[serde(deserialize_with = "name")]
    claim_name: Arc<str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    phase: PodPhase,
    reason: Name,
    nominated_node_name: Name,
    conditions: Box<[Condition]>,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
    start_time: Option<Timestamp>,
    container_statuses: Vec<ContainerStatus>,
    init_container_statuses: Vec<ContainerStatus>,
    allocated_resources: Option<ResourceList>,
    resources: Option<ResourceRequirements>,
}

#[derive(Deserialize)]
struct PodIp {
    ip: IpAddr,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerStatus {
    #[serde(deserialize_with = "name")]
    name: Arc<str>,
    restart_count: i64,
    state: ContainerState,
    allocated_resources: Option<ResourceList>,
    resources: Option<ResourceRequirements>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerState {
    terminated: Option<Terminated>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Terminated {
    exit_code: i32,
    finished_at: Option<Timestamp>,
}

impl ContainerStatus {
    fn failure(&self) -> Option<FailedContainer> {
        let exit_code = self.state.terminated?.exit_code;
        (exit_code != 0).then(|| FailedContainer { name: Arc::clone(&self.name), exit_code })
    }
}

impl<'de> Deserialize<'de> for Spec {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Spec, D::Error> {
        struct Parts;

        impl<'de> Visitor<'de> for Parts {
            type Value = Spec;

            fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str("the spec of a pod")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Spec, A::Error> {
                let mut own = PerPodFields::default();
                let shared =
                    PodSpec::deserialize(MapAccessDeserializer::new(SharedFields { map, own: &mut own }))?;
                Ok(Spec { own, shared })
            }
        }

        from.deserialize_map(Parts)
    }
}

/// Yields the shared fields of a spec, and collects the per-pod ones on the way.
struct SharedFields<'a, A> {
    map: A,
    own: &'a mut PerPodFields,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for SharedFields<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key::<String>()? {
            match key.as_str() {
                "affinity" => self.own.affinity = self.map.next_value()?,
                "volumes" => self.own.volumes = self.map.next_value()?,
                "nodeName" => self.own.node_name = self.map.next_value()?,
                "hostname" => self.own.hostname = self.map.next_value()?,
                _ => return seed.deserialize(key.into_deserializer()).map(Some),
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

/// The fields of a pod that come from its spec.
#[derive(Clone)]
struct Specified {
    spec: Arc<PodSpec>,
    affinity: Option<Arc<Affinity>>,
    /// An ephemeral one has the name of its volume.
    claims: Arc<Vec<Claim>>,
    node_name: Option<Arc<str>>,
    hostname: Option<Arc<str>>,
}

impl From<Spec> for Specified {
    fn from(Spec { own, shared: mut spec }: Spec) -> Specified {
        let images = own.volumes.iter().filter_map(|volume| volume.image.as_ref());
        spec.image_volumes = images.map(|image| image.reference.clone()).collect();
        spec.disks = own.volumes.iter().filter_map(Volume::disk).collect();
        let claim = |volume: Volume| match volume {
            Volume { persistent_volume_claim: Some(source), .. } => {
                Some(Claim { name: source.claim_name, is_ephemeral: false })
            }
            Volume { ephemeral: Some(_), name, .. } => Some(Claim { name, is_ephemeral: true }),
            _ => None,
        };
        let claims: Vec<Claim> = own.volumes.into_iter().filter_map(claim).collect();
        Specified {
            spec: intern(spec),
            affinity: own.affinity.map(intern),
            claims: intern(claims),
            node_name: own.node_name.some(),
            hostname: own.hostname.some(),
        }
    }
}

impl From<RawPod> for Pod {
    fn from(RawPod { metadata, spec, status }: RawPod) -> Pod {
        let specified = Specified::from(spec);
        let status = PodStatus::of(status, &specified.spec);
        Pod::of(metadata, specified, status)
    }
}

impl Pod {
    fn of(metadata: Metadata, specified: Specified, status: PodStatus) -> Pod {
        let Specified { spec, affinity, mut claims, node_name, hostname } = specified;
        if claims.iter().any(|claim| claim.is_ephemeral) {
            let mut named = claims.to_vec();
            // Source: k8s.io/component-helpers `storage/ephemeral`.
            for claim in named.iter_mut().filter(|claim| claim.is_ephemeral) {
                claim.name = format!("{}-{}", metadata.name, claim.name).into();
            }
            claims = intern(named);
        }
        Pod { metadata, spec, affinity, claims, node_name, hostname, status }
    }
}

impl PodStatus {
    fn of(status: Status, spec: &PodSpec) -> PodStatus {
        let is_sidecar = |name: &str| {
            let is_it = |container: &&Container| *container.name == *name;
            spec.init_containers.iter().find(is_it).is_some_and(|found| &*found.restart_policy == "Always")
        };
        let most = |statuses: &[ContainerStatus], counts: &dyn Fn(&str) -> bool| {
            let counted = statuses.iter().filter(|status| counts(&status.name));
            let most = counted.map(|status| status.restart_count).max().unwrap_or_default();
            u32::try_from(most).unwrap_or_default()
        };
        let restarts =
            [most(&status.container_statuses, &|_| true), most(&status.init_container_statuses, &is_sidecar)];
        let all = || status.container_statuses.iter().chain(&status.init_container_statuses);
        let restarts_total = all().fold(0_i64, |sum, status| sum.saturating_add(status.restart_count));
        let failed_containers: Vec<_> = all().filter_map(ContainerStatus::failure).collect();
        let sidecars = status.init_container_statuses.iter().filter(|status| is_sidecar(&status.name));
        let mut ends =
            status.container_statuses.iter().chain(sidecars).map(|one| one.state.terminated?.finished_at);
        let finished_at = ends.try_fold(None::<Timestamp>, |last, end| Some(last.max(Some(end?)))).flatten();
        let given = status.container_statuses.into_iter().chain(status.init_container_statuses);
        let given = given.filter(|status| status.allocated_resources.is_some() || status.resources.is_some());
        let given = given.map(|ContainerStatus { name, allocated_resources, resources, .. }| {
            ContainerResources { name, allocated_resources, resources }
        });
        let (allocated_resources, resources) = (status.allocated_resources, status.resources);
        let pod_resources = (allocated_resources.is_some() || resources.is_some())
            .then(|| intern(ContainerResources { name: Arc::default(), allocated_resources, resources }));
        PodStatus {
            phase: status.phase,
            reason: status.reason.some(),
            conditions: status.conditions,
            pod_ips: status.pod_ips.into_iter().map(|pod| pod.ip).collect(),
            start_time: status.start_time,
            nominated_node_name: status.nominated_node_name.some(),
            restarts,
            restarts_total: u32::try_from(restarts_total).unwrap_or(u32::MAX),
            failed_containers: intern(failed_containers),
            finished_at,
            container_resources: intern(given.collect::<Vec<_>>()),
            pod_resources,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pods_of_a_template_share_what_it_says() {
        let pod = |name: &str, node: &str| -> Pod {
            let volumes = json!([
                { "name": format!("token-{name}"), "projected": {} },
                { "name": "data", "persistentVolumeClaim": { "claimName": format!("data-{name}") } },
                { "name": "scratch", "ephemeral": {} },
            ]);
            let container = json!({ "name": "c", "image": "i", "resources": { "requests": { "cpu": "0.1", "memory": "1Ki" } } });
            let object = json!({
                "metadata": { "name": name, "namespace": "n" },
                "spec": { "nodeName": node, "volumes": volumes, "containers": [container], "priority": 7 },
                "status": {
                    "phase": "Running", "podIPs": [{ "ip": "192.0.2.1" }],
                    "conditions": [{ "type": "Ready", "status": "True", "lastTransitionTime": "2026-01-02T03:04:05Z" }],
                    "containerStatuses": [{ "name": "c", "restartCount": 3 }],
                },
            });
            serde_json::from_str(&object.to_string()).unwrap()
        };
        let (one, two) = (pod("a", "x"), pod("b", "y"));
        assert!(Arc::ptr_eq(&one.spec, &two.spec) && one.node_name != two.node_name);
        assert_eq!((one.spec.priority, one.status.restarts), (7, [3, 0]));
        let requests = &one.spec.containers[0].resources.requests;
        assert_eq!((requests.get("cpu"), requests.get("memory")), (Some(100), Some(1024)));
        let claims: Vec<_> = two.claims.iter().map(|claim| (&*claim.name, claim.is_ephemeral)).collect();
        assert_eq!(claims, [("data-b", false), ("b-scratch", true)]);
        assert!(one.is_ready() && one.is_active());
        assert_eq!(one.available_at(10).unwrap().to_string(), "2026-01-02T03:04:15Z");
    }

    #[test]
    fn a_pod_has_finished_when_its_containers_and_sidecars_have() {
        let ended = |name: &str, code: i32, at: i64| {
            let terminated = json!({ "exitCode": code, "finishedAt": Timestamp::from_seconds(at) });
            json!({ "name": name, "restartCount": 2, "state": { "terminated": terminated } })
        };
        let status = |sidecar: serde_json::Value| {
            let object = json!({
                "spec": { "initContainers": [{ "name": "init" }, { "name": "side", "restartPolicy": "Always" }] },
                "status": {
                    "containerStatuses": [ended("main", 3, 10)],
                    "initContainerStatuses": [ended("init", 0, 99), sidecar],
                },
            });
            serde_json::from_str::<Pod>(&object.to_string()).unwrap().status
        };
        let all = status(ended("side", 137, 20));
        let codes: Vec<_> = all.failed_containers.iter().map(|one| (&*one.name, one.exit_code)).collect();
        assert_eq!(codes, [("main", 3), ("side", 137)]);
        assert_eq!((all.finished_at, all.restarts_total), (Some(Timestamp::from_seconds(20)), 6));
        assert_eq!(status(json!({ "name": "side", "state": { "running": {} } })).finished_at, None);
    }
}
