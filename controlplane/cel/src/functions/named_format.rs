//! The `format` library: named string formats such as `dns1123Label`.
//!
//! # Invariants
//! - The messages are those of upstream's validation.
//!
//! Source: k8s.io/apiserver, pkg/cel/library/format.go; k8s.io/kube-openapi, pkg/validation/strfmt.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keelson_schema::go::url;
use keelson_schema::names;

use super::{Run, time};
use crate::value::{Value, ValueResult, no_overload};

/// A named format.
#[derive(Debug)]
pub struct Format {
    /// The display name.
    pub(crate) name: &'static str,
    /// The regex length used for costs.
    pub(crate) pattern: u64,
    validate: fn(&str) -> Vec<String>,
}

static FORMATS: [(&str, Format); 13] = [
    ("dns1123Label", Format { name: "DNS1123Label", pattern: 30, validate: names::dns_label }),
    ("dns1123Subdomain", Format { name: "DNS1123Subdomain", pattern: 60, validate: names::dns_subdomain }),
    ("dns1035Label", Format { name: "DNS1035Label", pattern: 30, validate: names::dns_1035_label }),
    ("qualifiedName", Format { name: "QualifiedName", pattern: 60, validate: names::label_key }),
    ("labelValue", Format { name: "LabelValue", pattern: 40, validate: names::label_value }),
    (
        "dns1123LabelPrefix",
        Format {
            name: "DNS1123LabelPrefix",
            pattern: 30,
            validate: |text| names::dns_label(&mask_trailing_dash(text)),
        },
    ),
    (
        "dns1123SubdomainPrefix",
        Format {
            name: "DNS1123SubdomainPrefix",
            pattern: 60,
            validate: |text| names::dns_subdomain(&mask_trailing_dash(text)),
        },
    ),
    (
        "dns1035LabelPrefix",
        Format {
            name: "DNS1035LabelPrefix",
            pattern: 30,
            validate: |text| names::dns_1035_label(&mask_trailing_dash(text)),
        },
    ),
    (
        "uri",
        Format { name: "URI", pattern: 1103, validate: |text| url::check(text).err().into_iter().collect() },
    ),
    (
        "uuid",
        Format {
            name: "uuid",
            pattern: 70,
            validate: |text| unless(is_uuid(text), "does not match the UUID format"),
        },
    ),
    (
        "byte",
        Format { name: "byte", pattern: 84, validate: |text| unless(is_base64(text), "invalid base64") },
    ),
    ("date", Format { name: "date", pattern: 71, validate: |text| unless(is_date(text), "invalid date") }),
    (
        "datetime",
        Format {
            name: "datetime",
            pattern: 71,
            validate: |text| unless(is_datetime(text), "invalid datetime"),
        },
    ),
];

fn unless(right: bool, message: &str) -> Vec<String> {
    if right { Vec::new() } else { vec![message.to_owned()] }
}

/// A prefix may end with a dash, since more will follow.
fn mask_trailing_dash(text: &str) -> String {
    match text.strip_suffix('-') {
        // Upstream drops the letter before the dash as well.
        Some(rest) if !rest.is_empty() => {
            let cut = rest.char_indices().next_back().map_or(0, |(at, _)| at);
            format!("{}a", &rest[..cut])
        }
        _ => text.to_owned(),
    }
}

/// Whether a string is a UUID, with or without dashes, in any case.
pub fn is_uuid(text: &str) -> bool {
    let mut rest = text;
    for (at, digits) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        if at > 0 {
            rest = rest.strip_prefix('-').unwrap_or(rest);
        }
        let Some((part, after)) = rest.split_at_checked(digits) else { return false };
        if !part.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return false;
        }
        rest = after;
    }
    rest.is_empty()
}

fn is_base64(text: &str) -> bool {
    !text.is_empty() && BASE64_STANDARD.decode(text).is_ok()
}

/// Whether a string is a date: `2006-01-02`.
pub fn is_date(text: &str) -> bool {
    text.len() == 10 && time::parse(&format!("{text}T00:00:00Z")).is_some()
}

/// Whether a string is a date-time. Upstream ignores everything from a second `t` on, and accepts any character before
/// the fraction.
pub fn is_datetime(text: &str) -> bool {
    let lower = text.to_lowercase();
    let mut parts = lower.split('t');
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else { return false };
    if !is_date(date) || !time.is_char_boundary(8) || time.len() < 9 {
        return false;
    }
    let (clock, rest) = time.split_at(8);
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let numbers: Vec<&str> = clock.split(':').collect();
    if numbers.len() != 3 || !numbers.iter().all(|part| part.len() == 2 && digits(part)) {
        return false;
    }
    let is_zone = |zone: &str| {
        zone == "z"
            || zone.strip_prefix(['+', '-']).and_then(|zone| zone.split_once(':')).is_some_and(
                |(hours, minutes)| hours.len() == 2 && minutes.len() == 2 && digits(hours) && digits(minutes),
            )
    };
    let mut characters = rest.chars();
    characters.next();
    let fraction = characters.as_str().trim_start_matches(|one: char| one.is_ascii_digit());
    let has_fraction = fraction.len() < characters.as_str().len();
    let in_time = numbers[0] <= "23" && numbers[1] <= "59" && numbers[2] <= "59";
    in_time && (is_zone(rest) || has_fraction && is_zone(fraction))
}

fn named(name: &str) -> Option<&'static Format> {
    FORMATS.iter().find(|(known, _)| *known == name).map(|(_, format)| format)
}

macro_rules! constants {
    ($id:expr, $($name:literal),*) => {
        match $id {
            $(concat!("format.", $name) => {
                Some(|_| named($name).map_or_else(no_overload, |format| Ok(Value::Format(format))))
            })*
            _ => None,
        }
    };
}

pub(super) fn run(id: &str) -> Option<Run> {
    match id {
        "format-named" => Some(|values| {
            let Value::String(name) = &values[0] else { return no_overload() };
            Ok(named(name).map_or(Value::Optional(None), |format| Value::some(Value::Format(format))))
        }),
        "format-validate" => Some(validate),
        id => constants!(
            id,
            "dns1123Label",
            "dns1123Subdomain",
            "dns1035Label",
            "qualifiedName",
            "labelValue",
            "dns1123LabelPrefix",
            "dns1123SubdomainPrefix",
            "dns1035LabelPrefix",
            "uri",
            "uuid",
            "byte",
            "date",
            "datetime"
        ),
    }
}

fn validate<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let [Value::Format(format), Value::String(text)] = values else { return no_overload() };
    let errors = (format.validate)(text);
    if errors.is_empty() {
        return Ok(Value::Optional(None));
    }
    Ok(Value::some(Value::list(errors.into_iter().map(Value::string).collect())))
}
