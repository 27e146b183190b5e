//! Paths that Go's router sends elsewhere: with doubled slashes or dots, and the gateway's root without its slash.
//!
//! Source: Go `net/http` (`ServeMux`, `Redirect`), `path.Clean`.

use axum::body::Body;
use axum::response::Response;
use http::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use http::{Method, StatusCode, Uri};

/// The answer to a request whose path is not in its clean form.
pub(super) fn of(method: &Method, uri: &Uri) -> Option<Response> {
    let path = uri.path();
    let clean = if path == "/v3" { "/v3/".to_owned() } else { clean(path)? };
    let query = uri.query().map_or(String::new(), |query| format!("?{query}"));
    let target = format!("{clean}{query}");
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    if method == Method::GET || method == Method::HEAD {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    }
    if method == Method::GET {
        *response.body_mut() =
            Body::from(format!("<a href=\"{}\">Temporary Redirect</a>.\n\n", escaped(&target)));
    }
    // A URI holds nothing that a header may not.
    response.headers_mut().insert(LOCATION, HeaderValue::from_str(&target).ok()?);
    Some(response)
}

/// As Go writes text into HTML. A path may hold quotes as they are: not all clients encode them.
fn escaped(text: &str) -> String {
    let escape = |out: String, (from, to): (char, &str)| out.replace(from, to);
    // The ampersand first: the others bring their own.
    [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&#34;"), ('\'', "&#39;")]
        .into_iter()
        .fold(text.to_owned(), escape)
}

/// The path without empty parts, `.` and `..`; `None` if it is like that already. A slash at the end stays.
fn clean(path: &str) -> Option<String> {
    let is_clean = |part: &str| !part.is_empty() && part != "." && part != "..";
    let inner = path.strip_prefix('/')?;
    if inner.strip_suffix('/').unwrap_or(inner).split('/').all(is_clean) || inner.is_empty() {
        return None;
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in inner.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let end = if path.ends_with('/') && !parts.is_empty() { "/" } else { "" };
    Some(format!("/{}{end}", parts.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_path_cannot_leave_the_link_it_is_in() {
        let uri: Uri = "/a//\"onclick='x'?b&c".parse().unwrap();
        let response = of(&Method::GET, &uri).unwrap();
        let body = axum::body::to_bytes(response.into_body(), 1000).await.unwrap();
        let expected = "<a href=\"/a/&#34;onclick=&#39;x&#39;?b&amp;c\">Temporary Redirect</a>.\n\n";
        assert_eq!(body, expected);
    }

    #[test]
    fn only_paths_that_are_not_clean_have_a_clean_form() {
        for (path, expected) in [
            ("/", None),
            ("/v3/kv/put", None),
            ("/v3/kv/put/", None),
            ("//", Some("/")),
            ("/v3//kv", Some("/v3/kv")),
            ("/v3/./kv/", Some("/v3/kv/")),
            ("/v3/../health", Some("/health")),
            ("/..", Some("/")),
            ("/a//", Some("/a/")),
        ] {
            assert_eq!(clean(path).as_deref(), expected, "{path}");
        }
    }
}
