//! Validation of ControllerRevision.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateControllerRevisionCreate`).

use keelson_schema::Value;

use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata::{self, subdomain_name};

fn validate_common(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    out.not_negative(&object.get("revision"));
}

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    validate_common(out, object);
    let data = object.get("data");
    match data.value {
        None | Some(Value::Null) => out.required(&data, "data is mandatory"),
        Some(Value::Object(_)) => {}
        Some(Value::Raw(raw)) if raw.as_ref() == b"null" => out.required(&data, "data is mandatory"),
        Some(Value::Raw(raw)) if raw.trim_ascii_start().starts_with(b"{") => {}
        Some(_) => out.required(&data, "data must be a valid JSON object"),
    }
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    validate_common(out, object);
    out.immutable(&object.get("data"), &old.get("data"), "json");
}
