//! Validation of a webhook's URL, service reference and review versions.
//!
//! Source: k8s.io/apiserver `util/webhook/validation.go`.

use keelson_schema::go::url::Url;

use super::error_list::{ErrorList, range};
use super::field_ref::FieldRef;
use crate::names;

const FORM: &str = "; desired format: https://host[/path]";

/// Versions of reviews that a server can send.
pub(super) const REVIEWS: [&str; 2] = ["v1", "v1beta1"];

pub(super) fn url(out: &mut ErrorList, url: &FieldRef) {
    let found = match Url::parse(url.str()) {
        Ok(found) => found,
        Err(why) => return out.required(url, &format!("url must be a valid URL: {why}{FORM}")),
    };
    if found.scheme != "https" {
        out.invalid_str(url, &found.scheme, format!("'https' is the only allowed URL scheme{FORM}"));
    }
    if found.host.is_empty() {
        out.invalid_str(url, "", format!("host must be specified{FORM}"));
    }
    if let Some(user) = &found.user {
        out.invalid_str(url, user, "user information is not permitted in the URL");
    }
    for (part, name) in [(&found.fragment, "fragments"), (&found.query, "query parameters")] {
        if !part.is_empty() {
            out.invalid_str(url, part, format!("{name} are not permitted in the URL"));
        }
    }
}

/// Whether a text is a URL that names a host.
pub(super) fn has_host(text: &str) -> bool {
    Url::parse(text).is_ok_and(|url| !url.host.is_empty() && !url.scheme.is_empty())
}

/// A webhook's review versions; with `know_one`, the server must support at least one.
pub(super) fn reviews(out: &mut ErrorList, versions: &FieldRef, know_one: bool) {
    let mut given = Vec::new();
    for version in versions.items() {
        if given.contains(&version.str()) {
            out.invalid(&version, "duplicate version");
            continue;
        }
        given.push(version.str());
        out.format(&version, names::dns_1035_label);
    }
    if know_one && !given.iter().any(|version| REVIEWS.contains(version)) {
        out.invalid_as(versions, "[]string", format!("must include at least one of {}", REVIEWS.join(", ")));
    }
}

/// A service reference. Upstream swaps name and namespace in its errors.
pub(super) fn service(out: &mut ErrorList, service: &FieldRef) {
    let (port, path) = (service.get("port"), service.get("path"));
    out.require(&service.named("name", service.get("namespace").value));
    out.require(&service.named("namespace", service.get("name").value));
    if !(1..=65535).contains(&port.number()) {
        out.invalid_value(&port, port.number(), format!("port is not valid: {}", range(1, 65535)));
    }
    let text = path.str();
    if matches!(text, "" | "/") {
        return;
    }
    if text == "//" {
        return out.invalid(&path, "segment[0] may not be empty");
    }
    if !text.starts_with('/') {
        out.invalid(&path, "must start with a '/'");
    }
    // Upstream drops the first byte, whatever it is.
    let steps = text.chars().next().map_or("", |first| &text[first.len_utf8()..]);
    for (at, step) in steps.strip_suffix('/').unwrap_or(steps).split('/').enumerate() {
        if step.is_empty() {
            out.invalid(&path, format!("segment[{at}] may not be empty"));
            continue;
        }
        for why in names::dns_subdomain(step) {
            out.invalid(&path, format!("segment[{at}]: {why}"));
        }
    }
}
