//! An admission webhook's response: verification, rejection status and patch.
//!
//! # Invariants
//! - A response with the wrong UID, or with only one of `patch` and `patchType`, is a call failure.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/request/admissionreview.go` (`VerifyAdmissionResponse`),
//! `errors/statuserror.go`.

use bytes::Bytes;
use keelson_merge::json_patch::JsonPatch;
use keelson_schema::codec::{self, Format};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value, json};

use super::review;
use super::source::Hook;
use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::catalog::ServedResource;
use crate::metadata;
use crate::storage_codec;

/// How much a patch may copy: as much as a request may carry.
const COPIED_BYTES_MAX: usize = 3 << 20;

pub(super) struct AdmissionResponse {
    pub(super) allowed: bool,
    pub(super) status: Object,
    pub(super) annotations: Vec<(String, String)>,
    pub(super) warnings: Vec<String>,
    pub(super) patch: Bytes,
    /// `JSONPatch`; older reviews may leave it out.
    pub(super) patch_type: String,
}

/// Parses the response to the request `uid`. v1beta1 is checked less strictly.
pub(super) fn read(
    review: &Object,
    uid: &str,
    may_patch: bool,
    is_stable: bool,
) -> Result<AdmissionResponse, String> {
    let response = review.object("response").ok_or("webhook response was absent")?;
    let patch = match response.get("patch") {
        Some(Value::Bytes(patch)) => patch.clone(),
        _ => Bytes::new(),
    };
    if is_stable {
        check(review, response, uid, may_patch, &patch)?;
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let annotations = response.object("auditAnnotations").into_iter().flat_map(Object::iter);
    Ok(AdmissionResponse {
        allowed: response.get("allowed").and_then(Value::as_bool) == Some(true),
        status: response.object("status").cloned().unwrap_or_default(),
        annotations: annotations.map(|(key, value)| (key.to_string(), text(value))).collect(),
        warnings: response.list("warnings").iter().map(text).collect(),
        patch: if may_patch { patch } else { Bytes::new() },
        patch_type: response.str("patchType").unwrap_or("JSONPatch").to_owned(),
    })
}

fn check(
    review: &Object,
    response: &Object,
    uid: &str,
    may_patch: bool,
    patch: &Bytes,
) -> Result<(), String> {
    let said = response.str("uid").unwrap_or_default();
    if said != uid {
        return Err(format!("expected response.uid={}, got {}", quoted(uid), quoted(said)));
    }
    let (version, kind) = (review.api_version(), review.kind());
    if (version, kind) != ("admission.k8s.io/v1", "AdmissionReview") {
        let version = if version.is_empty() { "/" } else { version };
        let found = format!("{version}, Kind={kind}");
        return Err(format!(
            "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, got {found}"
        ));
    }
    let patch_type = response.get("patchType").map(|found| found.as_str().unwrap_or_default());
    let why = match (may_patch, patch.is_empty(), patch_type) {
        (true, false, None) => "webhook returned response.patch but not response.patchType",
        (true, true, Some(_)) => "webhook returned response.patchType but not response.patch",
        (true, false, Some("")) => r#"webhook returned invalid response.patchType of """#,
        (false, false, _) => "validating webhook may not return response.patch",
        (false, true, Some(_)) => "validating webhook may not return response.patchType",
        _ => return Ok(()),
    };
    Err(why.to_owned())
}

/// A webhook's rejection; its status is passed on to the client.
pub(super) fn to_status_error(webhook: &str, mut status: Object) -> StatusError {
    let denied = format!("admission webhook {} denied the request", quoted(webhook));
    let text = |name: &str| status.str(name).filter(|text| !text.is_empty());
    let message = match text("message").or_else(|| text("reason")) {
        Some(why) => format!("{denied}: {why}"),
        None => format!("{denied} without explanation"),
    };
    let code = status.get("code").and_then(Value::as_i64).and_then(|code| u16::try_from(code).ok());
    let code = code.filter(|code| (400..1000).contains(code)).unwrap_or(400);
    if matches!(status.str("status"), None | Some("" | "Success")) {
        metadata::set(&mut status, "status", "Failure");
    }
    metadata::set(&mut status, "message", &message);
    status.set(Text::fixed("code"), Value::Int(code.into()));
    metadata::set(&mut status, "kind", "Status");
    metadata::set(&mut status, "apiVersion", "v1");
    StatusError::from_status(code, message, status)
}

/// A mutating webhook's JSON patch.
pub(super) struct Patch {
    text: Bytes,
    operations: JsonPatch,
}

/// The patch of a response; `None` if it is empty.
pub(super) fn patch(
    AdmissionResponse { patch: text, patch_type, .. }: &AdmissionResponse,
) -> Result<Option<Patch>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let undecodable = |why: String| format!("received undecodable patch in webhook response: {why}");
    json::check(text).map_err(undecodable)?;
    let operations = JsonPatch::new(text).ok_or_else(|| undecodable(unmarshal_error(text)))?;
    if operations.is_empty() {
        return Ok(None);
    }
    if patch_type != "JSONPatch" {
        return Err(format!("unsupported patch type {}", quoted(patch_type)));
    }
    Ok(Some(Patch { text: text.clone(), operations }))
}

/// Go's error for JSON that is not a list of objects.
fn unmarshal_error(text: &Bytes) -> String {
    let kind = |value: &serde_json::Value| match value {
        serde_json::Value::Null => "null",
        serde_json::Value::Bool(_) => "bool",
        serde_json::Value::Number(_) => "number",
        serde_json::Value::String(_) => "string",
        serde_json::Value::Array(_) => "array",
        serde_json::Value::Object(_) => "object",
    };
    let value: serde_json::Value = serde_json::from_slice(text).unwrap_or_default();
    let wrong = value.as_array().and_then(|all| all.iter().find(|one| !one.is_object() && !one.is_null()));
    let (found, wanted) = wrong.map_or((&value, "Patch"), |wrong| (wrong, "Operation"));
    format!("json: cannot unmarshal {} into Go value of type jsonpatch.{wanted}", kind(found))
}

impl Patch {
    /// The operations, for the audit annotation.
    pub(super) fn value(&self) -> serde_json::Value {
        serde_json::from_slice(&self.text).unwrap_or_default()
    }

    /// The patched object; `None` if it is unchanged.
    pub(super) fn apply(
        &self,
        attributes: &AdmissionAttributes<'_>,
        hook: &Hook,
        served: &ServedResource,
        object: Option<&Object>,
    ) -> Result<Option<Object>, StatusError> {
        let Some(object) = object else {
            let what = "attempted to modify the object, which is not supported for this operation";
            return Err(StatusError::internal(&format!("admission webhook {} {what}", quoted(&hook.name))));
        };
        let schema = attributes.schema();
        let before = review::json(schema, object);
        let internal = |why: &dyn std::fmt::Display| StatusError::internal(&why.to_string());
        let patched = self.operations.apply(&before, COPIED_BYTES_MAX).map_err(|error| internal(&error))?;
        let decoded = codec::decode(schema, Format::Json, &patched.into(), None, false);
        let decoded = decoded.map_err(|error| internal(&error))?;
        let kind = served.kind;
        let made =
            storage_codec::default_and_convert(schema, decoded, kind, &attributes.server.ambient.now());
        let made = made.map_err(|error| internal(&error))?;
        Ok((review::json(schema, &made) != before).then_some(made))
    }
}
