//! The projected volume with a pod's service account token.
//!
//! # Invariants
//! - A container's own mount at the same path is preserved.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/serviceaccount` (`mountServiceAccountToken`, `TokenVolumeSource`).

use keelson_schema::{Object, Text, Value};

use crate::admission::tree::{fields, push, structs, structs_mut, text};
use crate::metadata;

/// Prefix of the volume's name.
const NAME: &str = "kube-api-access-";
/// The path at which in-cluster clients expect the token.
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// An hour and seven seconds: this lifetime marks an injected token, whose expiration may be extended.
const SECONDS: i64 = 3607;
/// Readable by all: 0644.
const MODE: i64 = 420;

/// Mounts a token into every container that mounts nothing there.
pub(super) fn token(pod: &mut Object, random: impl FnOnce() -> [u8; 5]) {
    let named = structs(pod, &["spec", "volumes"]).map(|volume| text(volume, &["name"]));
    let held = named.filter(|name| name.starts_with(NAME)).map(str::to_owned).next();
    let has_volume = held.is_some();
    let name = held.unwrap_or_else(|| metadata::generated_name(NAME, random()));
    let spec = pod.child("spec");
    let mut is_needed = false;
    for containers in ["initContainers", "containers"] {
        for container in structs_mut(spec, containers) {
            if structs(container, &["volumeMounts"]).any(|mount| text(mount, &["mountPath"]) == MOUNT_PATH) {
                continue;
            }
            let mount = [
                ("name", Value::from(name.as_str())),
                ("readOnly", Value::Bool(true)),
                ("mountPath", Value::from(MOUNT_PATH)),
            ];
            push(container, "volumeMounts", fields(mount));
            is_needed = true;
        }
    }
    if is_needed && !has_volume {
        push(spec, "volumes", fields([("name", Value::from(name.as_str())), ("projected", sources())]));
    }
}

/// The token, the cluster's CA certificate, and the namespace.
fn sources() -> Value {
    let text = |text: &'static str| Value::String(Text::fixed(text));
    let token = fields([("expirationSeconds", Value::Int(SECONDS)), ("path", text("token"))]);
    let authority = fields([("key", text("ca.crt")), ("path", text("ca.crt"))]);
    let authorities = fields([("name", text("kube-root-ca.crt")), ("items", Value::List(vec![authority]))]);
    let field = fields([("apiVersion", text("v1")), ("fieldPath", text("metadata.namespace"))]);
    let namespace = fields([("path", text("namespace")), ("fieldRef", field)]);
    let around = fields([("items", Value::List(vec![namespace]))]);
    let sources = vec![
        fields([("serviceAccountToken", token)]),
        fields([("configMap", authorities)]),
        fields([("downwardAPI", around)]),
    ];
    fields([("sources", Value::List(sources)), ("defaultMode", Value::Int(MODE))])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(volumes: &[&str], mounts: &[&str]) -> Object {
        let mut pod = Object::new();
        let spec = pod.child("spec");
        for name in volumes {
            push(spec, "volumes", fields([("name", Value::from(*name))]));
        }
        let mounts = mounts.iter().map(|place| fields([("mountPath", Value::from(*place))])).collect();
        push(spec, "containers", fields([("name", Value::from("a")), ("volumeMounts", Value::List(mounts))]));
        pod
    }

    fn names(pod: &Object) -> Vec<&str> {
        structs(pod, &["spec", "volumes"]).map(|volume| text(volume, &["name"])).collect()
    }

    #[test]
    fn a_pod_gets_one_volume_unless_it_has_it_or_needs_none() {
        let mut plain = pod(&["data"], &["/data"]);
        token(&mut plain, || [0; 5]);
        assert_eq!(names(&plain), ["data", "kube-api-access-bbbbb"]);
        let mut held = pod(&["kube-api-access-mine"], &[]);
        token(&mut held, || [0; 5]);
        assert_eq!(names(&held), ["kube-api-access-mine"]);
        let mut full = pod(&[], &[MOUNT_PATH]);
        token(&mut full, || [0; 5]);
        assert!(names(&full).is_empty());
    }
}
