//! Warnings for deprecated API versions.
//!
//! Source: k8s.io/apiserver `endpoints/deprecation`.

use keelson_schema::Schema;

use crate::catalog::ServedResource;

/// The text of the `Warning` header, if the kind is deprecated in the schema's minor.
pub(crate) fn warning(schema: Schema, served: &ServedResource) -> Option<String> {
    let word = |name| served.resource.attribute(name);
    let since = word("deprecated").filter(|_| is_deprecated(schema, served))?;
    let (version, kind) = (served.kind.api_version(), served.kind.kind);
    let mut text = format!("{version} {kind} is deprecated in v{since}+");
    if let Some(removed) = word("removed") {
        text.push_str(&format!(", unavailable in v{removed}+"));
    }
    if let Some((version, kind)) = word("replacement").and_then(|replacement| replacement.rsplit_once('.')) {
        text.push_str(&format!("; use {} {kind}", version.strip_prefix("core/").unwrap_or(version)));
    }
    Some(text)
}

/// Whether the kind is deprecated in the schema's minor.
pub(crate) fn is_deprecated(schema: Schema, served: &ServedResource) -> bool {
    let since = served.resource.attribute("deprecated").and_then(minor);
    since.is_some_and(|since| since <= u32::from(schema.minor().0))
}

/// The second number of a release.
fn minor(release: &str) -> Option<u32> {
    release.split_once('.')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;

    #[test]
    fn a_warning_names_the_releases_and_the_replacement() {
        let schema = Schema::current();
        let catalog = Catalog::new(schema, &"api/removed=true".parse().unwrap());
        let told = |group: &str, version: &str, name: &str| {
            warning(schema, catalog.find(group, version, name).expect("it is served"))
        };
        assert_eq!(told("apps", "v1", "deployments"), None);
        assert_eq!(
            told("", "v1", "componentstatuses").unwrap(),
            "v1 ComponentStatus is deprecated in v1.19+"
        );
        let endpoints = "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice";
        assert_eq!(told("", "v1", "endpoints").unwrap(), endpoints);
        let ingress = "extensions/v1beta1 Ingress is deprecated in v1.14+, unavailable in v1.22+; use networking.k8s.io/v1 Ingress";
        assert_eq!(told("extensions", "v1beta1", "ingresses").unwrap(), ingress);
    }
}
