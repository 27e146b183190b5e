//! Validation of `env`, `envFrom` and downward API references.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateEnv`, `validateObjectFieldSelector`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::each_container;
use crate::names;
use crate::quota::Quantity;

/// Fields of a pod that a variable can have.
const FIELDS: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];
/// Fields of a pod that are known by name, but in no variable and no file.
const OTHER_FIELDS: [&str; 5] =
    ["metadata.annotations", "metadata.labels", "spec.restartPolicy", "spec.schedulerName", "status.phase"];
/// Resources that `resourceFieldRef` can name.
const AMOUNTS: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];
const UNITS: [&str; 13] = ["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"];

pub(super) fn variables(out: &mut ErrorList, container: &FieldRef) {
    for variable in container.get("env").items() {
        out.require_format(&variable.get("name"), names::env_var_name);
        if variable.get("valueFrom").is_set() {
            source(out, &variable.get("valueFrom"), !variable.get("value").is_empty());
        }
    }
    let all = container.get("envFrom");
    for source in all.items() {
        out.format_if_any(&source.get("prefix"), names::env_var_name);
        let mut count = 0;
        for name in ["configMapRef", "secretRef"] {
            let object = source.get(name);
            if object.is_set() {
                count += 1;
                let name = object.get("name");
                if out.require(&name) {
                    for why in super::super::metadata::subdomain_name(name.str(), true) {
                        out.invalid(&name, why);
                    }
                }
            }
        }
        match count {
            0 => out.invalid_str(&all, "", "must specify one of: `configMapRef` or `secretRef`"),
            1 => {}
            _ => out.invalid_str(&all, "", "may not have more than one field specified at a time"),
        }
    }
}

fn source(out: &mut ErrorList, source: &FieldRef, has_value: bool) {
    let mut count = 0;
    for name in ["fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef"] {
        let reference = source.get(name);
        if !reference.is_set() {
            continue;
        }
        count += 1;
        match name {
            "fieldRef" => field(out, &reference, &FIELDS),
            "resourceFieldRef" => resource_field(out, &reference, false),
            "fileKeyRef" => file(out, &reference),
            _ => {
                out.format(&reference.get("name"), names::dns_subdomain);
                out.require_format(&reference.get("key"), names::config_key);
            }
        }
    }
    let why = match count {
        0 => {
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
        }
        _ if has_value => "may not be specified when `value` is not empty",
        1 => return,
        _ => "may not have more than one field specified at a time",
    };
    out.invalid_str(source, "", why);
}

fn file(out: &mut ErrorList, reference: &FieldRef) {
    out.require_format(&reference.get("key"), names::env_var_name);
    out.require_format(&reference.get("volumeName"), names::dns_label);
    if out.require(&reference.get("path")) {
        out.no_backsteps(&reference.get("path"));
    }
}

/// A reference to a field of the pod, which is one of `known` or a label or annotation.
pub(super) fn field(out: &mut ErrorList, reference: &FieldRef, known: &[&str]) {
    let (version, field) = (reference.get("apiVersion"), reference.get("fieldPath"));
    if !out.require(&version) || !out.require(&field) {
        return;
    }
    let reject =
        |out: &mut ErrorList, why: String| out.invalid(&field, format!("error converting fieldPath: {why}"));
    if version.str() != "v1" {
        return reject(out, format!("unsupported pod version: {}", version.str()));
    }
    let text = field.str();
    let subscript = text.strip_suffix("']").and_then(|text| text.split_once("['"));
    match subscript.filter(|(path, _)| !path.is_empty()) {
        Some(("metadata.annotations", key)) => {
            out.format_of(reference, &key.to_lowercase(), names::label_key)
        }
        Some(("metadata.labels", key)) => out.format_of(reference, key, names::label_key),
        Some(_) => reject(out, format!("field label does not support subscript: {text}")),
        None if text == "spec.host" => {
            if !known.contains(&"spec.nodeName") {
                let shown = reference.named("fieldPath", None);
                out.push(crate::field::FieldError::not_supported(
                    shown.path.to_string(),
                    "spec.nodeName",
                    known,
                ));
            }
        }
        None if FIELDS.contains(&text) || OTHER_FIELDS.contains(&text) => out.one_of(&field, known),
        None => reject(out, format!("field label not supported: {text}")),
    }
}

/// A `resourceFieldRef`.
pub(super) fn resource_field(out: &mut ErrorList, reference: &FieldRef, is_file: bool) {
    let (container, resource) = (reference.get("containerName"), reference.get("resource"));
    let pages =
        ["requests.hugepages-", "limits.hugepages-"].iter().any(|begin| resource.str().starts_with(begin));
    if is_file && container.is_empty() {
        out.required(&container, "");
    } else if out.require(&resource) && !pages {
        out.one_of(&resource, &AMOUNTS);
    }
    let divisor = reference.get("divisor");
    if Quantity::of(divisor.value) == Quantity::ZERO {
        return;
    }
    let (known, of): (&[&str], _) = match resource.str() {
        "limits.cpu" | "requests.cpu" => (&["1m", "1"], "cpu"),
        "limits.memory" | "requests.memory" => (&UNITS, "memory"),
        "limits.ephemeral-storage" | "requests.ephemeral-storage" => (&UNITS, "local ephemeral storage"),
        _ if pages => (&UNITS, "hugepages"),
        _ => return,
    };
    if !known.contains(&divisor.str()) {
        let listed = if of == "cpu" { "1m and 1".to_owned() } else { UNITS.join(", ") };
        let why = format!("only divisor's values {listed} are supported with the {of} resource");
        out.invalid_str(&divisor, resource.str(), why);
    }
}

/// A `fileKeyRef` must name an `emptyDir` volume.
pub(super) fn files(out: &mut ErrorList, spec: &FieldRef) {
    each_container(spec, |container| {
        for variable in container.get("env").items() {
            let source = variable.get("valueFrom");
            let reference = source.get("fileKeyRef");
            if !reference.is_set() {
                continue;
            }
            let name = reference.get("volumeName");
            let volumes = spec.get("volumes");
            let found = volumes.items().filter(|volume| volume.get("name").str() == name.str()).last();
            match found.map(|volume| volume.get("emptyDir").is_set()) {
                None => out.not_found(&name, name.str(), ""),
                Some(false) => out.invalid(&name, "referenced volume must be of type emptyDir"),
                Some(true) => {}
            }
        }
    });
}
