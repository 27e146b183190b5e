//! References to images: `[registry/]path[:tag][@digest]`.
//!
//! Source: the grammar of github.com/distribution/reference; kubernetes `pkg/util/parsers`.

use std::fmt;

use keelson_go::quoted;

use crate::Error;

const PATH_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// An image's reference, with Docker's defaults for the registry filled in. `Display` gives the full name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageReference {
    /// Registry and path, such as `docker.io/library/busybox`.
    pub repository: String,
    /// The tag, if one was written.
    pub tag: Option<String>,
    /// The digest with its algorithm, if one was written.
    pub digest: Option<String>,
}

impl ImageReference {
    /// Parses a reference.
    ///
    /// # Errors
    /// The text does not follow the grammar.
    pub fn parse(image: &str) -> Result<ImageReference, Error> {
        normalized(image)
            .map_err(|problem| Error(format!("couldn't parse image name {}: {problem}", quoted(image))))
    }
}

impl fmt::Display for ImageReference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.repository)?;
        self.tag.iter().try_for_each(|tag| write!(formatter, ":{tag}"))?;
        self.digest.iter().try_for_each(|digest| write!(formatter, "@{digest}"))
    }
}

/// The text with `:latest` if it has neither tag nor digest. A short name stays short: its registry is the runtime's choice.
///
/// # Errors
/// The message of the state `InvalidImageName`.
pub fn with_default_tag(image: &str) -> Result<String, Error> {
    match ImageReference::parse(image) {
        Ok(ImageReference { tag: None, digest: None, .. }) => Ok(format!("{image}:latest")),
        Ok(_) => Ok(image.to_owned()),
        Err(error) => Err(Error(format!("Failed to apply default image tag {}: {error}", quoted(image)))),
    }
}

fn normalized(image: &str) -> Result<ImageReference, String> {
    if image.len() == 64 && is_lower_hex(image) {
        return Err(format!("invalid repository name ({image}), cannot specify 64-byte hexadecimal strings"));
    }
    let is_registry =
        |first: &str| first == "localhost" || first.contains(['.', ':']) || first.to_lowercase() != first;
    let (registry, rest) = match image.split_once('/') {
        Some(("index.docker.io", rest)) => ("docker.io", rest),
        Some((first, rest)) if is_registry(first) => (first, rest),
        _ => ("docker.io", image),
    };
    let rest = if registry == "docker.io" && !rest.contains('/') {
        format!("library/{rest}")
    } else {
        rest.to_owned()
    };
    let path = rest.split(':').next().unwrap_or_default();
    if path.to_lowercase() != path {
        return Err(format!("invalid reference format: repository name ({path}) must be lowercase"));
    }
    let Some((reference, path_bytes)) = by_grammar(registry, &rest) else {
        let only_case = by_grammar(&registry.to_lowercase(), &rest.to_lowercase()).is_some();
        return Err(if only_case { "repository name must be lowercase" } else { "invalid reference format" }
            .to_owned());
    };
    if path_bytes > PATH_BYTES_MAX {
        return Err(format!("repository name must not be more than {PATH_BYTES_MAX} characters"));
    }
    reference.digest.as_deref().map_or(Ok(()), check_digest)?;
    Ok(reference)
}

/// The reference and the length of its path, if it follows the grammar.
fn by_grammar(registry: &str, rest: &str) -> Option<(ImageReference, usize)> {
    let (rest, digest) = split_optional(rest, '@');
    let (path, tag) = split_optional(rest, ':');
    let repository = format!("{registry}/{path}");
    // A first part that is no host name, such as `a_b.c`, may still be a part of the path.
    let path = if is_host_and_port(registry) { path } else { &repository };
    let path_bytes = path.len();
    let is_valid =
        path.split('/').all(is_path_component) && tag.is_none_or(is_tag) && digest.is_none_or(is_digest);
    let (tag, digest) = (tag.map(str::to_owned), digest.map(str::to_owned));
    is_valid.then_some((ImageReference { repository, tag, digest }, path_bytes))
}

fn split_optional(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

/// Whether a text has at least one byte, and only allowed ones.
fn consists_of(text: &str, allowed: impl Fn(u8) -> bool) -> bool {
    !text.is_empty() && text.bytes().all(allowed)
}

fn is_host_and_port(text: &str) -> bool {
    let with_port = text.rsplit_once(':').filter(|(_, port)| consists_of(port, |byte| byte.is_ascii_digit()));
    let host = with_port.map_or(text, |(host, _)| host);
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => consists_of(address, |byte| byte.is_ascii_hexdigit() || byte == b':'),
        None => host.split('.').all(|label| {
            consists_of(label, |byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && label.trim_matches('-') == label
        }),
    }
}

/// Lowercase letters and digits, joined by one dot, one or two underscores, or any number of dashes.
fn is_path_component(text: &str) -> bool {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let is_separator = |gap: &str| matches!(gap, "." | "_" | "__") || gap.bytes().all(|byte| byte == b'-');
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.split(is_plain).all(is_separator)
}

fn is_tag(text: &str) -> bool {
    consists_of(text, |byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
        && !text.starts_with(['.', '-'])
        && text.len() <= TAG_BYTES_MAX
}

fn is_digest(text: &str) -> bool {
    let is_word = |word: &str| {
        word.starts_with(|first: char| first.is_ascii_alphabetic())
            && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    text.split_once(':').is_some_and(|(algorithm, hex)| {
        algorithm.split(['-', '_', '+', '.']).all(is_word)
            && hex.len() >= 32
            && hex.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

fn check_digest(digest: &str) -> Result<(), &'static str> {
    const MALFORMED: &str = "invalid checksum digest format";
    let (algorithm, hex) = digest.split_once(':').ok_or(MALFORMED)?;
    let length = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ if algorithm.to_lowercase() != algorithm => return Err(MALFORMED),
        _ => return Err("unsupported digest algorithm"),
    };
    if hex.len() != length {
        return Err("invalid checksum digest length");
    }
    if is_lower_hex(hex) { Ok(()) } else { Err(MALFORMED) }
}

fn is_lower_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_bare_name_gets_the_default_tag() {
        let pinned = format!("busybox@sha256:{}", "a".repeat(64));
        assert_eq!(with_default_tag("localhost:5000/a").unwrap(), "localhost:5000/a:latest");
        assert_eq!(with_default_tag("busybox:1").unwrap(), "busybox:1");
        assert_eq!(with_default_tag(&pinned).unwrap(), pinned);
        assert_eq!(
            with_default_tag("Busybox").unwrap_err().to_string(),
            "Failed to apply default image tag \"Busybox\": couldn't parse image name \"Busybox\": \
             invalid reference format: repository name (library/Busybox) must be lowercase"
        );
    }

    proptest! {
        #![proptest_config(crate::testing::seeded())]
        #[test]
        fn a_full_name_is_read_back(any_text in any::<String>(), near in "[ab1]{1,2}([-_./:@A][ab1]{0,2}){0,4}") {
            for reference in [any_text, near].iter().flat_map(|text| ImageReference::parse(text)) {
                prop_assert_eq!(ImageReference::parse(&reference.to_string()), Ok(reference));
            }
        }
    }
}
