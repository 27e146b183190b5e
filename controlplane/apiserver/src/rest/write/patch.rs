//! The patch handler, including server-side apply.
//!
//! # Invariants
//! - A patch is applied to the stored object, and again after a conflict.
//! - The result takes the path of an update.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/patch.go`; the patches themselves are in `controlplane/merge`.

use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use keelson_merge::apply::ApplyError;
use keelson_merge::json_patch::{self, JsonPatch};
use keelson_merge::{from_unstructured, go, strategic};
use keelson_schema::codec::{self, CodecError, Decoded, Format};
use keelson_schema::json::{self, Shallow, TypeMeta};
use keelson_schema::{Object, Value, yaml};

use super::body::{NOT_CONVERTED, SCHEME, left_out_warning, split_yaml_errors};
use crate::StatusError;
use crate::field::{ErrorType, FieldError};
use crate::metadata;
use crate::offload;
use crate::request::options::{WriteKind, WriteOptions};
use crate::response::{self, ApiResponse, header_value};
use crate::rest::{Call, Part, RETRIES_MAX};
use crate::status_error::Qualified;
use crate::store::StoredObject;

/// Operations of a JSON patch at most.
const OPERATIONS_MAX: usize = 10_000;
/// Bytes that the copies of a JSON patch add at most: more than any object may have.
const COPIED_BYTES_MAX: usize = 16 << 20;

/// A parsed patch body.
enum Patch {
    Json(JsonPatch),
    Merge(Bytes),
    Strategic(Object),
    Apply(Object),
}

/// A patch and its strict decoding errors, which `fieldValidation` turns into warnings or a rejection.
struct ParsedPatch {
    patch: Patch,
    strict: Vec<String>,
    /// The number of YAML documents after the first.
    documents_left_out: usize,
}

impl ParsedPatch {
    fn new(patch: Patch, strict: Vec<String>) -> ParsedPatch {
        ParsedPatch { patch, strict, documents_left_out: 0 }
    }
}

/// The patched object and its warnings.
struct Patched {
    object: Object,
    warnings: Vec<String>,
}

