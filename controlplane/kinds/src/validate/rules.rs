//! The table of validation functions by kind.
//!
//! # Invariants
//! - For a kind that is not listed, only metadata is validated.
//!
//! Source: k8s.io/kubernetes `pkg/registry/*/strategy.go`.

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::pods::{pod, resize, template, template_warnings};
use super::{
    admission, api_service, autoscaling, certificates, config, crd, cron_job, disruption_budget,
    endpoint_slices, endpoints, events, flowcontrol, job_status, jobs, leases, migrations, networking, nodes,
    persistent_volumes, priority_class, quotas, rbac, resource, runtime_class, services, storage,
    volume_claims, workloads,
};
use crate::names;

type Created = fn(&mut ErrorList, &FieldRef);
type Updated = fn(&mut ErrorList, &FieldRef, &FieldRef);
type Warnings = fn(&FieldRef, Option<&FieldRef>) -> Vec<String>;

/// The rules of a kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules {
    pub(super) created: Option<Created>,
    pub(super) updated: Option<Updated>,
    pub(super) status_updated: Option<Updated>,
    pub(super) finalized: Option<Updated>,
    pub(super) ephemeral_updated: Option<Updated>,
    pub(super) approved: Option<Updated>,
    pub(super) resized: Option<Updated>,
    pub(super) warnings: Option<Warnings>,
    pub(super) status_warnings: Option<fn(&FieldRef) -> Vec<String>>,
    /// `--allow-privileged=false`: privileged and host process containers are invalid.
    pub forbids_privileged: bool,
}

impl Rules {
    pub(super) const fn new(created: Created, updated: Updated) -> Rules {
        Rules {
            created: Some(created),
            updated: Some(updated),
            status_updated: None,
            finalized: None,
            ephemeral_updated: None,
            approved: None,
            resized: None,
            warnings: None,
            status_warnings: None,
            forbids_privileged: false,
        }
    }

    pub(super) const fn status(self, updated: Updated) -> Rules {
        Rules { status_updated: Some(updated), ..self }
    }

    pub(super) const fn warn(self, warnings: Warnings) -> Rules {
        Rules { warnings: Some(warnings), ..self }
    }

    /// The rules of a kind, in the group in which a request names it.
    pub fn of(group: &str, kind: &str) -> Rules {
        match group {
            "" => core(kind),
            "apiextensions.k8s.io" => crd::rules(kind),
            "apiregistration.k8s.io" => api_service::rules(kind),
            "admissionregistration.k8s.io" => admission::rules(kind),
            "apps" | "extensions" => apps(kind),
            "autoscaling" => autoscaling::rules(kind),
            "batch" => batch(kind),
            "certificates.k8s.io" => certificates::rules(kind),
            "coordination.k8s.io" => leases::rules(kind),
            "discovery.k8s.io" => endpoint_slices::rules(kind),
            "events.k8s.io" => Rules::new(events::newer_created, events::newer_updated),
            "flowcontrol.apiserver.k8s.io" => flowcontrol::rules(kind),
            "networking.k8s.io" => networking::rules(kind),
            "node.k8s.io" => runtime_class::rules(kind),
            "policy" => disruption_budget::rules(kind),
            "rbac.authorization.k8s.io" => rbac::rules(kind),
            "resource.k8s.io" => resource::rules(kind),
            "scheduling.k8s.io" => priority_class::rules(kind),
            "storage.k8s.io" => storage::rules(kind),
            "storagemigration.k8s.io" => migrations::rules(kind),
            _ => Rules::default(),
        }
    }
}

fn core(kind: &str) -> Rules {
    match kind {
        "Pod" => {
            let rules = Rules::new(pod::created, pod::updated).status(pod::status_updated).warn(pod_warnings);
            Rules { ephemeral_updated: Some(pod::ephemeral_updated), resized: Some(resize::resized), ..rules }
        }
        "PodTemplate" => Rules::new(template::created, template::updated)
            .warn(|object, old| changed(object, old, |object| template_warnings(&object.get("template")))),
        "ReplicationController" => {
            Rules::new(workloads::replication_controller::created, workloads::replication_controller::updated)
                .status(workloads::status::of_replicas)
                .warn(|object, old| named(object, old, of_template(object, old)))
        }
        "Service" => Rules::new(services::created, services::updated)
            .status(services::status_updated)
            .warn(|object, _| services::warnings(object)),
        "Endpoints" => {
            Rules::new(endpoints::created, endpoints::updated).warn(|object, _| endpoints::warnings(object))
        }
        "ConfigMap" => Rules::new(config::map::created, config::map::updated),
        "Secret" => Rules::new(config::secret::created, config::secret::updated)
            .warn(|object, _| config::secret::warnings(object)),
        "ServiceAccount" => {
            Rules::new(config::account::created, config::account::updated).warn(config::account::warnings)
        }
        "Namespace" => {
            let rules = Rules::new(config::namespace::created, config::namespace::updated);
            Rules { finalized: Some(config::namespace::finalized), ..rules }
                .status(config::namespace::status_updated)
        }
        "Node" => Rules::new(nodes::created, nodes::updated)
            .status(nodes::status_updated)
            .warn(|object, _| nodes::warnings(object)),
        "PersistentVolume" => Rules::new(persistent_volumes::created, persistent_volumes::updated)
            .status(persistent_volumes::status_updated)
            .warn(|object, _| persistent_volumes::warnings(object)),
        "PersistentVolumeClaim" => Rules::new(volume_claims::created, volume_claims::updated)
            .status(volume_claims::status_updated)
            .warn(|object, _| volume_claims::warnings(object)),
        "LimitRange" => Rules::new(quotas::limits::created, quotas::limits::updated),
        "Event" => Rules::new(events::created, events::updated),
        "ResourceQuota" => Rules::new(quotas::quota::created, quotas::quota::updated)
            .status(quotas::quota::status_updated)
            .warn(|object, old| if old.is_some() { Vec::new() } else { quotas::quota::warnings(object) }),
        _ => Rules::default(),
    }
}

