//! The served API versions and resources, in the syntax of kube-apiserver's `--runtime-config`.
//!
//! # Invariants
//! - Anything not listed has upstream's default.
//! - The most specific entry wins.
//! - Versions that upstream has removed are served only on request.
//!
//! Source: k8s.io/apiserver `server/resourceconfig/helpers.go`.

use std::collections::BTreeSet;
use std::str::FromStr;

use keelson_schema::Schema;
use keelson_schema::table::Resource;

/// A parsed `--runtime-config`; the default is upstream's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServedVersions(Vec<(Pattern, bool)>);

/// The key of an entry, ordered from general to specific.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern {
    All,
    Stable,
    Beta,
    Alpha,
    Removed,
    Version { group: String, version: String },
    Resource { group: String, version: String, name: String },
}

impl Pattern {
    /// `api/beta`, `apps/v1`, `v1`, `apps/v1/deployments`.
    fn parse(text: &str) -> Option<Pattern> {
        let owned = str::to_owned;
        Some(match *text.split('/').collect::<Vec<_>>().as_slice() {
            ["api", "all"] => Pattern::All,
            ["api", "ga"] => Pattern::Stable,
            ["api", "beta"] => Pattern::Beta,
            ["api", "alpha"] => Pattern::Alpha,
            ["api", "removed"] => Pattern::Removed,
            [version] => Pattern::Version { group: String::new(), version: owned(version) },
            ["api", version] => Pattern::Version { group: String::new(), version: owned(version) },
            [group, version] => Pattern::Version { group: owned(group), version: owned(version) },
            [group, version, name] => {
                Pattern::Resource { group: owned(group), version: owned(version), name: owned(name) }
            }
            _ => return None,
        })
    }

    fn matches(&self, resource: &Resource) -> bool {
        let is_removed = resource.attribute("served") == Some("removed");
        let is = |group: &str, version: &str| resource.group == group && resource.version == version;
        match self {
            Pattern::All => !is_removed,
            Pattern::Stable => !is_removed && !is_beta(resource) && !is_alpha(resource),
            Pattern::Beta => !is_removed && is_beta(resource),
            Pattern::Alpha => !is_removed && is_alpha(resource),
            Pattern::Removed => is_removed,
            Pattern::Version { group, version } => is(group, version),
            Pattern::Resource { group, version, name } => {
                is(group, version) && resource.name.split('/').next() == Some(name)
            }
        }
    }
}

fn is_beta(resource: &Resource) -> bool {
    resource.version.contains("beta")
}

fn is_alpha(resource: &Resource) -> bool {
    resource.version.contains("alpha")
}

impl ServedVersions {
    /// Whether a resource is served.
    pub(crate) fn contains(&self, resource: &Resource) -> bool {
        let said = self.0.iter().rev().find(|(which, _)| which.matches(resource));
        let default = || !matches!(resource.attribute("served"), Some("removed" | "beta-off" | "alpha-off"));
        said.map_or_else(default, |(_, served)| *served)
    }
}

impl FromStr for ServedVersions {
    type Err = String;

    /// An error shows the syntax, or the known versions.
    fn from_str(text: &str) -> Result<ServedVersions, String> {
        let mut said = Vec::new();
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            let form = || "a list such as api/beta=true,policy/v1beta1=true".to_owned();
            let (name, value) = word.split_once('=').unwrap_or((word, "true"));
            let which = Pattern::parse(name).ok_or_else(form)?;
            let served = value.parse().map_err(|_| form())?;
            let schema = Schema::current();
            if !schema.resources().any(|resource| which.matches(resource)) {
                let group = name.split_once('/').map_or("", |(group, _)| group);
                let of_group = schema.resources().filter(|resource| resource.group == group);
                let versions: BTreeSet<&str> = of_group.map(|resource| resource.version).collect();
                let known = match versions.into_iter().collect::<Vec<_>>().join(", ") {
                    none if none.is_empty() => "; see kubectl api-versions for the groups".to_owned(),
                    versions => format!("; of {group} there are {versions}"),
                };
                return Err(format!("a list of known API versions or resources ({name} is unknown{known})"));
            }
            said.push((which, served));
        }
        if said == [(Pattern::All, false)] {
            return Err("a list that leaves something to serve".to_owned());
        }
        // A stable sort: of two entries with the same key the later one wins.
        said.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(ServedVersions(said))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_entry_wins() {
        let served = |offer: &str, group: &str, version: &str, name: &str| {
            let offer: ServedVersions = offer.parse().unwrap();
            let schema = Schema::current();
            let mut found =
                schema.resources().filter(|it| (it.group, it.version, it.name) == (group, version, name));
            offer.contains(found.next().unwrap_or_else(|| panic!("{group}/{version} {name}")))
        };
        let budget = |offer| served(offer, "policy", "v1beta1", "poddisruptionbudgets");
        let deployments = |offer| served(offer, "apps", "v1", "deployments");
        let bundle = |offer| served(offer, "certificates.k8s.io", "v1beta1", "clustertrustbundles");
        assert!(deployments("") && !budget("") && !bundle(""));
        assert!(budget("policy/v1beta1=true") && budget("policy/v1beta1") && budget("api/removed=true"));
        assert!(!budget("api/all=true") && bundle("api/all=true") && bundle("api/beta=true"));
        assert!(!deployments("apps/v1=false,api/ga=true") && !deployments("api/ga=false"));
        let one = "api/all=false,apps/v1/deployments=true";
        assert!(deployments(one) && served(one, "apps", "v1", "deployments/scale"));
        assert!(!served(one, "apps", "v1", "daemonsets") && !served(one, "", "v1", "pods"));
        assert!(served("api/all=false,v1=true", "", "v1", "pods"));
        assert!(deployments("apps/v1=false,apps/v1=true"), "the later one counts");
    }

    #[test]
    fn an_error_lists_the_known_versions() {
        for (text, part) in [
            ("policy/v1beta7=true", "of policy there are v1, v1beta1"),
            ("polcy/v1=true", "kubectl api-versions"),
            ("policy/v1=maybe", "a list such as"),
            ("a/b/c/d", "a list such as"),
            ("api/all=false", "leaves something"),
        ] {
            let error = text.parse::<ServedVersions>().unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
