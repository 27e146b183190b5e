//! The downward API: a pod's own fields and resources as text, for variables and for files.
//!
//! Source: kubernetes `pkg/fieldpath`, `pkg/api/v1/resource`, `pkg/kubelet/kubelet_resources.go`.

use std::collections::BTreeMap;

use keelson_go::quoted;
use keelson_schema::resource::Quantity;
use serde::Deserialize;
use serde_json::Value;

use crate::pod::ValueFrom;
use crate::resources::effective_limits;
use crate::{Allocatable, Error, Node, Pod};

/// The content of one file of a downwardAPI volume, given the JSON of its item.
///
/// # Errors
/// The item names no field or resource that the downward API has.
pub fn downward_item(pod: &Pod, item: &Value, allocatable: &Allocatable) -> Result<String, Error> {
    let item =
        ValueFrom::deserialize(item).map_err(|error| Error(format!("decode downwardAPI item: {error}")))?;
    match (item.field_ref, item.resource_field_ref) {
        (Some(field), _) => field_value(pod, &field.field_path),
        (None, Some(of)) => resource_value(pod, &of.container_name, &of.resource, &of.divisor, allocatable),
        (None, None) => Err(Error("a downwardAPI item needs fieldRef or resourceFieldRef".to_owned())),
    }
}

/// The text of a field of `metadata`.
///
/// # Errors
/// The path is not one of the downward API.
pub fn field_value(pod: &Pod, field_path: &str) -> Result<String, Error> {
    let metadata = &pod.metadata;
    if let Some((path, key)) = field_path.strip_suffix("']").and_then(|rest| rest.split_once("['")) {
        let entries = match path {
            "metadata.labels" => &metadata.labels,
            "metadata.annotations" => &metadata.annotations,
            _ => return Err(Error(format!("fieldPath {} does not support subscript", quoted(field_path)))),
        };
        return Ok(entries.get(key).cloned().unwrap_or_default());
    }
    match field_path {
        "metadata.name" => Ok(metadata.name.clone()),
        "metadata.namespace" => Ok(metadata.namespace.clone()),
        "metadata.uid" => Ok(metadata.uid.clone()),
        "metadata.labels" => Ok(lines(&metadata.labels)),
        "metadata.annotations" => Ok(lines(&metadata.annotations)),
        _ => Err(Error(format!("unsupported fieldPath: {field_path}"))),
    }
}

/// The text of any field that a variable may name.
pub(crate) fn env_field_value(
    pod: &Pod,
    node: &Node,
    pod_ips: &[String],
    path: &str,
) -> Result<String, Error> {
    let is_v6 = |ip: &String| ip.contains(':');
    let mut pod_ips = pod_ips.to_vec();
    // As in the pod's status, the node's primary family comes first.
    pod_ips.sort_by_key(|ip| is_v6(ip) != node.ips.first().is_some_and(is_v6));
    match path {
        "spec.nodeName" | "spec.host" => Ok(pod.spec.node_name.clone()),
        "spec.serviceAccountName" => Ok(pod.spec.service_account_name.clone()),
        "status.hostIP" | "status.hostIPs" if node.ips.is_empty() => {
            Err(Error("host IP unknown; known addresses: []".to_owned()))
        }
        "status.hostIP" => Ok(node.ips[0].clone()),
        "status.hostIPs" => Ok(node.ips.join(",")),
        "status.podIP" => Ok(pod_ips.into_iter().next().unwrap_or_default()),
        "status.podIPs" => Ok(pod_ips.join(",")),
        _ => field_value(pod, path),
    }
}

