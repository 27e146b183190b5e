//! Email addresses, as Go parses them.
//!
//! Source: Go's `net/mail` (`ParseAddress`), RFC 5322.

/// Whether a text is an address, with or without a name before it.
pub(super) fn is_address(text: &str) -> bool {
    let text = text.trim_matches([' ', '\t']);
    let address = match text.strip_suffix('>') {
        Some(rest) => match rest.rsplit_once('<') {
            Some((name, address)) if is_phrase(name) => address,
            _ => return false,
        },
        None => text,
    };
    let Some((local, domain)) = address.rsplit_once('@') else { return false };
    let is_literal = domain.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    (is_dotted(local) || is_quoted(local))
        && is_literal.map_or_else(|| is_dotted(domain), |address| address.parse::<std::net::IpAddr>().is_ok())
}

fn is_atom(text: &str) -> bool {
    let is_part = |letter: char| {
        letter.is_ascii_alphanumeric() || !letter.is_ascii() || "!#$%&'*+-/=?^_`{|}~".contains(letter)
    };
    !text.is_empty() && text.chars().all(is_part)
}

fn is_dotted(text: &str) -> bool {
    text.split('.').all(is_atom)
}

fn is_quoted(text: &str) -> bool {
    let Some(inner) = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else { return false };
    let mut letters = inner.chars();
    while let Some(letter) = letters.next() {
        let is_fine = match letter {
            '\\' => letters.next().is_some_and(|next| !next.is_control()),
            '"' => false,
            _ => letter == '\t' || !letter.is_control(),
        };
        if !is_fine {
            return false;
        }
    }
    !inner.is_empty()
}

/// The name before an address: words, each of which may be quoted.
fn is_phrase(text: &str) -> bool {
    let text = text.trim();
    text.is_empty() || is_quoted(text) || text.split_whitespace().all(is_dotted)
}

#[cfg(test)]
mod tests {
    use super::is_address;

    #[test]
    fn an_address_has_a_name_and_a_domain() {
        for right in ["a@b.c", "a.b+c@d", "\"a b\"@c", "Jane Doe <jane@example.com>", "a@[127.0.0.1]"] {
            assert!(is_address(right), "{right}");
        }
        for wrong in ["", "a", "@b", "a@", "a..b@c", "a b@c", "a@b@c", "a@.b", "\"a@b", "a@b>"] {
            assert!(!is_address(wrong), "{wrong}");
        }
    }
}
