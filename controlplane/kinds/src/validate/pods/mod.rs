//! Validation of PodSpec, for pods and pod templates, in upstream's order.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation/validation.go` (`ValidatePodSpec`), with the feature gates of 1.37 as they
//! are by default.

mod annotations;
mod containers;
mod devices;
mod environment;
mod mounts;
mod overlaps;
pub(crate) mod pod;
mod probes;
mod projected;
pub(crate) mod resize;
pub(crate) mod resources;
mod scheduling;
mod security;
mod spared;
mod system;
pub(crate) mod template;
mod volumes;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::{Object, Value};

use super::faults::Faults;
use super::ip;
use super::place::Place;
use super::selectors;
use crate::names;
pub(crate) use scheduling::{taint_effect, tolerations};
pub(crate) use spared::Spared;
pub(crate) use volumes::Source;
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
    spared: Spared,
}

/// The object that holds the spec.
#[derive(Clone, Copy)]
pub(crate) enum Owner<'p, 'v> {
    /// A pod, with its metadata.
    Pod(Place<'p, 'v>),
    Template,
}

/// The containers of a pod of all sorts, in upstream's order.
pub(crate) fn each_container<'v>(spec: &Place<'_, 'v>, mut visit: impl FnMut(&Place<'_, 'v>)) {
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        spec.get(list).items().for_each(|container| visit(&container));
    }
}

pub(crate) fn spec(out: &mut Faults, spec: &Place, owner: Owner, spared: Spared) {
    let metadata = match owner {
        Owner::Pod(metadata) => Some(metadata),
        Owner::Template => None,
    };
    let grace = spec.get("terminationGracePeriodSeconds");
    if !grace.is_set() {
        out.required(&grace, "");
    }
    let volumes = volumes::all(out, &spec.get("volumes"), metadata.as_ref(), spared);
    let claims = spec.get("resourceClaims");
    let named = claims.list().iter().filter_map(|claim| claim.as_object()?.str("name"));
    let context = Context {
        volumes,
        claims: named.collect(),
        grace: grace.number_if_set(),
        restart: spec.get("restartPolicy").text(),
        os: spec.get("os").inside().map(|os| os.str("name").unwrap_or_default()),
        host_users: spec.get("hostUsers").flag_if_set().unwrap_or(true),
        spared,
    };
    devices::claims(out, &claims, metadata.as_ref());
    containers::regular(out, spec, &context);
    containers::initial(out, spec, &context);
    containers::ephemeral(out, spec, &context);
    resources::of_pod(out, spec, &context);
    host_ports(out, spec, metadata.is_some());
    out.need_one_of(&spec.get("restartPolicy"), &["Always", "OnFailure", "Never"]);
    out.need_one_of(&spec.get("dnsPolicy"), &["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"]);
    selectors::labels(out, &spec.get("nodeSelector"));
    security::of_pod(out, spec, spared);
    if spec.get("hostPID").flag() && spec.get("shareProcessNamespace").flag() {
        let why = "ShareProcessNamespace and HostPID cannot both be enabled";
        out.invalid_shown(&spec.get("shareProcessNamespace"), true, why);
    }
    scheduling::affinity(out, &spec.get("affinity"), spared);
    dns(out, spec);
    for gate in spec.get("readinessGates").items() {
        out.label_key(&gate.get("conditionType"));
    }
    scheduling::gates(out, &spec.get("schedulingGates"));
    scheduling::spread(out, &spec.get("topologySpreadConstraints"), spared);
    security::host_processes(out, spec);
    system::namespaces(out, spec, spared);
    host_name(out, spec);
    identity(out, spec);
    let deadline = spec.get("activeDeadlineSeconds");
    if deadline.is_set() {
        out.within(&deadline, 1, i64::from(i32::MAX));
    }
    out.form_if_any(&spec.get("hostname"), names::dns_label);
    out.form_if_any(&spec.get("subdomain"), names::dns_label);
    scheduling::tolerations(out, &spec.get("tolerations"), spared);
    for alias in spec.get("hostAliases").items() {
        out.ip(&alias.get("ip"), &[]);
        alias.get("hostnames").items().for_each(|name| out.form(&name, names::dns_subdomain));
    }
    out.form_if_any(&spec.get("priorityClassName"), names::dns_subdomain);
    if spec.get("runtimeClassName").is_set() {
        out.form(&spec.get("runtimeClassName"), names::dns_subdomain);
    }
    if spec.get("preemptionPolicy").is_set() {
        out.need_one_of(&spec.get("preemptionPolicy"), &["PreemptLowerPriority", "Never"]);
    }
    resources::overhead(out, &spec.get("overhead"), &context);
    system::rules(out, spec);
    environment::files(out, spec);
}

/// The pod overhead of a RuntimeClass.
pub(crate) fn overhead(out: &mut Faults, overhead: &Place) {
    resources::overhead(out, overhead, &Context::default());
}

/// With `hostNetwork`, `hostPort` must equal `containerPort`.
fn host_ports(out: &mut Faults, spec: &Place, is_pod: bool) {
    if !spec.get("hostNetwork").flag() {
        return;
    }
    for container in spec.get("containers").items() {
        for port in container.get("ports").items() {
            let host = port.get("hostPort");
            if (is_pod || host.number() != 0) && host.number() != port.get("containerPort").number() {
                let why = "must match `containerPort` when `hostNetwork` is true";
                out.invalid_shown(&host, host.number(), why);
            }
        }
    }
}

fn dns(out: &mut Faults, spec: &Place) {
    let config = spec.get("dnsConfig");
    let (servers, searches) = (config.get("nameservers"), config.get("searches"));
    if spec.get("dnsPolicy").text() == "None" {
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
    let bytes = searches.texts().map(|search| search.len() + 1).sum::<usize>().saturating_sub(1);
    if bytes > SEARCHES_BYTES_MAX {
        let why = "characters (including spaces) in the search list";
        out.invalid_as(&searches, "[]string", format!("must not have more than {SEARCHES_BYTES_MAX} {why}"));
    }
    for search in searches.items().filter(|search| search.text() != ".") {
        let text = search.text();
        out.form_of(&search, text.strip_suffix('.').unwrap_or(text), names::dns_search);
    }
    for option in config.get("options").items() {
        if option.get("name").is_empty() {
            out.required(&option, "must not be empty");
        }
    }
}

fn host_name(out: &mut Faults, spec: &Place) {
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
    out.form(&name, names::dns_subdomain);
}

/// The service account and the node name.
fn identity(out: &mut Faults, spec: &Place) {
    let account = spec.get("serviceAccountName");
    out.form_if_any(&account, names::dns_subdomain);
    let deprecated = spec.get("serviceAccount");
    if deprecated.text() != account.text() {
        let why =
            format!("must be the same as serviceAccountName: {}", keelson_schema::go::quoted(account.text()));
        out.invalid(&spec.named("deprecatedServiceAccount", deprecated.value), why);
    }
    out.form_if_any(&spec.get("nodeName"), names::dns_subdomain);
}

/// Whether a volume is backed by a claim, and so can be a block device.
fn is_claim(volume: &Object) -> bool {
    volume
        .get("persistentVolumeClaim")
        .or_else(|| volume.get("ephemeral"))
        .is_some_and(|source| *source != Value::Null)
}

/// The warnings about a pod.
pub(crate) fn pod_warnings(pod: &Place) -> Vec<String> {
    warnings::all(pod, false)
}

/// The warnings about a template.
pub(crate) fn template_warnings(template: &Place) -> Vec<String> {
    warnings::all(template, true)
}
