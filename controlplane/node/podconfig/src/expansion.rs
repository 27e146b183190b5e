//! References of the form `$(NAME)` in commands and variables.
//!
//! # Invariants
//! - `$$` is one `$`; a reference without a value, or without its `)`, stays as it is written.
//! - A value is not expanded again.
//!
//! Source: kubernetes `third_party/forked/golang/expansion`.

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

    proptest! {
        #![proptest_config(crate::testing::seeded())]
        #[test]
        fn doubling_every_dollar_protects_a_text(text in "[$()Aé]{0,12}") {
            expanded(&text);
            prop_assert_eq!(expanded(&text.replace('$', "$$")), text);
        }
    }
}