fn apps(kind: &str) -> Rules {
    use workloads::status;
    match kind {
        "ReplicaSet" => Rules::new(workloads::replica_set::created, workloads::replica_set::updated)
            .status(status::of_replicas)
            .warn(|object, old| named(object, old, of_template(object, old))),
        "Deployment" => Rules::new(workloads::deployment::created, workloads::deployment::updated)
            .status(status::of_deployment)
            .warn(|object, old| named(object, old, of_template(object, old))),
        "StatefulSet" => Rules::new(workloads::stateful_set::created, workloads::stateful_set::updated)
            .status(status::of_stateful_set)
            .warn(|object, old| {
                let mut warnings = of_template(object, old);
                warnings.extend(workloads::stateful_set::warnings(object, old.is_some()));
                warnings
            }),
        "DaemonSet" => Rules::new(workloads::daemon_set::created, workloads::daemon_set::updated)
            .status(status::of_daemon_set)
            .warn(of_template),
        "ControllerRevision" => {
            Rules::new(workloads::controller_revision::created, workloads::controller_revision::updated)
        }
        _ => Rules::default(),
    }
}

fn batch(kind: &str) -> Rules {
    match kind {
        "Job" => Rules::new(jobs::created, jobs::updated).status(job_status::updated).warn(job_warnings),
        "CronJob" => Rules::new(cron_job::created, cron_job::updated).warn(cron_job_warnings),
        _ => Rules::default(),
    }
}

/// Warnings that an update repeats only if the generation changes.
fn changed(
    object: &FieldRef,
    old: Option<&FieldRef>,
    find: impl Fn(&FieldRef) -> Vec<String>,
) -> Vec<String> {
    let generation = |object: &FieldRef| object.get("metadata").get("generation").number();
    match old.filter(|old| generation(old) == generation(object)) {
        Some(_) => Vec::new(),
        None => find(object),
    }
}

fn of_template(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    changed(object, old, |object| template_warnings(&object.get("spec").get("template")))
}

/// Adds the warning for a name that becomes part of pod names but is not a DNS label.
fn named(object: &FieldRef, old: Option<&FieldRef>, others: Vec<String>) -> Vec<String> {
    let metadata = object.get("metadata");
    let why = names::dns_label(metadata.get("name").str());
    let reported = "this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended";
    let own =
        (old.is_none() && !why.is_empty()).then(|| format!("metadata.name: {reported}: [{}]", why.join(" ")));
    own.into_iter().chain(others).collect()
}

fn pod_warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    if old.is_some() {
        return Vec::new();
    }
    let metadata = object.get("metadata");
    let why = names::dns_label(metadata.get("name").str());
    let reported = "this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended";
    let own = (!why.is_empty()).then(|| format!("metadata.name: {reported}: [{}]", why.join(" ")));
    own.into_iter().chain(super::pods::pod_warnings(object)).collect()
}

fn of_job(spec: &FieldRef) -> Vec<String> {
    jobs::warnings(spec).into_iter().chain(template_warnings(&spec.get("template"))).collect()
}

fn job_warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    named(object, old, changed(object, old, |object| of_job(&object.get("spec"))))
}

fn cron_job_warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    let spec = object.get("spec");
    let found = changed(object, old, |_| {
        let template = spec.get("jobTemplate");
        of_job(&template.get("spec"))
    });
    let mut warnings = named(object, old, found);
    if old.is_some() && spec.get("schedule").str().contains("TZ") {
        let more =
            "see https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details";
        warnings
            .push(format!("cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, {more}"));
    }
    warnings
}
