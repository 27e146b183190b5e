//! Validation of `env`, `envFrom` and downward API references.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateEnv`, `validateObjectFieldSelector`).

use super::super::amount::Amount;
use super::super::faults::Faults;
use super::super::place::Place;
use super::each_container;
use crate::names;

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

pub(super) fn variables(out: &mut Faults, container: &Place) {
    for variable in container.get("env").items() {
        out.need_form(&variable.get("name"), names::variable);
        if variable.get("valueFrom").is_set() {
            source(out, &variable.get("valueFrom"), !variable.get("value").is_empty());
        }
    }
    let all = container.get("envFrom");
    for source in all.items() {
        out.form_if_any(&source.get("prefix"), names::variable);
        let mut count = 0;
        for name in ["configMapRef", "secretRef"] {
            let object = source.get(name);
            if object.is_set() {
                count += 1;
                let name = object.get("name");
                if out.need(&name) {
                    for why in super::super::metadata::subdomain_name(name.text(), true) {
                        out.invalid(&name, why);
                    }
                }
            }
        }
        match count {
            0 => out.invalid_text(&all, "", "must specify one of: `configMapRef` or `secretRef`"),
            1 => {}
            _ => out.invalid_text(&all, "", "may not have more than one field specified at a time"),
        }
    }
}

fn source(out: &mut Faults, source: &Place, has_value: bool) {
    let mut count = 0;
    for name in ["fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef"] {
        let reference = source.get(name);
        if !reference.is_set() {
            continue;
        }
        count += 1;
        match name {
            "fieldRef" => field(out, &reference, &FIELDS),
            "resourceFieldRef" => amount(out, &reference, false),
            "fileKeyRef" => file(out, &reference),
            _ => {
                out.form(&reference.get("name"), names::dns_subdomain);
                out.need_form(&reference.get("key"), names::config_key);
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
    out.invalid_text(source, "", why);
}

fn file(out: &mut Faults, reference: &Place) {
    out.need_form(&reference.get("key"), names::variable);
    out.need_form(&reference.get("volumeName"), names::dns_label);
    if out.need(&reference.get("path")) {
        out.no_backsteps(&reference.get("path"));
    }
}

/// A reference to a field of the pod, which is one of `known` or a label or annotation.
pub(super) fn field(out: &mut Faults, reference: &Place, known: &[&str]) {
    let (version, field) = (reference.get("apiVersion"), reference.get("fieldPath"));
    if !out.need(&version) || !out.need(&field) {
        return;
    }
    let refuse =
        |out: &mut Faults, why: String| out.invalid(&field, format!("error converting fieldPath: {why}"));
    if version.text() != "v1" {
        return refuse(out, format!("unsupported pod version: {}", version.text()));
    }
    let text = field.text();
    let subscript = text.strip_suffix("']").and_then(|text| text.split_once("['"));
    match subscript.filter(|(path, _)| !path.is_empty()) {
        Some(("metadata.annotations", key)) => out.form_of(reference, &key.to_lowercase(), names::label_key),
        Some(("metadata.labels", key)) => out.form_of(reference, key, names::label_key),
        Some(_) => refuse(out, format!("field label does not support subscript: {text}")),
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
        None => refuse(out, format!("field label not supported: {text}")),
    }
}

/// A `resourceFieldRef`.
pub(super) fn amount(out: &mut Faults, reference: &Place, is_file: bool) {
    let (container, resource) = (reference.get("containerName"), reference.get("resource"));
    let pages =
        ["requests.hugepages-", "limits.hugepages-"].iter().any(|begin| resource.text().starts_with(begin));
    if is_file && container.is_empty() {
        out.required(&container, "");
    } else if out.need(&resource) && !pages {
        out.one_of(&resource, &AMOUNTS);
    }
    let divisor = reference.get("divisor");
    if Amount::of(divisor.value) == Amount::ZERO {
        return;
    }
    let (known, of): (&[&str], _) = match resource.text() {
        "limits.cpu" | "requests.cpu" => (&["1m", "1"], "cpu"),
        "limits.memory" | "requests.memory" => (&UNITS, "memory"),
        "limits.ephemeral-storage" | "requests.ephemeral-storage" => (&UNITS, "local ephemeral storage"),
        _ if pages => (&UNITS, "hugepages"),
        _ => return,
    };
    if !known.contains(&divisor.text()) {
        let listed = if of == "cpu" { "1m and 1".to_owned() } else { UNITS.join(", ") };
        let why = format!("only divisor's values {listed} are supported with the {of} resource");
        out.invalid_text(&divisor, resource.text(), why);
    }
}

/// A `fileKeyRef` must name an `emptyDir` volume.
pub(super) fn files(out: &mut Faults, spec: &Place) {
    each_container(spec, |container| {
        for variable in container.get("env").items() {
            let source = variable.get("valueFrom");
            let reference = source.get("fileKeyRef");
            if !reference.is_set() {
                continue;
            }
            let name = reference.get("volumeName");
            let volumes = spec.get("volumes");
            let found = volumes.items().filter(|volume| volume.get("name").text() == name.text()).last();
            match found.map(|volume| volume.get("emptyDir").is_set()) {
                None => out.not_found(&name, name.text(), ""),
                Some(false) => out.invalid(&name, "referenced volume must be of type emptyDir"),
                Some(true) => {}
            }
        }
    });
}
