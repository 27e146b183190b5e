//! References of the form `$(NAME)` in commands, variables and sub-paths.
//!
//! # Invariants
//! - `$$` is one `$`; a reference without a value, or without its `)`, stays as it is written.
//! - A value is not expanded again.
//!
//! Source: kubernetes `third_party/forked/golang/expansion`.

use std::collections::BTreeSet;

use crate::Error;

/// Replaces each reference that `value_of` has a value for.
pub fn expand<'a>(text: &str, mut value_of: impl FnMut(&str) -> Option<&'a [u8]>) -> Vec<u8> {
    let mut expanded = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        expanded.extend_from_slice(before.as_bytes());
        if let Some((name, tail)) = after.strip_prefix('(').and_then(|inner| inner.split_once(')')) {
            let written = &rest.as_bytes()[before.len()..rest.len() - tail.len()];
            expanded.extend_from_slice(value_of(name).unwrap_or(written));
            rest = tail;
        } else {
            expanded.push(b'$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    expanded.extend_from_slice(rest.as_bytes());
    expanded
}

/// Expands a `subPathExpr`.
///
/// # Errors
/// A variable is unset or empty: the path would lose a level, and containers would share a directory.
pub fn expand_sub_path(expr: &str, env: &[(String, String)]) -> Result<String, Error> {
    let mut missing = BTreeSet::new();
    let path = expand(expr, |name| {
        let found = env.iter().rfind(|(key, _)| key == name).filter(|(_, value)| !value.is_empty());
        if found.is_none() {
            missing.insert(name.to_owned());
        }
        found.map(|(_, value)| value.as_bytes())
    });
    if !missing.is_empty() {
        return Err(Error(format!("missing value for {}", Vec::from_iter(missing).join(", "))));
    }
    Ok(String::from_utf8_lossy(&path).into_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn expanded(text: &str) -> String {
        String::from_utf8(expand(text, |name| (name == "A").then_some(&b"$(A)!"[..]))).unwrap()
    }

    #[test]
    fn references_escapes_and_fragments() {
        for (text, expected) in [
            ("x$(A)y", "x$(A)!y"),
            ("$$(A)", "$(A)"),
            ("$$$(A)", "$$(A)!"),
            ("$(B) $() ${A} $A é$é", "$(B) $() ${A} $A é$é"),
            ("$(A$(A))", "$(A$(A))"),
            ("$(A $$", "$(A $"),
            ("end$", "end$"),
        ] {
            assert_eq!(expanded(text), expected, "{text}");
        }
    }

    #[test]
    fn a_sub_path_needs_every_value() {
        let env = [("A".to_owned(), "a".to_owned()), ("E".to_owned(), String::new())];
        assert_eq!(expand_sub_path("logs/$(A)", &env).unwrap(), "logs/a");
        assert_eq!(
            expand_sub_path("$(X)/$(E)/$(X)", &env).unwrap_err().to_string(),
            "missing value for E, X"
        );
    }

    proptest! {
        #![proptest_config(crate::testing::seeded())]
        #[test]
        fn doubling_every_dollar_protects_a_text(text in "[$()Aé]{0,12}") {
            expanded(&text);
            prop_assert_eq!(expanded(&text.replace('$', "$$")), text);
        }
    }
}
