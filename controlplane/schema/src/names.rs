//! Validation of names, label keys and label values.
//!
//! Each check returns upstream's error messages, or none for a valid value.
//!
//! # Invariants
//! - A valid object name can be used in a URL path.
//!
//! Source: k8s.io/apimachinery `api/validate/content`; RFC 1123.

/// The beginning of a node's user name.
pub const NODE_USER_PREFIX: &str = "system:node:";
/// The entry in a user's `extra` with the hash of its certificate's key.
pub const KEY_EXTRA: &str = "authentication.keelson.dev/key";

const LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const SUBDOMAIN: &str = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*";
/// The unit in length errors of labels. For names upstream counts bytes too, but calls them characters.
const BYTES: &str = "bytes";
const LABEL_BYTES_MAX: usize = 63;
const SUBDOMAIN_BYTES_MAX: usize = 253;
const KEY: &str = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";
const KEY_RULE: &str = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character";

/// An RFC 1123 label, such as a namespace name.
pub fn dns_label(value: &str) -> Vec<String> {
    label(value, "characters")
}

/// As [`dns_label`], with the messages of upstream's newer validation.
pub fn short_name(value: &str) -> Vec<String> {
    label(value, BYTES)
}

fn label(value: &str, unit: &str) -> Vec<String> {
    let mut errors = too_long(value, LABEL_BYTES_MAX, unit);
    if !is_label(value) {
        errors.push(if is_subdomain(value) {
            "must not contain dots".to_owned()
        } else {
            let rule = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character";
            regex_error(rule, LABEL, &["my-name", "123-abc"])
        });
    }
    errors
}

/// An RFC 1123 subdomain, the name format of most kinds.
pub fn dns_subdomain(value: &str) -> Vec<String> {
    subdomain(value, "characters")
}

/// As [`dns_subdomain`], with the messages of upstream's newer validation.
pub fn long_name(value: &str) -> Vec<String> {
    subdomain(value, BYTES)
}

/// As [`long_name`], but upper case is allowed.
pub fn long_name_caseless(value: &str) -> Vec<String> {
    let mut errors = too_long(value, SUBDOMAIN_BYTES_MAX, BYTES);
    if !is_subdomain(&value.to_ascii_lowercase()) {
        let rule = "an RFC 1123 subdomain must consist of alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character";
        errors.push(regex_error(rule, SUBDOMAIN, &["Example.com"]));
    }
    errors
}

/// A wildcard subdomain: `*.example.com`.
pub fn wildcard_subdomain(value: &str) -> Vec<String> {
    let mut errors = too_long(value, SUBDOMAIN_BYTES_MAX, "characters");
    if !value.strip_prefix("*.").is_some_and(is_subdomain) {
        let rule = "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character";
        errors.push(regex_error(rule, &format!(r"\*\.{SUBDOMAIN}"), &["*.example.com"]));
    }
    errors
}

fn subdomain(value: &str, unit: &str) -> Vec<String> {
    let mut errors = too_long(value, SUBDOMAIN_BYTES_MAX, unit);
    if !is_subdomain(value) {
        let rule = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character";
        errors.push(regex_error(rule, SUBDOMAIN, &["example.com"]));
    }
    errors
}

/// A label or annotation key: a qualified name with an optional domain prefix.
pub fn label_key(value: &str) -> Vec<String> {
    let rule =
        |prefix: &str| format!("{prefix}{}", regex_error(KEY_RULE, KEY, &["MyName", "my.name", "123-abc"]));
    let mut errors = Vec::new();
    let name = match value.split('/').collect::<Vec<_>>()[..] {
        [name] => name,
        ["", name] => {
            errors.push("prefix part must be non-empty".to_owned());
            name
        }
        [prefix, name] => {
            errors.extend(subdomain(prefix, BYTES).into_iter().map(|error| format!("prefix part {error}")));
            name
        }
        _ => {
            let suffix = " with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')";
            return vec![rule("a valid label key ") + suffix];
        }
    };
    if name.is_empty() {
        errors.push("name part must be non-empty".to_owned());
    }
    errors
        .extend(too_long(name, LABEL_BYTES_MAX, BYTES).into_iter().map(|error| format!("name part {error}")));
    if !is_key_name(name) {
        errors.push(rule("name part "));
    }
    errors
}

/// The value of a label.
pub fn label_value(value: &str) -> Vec<String> {
    let mut errors = too_long(value, LABEL_BYTES_MAX, BYTES);
    if !value.is_empty() && !is_key_name(value) {
        let rule = format!("a valid label must be an empty string or {}", &KEY_RULE["must ".len()..]);
        errors.push(regex_error(&rule, &format!("({KEY})?"), &["MyValue", "my_value", "12345"]));
    }
    errors
}

/// A name of one DNS label that begins with a letter.
pub fn dns_1035_label(value: &str) -> Vec<String> {
    let mut errors = too_long(value, LABEL_BYTES_MAX, "characters");
    if !is_label(value) || !value.starts_with(|first: char| first.is_ascii_lowercase()) {
        let rule = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character";
        errors.push(regex_error(rule, "[a-z]([-a-z0-9]*[a-z0-9])?", &["my-name", "abc-123"]));
    }
    errors
}

