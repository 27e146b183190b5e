//! The environment of a container.
//!
//! # Invariants
//! - `env` wins over `envFrom`, and that over the variables of Services; within each list the later entry wins.
//! - `$(NAME)` sees only earlier entries and the variables of Services.
//! - Values are bytes, as those of a Secret are.
//!
//! Source: kubernetes `pkg/kubelet/kubelet_pods.go`, `makeEnvironmentVariables`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use keelson_go::quoted;

use crate::downward::env_field_value;
use crate::pod::{FileKeyRef, ObjectRef};
use crate::{Data, Error, Node, Pod, env_file, expand, resource_value};

/// The objects and files that a container's environment is read from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Names of ConfigMaps in the pod's namespace.
    pub config_maps: BTreeSet<String>,
    /// Names of Secrets in the pod's namespace.
    pub secrets: BTreeSet<String>,
    /// Files, each as the name of a volume and a path in it.
    pub files: BTreeSet<(String, String)>,
}

/// The contents of the [`Needs`]. An entry that is absent does not exist.
#[derive(Clone, Default)]
pub struct Sources {
    /// `data` of ConfigMaps, by name.
    pub config_maps: BTreeMap<String, Data>,
    /// `data` of Secrets, by name.
    pub secrets: BTreeMap<String, Data>,
    /// Files, by the name of their volume and their path in it.
    pub files: BTreeMap<(String, String), Vec<u8>>,
}

/// The variables of a container. `Debug` shows their names only.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Environment(pub(crate) BTreeMap<String, Vec<u8>>);

impl Environment {
    /// Names and values, sorted by name; bytes that are not UTF-8 are replaced.
    pub fn texts(&self) -> Vec<(String, String)> {
        self.0
            .iter()
            .map(|(name, value)| (name.clone(), String::from_utf8_lossy(value).into_owned()))
            .collect()
    }

    pub(crate) fn expand(&self, text: &str) -> Vec<u8> {
        expand(text, |name| self.0.get(name).map(Vec::as_slice))
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.0.keys()).finish()
    }
}

/// The objects and files to fetch for [`environment`]; none for an unknown container.
pub fn env_needs(pod: &Pod, container: &str) -> Needs {
    let mut needs = Needs::default();
    let Ok(container) = pod.container(container) else { return needs };
    let whole = container.env_from.iter().map(|from| (&from.config_map_ref, &from.secret_ref));
    let keys = container.env.iter().map(|variable| &variable.value_from);
    for (config_map, secret) in
        whole.chain(keys.clone().map(|from| (&from.config_map_key_ref, &from.secret_key_ref)))
    {
        needs.config_maps.extend(config_map.iter().map(|object| object.name.clone()));
        needs.secrets.extend(secret.iter().map(|object| object.name.clone()));
    }
    let files = keys.filter_map(|from| from.file_key_ref.as_ref());
    needs.files.extend(files.map(|file| (file.volume_name.clone(), file.path.clone())));
    needs
}

/// The environment of a container.
///
/// # Errors
/// An object, key or file is missing and not optional, or a field is unknown.
pub fn environment(
    pod: &Pod,
    node: &Node,
    container: &str,
    pod_ips: &[String],
    service_env: &BTreeMap<String, String>,
    sources: &Sources,
) -> Result<Environment, Error> {
    let container = pod.container(container)?;
    let config_maps = Objects { kind: "ConfigMap", pod, by_name: &sources.config_maps };
    let secrets = Objects { kind: "Secret", pod, by_name: &sources.secrets };
    let mut env =
        Environment(service_env.iter().map(|(name, value)| (name.clone(), value.clone().into())).collect());
    for from in &container.env_from {
        let data = match (&from.config_map_ref, &from.secret_ref) {
            (Some(object), _) => config_maps.data(object)?,
            (None, Some(object)) => secrets.data(object)?,
            (None, None) => None,
        };
        env.0.extend(
            data.into_iter().flatten().map(|(key, value)| (format!("{}{key}", from.prefix), value.clone())),
        );
    }
    for variable in &container.env {
        let from = &variable.value_from;
        let value = if let Some(field) = &from.field_ref {
            Some(env_field_value(pod, node, pod_ips, &field.field_path)?.into_bytes())
        } else if let Some(of) = &from.resource_field_ref {
            let name = if of.container_name.is_empty() { &container.name } else { &of.container_name };
            Some(resource_value(pod, name, &of.resource, &of.divisor, &node.allocatable)?.into_bytes())
        } else if let Some(object) = &from.config_map_key_ref {
            config_maps.value(object)?
        } else if let Some(object) = &from.secret_key_ref {
            secrets.value(object)?
        } else if let Some(file) = &from.file_key_ref {
            file_value(file, sources)?
        } else {
            Some(env.expand(&variable.value))
        };
        env.0.extend(value.map(|value| (variable.name.clone(), value)));
    }
    Ok(env)
}

/// The ConfigMaps or the Secrets of a pod. A result of `None` is an optional reference that leads nowhere.
struct Objects<'a> {
    kind: &'static str,
    pod: &'a Pod,
    by_name: &'a BTreeMap<String, Data>,
}