impl Call<'_> {
    pub(in crate::rest) async fn patch(&self) -> Result<ApiResponse, StatusError> {
        let form = PatchType::from_headers(self.request.headers())?;
        let negotiated = self.negotiate()?;
        let options = WriteOptions::parse(self.query);
        let writing = if form == PatchType::Apply { WriteKind::Apply } else { WriteKind::Patch };
        Self::check_options("PatchOptions", &options.validate(writing))?;
        let text = self.request.body().clone();
        let length = offload::length(form.format(), &text);
        let check = {
            let text = text.clone();
            move || form.check(&text)
        };
        self.server.offload.run(length, check).await?;
        if let Some(audit_context) = self.audit_context() {
            audit_context.log_request_patch(|| form.as_json(&text));
        }
        let mut current = match self.get_stored(&self.info.name).await {
            // An apply to a subresource creates nothing.
            Err(error) if error.code == 404 && form == PatchType::Apply && self.part == Part::Main => None,
            current => Some(current?),
        };
        let strict = options.field_validation != "Ignore";
        let read = self.server.offload.run(length, move || form.parse(&text, strict)).await?;
        for _ in 0..RETRIES_MAX {
            let done = match &current {
                Some(stored) => self.patch_existing(stored, &read, &options).await?,
                None => self.patch_missing(&read, &options).await?,
            };
            match done {
                Ok((code, object, warnings)) => {
                    let response = self.object_response(&negotiated, code, &object);
                    let response = response::with_warnings(response, &warnings);
                    let left_out = left_out_warning(read.documents_left_out);
                    return Ok(response::with_first_warning(response, left_out.as_deref()));
                }
                Err(newer) => current = Some(newer),
            }
        }
        Err(self.retries_exhausted())
    }

    /// Patches the stored object; on a conflict, returns the newer one.
    async fn patch_existing(
        &self,
        current: &StoredObject,
        read: &ParsedPatch,
        options: &WriteOptions,
    ) -> Result<Result<PatchResult, StoredObject>, StatusError> {
        let old = self.live_object(current)?;
        let patched = match &read.patch {
            Patch::Apply(said) => self.applied(said, &read.strict, Some(&old), options).await,
            _ => self.patched(read, &old, options),
        };
        let Patched { mut object, mut warnings } = patched?;
        if !matches!(read.patch, Patch::Apply(_)) {
            self.update_managed_fields(Some(&old), &mut object).await;
        }
        metadata::ensure_namespace(metadata::of(&mut object), self.namespace())?;
        self.check_name(&object)?;
        let done = self.admit_and_update(current, &old, object, options.is_dry_run(), &mut warnings).await?;
        Ok(done.map(|updated| (StatusCode::OK, updated, warnings)))
    }

    /// Creates an object by an apply, or returns the one that was created concurrently.
    async fn patch_missing(
        &self,
        read: &ParsedPatch,
        options: &WriteOptions,
    ) -> Result<Result<PatchResult, StoredObject>, StatusError> {
        let Patch::Apply(said) = &read.patch else {
            return Err(StatusError::not_found(self.served.qualified(), &self.info.name));
        };
        let Patched { mut object, mut warnings } = self.applied(said, &read.strict, None, options).await?;
        let found = metadata::of(&mut object);
        if let Some(uid) = found.str("uid") {
            let why = format!(
                "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
            );
            return Err(StatusError::conflict(self.served.qualified(), &self.info.name, &why));
        }
        metadata::ensure_namespace(found, self.namespace())?;
        self.check_name(&object)?;
        let made = self.create_on_update(object, options.is_dry_run(), &mut warnings).await?;
        Ok(made.map(|created| (StatusCode::CREATED, created, warnings)))
    }

    /// The object after the patch, as if a client had sent it.
    fn patched(
        &self,
        read: &ParsedPatch,
        old: &Object,
        options: &WriteOptions,
    ) -> Result<Patched, StatusError> {
        let schema = self.schema;
        let document = || {
            let mut text = Vec::with_capacity(4096);
            json::write_object(schema, self.id, old, &mut text);
            Bytes::from(text)
        };
        let text = match &read.patch {
            Patch::Json(patch) => {
                patch.apply(&document(), COPIED_BYTES_MAX).map_err(|_| StatusError::unprocessable())?
            }
            Patch::Merge(patch) => json_patch::merge(&document(), patch),
            Patch::Strategic(patch) => return self.strategic_merge(patch, &read.strict, old, options),
            Patch::Apply(_) => unreachable!("the field manager handles an apply"),
        };
        let text = Bytes::from(text);
        let shown = || String::from_utf8_lossy(&text).into_owned();
        let strict = options.field_validation != "Ignore";
        let mut decoded = codec::decode(schema, Format::Json, &text, None, strict).map_err(|error| {
            let why = match error {
                CodecError::NotRegistered { .. } => format!("{error} {SCHEME}"),
                other => other.to_string(),
            };
            invalid_patch(&shown(), &why)
        })?;
        self.prune_and_default(&mut decoded);
        if decoded.meta.kind != self.served.kind.kind && self.custom().is_none() {
            return Err(invalid_patch(&shown(), &self.no_conversion(&decoded.meta)));
        }
        self.check_strict(decoded, &read.strict, shown, options)
    }

    /// The object after a strategic merge patch.
    fn strategic_merge(
        &self,
        patch: &Object,
        strict: &[String],
        old: &Object,
        options: &WriteOptions,
    ) -> Result<Patched, StatusError> {
        let schema = self.schema;
        let plain = json::to_unstructured(schema, self.id, old);
        let merged =
            strategic::patch(schema, self.id, plain, patch.clone()).map_err(|error| match error {
                strategic::PatchError::Malformed(why) => StatusError::bad_request(why),
                strategic::PatchError::Unsupported(_) => StatusError::unprocessable(),
                strategic::PatchError::Other(why) => StatusError::unclassified(why),
            })?;
        let shown = || go::format_value(&Value::Object(patch.clone()));
        let restored =
            from_unstructured(schema, self.id, &merged).map_err(|why| invalid_patch(&shown(), &why))?;
        self.check_strict(self.as_decoded(restored), strict, shown, options)
    }

    /// The object after an apply.
    async fn applied(
        &self,
        said: &Object,
        strict: &[String],
        old: Option<&Object>,
        options: &WriteOptions,
    ) -> Result<Patched, StatusError> {
        let object = self.server_side_apply(old, said, options).await.map_err(|error| match error {
            ApplyError::Malformed(why) => StatusError::bad_request(why),
            ApplyError::Conflicts(conflicts) => StatusError::apply_conflict(&conflicts),
            ApplyError::Failed(why) => StatusError::unclassified(why),
        })?;
        if options.field_validation == "Strict" && !strict.is_empty() {
            let why = format!("error strict decoding patch: {}", strict.join(", "));
            return Err(StatusError::bad_request(why));
        }
        let mut decoded = self.as_decoded(json::Decoded { object, strict: Vec::new() });
        self.prune_and_default(&mut decoded);
        let object = self.default_and_convert(decoded).map_err(StatusError::unclassified)?;
        let warnings = if options.field_validation == "Ignore" {
            Vec::new()
        } else {
            strict.iter().flat_map(|found| split_yaml_errors(found)).collect()
        };
        Ok(Patched { object, warnings })
    }

    /// Rejects, or warns about, unknown and duplicate fields in the object and its patch.
    fn check_strict(
        &self,
        decoded: Decoded,
        patch: &[String],
        shown: impl Fn() -> String,
        options: &WriteOptions,
    ) -> Result<Patched, StatusError> {
        let found = [patch, &decoded.strict].concat();
        if options.field_validation == "Strict" && !found.is_empty() {
            return Err(invalid_patch(&shown(), &codec::strict_error(&found)));
        }
        let object = self.default_and_convert(decoded).map_err(|why| invalid_patch(&shown(), &why))?;
        let warnings = if options.field_validation == "Ignore" { Vec::new() } else { found };
        Ok(Patched { object, warnings })
    }

    /// An object of the version of the path, as if it had been decoded.
    fn as_decoded(&self, decoded: json::Decoded) -> Decoded {
        let kind = self.served.kind;
        let meta =
            TypeMeta { group: kind.group.into(), version: kind.version.into(), kind: kind.kind.into() };
        Decoded { meta, id: self.id, object: decoded.object, strict: decoded.strict, documents_left_out: 0 }
    }
}