/// A domain in which parts may have underscores, as search lists do.
pub fn dns_search(value: &str) -> Vec<String> {
    let part = |part: &str| {
        let inner = part.strip_prefix('_').unwrap_or(part);
        let end = |byte: Option<u8>| byte.is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
        let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'_');
        end(inner.bytes().next()) && end(inner.bytes().next_back()) && inner.bytes().all(allowed)
    };
    let mut errors = too_long(value, SUBDOMAIN_BYTES_MAX, "characters");
    if !value.split('.').all(part) {
        let rule = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character";
        let one = "_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?";
        errors.push(regex_error(rule, &format!(r"{one}(\.{one})*"), &["example.com"]));
    }
    errors
}

/// The name of a port.
pub fn port_name(value: &str) -> Vec<String> {
    let mut errors = too_long(value, 15, "characters");
    let mut check = |wrong: bool, why: &str| {
        if wrong {
            errors.push(why.to_owned());
        }
    };
    let known = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    let why = "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)";
    check(value.is_empty() || !value.bytes().all(known), why);
    check(!value.bytes().any(|b| b.is_ascii_lowercase()), "must contain at least one letter (a-z)");
    check(value.contains("--"), "must not contain consecutive hyphens");
    check(value.starts_with('-') || value.ends_with('-'), "must not begin or end with a hyphen");
    errors
}

/// An environment variable name.
pub fn env_var_name(value: &str) -> Vec<String> {
    if value.is_empty() {
        return vec!["environment variable name must be non-empty".to_owned()];
    }
    if value.bytes().all(|byte| (b' '..=b'~').contains(&byte) && byte != b'=') {
        return Vec::new();
    }
    let rule =
        "a valid environment variable name must consist only of printable ASCII characters other than '='";
    vec![rule.to_owned()]
}

/// A key of a ConfigMap or Secret, which is the name of a file too.
pub fn config_key(value: &str) -> Vec<String> {
    let mut errors = too_long(value, SUBDOMAIN_BYTES_MAX, "characters");
    let known = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_');
    if value.is_empty() || !value.bytes().all(known) {
        let rule = "a valid config key must consist of alphanumeric characters, '-', '_' or '.'";
        errors.push(regex_error(rule, "[-._a-zA-Z0-9]+", &["key.name", "KEY_NAME", "key-name"]));
    }
    match value {
        "." | ".." => errors.push(format!("must not be '{value}'")),
        _ if value.starts_with("..") => errors.push("must not start with '..'".to_owned()),
        _ => {}
    }
    errors
}

/// An HTTP header name.
pub fn http_header_name(value: &str) -> Vec<String> {
    if !value.is_empty() && value.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-') {
        return Vec::new();
    }
    let rule = "a valid HTTP header must consist of alphanumeric characters or '-'";
    vec![regex_error(rule, "[-A-Za-z0-9]+", &["X-Header-Name"])]
}

/// A C identifier.
pub fn c_identifier(value: &str) -> Vec<String> {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    if !value.is_empty()
        && value.bytes().all(inner)
        && !value.starts_with(|first: char| first.is_ascii_digit())
    {
        return Vec::new();
    }
    let rule = "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric characters or '_'";
    vec![regex_error(rule, "[A-Za-z_][A-Za-z0-9_]*", &["my_name", "MY_NAME", "MyName"])]
}

/// A URL path.
pub fn http_path(value: &str) -> Vec<String> {
    let known = |b: u8| b.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&b);
    if !value.is_empty() && value.bytes().all(known) {
        return Vec::new();
    }
    vec![r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')".to_owned()]
}

/// The reason of a condition.
pub fn condition_reason(value: &str) -> Vec<String> {
    let last = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    let starts = value.starts_with(|first: char| first.is_ascii_alphabetic());
    if starts
        && value.bytes().all(|b| last(b) || matches!(b, b',' | b':'))
        && value.bytes().next_back().is_some_and(last)
    {
        return Vec::new();
    }
    let rule = "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'";
    let examples = ["my_name", "MY_NAME", "MyName", "ReasonA,ReasonB", "ReasonA:ReasonB"];
    vec![regex_error(rule, "[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?", &examples)]
}

/// A percentage.
pub fn percent(value: &str) -> Vec<String> {
    let digits = value.strip_suffix('%').unwrap_or_default();
    if !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) {
        return Vec::new();
    }
    let rule = "a valid percent string must be a numeric string followed by an ending '%'";
    vec![regex_error(rule, "[0-9]+%", &["1%", "93%"])]
}

/// A name that is used as a URL path segment.
pub fn path_segment(name: &str) -> Vec<String> {
    if name == "." || name == ".." {
        return vec![format!("may not be '{name}'")];
    }
    path_segment_prefix(name)
}

/// As [`path_segment`], for a name prefix.
pub fn path_segment_prefix(name: &str) -> Vec<String> {
    let held = |part: &&str| name.contains(*part);
    ["/", "%"].iter().copied().filter(held).map(|part| format!("may not contain '{part}'")).collect()
}

fn is_label(value: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !value.is_empty() && value.bytes().all(inner) && !value.starts_with('-') && !value.ends_with('-')
}

fn is_subdomain(value: &str) -> bool {
    value.split('.').all(is_label)
}

fn is_key_name(value: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    value.bytes().all(inner) && end(value.bytes().next()) && end(value.bytes().next_back())
}

fn too_long(value: &str, bytes_max: usize, unit: &str) -> Vec<String> {
    if value.len() > bytes_max {
        vec![format!("must be no more than {bytes_max} {unit}")]
    } else {
        Vec::new()
    }
}

fn regex_error(rule: &str, pattern: &str, examples: &[&str]) -> String {
    let examples: Vec<_> = examples.iter().map(|example| format!("'{example}', ")).collect();
    format!("{rule} (e.g. {}regex used for validation is '{pattern}')", examples.join(" or "))
}
