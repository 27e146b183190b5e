//! Validation of ControllerRevision.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateControllerRevisionCreate`).

use keelson_schema::Value;

use crate::validate::faults::Faults;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::place::Place;

fn whole(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    out.not_negative(&object.get("revision"));
}

pub(crate) fn created(out: &mut Faults, object: &Place) {
    whole(out, object);
    let data = object.get("data");
    match data.value {
        None | Some(Value::Null) => out.required(&data, "data is mandatory"),
        Some(Value::Object(_)) => {}
        Some(Value::Raw(raw)) if raw.as_ref() == b"null" => out.required(&data, "data is mandatory"),
        Some(Value::Raw(raw)) if raw.trim_ascii_start().starts_with(b"{") => {}
        Some(_) => out.required(&data, "data must be a valid JSON object"),
    }
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    whole(out, object);
    out.immutable(&object.get("data"), &old.get("data"), "json");
}
