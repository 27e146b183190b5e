//! Validation of PodSpec, for pods and pod templates, in upstream's order.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation/validation.go` (`ValidatePodSpec`), with the feature gates of 1.37 as they
//! are by default.

mod annotations;
mod containers;
mod env;
mod mounts;
mod options;
mod os;
mod overlaps;
pub(crate) mod pod;
mod probes;
mod projected;
pub(crate) mod resize;
mod resource_claims;
pub(crate) mod resources;
mod scheduling;
mod security;
pub(crate) mod template;
mod volumes;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::{Object, Value};

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::ip;
use super::selectors;
use crate::names;
pub(crate) use options::PodOptions;
pub(crate) use scheduling::{taint_effect, tolerations};
pub(crate) use volumes::VolumeSource;
pub(crate) use warnings::{node_label_message, node_term_warnings};

const NAMESERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const SEARCHES_BYTES_MAX: usize = 2048;
const HOSTNAME_BYTES_MAX: usize = 64;

/// The pod-level facts that container validation needs.
#[derive(Default)]
pub(crate) struct Context<'v> {
    /// The valid volumes, by name.
    volumes: BTreeMap<&'v str, &'v Object>,
    /// The names in `resourceClaims`.
    claims: BTreeSet<&'v str>,
    grace: Option<i64>,
    restart: &'v str,
    os: Option<&'v str>,
    host_users: bool,
    options: PodOptions,
}

/// The object that holds the spec.
#[derive(Clone, Copy)]
pub(crate) enum Owner<'p, 'v> {
    /// A pod, with its metadata.
    Pod(FieldRef<'p, 'v>),
    Template,
}

/// The containers of a pod of all sorts, in upstream's order.
pub(crate) fn each_container<'v>(spec: &FieldRef<'_, 'v>, mut visit: impl FnMut(&FieldRef<'_, 'v>)) {
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        spec.get(list).items().for_each(|container| visit(&container));
    }
}

pub(crate) fn spec(out: &mut ErrorList, spec: &FieldRef, owner: Owner, options: PodOptions) {
    let metadata = match owner {
        Owner::Pod(metadata) => Some(metadata),
        Owner::Template => None,
    };
    let grace = spec.get("terminationGracePeriodSeconds");
    if !grace.is_set() {
        out.required(&grace, "");
    }
    let volumes = volumes::all(out, &spec.get("volumes"), metadata.as_ref(), options);
    let claims = spec.get("resourceClaims");
    let named = claims.list().iter().filter_map(|claim| claim.as_object()?.str("name"));
    let context = Context {
        volumes,
        claims: named.collect(),
        grace: grace.number_if_set(),
        restart: spec.get("restartPolicy").str(),
        os: spec.get("os").object().map(|os| os.str("name").unwrap_or_default()),
        host_users: spec.get("hostUsers").flag_if_set().unwrap_or(true),
        options,
    };
    resource_claims::claims(out, &claims, metadata.as_ref());
    containers::regular(out, spec, &context);
    containers::init(out, spec, &context);
    containers::ephemeral(out, spec, &context);
    resources::of_pod(out, spec, &context);
    host_ports(out, spec, metadata.is_some());
    out.require_one_of(&spec.get("restartPolicy"), &["Always", "OnFailure", "Never"]);
    out.require_one_of(
        &spec.get("dnsPolicy"),
        &["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"],
    );
    selectors::labels(out, &spec.get("nodeSelector"));
    security::of_pod(out, spec, options);
    if spec.get("hostPID").flag() && spec.get("shareProcessNamespace").flag() {
        let why = "ShareProcessNamespace and HostPID cannot both be enabled";
        out.invalid_value(&spec.get("shareProcessNamespace"), true, why);
    }
    scheduling::affinity(out, &spec.get("affinity"), options);
    dns(out, spec);
    for gate in spec.get("readinessGates").items() {
        out.label_key(&gate.get("conditionType"));
    }
    scheduling::gates(out, &spec.get("schedulingGates"));
    scheduling::spread(out, &spec.get("topologySpreadConstraints"), options);
    security::host_processes(out, spec);
    os::host_users(out, spec, options);
    host_name(out, spec);
    identity(out, spec);
    let deadline = spec.get("activeDeadlineSeconds");
    if deadline.is_set() {
        out.within(&deadline, 1, i64::from(i32::MAX));
    }
    out.format_if_any(&spec.get("hostname"), names::dns_label);
    out.format_if_any(&spec.get("subdomain"), names::dns_label);
    scheduling::tolerations(out, &spec.get("tolerations"), options);
    for alias in spec.get("hostAliases").items() {
        out.ip(&alias.get("ip"), &[]);
        alias.get("hostnames").items().for_each(|name| out.format(&name, names::dns_subdomain));
    }
    out.format_if_any(&spec.get("priorityClassName"), names::dns_subdomain);
    if spec.get("runtimeClassName").is_set() {
        out.format(&spec.get("runtimeClassName"), names::dns_subdomain);
    }
    if spec.get("preemptionPolicy").is_set() {
        out.require_one_of(&spec.get("preemptionPolicy"), &["PreemptLowerPriority", "Never"]);
    }
    resources::overhead(out, &spec.get("overhead"), &context);
    os::rules(out, spec);
    env::files(out, spec);
}

