//! The variables by which a container finds Services, in the style of Docker's links.
//!
//! Source: kubernetes `pkg/kubelet/envvars`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::Pod;

/// The fields of a Service that become variables; deserialized from the API's JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Service {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    namespace: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Spec {
    #[serde(rename = "clusterIP")]
    cluster_ip: String,
    ports: Vec<Port>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Port {
    name: String,
    protocol: String,
    port: i32,
}

impl Service {
    /// `metadata.name`.
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    /// `metadata.namespace`.
    pub fn namespace(&self) -> &str {
        &self.metadata.namespace
    }

    fn add_variables(&self, variables: &mut BTreeMap<String, String>) {
        let (service, ip) = (variable_name(self.name()), &self.spec.cluster_ip);
        let mut set =
            |suffix: &str, value: &str| variables.insert(format!("{service}_{suffix}"), value.to_owned());
        set("SERVICE_HOST", ip);
        let host = if ip.contains(':') { format!("[{ip}]") } else { ip.clone() };
        for (index, port) in self.spec.ports.iter().enumerate() {
            let protocol =
                if port.protocol.is_empty() { "tcp".to_owned() } else { port.protocol.to_lowercase() };
            let number = port.port.to_string();
            let url = format!("{protocol}://{host}:{number}");
            if index == 0 {
                set("SERVICE_PORT", &number);
                set("PORT", &url);
            }
            if !port.name.is_empty() {
                set(&format!("SERVICE_PORT_{}", variable_name(&port.name)), &number);
            }
            let link = format!("PORT_{number}_{}", protocol.to_uppercase());
            for (suffix, value) in [("", &url), ("_PROTO", &protocol), ("_PORT", &number), ("_ADDR", ip)] {
                set(&format!("{link}{suffix}"), value);
            }
        }
    }
}

/// The variables for `kubernetes` in `default` and, with `enableServiceLinks`, for the Services of the pod's namespace.
///
/// Other Services, and those without a cluster IP, are skipped.
pub fn service_env<'a>(
    pod: &Pod,
    services: impl IntoIterator<Item = &'a Service>,
) -> BTreeMap<String, String> {
    let mut by_name = BTreeMap::new();
    for service in services {
        if matches!(service.spec.cluster_ip.as_str(), "" | "None") {
            continue;
        }
        if service.namespace() == pod.metadata.namespace && pod.spec.enable_service_links != Some(false) {
            by_name.insert(service.name(), service);
        } else if (service.namespace(), service.name()) == ("default", "kubernetes") {
            by_name.entry(service.name()).or_insert(service);
        }
    }
    let mut variables = BTreeMap::new();
    for service in by_name.values() {
        service.add_variables(&mut variables);
    }
    variables
}

fn variable_name(name: &str) -> String {
    name.replace('-', "_").to_uppercase()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::pod;

    fn service(namespace: &str, name: &str, ip: &str) -> Service {
        let spec = json!({"clusterIP": ip, "ports": [{"name": "dns-udp", "port": 53, "protocol": "UDP"}]});
        serde_json::from_value(json!({"metadata": {"namespace": namespace, "name": name}, "spec": spec}))
            .unwrap()
    }

    #[test]
    fn the_variables_of_one_service() {
        let variables = service_env(&pod(json!({})), [&service("shop", "my-svc", "fd00::1")]);
        let lines: Vec<_> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let expected = [
            "MY_SVC_PORT=udp://[fd00::1]:53",
            "MY_SVC_PORT_53_UDP=udp://[fd00::1]:53",
            "MY_SVC_PORT_53_UDP_ADDR=fd00::1",
            "MY_SVC_PORT_53_UDP_PORT=53",
            "MY_SVC_PORT_53_UDP_PROTO=udp",
            "MY_SVC_SERVICE_HOST=fd00::1",
            "MY_SVC_SERVICE_PORT=53",
            "MY_SVC_SERVICE_PORT_DNS_UDP=53",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_pod_sees_its_namespace_and_the_api() {
        let services = [
            service("shop", "kubernetes", "10.0.0.9"),
            service("default", "kubernetes", "10.0.0.1"),
            service("default", "other", "10.0.0.2"),
            service("shop", "db", "10.0.0.3"),
            service("shop", "headless", "None"),
        ];
        let hosts = |links: bool| -> Vec<String> {
            let variables = service_env(&pod(json!({"enableServiceLinks": links})), &services);
            variables.into_iter().filter(|(name, _)| name.ends_with("_HOST")).map(|(_, ip)| ip).collect()
        };
        assert_eq!(hosts(true), ["10.0.0.3", "10.0.0.9"]);
        assert_eq!(hosts(false), ["10.0.0.1"]);
    }
}
