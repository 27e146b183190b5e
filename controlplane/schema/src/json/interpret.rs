//! Reads `kind` and `apiVersion` of a JSON body before anything else is decoded.
//!
//! # Invariants
//! - The syntax is checked first.
//! - Names are compared without regard to case here, and only here, because upstream uses Go's own decoder for this step.
//!
//! Source: apimachinery, pkg/runtime/serializer/json/meta.go.

use super::scan::Scanner;
use super::syntax;

/// Group, version and kind of a body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypeMeta {
    /// The group; empty for core.
    pub group: String,
    /// The version.
    pub version: String,
    /// The kind.
    pub kind: String,
}

impl TypeMeta {
    /// `apps/v1`; the version alone for core.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.clone() } else { format!("{}/{}", self.group, self.version) }
    }
}

/// Checks the syntax of a body and reads its kind.
///
/// # Errors
/// Upstream's text.
pub fn interpret(data: &[u8]) -> Result<TypeMeta, String> {
    let wrap = |error: String| format!("couldn't get version/kind; json parse error: {error}");
    syntax::check(data).map_err(wrap)?;
    let (kind, api_version) = top(data).map_err(wrap)?;
    let (group, version) = group_version(&api_version)?;
    Ok(TypeMeta { group: group.to_owned(), version: version.to_owned(), kind })
}

/// Splits `apps/v1`.
///
/// # Errors
/// Upstream's text, if there are two slashes.
pub(crate) fn group_version(api_version: &str) -> Result<(&str, &str), String> {
    if api_version.is_empty() || api_version == "/" {
        return Ok(("", ""));
    }
    match api_version.split_once('/') {
        None => Ok(("", api_version)),
        Some((_, version)) if version.contains('/') => {
            Err(format!("unexpected GroupVersion string: {api_version}"))
        }
        Some(parts) => Ok(parts),
    }
}

const TARGET: &str =
    r#"struct { APIVersion string "json:\"apiVersion,omitempty\""; Kind string "json:\"kind,omitempty\"" }"#;

fn top(data: &[u8]) -> Result<(String, String), String> {
    let mut scan = Scanner { data, at: 0 };
    let (mut kind, mut api_version) = (String::new(), String::new());
    match scan.peek() {
        b'{' => scan.at += 1,
        b'n' => return Ok((kind, api_version)),
        _ => {
            return Err(format!(
                "json: cannot unmarshal {} into Go value of type {TARGET}",
                scan.describe_value(false)
            ));
        }
    }
    let mut first_error = None;
    while let Some(key) = scan.key() {
        let (name, target) = match fold(&key).as_str() {
            "kind" => ("kind", &mut kind),
            "apiversion" => ("apiVersion", &mut api_version),
            _ => {
                scan.skip();
                continue;
            }
        };
        match scan.peek() {
            b'"' => *target = scan.string().into_owned(),
            b'n' => scan.skip(),
            _ => {
                let word = scan.describe_value(false);
                scan.skip();
                let error =
                    format!("json: cannot unmarshal {word} into Go struct field .{name} of type string");
                first_error.get_or_insert(error);
            }
        }
    }
    match first_error {
        Some(error) => Err(error),
        None => Ok((kind, api_version)),
    }
}

/// Go's folding of names: ASCII letters, and the two other characters that fold to one.
fn fold(name: &str) -> String {
    let fold = |c| match c {
        '\u{212a}' => 'k',
        '\u{17f}' => 's',
        _ => c.to_ascii_lowercase(),
    };
    name.chars().map(fold).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_kind() {
        let read = interpret(br#"{"a":[{"kind":"x"}],"KIND":"Pod","apiVersion":"apps/v1"}"#);
        let expected = TypeMeta { group: "apps".into(), version: "v1".into(), kind: "Pod".into() };
        assert_eq!(read, Ok(expected));
        assert_eq!(
            interpret(br#"{"kind":5}"#),
            Err("couldn't get version/kind; json parse error: json: cannot unmarshal number into Go struct field .kind of type string".to_owned())
        );
        assert_eq!(
            interpret(br#"{"apiVersion":"a/b/c"}"#),
            Err("unexpected GroupVersion string: a/b/c".to_owned())
        );
    }
}
