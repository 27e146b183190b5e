//! Rewrites a backend's URLs to point through the proxy.
//!
//! Source: k8s.io/apimachinery `util/proxy/transport.go` (`rewriteURL`); Go, `path` (`Join`).

#[derive(Clone, Debug, Default)]
pub(super) struct UrlRewriter {
    /// The path up to the proxy.
    pub(super) prefix: String,
    /// The backend's host and port.
    pub(super) backend_host: String,
    /// Host and port by which the client reaches this server.
    pub(super) frontend_host: String,
}

impl UrlRewriter {
    /// Rewrites a URL; those of other hosts are unchanged.
    pub(super) fn rewrite(&self, url: &str) -> String {
        let (scheme, rest) = scheme(url);
        let (host, rest) = match rest.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len())),
            None => ("", rest),
        };
        let known = host.is_empty() || host == self.backend_host || host == self.frontend_host;
        if !known || !rest.starts_with('/') || (!scheme.is_empty() && host.is_empty()) {
            return url.to_owned();
        }
        let (path, behind) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
        let start =
            if host == self.frontend_host && !host.is_empty() { &url[..url.len() - rest.len()] } else { "" };
        let path = if path.starts_with(&self.prefix) { path.to_owned() } else { join(&self.prefix, path) };
        format!("{start}{path}{behind}")
    }
}

/// Splits off the scheme, if there is one.
fn scheme(url: &str) -> (&str, &str) {
    let is_scheme = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.'))
    };
    url.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).unwrap_or(("", url))
}

/// Joins two paths into a clean absolute one; a trailing slash stays.
pub(super) fn join(one: &str, other: &str) -> String {
    let mut steps: Vec<&str> = Vec::new();
    for step in one.split('/').chain(other.split('/')) {
        match step {
            "" | "." => {}
            ".." => drop(steps.pop()),
            step => steps.push(step),
        }
    }
    let end = if other.ends_with('/') && !steps.is_empty() { "/" } else { "" };
    format!("/{}{end}", steps.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_to_the_same_place_lead_through_the_proxy() {
        let urls = UrlRewriter {
            prefix: "/p".into(),
            backend_host: "192.0.2.7:80".into(),
            frontend_host: "localhost:8001".into(),
        };
        for (url, expected) in [
            ("/a/b?c#d", "/p/a/b?c#d"),
            ("/a/", "/p/a/"),
            ("/", "/p/"),
            ("a/b", "a/b"),
            ("?a", "?a"),
            ("/p/a", "/p/a"),
            ("http://192.0.2.7:80/a", "/p/a"),
            ("http://localhost:8001/a", "http://localhost:8001/p/a"),
            ("//example.com/a", "//example.com/a"),
            ("https://example.com/a", "https://example.com/a"),
            ("mailto:a@b", "mailto:a@b"),
        ] {
            assert_eq!(urls.rewrite(url), expected, "{url}");
        }
    }
}
