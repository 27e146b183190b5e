//! Validation of Ingress.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateIngressCreate`, `ValidateIngressUpdate`).

use super::super::faults::Faults;
use super::super::ip;
use super::super::metadata::{self, subdomain_name};
use super::super::place::{Path, Place};
use crate::names;

const CLASS: &str = "kubernetes.io/ingress.class";
const PATH_TYPES: [&str; 3] = ["Exact", "ImplementationSpecific", "Prefix"];

/// Checks that an update skips because the old ingress fails them.
#[derive(Clone, Copy, Default)]
struct Spared {
    secret_names: bool,
    wildcard_rules: bool,
}

pub(super) fn created(out: &mut Faults, object: &Place) {
    whole(out, object, Spared::default());
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let (annotation, class) = (metadata.get("annotations").key(CLASS).value, spec.get("ingressClassName"));
    let annotations = Path::Name(&Path::Root, "annotations");
    let annotation = Place { path: Path::Name(&annotations, CLASS), value: annotation };
    if annotation.is_set() && class.is_set() && annotation.text() != class.text() {
        out.invalid(&annotation, "must match `ingressClassName` when both are specified");
    }
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let spec = old.get("spec");
    let is_wrong = |rule: &Place| {
        let mut faults = Faults::default();
        paths(&mut faults, rule);
        faults.len() > 0
    };
    let spared = Spared {
        secret_names: spec.get("tls").items().any(|tls| {
            let name = tls.get("secretName");
            !name.is_empty() && !names::dns_subdomain(name.text()).is_empty()
        }),
        wildcard_rules: spec
            .get("rules")
            .items()
            .any(|rule| rule.get("host").text().contains('*') && is_wrong(&rule)),
    };
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    whole(out, object, spared);
}

fn whole(out: &mut Faults, object: &Place, spared: Spared) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let spec = object.get("spec");
    let (fallback, rules, class) =
        (spec.get("defaultBackend"), spec.get("rules"), spec.get("ingressClassName"));
    if rules.is_empty() && !fallback.is_set() {
        let told = Place { path: spec.path, value: rules.value };
        out.invalid_as(
            &told,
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
        if !(host.text().contains('*') && spared.wildcard_rules) {
            paths(out, &rule);
        }
    }
    for tls in spec.get("tls").items() {
        tls.get("hosts").items().for_each(|host| self::host(out, &host));
        if !spared.secret_names {
            out.form_if_any(&tls.get("secretName"), names::dns_subdomain);
        }
    }
    if class.is_set() {
        out.form(&class, names::dns_subdomain);
    }
}

fn not_address(out: &mut Faults, host: &Place) {
    if ip::lenient(host.text()).is_some() {
        out.invalid(host, "must be a DNS name, not an IP address");
    }
}

fn host(out: &mut Faults, host: &Place) {
    out.form(host, if host.text().contains('*') { names::wildcard_subdomain } else { names::dns_subdomain });
}

fn paths(out: &mut Faults, rule: &Place) {
    let http = rule.get("http");
    if !http.is_set() {
        return;
    }
    out.need(&http.get("paths"));
    for path in http.get("paths").items() {
        self::path(out, &path);
    }
}

fn path(out: &mut Faults, rule: &Place) {
    let (kind, path) = (rule.get("pathType"), rule.get("path"));
    if !kind.is_set() {
        return out.required(&kind, "pathType must be specified");
    }
    let is_exact = matches!(kind.text(), "Exact" | "Prefix");
    if !path.text().starts_with('/')
        && (is_exact || (kind.text() == "ImplementationSpecific" && !path.is_empty()))
    {
        out.invalid(&path, "must be an absolute path");
    }
    if is_exact {
        for part in ["//", "/./", "/../", "%2f", "%2F"].iter().filter(|part| path.text().contains(**part)) {
            out.invalid(&path, format!("must not contain '{part}'"));
        }
        for end in ["/..", "/."].iter().filter(|end| path.text().ends_with(**end)) {
            out.invalid(&path, format!("cannot end with '{end}'"));
        }
    }
    out.one_of(&kind, &PATH_TYPES);
    backend(out, &rule.get("backend"));
}

/// A backend is either a service or a resource.
fn backend(out: &mut Faults, backend: &Place) {
    let (resource, service) = (backend.get("resource"), backend.get("service"));
    match (resource.is_set(), service.is_set()) {
        (true, true) => out.invalid_text(backend, "", "cannot set both resource and service backends"),
        (false, false) => out.invalid_text(backend, "", "resource or service backend is required"),
        (true, false) => {
            if resource.get("apiGroup").is_set() {
                out.form(&resource.get("apiGroup"), names::dns_subdomain);
            }
            out.need_form(&resource.get("kind"), names::path_segment);
            out.need_form(&resource.get("name"), names::path_segment);
        }
        (false, true) => {
            out.need_form(&service.get("name"), names::dns_label);
            let port = service.get("port");
            let (name, number) = (port.get("name"), port.get("number"));
            match (!name.is_empty(), number.number() != 0) {
                (true, true) => out.invalid_text(backend, "", "cannot set both port name & port number"),
                (true, false) => out.form(&name, names::port_name),
                (false, true) => out.port(&number),
                (false, false) => out.required(backend, "port name or number is required"),
            }
        }
    }
}

pub(super) fn warnings(object: &Place, old: Option<&Place>) -> Vec<String> {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let annotations = metadata.get("annotations");
    let told = old.is_none() && annotations.key(CLASS).is_set() && !spec.get("ingressClassName").is_set();
    let why = format!("annotation \"{CLASS}\" is deprecated, please use 'spec.ingressClassName' instead");
    told.then_some(why).into_iter().collect()
}

/// The addresses under which an ingress is reached.
fn reached<'p, 'v>(status: &'p Place<'p, 'v>) -> Place<'p, 'v> {
    status.get("ingress")
}

pub(super) fn status_updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (status, old_status) = (object.get("status"), old.get("status"));
    let (balancer, old_balancer) = (status.get("loadBalancer"), old_status.get("loadBalancer"));
    let kept: Vec<_> =
        reached(&old_balancer).list().iter().filter_map(|it| it.as_object()?.get("ip")?.as_str()).collect();
    for point in reached(&balancer).items() {
        let (address, host) = (point.get("ip"), point.get("hostname"));
        if !address.is_empty() {
            out.ip(&address, &kept);
        }
        if !host.is_empty() {
            out.form(&host, names::dns_subdomain);
            not_address(out, &host);
        }
    }
}

/// Upstream names the item, not its address.
pub(super) fn status_warnings(object: &Place) -> Vec<String> {
    let status = object.get("status");
    let balancer = status.get("loadBalancer");
    let warning = |point: Place| ip::address_warning(&point.path.to_string(), point.get("ip").text());
    reached(&balancer).items().filter_map(warning).collect()
}
