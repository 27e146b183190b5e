//! Validation of Job.
//!
//! Source: k8s.io/kubernetes `pkg/apis/batch/validation`, `pkg/registry/batch`, `pkg/api/job`.

use keelson_schema::{Text, Value};

use super::error_list::{ErrorList, IMMUTABLE};
use super::field_ref::FieldRef;
use super::internal;
use super::job_policies::{failure_policy, success_policy};
use super::metadata::{self, subdomain_name};
use super::pods::{PodOptions, template};
use super::selectors;
use super::workloads::has_invalid_values;
use crate::names;

const INDEXES_MAX: i64 = 100_000;
const MANY_INDEXES: i64 = 100_000;
const PARALLEL_OF_MANY_MAX: i64 = 10_000;
const MANAGER_BYTES_MAX: usize = 63;

pub(crate) fn created(out: &mut ErrorList, job: &FieldRef) {
    metadata::created(out, &job.get("metadata"), true, subdomain_name);
    generated_selector(out, job);
    let spec = job.get("spec");
    self::spec(out, &spec, PodOptions::default());
    selected(out, &spec, false);
    last_pod_hostname(out, job);
}

/// The generated selector must match the job's pods and no others.
fn generated_selector(out: &mut ErrorList, job: &FieldRef) {
    let (metadata, spec) = (job.get("metadata"), job.get("spec"));
    let selector = spec.get("selector");
    if spec.get("manualSelector").flag() || !selector.is_set() {
        return;
    }
    let (uid, name) = (metadata.get("uid"), metadata.get("name"));
    out.require(&uid);
    let expected = [
        ("controller-uid", uid.str()),
        ("job-name", name.str()),
        ("batch.kubernetes.io/controller-uid", uid.str()),
        ("batch.kubernetes.io/job-name", name.str()),
    ];
    let template = spec.get("template");
    let of_template = template.get("metadata");
    let labels = of_template.get("labels");
    let mut made = keelson_schema::Object::new();
    for (key, value) in expected {
        let label = labels.key(key);
        let why = format!("must be '{value}'");
        match label.str_if_set() {
            None => out.required(&label, &why),
            Some(found) if found != value => {
                out.invalid_as(&FieldRef { path: label.path, value: labels.value }, "{}string", why);
            }
            Some(_) => {}
        }
        made.set(Text::from(key), Value::from(value));
    }
    let made = Value::Object(made);
    if selectors::matches(&selector, &spec.named("", Some(&made))) == Some(false) {
        out.invalid_as(&selector, "*meta.LabelSelector", "`selector` not auto-generated");
    }
}

/// The hostname of an indexed job's last pod must be a DNS label.
fn last_pod_hostname(out: &mut ErrorList, job: &FieldRef) {
    let (metadata, spec) = (job.get("metadata"), job.get("spec"));
    let (name, count) = (metadata.get("name"), spec.get("completions").number());
    if spec.get("completionMode").str() == "Indexed" && count > 0 {
        let host = format!("{}-{}", name.str(), count - 1);
        if !names::dns_label(&host).is_empty() {
            out.invalid(&name, format!("will not able to create pod with invalid DNS label: {host}"));
        }
    }
}

fn selected(out: &mut ErrorList, spec: &FieldRef, relaxed: bool) {
    let (selector, template) = (spec.get("selector"), spec.get("template"));
    if selector.is_set() {
        selectors::label_selector(out, &selector, relaxed);
    } else {
        out.required(&selector, "");
    }
    let metadata = template.get("metadata");
    if selectors::matches(&selector, &metadata.get("labels")) == Some(false) {
        out.invalid_as(&metadata.get("labels"), "{}string", "`selector` does not match template `labels`");
    }
}

pub(super) fn at_most(out: &mut ErrorList, field: &FieldRef, most: i64, why: &str) {
    if field.is_set() && field.number() > most {
        out.invalid_value(field, field.number(), why);
    }
}