impl Objects<'_> {
    fn data(&self, object: &ObjectRef) -> Result<Option<&Data>, Error> {
        match self.by_name.get(&object.name) {
            None if !object.optional => {
                Err(Error(format!("{} {} not found", self.kind.to_lowercase(), quoted(&object.name))))
            }
            data => Ok(data),
        }
    }

    fn value(&self, object: &ObjectRef) -> Result<Option<Vec<u8>>, Error> {
        match self.data(object)?.and_then(|data| data.get(&object.key)) {
            None if !object.optional => Err(Error(format!(
                "couldn't find key {} in {} {}/{}",
                object.key, self.kind, self.pod.metadata.namespace, object.name
            ))),
            value => Ok(value.cloned()),
        }
    }
}

fn file_value(file: &FileKeyRef, sources: &Sources) -> Result<Option<Vec<u8>>, Error> {
    let named = format!("file {} of volume {}", quoted(&file.path), quoted(&file.volume_name));
    let content = sources.files.get(&(file.volume_name.clone(), file.path.clone()));
    let value = content
        .ok_or_else(|| "no such file".to_owned())
        .and_then(|content| env_file::lookup(content, &file.key))
        .map_err(|problem| Error(format!("couldn't parse env {named}: {problem}")))?;
    if value.is_empty() && !file.optional {
        return Err(Error(format!("environment variable key {} not found in {named}", quoted(&file.key))));
    }
    Ok(Some(value).filter(|value| !value.is_empty()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{node, pod};

    fn of(mut container: Value) -> Result<Environment, Error> {
        container["name"] = json!("c");
        let pod = pod(json!({"containers": [container]}));
        let data = |value: &[u8]| Data::from([("K".to_owned(), value.to_vec())]);
        let needs = env_needs(&pod, "c");
        let mut sources = Sources {
            config_maps: [("m".to_owned(), data(b"map"))].into(),
            secrets: [("s".to_owned(), data(b"secret")), ("binary".to_owned(), data(b"\xff"))].into(),
            files: [(("v".to_owned(), "f".to_owned()), b"K='file'".to_vec())].into(),
        };
        sources.config_maps.retain(|name, _| needs.config_maps.contains(name));
        sources.secrets.retain(|name, _| needs.secrets.contains(name));
        sources.files.retain(|name, _| needs.files.contains(name));
        let services =
            [("K".to_owned(), "service".to_owned()), ("S".to_owned(), "service".to_owned())].into();
        environment(&pod, &node(), "c", &["10.0.0.2".to_owned()], &services, &sources)
    }

    #[test]
    fn later_sources_win_and_references_look_back() {
        let env = of(json!({
            "envFrom": [
                {"configMapRef": {"name": "m"}},
                {"secretRef": {"name": "s"}},
                {"configMapRef": {"name": "m"}, "prefix": "P_"},
                {"configMapRef": {"name": "absent", "optional": true}},
            ],
            "env": [
                {"name": "A", "value": "$(K) $(S) $(IP)"},
                {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
                {"name": "K", "value": "$(K)!"},
                {"name": "S", "valueFrom": {"secretKeyRef": {"name": "s", "key": "absent", "optional": true}}},
                {"name": "F", "valueFrom": {"fileKeyRef": {"volumeName": "v", "path": "f", "key": "K"}}},
                {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
                {"name": "EMPTY"},
            ],
        }));
        let lines: Vec<_> =
            env.unwrap().texts().iter().map(|(name, value)| format!("{name}={value}")).collect();
        let expected = "A=secret service $(IP),CPU=2,EMPTY=,F=file,IP=10.0.0.2,K=secret!,P_K=map,S=service";
        assert_eq!(lines.join(","), expected);
    }

    #[test]
    fn a_secret_keeps_its_bytes_and_is_not_printed() {
        let env = of(json!({"envFrom": [{"secretRef": {"name": "binary"}}]})).unwrap();
        assert_eq!(env.0["K"], b"\xff");
        assert_eq!(format!("{env:?}"), r#"["K", "S"]"#);
    }

    #[test]
    fn a_missing_source_is_named() {
        for (from, expected) in [
            (json!({"configMapKeyRef": {"name": "x", "key": "K"}}), r#"configmap "x" not found"#),
            (json!({"secretKeyRef": {"name": "x", "key": "K"}}), r#"secret "x" not found"#),
            (
                json!({"configMapKeyRef": {"name": "m", "key": "X"}}),
                "couldn't find key X in ConfigMap shop/m",
            ),
            (json!({"secretKeyRef": {"name": "s", "key": "X"}}), "couldn't find key X in Secret shop/s"),
            (
                json!({"fileKeyRef": {"volumeName": "v", "path": "x", "key": "K"}}),
                r#"couldn't parse env file "x" of volume "v": no such file"#,
            ),
            (
                json!({"fileKeyRef": {"volumeName": "v", "path": "f", "key": "X"}}),
                r#"environment variable key "X" not found in file "f" of volume "v""#,
            ),
        ] {
            assert_eq!(
                of(json!({"env": [{"name": "A", "valueFrom": from}]})).unwrap_err().to_string(),
                expected
            );
        }
    }
}
