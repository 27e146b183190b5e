//! The objects that a cluster publishes for machines that join, and the rights of those machines.
//!
//! # Invariants
//! - Anonymous users may read only `kube-public/cluster-info`, which holds the CA certificate and one address, as with kubeadm.
//! - A token may create and read certificate requests and read [`ClusterInfo`]. It is not bound to `nodeclient`, since upstream's
//!   approver would neither count its uses nor protect the names of running nodes.
//!
//! Source: k8s.io/kubernetes `cmd/kubeadm/app/phases/bootstraptoken`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use keelson_client::{ApiError, Client};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Role;

/// The public ConfigMap, in kubeadm's form.
pub(crate) const PUBLIC: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
/// The ConfigMap of [`ClusterInfo`].
const SETTINGS: &str = "/api/v1/namespaces/kube-system/configmaps/keelson-cluster";
const RBAC: &str = "rbac.authorization.k8s.io";

/// The settings that all machines of a cluster share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInfo {
    /// The CA bundle, PEM.
    #[serde(rename = "ca.crt")]
    pub ca: String,
    /// `--service-cluster-ip-range`.
    #[serde(rename = "service-cluster-ip-range")]
    pub service_range: String,
    /// The agents' `--cluster-dns`.
    #[serde(rename = "cluster-dns")]
    pub cluster_dns: String,
    /// The agents' `--cluster-cidr`.
    #[serde(rename = "cluster-cidr")]
    pub cluster_cidr: String,
    /// The agents' `--cluster-domain`; none for the default.
    #[serde(rename = "cluster-domain", skip_serializing_if = "Option::is_none")]
    pub cluster_domain: Option<String>,
}

impl ClusterInfo {
    /// Reads the settings, as a token, a node or an administrator.
    ///
    /// # Errors
    /// The request fails; 404 if no server of the cluster takes joins.
    pub async fn read(client: &Client) -> Result<ClusterInfo, ApiError> {
        #[derive(Deserialize)]
        struct ConfigMap {
            data: ClusterInfo,
        }
        Ok(client.get::<ConfigMap>(SETTINGS).await?.data)
    }

    /// Writes the settings, `cluster-info` with the URL of one `server`, and the roles. Unchanged objects are not stored again.
    ///
    /// # Errors
    /// The first refused object.
    pub async fn publish(&self, client: &Client, server: &str) -> Result<(), ApiError> {
        let kubeconfig = format!(
            "apiVersion: v1\nclusters:\n- cluster:\n    certificate-authority-data: {}\n    server: {server}\n  name: \"\"\nkind: Config\n",
            BASE64_STANDARD.encode(&self.ca)
        );
        let config_map = |data: Value| json!({ "apiVersion": "v1", "kind": "ConfigMap", "data": data });
        let tokens = Role::ALL.map(Role::group);
        let mut objects = vec![
            binding("", "keelson:join", ["ClusterRole", "system:node-bootstrapper"], &tokens),
            binding(
                "",
                "keelson:node-renewal",
                ["ClusterRole", "system:certificates.k8s.io:certificatesigningrequests:selfnodeclient"],
                &["system:nodes"],
            ),
        ];
        objects.extend(reader("kube-system", "keelson-cluster", &[tokens[0], tokens[1], "system:nodes"]));
        objects.extend(reader("kube-public", "cluster-info", &["system:unauthenticated"]));
        // Last, since the settings show that the cluster takes joins.
        objects.push((PUBLIC.to_owned(), config_map(json!({ "kubeconfig": kubeconfig }))));
        objects.push((SETTINGS.to_owned(), config_map(json!(self))));
        for (path, mut object) in objects {
            object["metadata"] = json!({ "name": path.rsplit('/').next() });
            client.apply(&path, "keelson", object.to_string().into()).await?;
        }
        Ok(())
    }
}

/// The CA bundle in the ConfigMap `cluster-info`, which nothing has verified yet.
pub(crate) fn public_ca(config_map: &Value) -> Option<String> {
    let mut lines = config_map["data"]["kubeconfig"].as_str()?.lines();
    let data = lines.find_map(|line| line.trim().strip_prefix("certificate-authority-data:"))?;
    String::from_utf8(BASE64_STANDARD.decode(data.trim()).ok()?).ok()
}

/// The Role and RoleBinding that let groups read one ConfigMap.
fn reader(namespace: &str, config_map: &str, groups: &[&str]) -> [(String, Value); 2] {
    let name = format!("keelson:read-{config_map}");
    let rule = json!({ "apiGroups": [""], "resources": ["configmaps"], "resourceNames": [config_map], "verbs": ["get"] });
    let role = json!({ "apiVersion": format!("{RBAC}/v1"), "kind": "Role", "rules": [rule] });
    [
        (format!("/apis/{RBAC}/v1/namespaces/{namespace}/roles/{name}"), role),
        binding(namespace, &name, ["Role", &name], groups),
    ]
}

/// A RoleBinding with its path; without a namespace, a ClusterRoleBinding.
fn binding(namespace: &str, name: &str, [role_kind, role]: [&str; 2], groups: &[&str]) -> (String, Value) {
    let (collection, kind) = match namespace {
        "" => ("clusterrolebindings".to_owned(), "ClusterRoleBinding"),
        _ => (format!("namespaces/{namespace}/rolebindings"), "RoleBinding"),
    };
    let subjects: Vec<Value> =
        groups.iter().map(|group| json!({ "apiGroup": RBAC, "kind": "Group", "name": group })).collect();
    let binding = json!({
        "apiVersion": format!("{RBAC}/v1"),
        "kind": kind,
        "roleRef": { "apiGroup": RBAC, "kind": role_kind, "name": role },
        "subjects": subjects,
    });
    (format!("/apis/{RBAC}/v1/{collection}/{name}"), binding)
}
