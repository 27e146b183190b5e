//! Warnings for deprecated API versions.
//!
//! Source: k8s.io/apiserver `endpoints/deprecation`.

use keelson_schema::Schema;

use crate::catalog::Served;

/// The text of the `Warning` header, if the kind is deprecated in the schema's minor.
pub(crate) fn warning(schema: Schema, served: &Served) -> Option<String> {
    let word = |name| served.resource.word(name);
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
pub(crate) fn is_deprecated(schema: Schema, served: &Served) -> bool {
    let since = served.resource.word("deprecated").and_then(minor);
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
    fn what_goes_says_when_and_what_comes_instead() {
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