/// A request or limit of a container in units of `divisor`, rounded up. An empty or zero divisor is 1.
///
/// A missing limit is the pod's, or else the node's allocatable amount.
///
/// # Errors
/// The container or the resource is unknown, or the divisor is no quantity.
pub fn resource_value(
    pod: &Pod,
    container_name: &str,
    resource: &str,
    divisor: &str,
    allocatable: &Allocatable,
) -> Result<String, Error> {
    let container = pod.container(container_name)?;
    let unsupported = || Error(format!("unsupported container resource : {resource}"));
    let (list, name) = resource.split_once('.').ok_or_else(unsupported)?;
    let of_node = match name {
        "cpu" => Some(allocatable.cpu_milli),
        "memory" => Some(allocatable.memory_bytes),
        "ephemeral-storage" => Some(allocatable.ephemeral_storage_bytes),
        _ if name.starts_with("hugepages-") => None,
        _ => return Err(unsupported()),
    };
    let units = |amount: Quantity| if name == "cpu" { amount.milli_value() } else { amount.value() };
    let amount = match (list, of_node) {
        ("requests", _) => units(container.resources.requests.get(name)),
        ("limits", None) => units(container.resources.limits.get(name)),
        ("limits", Some(of_node)) => match units(effective_limits(pod, container).get(name)) {
            0 => of_node.into(),
            limit => limit,
        },
        _ => return Err(unsupported()),
    };
    let unit = Quantity::parse(if divisor.is_empty() { "0" } else { divisor })
        .ok_or_else(|| Error(format!("divisor {} is not a quantity, such as 1m or 1Mi", quoted(divisor))))?;
    let unit = units(if unit == Quantity::ZERO { Quantity::count(1) } else { unit });
    Ok(amount.unsigned_abs().div_ceil(unit.unsigned_abs()).to_string())
}

/// `key="value"` lines, without a final newline.
fn lines(entries: &BTreeMap<String, String>) -> String {
    Vec::from_iter(entries.iter().map(|(key, value)| format!("{key}={}", quoted(value)))).join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{node, pod};

    #[test]
    fn fields_of_the_metadata() {
        let value = |path| field_value(&pod(json!({})), path).unwrap_or_else(|error| error.to_string());
        assert_eq!(value("metadata.labels"), "app=\"a\\\"b\"\ntier=\"1\"");
        assert_eq!(value("metadata.labels['app']"), "a\"b");
        assert_eq!(value("metadata.annotations['absent']"), "");
        assert_eq!(
            value("metadata.name['x']"),
            "fieldPath \"metadata.name['x']\" does not support subscript"
        );
        assert_eq!(value("spec.nodeName"), "unsupported fieldPath: spec.nodeName");
    }

    #[test]
    fn the_primary_address_has_the_family_of_the_node() {
        let ips = ["fd00::2".to_owned(), "10.0.0.2".to_owned()];
        assert_eq!(
            env_field_value(&pod(json!({})), &node(), &ips, "status.podIPs").unwrap(),
            "10.0.0.2,fd00::2"
        );
    }

    #[test]
    fn resources_are_rounded_up_and_limits_fall_back() {
        let pod = pod(json!({
            "resources": {"limits": {"memory": "1Gi"}},
            "containers": [{"name": "c", "resources": {"requests": {"cpu": "250m", "memory": "1025Ki"}}}],
        }));
        for (resource, divisor, expected) in [
            ("requests.cpu", "0", "1"),
            ("requests.cpu", "1m", "250"),
            ("requests.memory", "1Mi", "2"),
            ("requests.ephemeral-storage", "", "0"),
            ("limits.cpu", "", "2"),
            ("limits.memory", "1Mi", "1024"),
            ("limits.ephemeral-storage", "1Gi", "10"),
            ("limits.hugepages-2Mi", "", "0"),
            ("limits.gpu", "", "unsupported container resource : limits.gpu"),
        ] {
            let item =
                json!({"resourceFieldRef": {"containerName": "c", "resource": resource, "divisor": divisor}});
            let value = downward_item(&pod, &item, &node().allocatable);
            assert_eq!(value.unwrap_or_else(|error| error.to_string()), expected, "{resource}");
        }
    }
}