/// Checks that `Content-Type` is a known patch type.
pub(crate) fn check_patch_type(headers: &HeaderMap) -> Result<(), StatusError> {
    PatchType::from_headers(headers).map(drop)
}

/// Status code, object and warnings.
type PatchResult = (StatusCode, Object, Vec<String>);

/// The error for a result that is no object of the kind; `shown` is the value that it quotes.
fn invalid_patch(shown: &str, why: &str) -> StatusError {
    let error = FieldError::of_str(ErrorType::Invalid, "patch", shown, why);
    StatusError::invalid(Qualified::default(), "", &[error])
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rest) enum PatchType {
    Json,
    Merge,
    Strategic,
    Apply,
}

impl PatchType {
    fn from_headers(headers: &HeaderMap) -> Result<PatchType, StatusError> {
        PatchType::from_media_type(header_value(headers, header::CONTENT_TYPE.as_str()))
            .ok_or_else(StatusError::unsupported_patch)
    }

    pub(in crate::rest) fn from_media_type(media_type: &str) -> Option<PatchType> {
        Some(match media_type.split(';').next().unwrap_or_default().trim() {
            "application/json-patch+json" => PatchType::Json,
            "application/merge-patch+json" => PatchType::Merge,
            "application/strategic-merge-patch+json" => PatchType::Strategic,
            "application/apply-patch+yaml" => PatchType::Apply,
            _ => return None,
        })
    }

    fn format(self) -> Format {
        if self == PatchType::Apply { Format::Yaml } else { Format::Json }
    }

