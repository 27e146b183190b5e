//! The resources that a server serves, from aggregated discovery.
//!
//! Source: client-go `discovery` (`ServerPreferredResources`), `restmapper`.

use std::collections::HashSet;

use serde::Deserialize;

use crate::client::{Client, null_as_empty};
use crate::error::ApiError;
use crate::views::View;

const DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A resource in one version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Resource {
    /// API group, empty for the core one.
    pub group: String,
    pub version: String,
    /// Plural name, as in paths.
    pub name: String,
    /// Kind of its objects.
    pub kind: String,
    /// Whether its objects are in namespaces.
    pub namespaced: bool,
    /// Whether this is the preferred version.
    pub preferred: bool,
    /// Whether its extension server is unavailable: its objects exist but cannot be listed.
    pub is_stale: bool,
    verbs: Vec<String>,
    subresources: Vec<String>,
}

impl Resource {
    /// Group and version in one word.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.clone() } else { format!("{}/{}", self.group, self.version) }
    }

    pub fn has_verb(&self, verb: &str) -> bool {
        self.verbs.iter().any(|known| known == verb)
    }

    pub fn has_subresource(&self, part: &str) -> bool {
        self.subresources.iter().any(|known| known == part)
    }

    /// Whether it is this one, in whatever version.
    pub fn is(&self, group: &str, name: &str) -> bool {
        self.group == group && self.name == name
    }

    /// The resource of a kind that has a view, without asking a server.
    pub fn of<T: View>() -> Resource {
        Resource::builtin(T::RESOURCE, T::NAMESPACED)
    }

    /// A built-in resource, by group, version, plural name and kind.
    pub fn builtin(names: [&str; 4], namespaced: bool) -> Resource {
        let [group, version, name, kind] = names.map(str::to_owned);
        let verbs = ["get", "list", "watch", "create", "update", "patch", "delete"].map(str::to_owned).into();
        Resource {
            group,
            version,
            name,
            kind,
            namespaced,
            preferred: true,
            is_stale: false,
            verbs,
            subresources: Vec::new(),
        }
    }

    /// The path of an object; without a name that of all, without a namespace that of all namespaces.
    pub fn path(&self, namespace: &str, name: &str) -> String {
        let home = if self.namespaced { namespace } else { "" };
        path([&self.group, &self.version, &self.name], home, name)
    }
}

/// The path of an object by group, version and plural name of its resource.
pub(crate) fn path([group, version, plural]: [&str; 3], namespace: &str, name: &str) -> String {
    let mut path = String::with_capacity(96);
    path.push_str(if group.is_empty() { "/api" } else { "/apis" });
    let home = if namespace.is_empty() { ["", ""] } else { ["namespaces", namespace] };
    for part in [group, version, home[0], home[1], plural, name].iter().filter(|part| !part.is_empty()) {
        path.push('/');
        path.push_str(part);
    }
    path
}

/// The resources of a server, from its discovery.
#[derive(Debug, Default)]
pub struct Discovered {
    /// The preferred version of a group comes first.
    pub resources: Vec<Resource>,
    /// Group versions of unavailable extension servers whose resources are unknown.
    pub failed_group_versions: Vec<String>,
}

/// Fetches the discovery documents.
///
/// # Errors
/// The request fails, or the response cannot be decoded.
pub async fn discover(client: &Client) -> Result<Discovered, ApiError> {
    let mut discovered = Discovered::default();
    for path in ["/api", "/apis"] {
        discovered.add(client.get_as(path, DISCOVERY).await?);
    }
    Ok(discovered)
}

impl Discovered {
    fn add(&mut self, groups: Groups) {
        let Discovered { resources: found, failed_group_versions: unknown } = self;
        for group in groups.items {
            let mut names = HashSet::new();
            for version in group.versions {
                if version.freshness == "Stale" && version.resources.is_empty() {
                    unknown.push(format!("{}/{}", group.metadata.name, version.version));
                }
                for served in version.resources {
                    let Some(kind) = served.response_kind else { continue };
                    let preferred = names.insert(served.resource.clone());
                    found.push(Resource {
                        group: group.metadata.name.clone(),
                        version: version.version.clone(),
                        name: served.resource,
                        kind: kind.kind,
                        namespaced: served.scope == "Namespaced",
                        preferred,
                        is_stale: version.freshness == "Stale",
                        verbs: served.verbs,
                        subresources: served.subresources.into_iter().map(|part| part.subresource).collect(),
                    });
                }
            }
        }
    }
}

#[derive(Deserialize)]
struct Groups {
    items: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    #[serde(default)]
    metadata: Named,
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
struct Named {
    #[serde(default)]
    name: String,
}

#[derive(Deserialize)]
struct Version {
    version: String,
    #[serde(default)]
    freshness: String,
    #[serde(default, deserialize_with = "null_as_empty")]
    resources: Vec<ApiResource>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ApiResource {
    resource: String,
    response_kind: Option<Kind>,
    scope: String,
    #[serde(default, deserialize_with = "null_as_empty")]
    verbs: Vec<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    subresources: Vec<Subresource>,
}

#[derive(Deserialize)]
struct Subresource {
    subresource: String,
}

#[derive(Deserialize)]
struct Kind {
    kind: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_group_versions_differ_from_stale_resources() {
        let served = r#"[{"resource":"a","responseKind":{"kind":"A"},"scope":"Namespaced"}]"#;
        let group = |name: &str, resources: &str| {
            format!(
                r#"{{"metadata":{{"name":"{name}"}},"versions":[{{"version":"v1","freshness":"Stale","resources":{resources}}}]}}"#
            )
        };
        let text = format!(r#"{{"items":[{},{}]}}"#, group("known", served), group("new", "null"));
        let mut discovered = Discovered::default();
        discovered.add(serde_json::from_str(&text).unwrap());
        assert!(discovered.resources.iter().all(|resource| resource.is("known", "a") && resource.is_stale));
        assert_eq!(
            (discovered.resources.len(), discovered.failed_group_versions),
            (1, vec!["new/v1".to_owned()])
        );
    }

    /// As an extension server in Go tells of a resource that is not served by itself.
    #[test]
    fn what_is_null_is_an_empty_list() {
        let text = r#"{"version":"v1","resources":[{"resource":"a","scope":"Cluster","verbs":null,"subresources":null}]}"#;
        let version: Version = serde_json::from_str(text).unwrap();
        assert!(version.resources[0].verbs.is_empty() && version.resources[0].subresources.is_empty());
        let version: Version = serde_json::from_str(r#"{"version":"v1","resources":null}"#).unwrap();
        assert!(version.resources.is_empty());
    }
}
