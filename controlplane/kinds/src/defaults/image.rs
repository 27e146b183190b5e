//! Parses image references, to default the pull policy.
//!
//! # Invariants
//! - A malformed reference has no tag.
//!
//! Source: github.com/distribution/reference, `normalize.go`, `regexp.go`; k8s.io/kubernetes `pkg/util/parsers`.

const NAME_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// Whether the tag is `latest`, or there is neither tag nor digest.
pub(super) fn is_latest(image: &str) -> bool {
    match parse(image) {
        Some((Some(tag), _)) => tag == "latest",
        Some((None, digest)) => digest.is_none(),
        None => false,
    }
}

/// Tag and digest of a well-formed name.
fn parse(image: &str) -> Option<(Option<&str>, Option<&str>)> {
    if image.len() == 64 && image.bytes().all(|byte| matches!(byte, b'a'..=b'f' | b'0'..=b'9')) {
        return None;
    }
    let (rest, digest) = match image.split_once('@') {
        Some((rest, digest)) => (rest, Some(digest)),
        None => (image, None),
    };
    let (domain, path) = match rest.split_once('/') {
        Some((first, path)) if is_domain_like(first) => (first, path),
        _ => ("docker.io", rest),
    };
    let (path, tag) = match path.split_once(':') {
        Some((path, tag)) => (path, Some(tag)),
        None => (path, None),
    };
    let implied = if domain == "docker.io" && !path.contains('/') { "library/".len() } else { 0 };
    let well = is_domain(domain)
        && path.split('/').all(is_component)
        && domain.len() + 1 + implied + path.len() <= NAME_BYTES_MAX
        && tag.is_none_or(is_tag)
        && digest.is_none_or(is_digest);
    well.then_some((tag, digest))
}

/// Whether the part before the first slash is a registry host.
fn is_domain_like(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost" || first.bytes().any(|byte| byte.is_ascii_uppercase())
}

fn is_domain(domain: &str) -> bool {
    let (host, port) = match domain.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, port)) => {
            if host.is_empty() || !host.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b':') {
                return false;
            }
            ("", port.strip_prefix(':').or(if port.is_empty() { None } else { Some("") }))
        }
        None => match domain.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (domain, None),
        },
    };
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    (domain.starts_with('[') || host.split('.').all(is_label))
        && port.is_none_or(|port| !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Lower-case letters and digits, between them a dot, one or two underscores, or dashes.
fn is_component(component: &str) -> bool {
    let is_inner = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let ends = (component.as_bytes().first(), component.as_bytes().last());
    let (Some(first), Some(last)) = ends else { return false };
    is_inner(first)
        && is_inner(last)
        && component.as_bytes().split(is_inner).all(|between| {
            matches!(between, b"" | b"." | b"_" | b"__") || between.iter().all(|byte| *byte == b'-')
        })
}

fn is_tag(tag: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    tag.len() <= TAG_BYTES_MAX
        && tag.bytes().next().is_some_and(is_word)
        && tag.bytes().all(|byte| is_word(byte) || matches!(byte, b'.' | b'-'))
}

fn is_digest(digest: &str) -> bool {
    let Some((algorithm, value)) = digest.split_once(':') else { return false };
    let digits = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return false,
    };
    value.len() == digits && value.bytes().all(|byte| matches!(byte, b'a'..=b'f' | b'0'..=b'9'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_says_no_version_is_the_latest() {
        let digest = "a".repeat(64);
        for latest in
            ["nginx", "nginx:latest", "localhost/a/b", "r.example.com:5000/a", "a/b__c", "[::1]:5000/a"]
        {
            assert!(is_latest(latest), "{latest}");
        }
        let other = [
            "nginx:1",
            "",
            "Nginx",
            "a//b",
            "a:",
            "a b",
            "a___b",
            "r.example.com:5000/a:2",
            &format!("a@sha256:{digest}"),
            &digest,
        ];
        for other in other {
            assert!(!is_latest(other), "{other}");
        }
    }
}
