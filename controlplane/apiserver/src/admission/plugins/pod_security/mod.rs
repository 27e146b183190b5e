//! `PodSecurity`: enforces the Pod Security Standard that a namespace's labels select.
//!
//! # Invariants
//! - Violating pods are rejected; workloads with a violating pod template only get warnings.
//! - Exempt requests are not evaluated.
//!
//! Source: k8s.io/pod-security-admission `admission`; k8s.io/kubernetes `plugin/pkg/admission/security/podsecurity`.

mod baseline;
mod checks;
mod exempt;
mod existing;
mod policy;
mod restricted;
mod subject;

use async_trait::async_trait;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::admission::tree::{structs, text};
use crate::admission::{Attempt, Companions, Operation, Plugin};
use crate::field::{FieldError, aggregate};
use crate::refusal::Qualified;
use checks::Verdict;
pub use exempt::PodSecuritySettings;
pub use policy::{Level, Policy, Target, Version};
use subject::Subject;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
/// Workload resources, with the paths of their pod templates.
const TEMPLATES: [(&str, &str, &[&str]); 8] = [
    ("", "replicationcontrollers", &["spec", "template"]),
    ("", "podtemplates", &["template"]),
    ("apps", "replicasets", &["spec", "template"]),
    ("apps", "deployments", &["spec", "template"]),
    ("apps", "statefulsets", &["spec", "template"]),
    ("apps", "daemonsets", &["spec", "template"]),
    ("batch", "jobs", &["spec", "template"]),
    ("batch", "cronjobs", &["spec", "jobTemplate", "spec", "template"]),
];
/// Pod subresources that cannot affect the checks.
const IGNORED: [&str; 8] = ["exec", "attach", "binding", "eviction", "log", "portforward", "proxy", "status"];

pub(super) struct PodSecurity(pub(super) PodSecuritySettings);

#[async_trait]
impl Plugin for PodSecurity {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        let resource = attempt.resource();
        let is_written = matches!(attempt.operation, Operation::Create | Operation::Update);
        let is_template =
            || TEMPLATES.iter().any(|(group, name, _)| (*group, *name) == (resource.group, resource.name));
        is_written
            && match (resource.group, resource.name, attempt.subresource()) {
                ("", "pods", below) => !IGNORED.contains(&below),
                ("", "namespaces", below) => below.is_empty(),
                (_, _, below) => below.is_empty() && is_template(),
            }
    }

    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(object) = object else { return Ok(()) };
        match attempt.resource().name {
            "namespaces" => self.of_namespace(attempt, object, old, along).await,
            "pods" => self.of_pod(attempt, object, old, along).await,
            _ => self.of_template(attempt, object, along).await,
        }
    }
}

impl PodSecurity {
    /// Whether the request's namespace or user is exempt.
    fn is_exempt(&self, attempt: &Attempt<'_>) -> bool {
        let reason = if self.0.exempts_namespace(attempt.namespace()) {
            "namespace"
        } else if self.0.exempts_user(&attempt.who.user) {
            "user"
        } else {
            return false;
        };
        annotate(attempt, "exempt", reason);
        true
    }

    async fn of_pod(
        &self,
        attempt: &Attempt<'_>,
        pod: &Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        if self.is_exempt(attempt) {
            return Ok(());
        }
        let name = attempt.namespace();
        let Some(namespace) = attempt.get(NAMESPACES, "", name).await? else {
            return Err(Refusal::internal(&format!("failed to lookup namespace {}", quoted(name))));
        };
        let (policy, faults) = self.0.policy_of(&namespace.object);
        if faults.is_empty() && policy.allows_all() {
            annotate(attempt, "enforce-policy", "privileged:latest");
            return Ok(());
        }
        if old.is_some_and(|old| !has_other_images(pod, old)) {
            return Ok(());
        }
        self.judge(attempt, &Judged { policy, faults: &faults, pod: Subject::of(pod), enforces: true }, along)
    }