pub(crate) fn spec(out: &mut ErrorList, spec: &FieldRef, relaxed: PodOptions) {
    for name in [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ] {
        out.not_negative(&spec.get(name));
    }
    let (per_index, failed) = (spec.get("backoffLimitPerIndex"), spec.get("maxFailedIndexes"));
    if failed.is_set() && !per_index.is_set() {
        out.required(&per_index, "when maxFailedIndexes is specified");
    }
    if spec.get("managedBy").is_set() {
        manager(out, &spec.get("managedBy"));
    }
    let mode = spec.get("completionMode");
    out.one_of_if_set(&mode, &["NonIndexed", "Indexed"]);
    let indexed = mode.str() == "Indexed";
    if indexed {
        self::indexed(out, spec);
    } else if matches!(mode.str_if_set(), None | Some("NonIndexed")) {
        for field in [&per_index, &failed] {
            if field.is_set() {
                out.invalid_value(field, field.number(), "requires indexed completion mode");
            }
        }
    }
    let (failure, success) = (spec.get("podFailurePolicy"), spec.get("successPolicy"));
    if failure.is_set() {
        failure_policy(out, spec, &failure);
    }
    if success.is_set() {
        if indexed {
            success_policy(out, &success, &spec.get("completions"));
        } else {
            out.invalid_as(&success, "batch.SuccessPolicy", "requires indexed completion mode");
        }
    }
    let known: &[&str] = if failure.is_set() { &["Failed"] } else { &["Failed", "TerminatingOrFailed"] };
    out.one_of_if_set(&spec.get("podReplacementPolicy"), known);
    let template = spec.get("template");
    template::all(out, &template, relaxed);
    let inner = template.get("spec");
    let restart = inner.get("restartPolicy");
    match restart.str() {
        "" | "Always" => out.required(&restart, "valid values: \"OnFailure\", \"Never\""),
        "OnFailure" if failure.is_set() => {
            out.invalid(&restart, "only \"Never\" is supported when podFailurePolicy is specified");
        }
        _ => out.one_of(&restart, &["OnFailure", "Never"]),
    }
}

/// `managedBy`: a domain-prefixed path.
fn manager(out: &mut ErrorList, manager: &FieldRef) {
    if out.require(manager) {
        match manager.str().split_once('/').filter(|(domain, path)| !domain.is_empty() && !path.is_empty()) {
            None => out.invalid(manager, "must be a domain-prefixed path (such as \"acme.io/foo\")"),
            Some((domain, path)) => {
                out.format_of(manager, domain, names::dns_subdomain);
                let known = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&byte);
                if !path.bytes().all(known) {
                    let why =
                        r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')";
                    out.invalid_str(manager, path, why);
                }
            }
        }
    }
    if manager.len() > MANAGER_BYTES_MAX {
        out.too_long(manager, MANAGER_BYTES_MAX);
    }
}

fn indexed(out: &mut ErrorList, spec: &FieldRef) {
    let (count, parallel) = (spec.get("completions"), spec.get("parallelism"));
    let failed = spec.get("maxFailedIndexes");
    if !count.is_set() {
        out.required(&count, "when completion mode is Indexed");
    }
    let why = format!("must be less than or equal to {INDEXES_MAX}");
    at_most(out, &parallel, INDEXES_MAX, &format!("{why} when completion mode is Indexed"));
    if count.is_set() {
        at_most(out, &failed, count.number(), "must be less than or equal to completions");
    }
    at_most(out, &failed, INDEXES_MAX, &why);
    if count.number() > MANY_INDEXES && spec.get("backoffLimitPerIndex").is_set() {
        if !failed.is_set() {
            out.required(&failed, &format!("must be specified when completions is above {MANY_INDEXES}"));
        }
        let most = PARALLEL_OF_MANY_MAX;
        let why = format!("must be less than or equal to {most} when completions are above {MANY_INDEXES}");
        let why = format!("{why} and used with backoff limit per index");
        at_most(out, &parallel, most, &why);
        at_most(out, &failed, most, &why);
    }
}

