//! Validation of Ingress.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateIngressCreate`, `ValidateIngressUpdate`).

use super::super::error_list::ErrorList;
use super::super::field_ref::{FieldRef, Path};
use super::super::ip;
use super::super::metadata::{self, subdomain_name};
use crate::names;

const CLASS: &str = "kubernetes.io/ingress.class";
const PATH_TYPES: [&str; 3] = ["Exact", "ImplementationSpecific", "Prefix"];

/// Checks that an update skips because the old ingress fails them.
#[derive(Clone, Copy, Default)]
struct IngressOptions {
    secret_names: bool,
    wildcard_rules: bool,
}

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    validate_common(out, object, IngressOptions::default());
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let (annotation, class) = (metadata.get("annotations").key(CLASS).value, spec.get("ingressClassName"));
    let annotations = Path::Name(&Path::Root, "annotations");
    let annotation = FieldRef { path: Path::Name(&annotations, CLASS), value: annotation };
    if annotation.is_set() && class.is_set() && annotation.str() != class.str() {
        out.invalid(&annotation, "must match `ingressClassName` when both are specified");
    }
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let spec = old.get("spec");
    let is_wrong = |rule: &FieldRef| {
        let mut errors = ErrorList::default();
        paths(&mut errors, rule);
        errors.len() > 0
    };
    let options = IngressOptions {
        secret_names: spec.get("tls").items().any(|tls| {
            let name = tls.get("secretName");
            !name.is_empty() && !names::dns_subdomain(name.str()).is_empty()
        }),
        wildcard_rules: spec
            .get("rules")
            .items()
            .any(|rule| rule.get("host").str().contains('*') && is_wrong(&rule)),
    };
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    validate_common(out, object, options);
}

fn validate_common(out: &mut ErrorList, object: &FieldRef, options: IngressOptions) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let spec = object.get("spec");
    let (fallback, rules, class) =
        (spec.get("defaultBackend"), spec.get("rules"), spec.get("ingressClassName"));
    if rules.is_empty() && !fallback.is_set() {
        let reported = FieldRef { path: spec.path, value: rules.value };
        out.invalid_as(
            &reported,
            "[]networking.IngressRule",
            "either `defaultBackend` or `rules` must be specified",
        );
    }
    if fallback.is_set() {
        backend(out, &fallback);
    }
    for rule in rules.items() {
        let host = rule.get("host");
        if !host.is_empty() {
            not_address(out, &host);
            self::host(out, &host);
        }
        if !(host.str().contains('*') && options.wildcard_rules) {
            paths(out, &rule);
        }
    }
    for tls in spec.get("tls").items() {
        tls.get("hosts").items().for_each(|host| self::host(out, &host));
        if !options.secret_names {
            out.format_if_any(&tls.get("secretName"), names::dns_subdomain);
        }
    }
    if class.is_set() {
        out.format(&class, names::dns_subdomain);
    }
}

fn not_address(out: &mut ErrorList, host: &FieldRef) {
    if ip::lenient(host.str()).is_some() {
        out.invalid(host, "must be a DNS name, not an IP address");
    }
}

fn host(out: &mut ErrorList, host: &FieldRef) {
    out.format(host, if host.str().contains('*') { names::wildcard_subdomain } else { names::dns_subdomain });
}

fn paths(out: &mut ErrorList, rule: &FieldRef) {
    let http = rule.get("http");
    if !http.is_set() {
        return;
    }
    out.require(&http.get("paths"));
    for path in http.get("paths").items() {
        self::path(out, &path);
    }
}

fn path(out: &mut ErrorList, rule: &FieldRef) {
    let (kind, path) = (rule.get("pathType"), rule.get("path"));
    if !kind.is_set() {
        return out.required(&kind, "pathType must be specified");
    }
    let is_exact = matches!(kind.str(), "Exact" | "Prefix");
    if !path.str().starts_with('/')
        && (is_exact || (kind.str() == "ImplementationSpecific" && !path.is_empty()))
    {
        out.invalid(&path, "must be an absolute path");
    }
    if is_exact {
        for part in ["//", "/./", "/../", "%2f", "%2F"].iter().filter(|part| path.str().contains(**part)) {
            out.invalid(&path, format!("must not contain '{part}'"));
        }
        for end in ["/..", "/."].iter().filter(|end| path.str().ends_with(**end)) {
            out.invalid(&path, format!("cannot end with '{end}'"));
        }
    }
    out.one_of(&kind, &PATH_TYPES);
    backend(out, &rule.get("backend"));
}

/// A backend is either a service or a resource.
fn backend(out: &mut ErrorList, backend: &FieldRef) {
    let (resource, service) = (backend.get("resource"), backend.get("service"));
    match (resource.is_set(), service.is_set()) {
        (true, true) => out.invalid_str(backend, "", "cannot set both resource and service backends"),
        (false, false) => out.invalid_str(backend, "", "resource or service backend is required"),
        (true, false) => {
            if resource.get("apiGroup").is_set() {
                out.format(&resource.get("apiGroup"), names::dns_subdomain);
            }
            out.require_format(&resource.get("kind"), names::path_segment);
            out.require_format(&resource.get("name"), names::path_segment);
        }
        (false, true) => {
            out.require_format(&service.get("name"), names::dns_label);
            let port = service.get("port");
            let (name, number) = (port.get("name"), port.get("number"));
            match (!name.is_empty(), number.number() != 0) {
                (true, true) => out.invalid_str(backend, "", "cannot set both port name & port number"),
                (true, false) => out.format(&name, names::port_name),
                (false, true) => out.port(&number),
                (false, false) => out.required(backend, "port name or number is required"),
            }
        }
    }
}

pub(super) fn warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let annotations = metadata.get("annotations");
    let reported = old.is_none() && annotations.key(CLASS).is_set() && !spec.get("ingressClassName").is_set();
    let why = format!("annotation \"{CLASS}\" is deprecated, please use 'spec.ingressClassName' instead");
    reported.then_some(why).into_iter().collect()
}

/// The addresses under which an ingress is reached.
fn ingress_points<'p, 'v>(status: &'p FieldRef<'p, 'v>) -> FieldRef<'p, 'v> {
    status.get("ingress")
}

pub(super) fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (status, old_status) = (object.get("status"), old.get("status"));
    let (balancer, old_balancer) = (status.get("loadBalancer"), old_status.get("loadBalancer"));
    let old_ips: Vec<_> = ingress_points(&old_balancer)
        .list()
        .iter()
        .filter_map(|it| it.as_object()?.get("ip")?.as_str())
        .collect();
    for point in ingress_points(&balancer).items() {
        let (address, host) = (point.get("ip"), point.get("hostname"));
        if !address.is_empty() {
            out.ip(&address, &old_ips);
        }
        if !host.is_empty() {
            out.format(&host, names::dns_subdomain);
            not_address(out, &host);
        }
    }
}

/// Upstream names the item, not its address.
pub(super) fn status_warnings(object: &FieldRef) -> Vec<String> {
    let status = object.get("status");
    let balancer = status.get("loadBalancer");
    let warning = |point: FieldRef| ip::address_warning(&point.path.to_string(), point.get("ip").str());
    ingress_points(&balancer).items().filter_map(warning).collect()
}
