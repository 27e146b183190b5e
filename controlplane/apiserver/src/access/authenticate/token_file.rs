//! The static token file: CSV with token, user, UID and a quoted, comma-separated list of groups.
//!
//! Source: k8s.io/apiserver `authentication/token/tokenfile`.

use std::collections::HashMap;

use crate::access::Identity;

/// A line with too few columns.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: expected at least 3 columns (token, user name, user uid), found {columns}")]
pub struct TokenFileError {
    /// Which line, from 1 on.
    pub line: usize,
    /// How many columns it has.
    pub columns: usize,
}

/// Users by their tokens.
///
/// # Errors
/// The first line with too few columns.
pub fn parse_token_file(text: &str) -> Result<HashMap<String, Identity>, TokenFileError> {
    let mut found = HashMap::new();
    for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let columns = columns(line);
        let [token, user, uid, rest @ ..] = columns.as_slice() else {
            return Err(TokenFileError { line: at + 1, columns: columns.len() });
        };
        if token.is_empty() {
            tracing::warn!(line = at + 1, "ignoring token file line with an empty token");
            continue;
        }
        let groups = rest.first().map(|groups| groups.split(',').map(str::to_owned).collect());
        let user_info = Identity {
            user: user.clone(),
            uid: uid.clone(),
            groups: groups.unwrap_or_default(),
            ..Identity::default()
        };
        found.insert(token.clone(), user_info);
    }
    Ok(found)
}

/// Splits a CSV line; inside quotes a comma is literal, and two quotes stand for one.
fn columns(line: &str) -> Vec<String> {
    let (mut columns, mut quoted) = (vec![String::new()], false);
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if quoted && letters.peek() == Some(&'"') => {
                columns.last_mut().expect("one").extend(letters.next())
            }
            '"' => quoted = !quoted,
            ',' if !quoted => columns.push(String::new()),
            letter => columns.last_mut().expect("one").push(letter),
        }
    }
    columns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_stand_in_quotes() {
        let found = parse_token_file("abc,jane,7,\"dev,ops\"\n\ndef,\"a \"\"b\"\"\",8\n,nobody,9\n").unwrap();
        assert_eq!((found["abc"].user.as_str(), found["abc"].uid.as_str()), ("jane", "7"));
        assert_eq!(found["abc"].groups, ["dev", "ops"]);
        assert_eq!(found["def"].user, "a \"b\"");
        assert_eq!(found.len(), 2);
        assert_eq!(parse_token_file("a,b,c\nd,e").unwrap_err(), TokenFileError { line: 2, columns: 2 });
    }
}
