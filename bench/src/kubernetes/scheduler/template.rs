//! Go's `text/template`, as far as upstream's scheduler cases use it.
//!
//! # Invariants
//! - An action that is not supported is an error that quotes it.

/// The values that a template sees.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// `.Index`: the object's number, from 0.
    pub(super) index: usize,
    /// `.Count`: the number of objects that are made from the template.
    pub(super) count: usize,
}

/// The text with every action replaced by its value.
pub(super) fn render(template: &str, place: Place) -> Result<String, String> {
    let mut text = String::with_capacity(template.len());
    let mut rest = template;
    while let Some((before, opened)) = rest.split_once("{{") {
        let (action, after) = opened.split_once("}}").ok_or("an action is not closed by }}")?;
        let value = evaluate(action, place).ok_or_else(|| {
            format!(
                "cannot evaluate {{{{{action}}}}}: supported are .Index, .Count, whole numbers, and DivideInt or Mod \
                 of two of these with a divisor other than 0"
            )
        })?;
        text.push_str(before);
        text.push_str(&value.to_string());
        rest = after;
    }
    Ok(text + rest)
}

fn evaluate(action: &str, place: Place) -> Option<usize> {
    let operand = |word: &str| match word {
        ".Index" => Some(place.index),
        ".Count" => Some(place.count),
        number => number.parse().ok(),
    };
    match action.split_whitespace().collect::<Vec<_>>()[..] {
        [word] => operand(word),
        ["DivideInt", left, right] => operand(left)?.checked_div(operand(right)?),
        ["Mod", left, right] => operand(left)?.checked_rem(operand(right)?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: Place = Place { index: 14, count: 40 };

    #[test]
    fn actions_become_their_values() {
        let text = render("a-{{.Index}}: 9{{ Mod .Index 12 }} {{ DivideInt 100 .Count }}Mi {}", PLACE);
        assert_eq!(text.as_deref(), Ok("a-14: 92 2Mi {}"));
    }

    #[test]
    fn other_actions_are_refused_by_name() {
        for action in ["{{if .x}}", "{{ .Other }}", "{{Mod .Index 0}}", "{{AddInt 1 2}}"] {
            let error = render(action, PLACE).expect_err(action);
            assert!(error.contains(action), "{error}");
        }
        assert!(render("{{ .Index", PLACE).is_err());
    }
}
