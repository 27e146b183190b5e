//! Converts a `LabelSelector` to a selector, and a selector to a string.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1/helpers.go` (`LabelSelectorAsSelector`), `labels`.

use std::fmt;

use crate::go::quoted;
use crate::{Object, Value};

use super::labels::{Operator, Requirement, Selector};

/// Converts a `LabelSelector`. The caller handles a missing one, which matches nothing.
///
/// # Errors
/// Upstream's message.
pub fn of_object(object: &Object) -> Result<Selector, String> {
    let mut found = of_labels(object.object("matchLabels"))?;
    for expression in object.list("matchExpressions").iter().filter_map(Value::as_object) {
        let values = expression.list("values").iter().filter_map(Value::as_str).map(str::to_owned).collect();
        let text = |name: &str| expression.str(name).unwrap_or_default();
        found.push(of_expression(text("key").to_owned(), text("operator"), values)?);
    }
    Ok(Selector::of(found))
}

/// The requirement of one of its `matchExpressions`.
///
/// # Errors
/// As above.
pub fn of_expression(key: String, operator: &str, mut values: Vec<String>) -> Result<Requirement, String> {
    let operator = match operator {
        "In" => Operator::In,
        "NotIn" => Operator::NotIn,
        "Exists" => Operator::Exists,
        "DoesNotExist" => Operator::DoesNotExist,
        other => return Err(format!("{} is not a valid label selector operator", quoted(other))),
    };
    values.sort_unstable();
    values.dedup();
    Requirement::new(key, operator, values)
}

/// The selector that demands each label of a map.
///
/// # Errors
/// As above.
pub fn of_map(labels: Option<&Object>) -> Result<Selector, String> {
    of_labels(labels).map(Selector::of)
}

fn of_labels(labels: Option<&Object>) -> Result<Vec<Requirement>, String> {
    let requirement = |(key, value): (&crate::Text, &Value)| {
        let value = value.as_str().unwrap_or_default().to_owned();
        Requirement::new(key.to_string(), Operator::Equals, vec![value])
    };
    labels.into_iter().flat_map(Object::iter).map(requirement).collect()
}

impl fmt::Display for Selector {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, requirement) in self.requirements().iter().enumerate() {
            let comma = if at > 0 { "," } else { "" };
            write!(out, "{comma}{requirement}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, values) = (&self.key, self.values.join(","));
        match self.operator {
            Operator::Equals => write!(out, "{key}={values}"),
            Operator::DoubleEquals => write!(out, "{key}=={values}"),
            Operator::NotEquals => write!(out, "{key}!={values}"),
            Operator::In => write!(out, "{key} in ({values})"),
            Operator::NotIn => write!(out, "{key} notin ({values})"),
            Operator::Exists => write!(out, "{key}"),
            Operator::DoesNotExist => write!(out, "!{key}"),
            Operator::GreaterThan => write!(out, "{key}>{values}"),
            Operator::LessThan => write!(out, "{key}<{values}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_selector_means_the_same() {
        for text in ["", "a=b", "a in (x,y),b notin (z),c,!d,e!=f,g==h,i>1,j<2"] {
            let selector = Selector::parse(text).unwrap();
            assert_eq!(selector.to_string(), text);
        }
    }
}
