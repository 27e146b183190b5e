//! Validation of ConfigMap, Secret, ServiceAccount and Namespace.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateConfigMap`, `ValidateSecret`, `ValidateNamespace`).

use keelson_schema::{Value, json};

use super::certificates;
use super::error_list::{ErrorList, IMMUTABLE};
use super::field_ref::{FieldRef, Path};
use super::metadata::{self, label_name, subdomain_name};
use crate::names;

/// Bytes of all data of an object at most.
const DATA_BYTES_MAX: usize = 1 << 20;
const ACCOUNT: &str = "kubernetes.io/service-account.name";

/// Forbids changes once `immutable` is set.
fn immutable_data(out: &mut ErrorList, object: &FieldRef, old: &FieldRef, fields: &[&str]) {
    if !old.get("immutable").flag() {
        return;
    }
    let why = "field is immutable when `immutable` is set";
    if !object.get("immutable").flag() {
        out.forbidden(&object.get("immutable"), why);
    }
    for name in fields {
        let (new, held) = (object.get(name), old.get(name));
        if new.object() != held.object() {
            out.forbidden(&new, why);
        }
    }
}

pub(crate) mod map {
    //! ConfigMap.
    use super::*;

    pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
        metadata::created(out, &object.get("metadata"), true, subdomain_name);
        let (texts, bytes) = (object.get("data"), object.get("binaryData"));
        let mut size = 0;
        for (key, entry) in texts.entries() {
            out.format_of(&entry, key, names::config_key);
            if bytes.key(key).is_set() {
                out.invalid_str(&entry, key, "duplicate of key present in binaryData");
            }
            size += entry.len();
        }
        for (key, entry) in bytes.entries() {
            out.format_of(&entry, key, names::config_key);
            size += entry.len();
        }
        if size > DATA_BYTES_MAX {
            out.too_long(&FieldRef { path: Path::Key(&Path::Root, ""), value: None }, DATA_BYTES_MAX);
        }
    }

    pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
        immutable_data(out, object, old, &["data", "binaryData"]);
        created(out, object);
    }
}

pub(crate) mod secret {
    //! Secret.
    use super::*;

    pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
        let (metadata, data) = (object.get("metadata"), object.get("data"));
        metadata::created(out, &metadata, true, subdomain_name);
        let mut size = 0;
        for (key, entry) in data.entries() {
            out.format_of(&entry, key, names::config_key);
            size += entry.len();
        }
        if size > DATA_BYTES_MAX {
            out.too_long(&data, DATA_BYTES_MAX);
        }
        // A null value counts as present and empty.
        let has = |key: &str| data.key(key).value.is_some();
        let need = |out: &mut ErrorList, keys: &[&str]| {
            keys.iter().filter(|key| !has(key)).for_each(|key| out.required(&data.key(key), ""));
        };
        match object.get("type").str() {
            "kubernetes.io/service-account-token" => {
                out.require(&metadata.get("annotations").key(ACCOUNT));
            }
            "kubernetes.io/dockercfg" => docker_config(out, &data.key(".dockercfg")),
            "kubernetes.io/dockerconfigjson" => docker_config(out, &data.key(".dockerconfigjson")),
            "kubernetes.io/basic-auth" => {
                let keys = ["username", "password"];
                if !keys.iter().any(|key| has(key)) {
                    need(out, &keys);
                }
            }
            "kubernetes.io/ssh-auth" => {
                out.require(&data.key("ssh-privatekey"));
            }
            "kubernetes.io/tls" => need(out, &["tls.crt", "tls.key"]),
            _ => {}
        }
    }

    /// A Docker config must be a JSON object.
    fn docker_config(out: &mut ErrorList, entry: &FieldRef) {
        let bytes: &[u8] = match entry.value {
            None => return out.required(entry, ""),
            Some(Value::Bytes(bytes)) => bytes,
            Some(_) => &[],
        };
        let found = json::check(bytes).and_then(|()| {
            let kind = match bytes.trim_ascii_start().first() {
                Some(b'{' | b'n') => return Ok(()),
                Some(b'[') => "array",
                Some(b'"') => "string",
                Some(b't' | b'f') => "bool",
                _ => "number",
            };
            Err(format!("json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}"))
        });
        if let Err(why) = found {
            out.invalid_str(entry, "<secret contents redacted>", why);
        }
    }

    pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
        if object.get("type").str() != old.get("type").str() {
            out.invalid(&object.get("type"), IMMUTABLE);
        }
        immutable_data(out, object, old, &["data"]);
        created(out, object);
    }

    /// An unusable TLS key pair is only a warning.
    pub(crate) fn warnings(object: &FieldRef) -> Vec<String> {
        if object.get("type").str() != "kubernetes.io/tls" {
            return Vec::new();
        }
        let data = object.get("data");
        let [certificate, key] = ["tls.crt", "tls.key"].map(|name| certificates::bytes(&data.key(name)));
        certificates::key_pair_error(certificate, key).into_iter().collect()
    }
}

pub(crate) mod account {
    //! ServiceAccount.
    use super::*;

    const MOUNTABLE: &str = "kubernetes.io/enforce-mountable-secrets";

    pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
        metadata::created(out, &object.get("metadata"), true, subdomain_name);
    }

    pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
        created(out, object);
    }

    pub(crate) fn warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
        let has = |object: &FieldRef| object.get("metadata").get("annotations").key(MOUNTABLE).is_set();
        let why = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets";
        let reported = has(object) && !old.is_some_and(has);
        reported.then(|| format!("metadata.annotations[{MOUNTABLE}]: {why}")).into_iter().collect()
    }
}

pub(crate) mod namespace {
    //! Namespace.
    use super::*;

    pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
        metadata::created(out, &object.get("metadata"), false, label_name);
        let spec = object.get("spec");
        let finalizers = spec.get("finalizers");
        for finalizer in finalizers.items() {
            finalizer_name(out, &FieldRef { path: finalizers.path, value: finalizer.value });
        }
    }

    fn finalizer_name(out: &mut ErrorList, finalizer: &FieldRef) {
        out.label_key(finalizer);
        metadata::standard_finalizer(out, finalizer);
    }

    pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        created(out, object);
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    }

    pub(crate) fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        let metadata = object.get("metadata");
        metadata::updated(out, &metadata, &old.get("metadata"));
        let status = object.get("status");
        let phase = status.named("Phase", status.get("phase").value);
        let (expected, not) =
            if metadata.get("deletionTimestamp").is_set() { ("Terminating", "not ") } else { ("Active", "") };
        if phase.str() != expected {
            out.invalid(&phase, format!("may only be '{expected}' if `deletionTimestamp` is {not}empty"));
        }
    }

    /// An update of the `finalize` subresource.
    pub(crate) fn finalized(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
        metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
        let spec = object.get("spec");
        spec.get("finalizers").items().for_each(|finalizer| finalizer_name(out, &finalizer));
    }
}