/// The pod overhead of a RuntimeClass.
pub(crate) fn overhead(out: &mut ErrorList, overhead: &FieldRef) {
    resources::overhead(out, overhead, &Context::default());
}

/// With `hostNetwork`, `hostPort` must equal `containerPort`.
fn host_ports(out: &mut ErrorList, spec: &FieldRef, is_pod: bool) {
    if !spec.get("hostNetwork").flag() {
        return;
    }
    for container in spec.get("containers").items() {
        for port in container.get("ports").items() {
            let host = port.get("hostPort");
            if (is_pod || host.number() != 0) && host.number() != port.get("containerPort").number() {
                let why = "must match `containerPort` when `hostNetwork` is true";
                out.invalid_value(&host, host.number(), why);
            }
        }
    }
}

fn dns(out: &mut ErrorList, spec: &FieldRef) {
    let config = spec.get("dnsConfig");
    let (servers, searches) = (config.get("nameservers"), config.get("searches"));
    if spec.get("dnsPolicy").str() == "None" {
        if !config.is_set() {
            return out.required(&config, "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        if servers.is_empty() {
            let why = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return out.required(&servers, why);
        }
    }
    if servers.len() > NAMESERVERS_MAX {
        let why = format!("must not have more than {NAMESERVERS_MAX} nameservers");
        out.invalid_as(&servers, "[]string", why);
    }
    servers.items().for_each(|server| out.ip(&server, &[]));
    if searches.len() > SEARCHES_MAX {
        let why = format!("must not have more than {SEARCHES_MAX} search paths");
        out.invalid_as(&searches, "[]string", why);
    }
    let bytes = searches.strings().map(|search| search.len() + 1).sum::<usize>().saturating_sub(1);
    if bytes > SEARCHES_BYTES_MAX {
        let why = "characters (including spaces) in the search list";
        out.invalid_as(&searches, "[]string", format!("must not have more than {SEARCHES_BYTES_MAX} {why}"));
    }
    for search in searches.items().filter(|search| search.str() != ".") {
        let text = search.str();
        out.format_of(&search, text.strip_suffix('.').unwrap_or(text), names::dns_search);
    }
    for option in config.get("options").items() {
        if option.get("name").is_empty() {
            out.required(&option, "must not be empty");
        }
    }
}

fn host_name(out: &mut ErrorList, spec: &FieldRef) {
    let name = spec.get("hostnameOverride");
    if !name.is_set() {
        return;
    }
    if spec.get("setHostnameAsFQDN").flag() {
        out.forbidden(&name, "may not be specified when setHostnameAsFQDN is true");
    }
    if spec.get("hostNetwork").flag() {
        out.forbidden(&name, "may not be specified when hostNetwork is true");
    }
    if name.len() > HOSTNAME_BYTES_MAX {
        out.too_long(&name, HOSTNAME_BYTES_MAX);
    }
    out.format(&name, names::dns_subdomain);
}

/// The service account and the node name.
fn identity(out: &mut ErrorList, spec: &FieldRef) {
    let account = spec.get("serviceAccountName");
    out.format_if_any(&account, names::dns_subdomain);
    let deprecated = spec.get("serviceAccount");
    if deprecated.str() != account.str() {
        let why =
            format!("must be the same as serviceAccountName: {}", keelson_schema::go::quoted(account.str()));
        out.invalid(&spec.named("deprecatedServiceAccount", deprecated.value), why);
    }
    out.format_if_any(&spec.get("nodeName"), names::dns_subdomain);
}

/// Whether a volume is backed by a claim, and so can be a block device.
fn is_claim(volume: &Object) -> bool {
    volume
        .get("persistentVolumeClaim")
        .or_else(|| volume.get("ephemeral"))
        .is_some_and(|source| *source != Value::Null)
}

/// The warnings about a pod.
pub(crate) fn pod_warnings(pod: &FieldRef) -> Vec<String> {
    warnings::all(pod, false)
}

/// The warnings about a template.
pub(crate) fn template_warnings(template: &FieldRef) -> Vec<String> {
    warnings::all(template, true)
}
