//! The files that `fileKeyRef` reads: lines of `NAME='value'`, a subset of the shell's syntax.
//!
//! # Invariants
//! - The first assignment of a name counts, and nothing after it is read.
//! - An error names a line, never its content, which may be secret.
//!
//! Source: kubernetes `pkg/kubelet/util/env`.

/// The value of `key`; empty if the file has none.
pub(crate) fn lookup(file: &[u8], key: &str) -> Result<Vec<u8>, String> {
    let lines = file.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    let mut lines = lines.zip(1..);
    while let Some((line, number)) = lines.next() {
        let malformed = |problem: &str| format!("line {number}: {problem}");
        if is_blank_or_comment(line) {
            continue;
        }
        let (name, assigned) =
            split(line.trim_ascii_start(), b'=').ok_or_else(|| malformed("missing '='"))?;
        if name.last().is_none_or(u8::is_ascii_whitespace) {
            return Err(malformed("a name must stand directly before '='"));
        }
        let mut value = Vec::new();
        // As in a shell, a blank after the sign assigns nothing.
        if !assigned.first().is_some_and(u8::is_ascii_whitespace) {
            let mut rest =
                assigned.strip_prefix(b"'").ok_or_else(|| malformed("the value needs single quotes"))?;
            let (last, after) = loop {
                if let Some(parts) = split(rest, b'\'') {
                    break parts;
                }
                value.extend_from_slice(rest);
                value.push(b'\n');
                rest = lines.next().ok_or_else(|| malformed("the quote is never closed"))?.0;
            };
            value.extend_from_slice(last);
            if !is_blank_or_comment(after) {
                return Err(malformed("only a comment may follow the closing quote"));
            }
        }
        if name == key.as_bytes() {
            return Ok(value);
        }
    }
    Ok(Vec::new())
}

fn is_blank_or_comment(text: &[u8]) -> bool {
    text.trim_ascii_start().first().is_none_or(|byte| *byte == b'#')
}

fn split(text: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|byte| *byte == separator)?;
    Some((&text[..at], &text[at + 1..]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_and_errors() {
        for (file, expected) in [
            ("# c\r\n\r\n\tB='x=y'\r\n A='1 # 2' # c\r\nA='3'\nbroken", "1 # 2"),
            ("B='A=\n'\nA='one\r\ntwo'", "one\ntwo"),
            ("A= 'x'", ""),
            ("B='x'", ""),
            ("\nA", "line 2: missing '='"),
            ("A ='x'", "line 1: a name must stand directly before '='"),
            ("A=x", "line 1: the value needs single quotes"),
            ("A='x\ny", "line 1: the quote is never closed"),
            ("A='x'y", "line 1: only a comment may follow the closing quote"),
        ] {
            let found = lookup(file.as_bytes(), "A").map(|value| String::from_utf8(value).unwrap());
            assert_eq!(found.unwrap_or_else(|error| error), expected, "{file:?}");
        }
    }

    proptest! {
        #![proptest_config(crate::testing::seeded())]
        #[test]
        fn any_value_without_quote_or_return_is_read_back(bytes in any::<Vec<u8>>(), near in "[A='# \n\r]{0,12}") {
            let _ = (lookup(&bytes, "A"), lookup(near.as_bytes(), "A"));
            let value: Vec<u8> = bytes.into_iter().filter(|byte| !b"'\r".contains(byte)).collect();
            prop_assert_eq!(lookup(&[b"A='", &value[..], b"'"].concat(), "A"), Ok(value));
        }
    }
}