    /// A workload is not rejected: its pods will be.
    async fn of_template(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        if self.is_exempt(attempt) {
            return Ok(());
        }
        let name = attempt.namespace();
        let Some(namespace) = attempt.get(NAMESPACES, "", name).await? else {
            let why = format!("failed to lookup namespace {}: not found", quoted(name));
            annotate(attempt, "error", &why);
            return Ok(());
        };
        let (policy, faults) = self.0.policy_of(&namespace.object);
        if faults.is_empty() && [policy.warn, policy.audit].iter().all(|one| one.level == Level::Privileged) {
            return Ok(());
        }
        let path = TEMPLATES.iter().find(|(_, name, _)| *name == attempt.resource().name);
        let template = path.and_then(|(_, _, path)| object.at(path)).and_then(Value::as_object);
        let Some(template) = template else { return Ok(()) };
        let judged = Judged { policy, faults: &faults, pod: Subject::of(template), enforces: false };
        self.judge(attempt, &judged, along)
    }

    fn judge(
        &self,
        attempt: &Attempt<'_>,
        judged: &Judged<'_>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Judged { policy, faults, pod, enforces } = judged;
        if self.0.exempts_runtime(pod.text(&["runtimeClassName"])) {
            annotate(attempt, "exempt", "runtimeClass");
            return Ok(());
        }
        if !faults.is_empty() {
            annotate(attempt, "error", &format!("Failed to parse policy: {}", aggregate(*faults)));
        }
        let enforced = enforces.then(|| Verdict::of(policy.enforce, pod).told());
        // Most policies use the same level for all three modes.
        let told = |target: Target| match &enforced {
            Some(told) if target == policy.enforce => told.clone(),
            _ => Verdict::of(target, pod).told(),
        };
        let mut refused = None;
        if let Some(found) = &enforced {
            annotate(attempt, "enforce-policy", &policy.enforce.to_string());
            let why = found.as_ref().map(|why| format!("violates PodSecurity \"{}\": {why}", policy.enforce));
            refused = why.map(|why| attempt.forbidden(Some(pod.whole), &why));
        }
        if let Some(why) = told(policy.audit) {
            let why = format!("would violate PodSecurity \"{}\": {why}", policy.audit);
            annotate(attempt, "audit-violations", &why);
        }
        if let Some(refused) = refused {
            return Err(refused);
        }
        if let Some(why) = told(policy.warn) {
            along.warnings.push(format!("would violate PodSecurity \"{}\": {why}", policy.warn));
        }
        Ok(())
    }

    async fn of_namespace(
        &self,
        attempt: &Attempt<'_>,
        namespace: &Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let name = text(namespace, &["metadata", "name"]);
        let (policy, faults) = self.0.policy_of(namespace);
        let invalid = || Refusal::invalid(attempt.served.qualified_kind(), name, &faults);
        let ignored = || self.0.exempts_namespace(name).then(|| self.0.ignored(namespace, &policy)).flatten();
        let Some(old) = old else {
            if !faults.is_empty() {
                return Err(invalid());
            }
            along.warnings.extend(ignored());
            return Ok(());
        };
        let (before, old_faults) = self.0.policy_of(old);
        if !faults.is_empty() && faults != old_faults {
            return Err(invalid());
        }
        let (now, before) = (policy.enforce, before.enforce);
        let is_stricter = now != before
            && now.level != Level::Privileged
            && (now.version != before.version || now.level > before.level);
        if !is_stricter {
            return Ok(());
        }
        if self.0.exempts_namespace(name) {
            along.warnings.extend(ignored());
            return Ok(());
        }
        along.warnings.extend(existing::warnings(attempt, &self.0, name, now).await);
        Ok(())
    }
}

/// A pod or template, and the policy to evaluate it against.
struct Judged<'a> {
    policy: Policy,
    faults: &'a [FieldError],
    pod: Subject<'a>,
    enforces: bool,
}

fn annotate(attempt: &Attempt<'_>, key: &str, value: &str) {
    attempt.annotate(&format!("pod-security.kubernetes.io/{key}"), value);
}

/// Whether an update changes the pod's images or adds containers.
fn has_other_images(pod: &Object, old: &Object) -> bool {
    let images = |pod: &Object, list: &str| -> Vec<(String, String)> {
        let of = |container: &Object| ["name", "image"].map(|field| text(container, &[field]).to_owned());
        structs(pod, &["spec", list]).map(of).map(|[name, image]| (name, image)).collect()
    };
    let differ = |list: &str| {
        let only = |pod| images(pod, list).into_iter().map(|(_, image)| image).collect::<Vec<_>>();
        only(pod) != only(old)
    };
    let held = images(old, "ephemeralContainers");
    ["containers", "initContainers"].into_iter().any(differ)
        || images(pod, "ephemeralContainers").iter().any(|container| !held.contains(container))
}