pub(crate) fn updated(out: &mut ErrorList, job: &FieldRef, old: &FieldRef) {
    let (new, old_spec) = (job.get("spec"), old.get("spec"));
    let mut relaxed = PodOptions::from_old_template(&old_spec.get("template"));
    relaxed.selector_values |= has_invalid_values(&old_spec.get("selector"));
    metadata::updated(out, &job.get("metadata"), &old.get("metadata"));
    spec(out, &new, relaxed);
    selected(out, &new, relaxed.selector_values);
    let (count, old_count) = (new.get("completions"), old_spec.get("completions"));
    if new.get("completionMode").str() != "Indexed" {
        out.immutable(&count, &old_count, "*number");
    } else if count.is_set()
        && count.value != old_count.value
        && count.number() != new.get("parallelism").number()
    {
        out.invalid_value(&count, count.number(), "can only be modified in tandem with spec.parallelism");
    }
    out.immutable(&new.get("selector"), &old_spec.get("selector"), "*meta.LabelSelector");
    template_changes(out, &new, old);
    for (name, shape) in [
        ("completionMode", "*string"),
        ("podFailurePolicy", "*batch.PodFailurePolicy"),
        ("backoffLimitPerIndex", "*number"),
        ("managedBy", "*string"),
        ("successPolicy", "*batch.SuccessPolicy"),
    ] {
        out.immutable(&new.get(name), &old_spec.get(name), shape);
    }
    last_pod_hostname(out, job);
}

/// Scheduling directives and resources are mutable while a job is suspended.
fn template_changes(out: &mut ErrorList, spec: &FieldRef, old: &FieldRef) {
    let (old_spec, status) = (old.get("spec"), old.get("status"));
    let (template, old_template) = (spec.get("template"), old_spec.get("template"));
    let suspended = old_spec.get("suspend").flag();
    let was_suspended = status.get("conditions").items().any(|condition| {
        (condition.get("type").str(), condition.get("status").str()) == ("Suspended", "True")
    });
    let free = suspended
        && (!status.get("startTime").is_set() || was_suspended)
        && status.get("active").number() == 0;
    if !free {
        return out.immutable(&template, &old_template, "core.PodTemplateSpec");
    }
    let (pod, old_pod) = (template.get("spec"), old_template.get("spec"));
    let mut held = old_pod.object().cloned().unwrap_or_default();
    for name in ["nodeSelector", "tolerations", "schedulingGates"] {
        put(&mut held, name, pod.get(name).value);
    }
    let affinity = pod.get("affinity");
    let node = affinity.get("nodeAffinity").value;
    if affinity.is_set() {
        put(held.child("affinity"), "nodeAffinity", node);
    } else if let Some(old) = held.get_mut("affinity").and_then(Value::as_object_mut) {
        old.remove("nodeAffinity");
        if old.is_empty() {
            held.remove("affinity");
        }
    }
    for list in ["containers", "initContainers"] {
        let new = pod.get(list);
        let Some(Value::List(held)) = held.get_mut(list) else { continue };
        if held.len() != new.len() {
            continue;
        }
        for (old, new) in held.iter_mut().filter_map(Value::as_object_mut).zip(new.items()) {
            if old.str("name").unwrap_or_default() == new.get("name").str() {
                put(old, "resources", new.get("resources").value);
            }
        }
    }
    if !internal::semantic_equal("core.PodSpec", pod.value, Some(&Value::Object(held))) {
        out.invalid_as(&spec.named("template.spec", pod.value), "core.PodSpec", IMMUTABLE);
    }
}

fn put(object: &mut keelson_schema::Object, name: &'static str, value: Option<&Value>) {
    match value {
        Some(value) => object.set(Text::fixed(name), value.clone()),
        None => drop(object.remove(name)),
    }
}

/// The warning about a job with very many indexes.
pub(crate) fn warnings(spec: &FieldRef) -> Option<String> {
    let many = spec.get("completions").number() > MANY_INDEXES;
    let parallel = spec.get("parallelism").number() > PARALLEL_OF_MANY_MAX;
    let why = "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail";
    let reported = many && parallel && spec.get("completionMode").str() == "Indexed";
    reported.then(|| format!("{}: {why}", spec.path))
}