    /// Whether the body is well-formed.
    fn check(self, body: &Bytes) -> Result<(), StatusError> {
        if self == PatchType::Apply {
            // Upstream passes what looks like JSON, so its errors are those of decoding.
            let why =
                if body.trim_ascii_start().starts_with(b"{") { None } else { yaml::to_json(body).err() };
            return why
                .map_or(Ok(()), |why| Err(StatusError::bad_request(format!("error encoding patch: {why}"))));
        }
        json::check(body).map_err(|_| StatusError::bad_request("invalid JSON patch"))
    }

    /// The patch as the audit log records it.
    fn as_json(self, text: &Bytes) -> Option<Bytes> {
        if self == PatchType::Apply {
            yaml::to_json(text).ok().map(|read| read.json.into())
        } else {
            Some(text.clone())
        }
    }

    fn parse(self, text: &Bytes, strict: bool) -> Result<ParsedPatch, StatusError> {
        let undecodable = |why: String| StatusError::bad_request(format!("error decoding patch: {why}"));
        match self {
            PatchType::Json => {
                let (value, mut found) = json::decode_any_strict(text).map_err(undecodable)?;
                match unknown_in_operations(&value) {
                    Ok(unknown) => found.extend(unknown),
                    Err(why) => return Err(undecodable(why)),
                }
                let patch = JsonPatch::new(text).ok_or_else(StatusError::unprocessable)?;
                let count = patch.len();
                if count > OPERATIONS_MAX {
                    let why = "The allowed maximum operations in a JSON patch is";
                    return Err(StatusError::too_large(&format!("{why} {OPERATIONS_MAX}, got {count}")));
                }
                let found = found.into_iter().map(|found| format!("json patch {found}")).collect();
                Ok(ParsedPatch::new(Patch::Json(patch), found))
            }
            PatchType::Merge => {
                let decoded = json::decode_untyped(text, strict).map_err(undecodable)?;
                if Shallow::new(text).is_none() {
                    return Err(StatusError::bad_request("Invalid JSON Patch"));
                }
                Ok(ParsedPatch::new(Patch::Merge(text.clone()), decoded.strict))
            }
            PatchType::Strategic => {
                let decoded = json::decode_untyped(text, strict).map_err(StatusError::bad_request)?;
                Ok(ParsedPatch::new(Patch::Strategic(decoded.object), decoded.strict))
            }
            PatchType::Apply => {
                let converted =
                    yaml::to_json(text).map_err(|why| undecodable(format!("{NOT_CONVERTED}{why}")))?;
                let decoded = json::decode_untyped(&converted.json.into(), false).map_err(|why| {
                    undecodable(format!("error unmarshaling JSON: while decoding JSON: {why}"))
                })?;
                Ok(ParsedPatch {
                    patch: Patch::Apply(decoded.object),
                    strict: Vec::from_iter(converted.duplicates.map(|why| format!("{NOT_CONVERTED}{why}"))),
                    documents_left_out: converted.documents_left_out,
                })
            }
        }
    }
}

/// Unknown fields in the operations of a JSON patch.
///
/// # Errors
/// A malformed operation, in the words of Go's decoder.
fn unknown_in_operations(patch: &Value) -> Result<Vec<String>, String> {
    let misfit = |value: &Value, place: &str| {
        let found = match value {
            Value::Object(_) => "object",
            Value::List(_) => "array",
            Value::Bool(_) => "bool",
            Value::Null => "null",
            Value::String(_) => "string",
            _ => "number",
        };
        format!("json: cannot unmarshal {found} into Go {place}")
    };
    let Value::List(operations) = patch else {
        return Err(misfit(patch, "value of type []handlers.jsonPatchOp"));
    };
    let mut unknown = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        let fields = match operation {
            Value::Object(fields) => fields,
            Value::Null => continue,
            other => return Err(misfit(other, "value of type handlers.jsonPatchOp")),
        };
        for (name, value) in fields.iter() {
            match (name.as_str(), value) {
                ("value", _) | ("op" | "path" | "from", Value::String(_) | Value::Null) => {}
                ("op" | "path" | "from", value) => {
                    return Err(misfit(value, &format!("struct field jsonPatchOp.{name} of type string")));
                }
                _ => unknown.push(format!("unknown field \"[{at}].{name}\"")),
            }
        }
    }
    Ok(unknown)
}
