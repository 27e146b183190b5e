//! `PodSecurity`: enforces the Pod Security Standard that a namespace's labels select.
//!
//! # Invariants
//! - Violating pods are rejected; workloads with a violating pod template only get warnings.
//! - Exempt requests are not evaluated.
//!
//! Source: k8s.io/pod-security-admission `admission`; k8s.io/kubernetes `plugin/pkg/admission/security/podsecurity`.

mod baseline;
mod checks;
mod existing;
mod policy;
mod restricted;
mod settings;
mod subject;

use async_trait::async_trait;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::tree::{structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};
use crate::field::{FieldError, aggregate};
use crate::status_error::Qualified;
use checks::Violations;
pub use policy::{Level, Policy, Target, Version};
pub use settings::PodSecuritySettings;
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
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        let resource = attributes.resource();
        let is_written = matches!(attributes.operation, Operation::Create | Operation::Update);
        let is_template =
            || TEMPLATES.iter().any(|(group, name, _)| (*group, *name) == (resource.group, resource.name));
        is_written
            && match (resource.group, resource.name, attributes.subresource()) {
                ("", "pods", subresource) => !IGNORED.contains(&subresource),
                ("", "namespaces", subresource) => subresource.is_empty(),
                (_, _, subresource) => subresource.is_empty() && is_template(),
            }
    }

    async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(object) = object else { return Ok(()) };
        match attributes.resource().name {
            "namespaces" => self.of_namespace(attributes, object, old, extras).await,
            "pods" => self.of_pod(attributes, object, old, extras).await,
            _ => self.of_template(attributes, object, extras).await,
        }
    }
}

impl PodSecurity {
    /// Whether the request's namespace or user is exempt.
    fn is_exempt(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        let reason = if self.0.exempts_namespace(attributes.namespace()) {
            "namespace"
        } else if self.0.exempts_user(&attributes.caller.user) {
            "user"
        } else {
            return false;
        };
        annotate(attributes, "exempt", reason);
        true
    }

    async fn of_pod(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        if self.is_exempt(attributes) {
            return Ok(());
        }
        let name = attributes.namespace();
        let Some(namespace) = attributes.get(NAMESPACES, "", name).await? else {
            return Err(StatusError::internal(&format!("failed to lookup namespace {}", quoted(name))));
        };
        let (policy, label_errors) = self.0.policy_of(&namespace.object);
        if label_errors.is_empty() && policy.allows_all() {
            annotate(attributes, "enforce-policy", "privileged:latest");
            return Ok(());
        }
        if old.is_some_and(|old| !has_other_images(pod, old)) {
            return Ok(());
        }
        self.evaluate(
            attributes,
            &PodEvaluation { policy, label_errors: &label_errors, pod: Subject::of(pod), enforces: true },
            extras,
        )
    }

    /// A workload is not rejected: its pods will be.
    async fn of_template(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        if self.is_exempt(attributes) {
            return Ok(());
        }
        let name = attributes.namespace();
        let Some(namespace) = attributes.get(NAMESPACES, "", name).await? else {
            let why = format!("failed to lookup namespace {}: not found", quoted(name));
            annotate(attributes, "error", &why);
            return Ok(());
        };
        let (policy, label_errors) = self.0.policy_of(&namespace.object);
        if label_errors.is_empty()
            && [policy.warn, policy.audit].iter().all(|one| one.level == Level::Privileged)
        {
            return Ok(());
        }
        let path = TEMPLATES.iter().find(|(_, name, _)| *name == attributes.resource().name);
        let template = path.and_then(|(_, _, path)| object.at(path)).and_then(Value::as_object);
        let Some(template) = template else { return Ok(()) };
        let evaluation = PodEvaluation {
            policy,
            label_errors: &label_errors,
            pod: Subject::of(template),
            enforces: false,
        };
        self.evaluate(attributes, &evaluation, extras)
    }

    fn evaluate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        evaluation: &PodEvaluation<'_>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let PodEvaluation { policy, label_errors, pod, enforces } = evaluation;
        if self.0.exempts_runtime(pod.text(&["runtimeClassName"])) {
            annotate(attributes, "exempt", "runtimeClass");
            return Ok(());
        }
        if !label_errors.is_empty() {
            annotate(attributes, "error", &format!("Failed to parse policy: {}", aggregate(*label_errors)));
        }
        let enforced = enforces.then(|| Violations::of(policy.enforce, pod).detail());
        // Most policies use the same level for all three modes.
        let told = |target: Target| match &enforced {
            Some(told) if target == policy.enforce => told.clone(),
            _ => Violations::of(target, pod).detail(),
        };
        let mut refused = None;
        if let Some(found) = &enforced {
            annotate(attributes, "enforce-policy", &policy.enforce.to_string());
            let why = found.as_ref().map(|why| format!("violates PodSecurity \"{}\": {why}", policy.enforce));
            refused = why.map(|why| attributes.forbidden(Some(pod.whole), &why));
        }
        if let Some(why) = told(policy.audit) {
            let why = format!("would violate PodSecurity \"{}\": {why}", policy.audit);
            annotate(attributes, "audit-violations", &why);
        }
        if let Some(refused) = refused {
            return Err(refused);
        }
        if let Some(why) = told(policy.warn) {
            extras.warnings.push(format!("would violate PodSecurity \"{}\": {why}", policy.warn));
        }
        Ok(())
    }

    async fn of_namespace(
        &self,
        attributes: &AdmissionAttributes<'_>,
        namespace: &Object,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let name = text(namespace, &["metadata", "name"]);
        let (policy, label_errors) = self.0.policy_of(namespace);
        let invalid = || StatusError::invalid(attributes.served.qualified_kind(), name, &label_errors);
        let ignored = || self.0.exempts_namespace(name).then(|| self.0.ignored(namespace, &policy)).flatten();
        let Some(old) = old else {
            if !label_errors.is_empty() {
                return Err(invalid());
            }
            extras.warnings.extend(ignored());
            return Ok(());
        };
        let (before, old_faults) = self.0.policy_of(old);
        if !label_errors.is_empty() && label_errors != old_faults {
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
            extras.warnings.extend(ignored());
            return Ok(());
        }
        extras.warnings.extend(existing::warnings(attributes, &self.0, name, now).await);
        Ok(())
    }
}

/// A pod or template, and the policy to evaluate it against.
struct PodEvaluation<'a> {
    policy: Policy,
    label_errors: &'a [FieldError],
    pod: Subject<'a>,
    enforces: bool,
}

fn annotate(attributes: &AdmissionAttributes<'_>, key: &str, value: &str) {
    attributes.annotate(&format!("pod-security.kubernetes.io/{key}"), value);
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
