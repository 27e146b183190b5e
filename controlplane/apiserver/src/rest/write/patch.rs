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
use keelson_merge::document::{self, JsonPatch};
use keelson_merge::{go, restore, strategic};
use keelson_schema::codec::{self, CodecError, Decoded, Format};
use keelson_schema::json::{self, Cut, TypeMeta};
use keelson_schema::{Object, Value, yaml};

use super::body::SCHEME;
use crate::Refusal;
use crate::answer::{self, Answer, word};
use crate::field::{Fault, FieldError};
use crate::metadata;
use crate::offload;
use crate::refusal::Qualified;
use crate::request::options::{WriteOptions, Writing};
use crate::rest::{Call, Part, ROUNDS_MAX};
use crate::store::Kept;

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
struct Read {
    patch: Patch,
    strict: Vec<String>,
}

/// The patched object and its warnings.
struct Patched {
    object: Object,
    warnings: Vec<String>,
}

impl Call<'_> {
    pub(in crate::rest) async fn patch(&self) -> Result<Answer, Refusal> {
        let form = Form::of(self.request.headers())?;
        let wanted = self.wanted()?;
        let options = WriteOptions::parse(self.query);
        let writing = if form == Form::Apply { Writing::Apply } else { Writing::Patch };
        Self::checked_options("PatchOptions", &options.faults(writing))?;
        let text = self.request.body().clone();
        let length = offload::length(form.format(), &text);
        let check = {
            let text = text.clone();
            move || form.check(&text)
        };
        self.server.offload.run(length, check).await?;
        if let Some(trail) = self.trail() {
            trail.patch(|| form.as_json(&text));
        }
        let mut held = match self.held(&self.info.name).await {
            // An apply to a subresource creates nothing.
            Err(refusal) if refusal.code == 404 && form == Form::Apply && self.part == Part::Main => None,
            held => Some(held?),
        };
        let strict = options.field_validation != "Ignore";
        let read = self.server.offload.run(length, move || form.read(&text, strict)).await?;
        for _ in 0..ROUNDS_MAX {
            let done = match &held {
                Some(kept) => self.patch_held(kept, &read, &options).await?,
                None => self.patch_nothing(&read, &options).await?,
            };
            match done {
                Ok((code, object, warnings)) => {
                    let answer = self.object_answer(&wanted, code, &object);
                    return Ok(answer::with_warnings(answer, &warnings));
                }
                Err(newer) => held = Some(newer),
            }
        }
        Err(self.overtaken())
    }

    /// Patches the stored object; on a conflict, returns the newer one.
    async fn patch_held(
        &self,
        held: &Kept,
        read: &Read,
        options: &WriteOptions,
    ) -> Result<Result<Done, Kept>, Refusal> {
        let old = self.before(held)?;
        let patched = match &read.patch {
            Patch::Apply(said) => self.applied(said, &read.strict, Some(&old), options).await,
            _ => self.patched(read, &old, options),
        };
        let Patched { mut object, mut warnings } = patched?;
        if !matches!(read.patch, Patch::Apply(_)) {
            self.settle_owners(Some(&old), &mut object).await;
        }
        metadata::settle_namespace(metadata::of(&mut object), self.namespace())?;
        self.check_name(&object)?;
        let done = self.succeed(held, &old, object, options.is_dry_run(), &mut warnings).await?;
        Ok(done.map(|updated| (StatusCode::OK, updated, warnings)))
    }

    /// Creates an object by an apply, or returns the one that was created concurrently.
    async fn patch_nothing(
        &self,
        read: &Read,
        options: &WriteOptions,
    ) -> Result<Result<Done, Kept>, Refusal> {
        let Patch::Apply(said) = &read.patch else {
            return Err(Refusal::not_found(self.served.qualified(), &self.info.name));
        };
        let Patched { mut object, mut warnings } = self.applied(said, &read.strict, None, options).await?;
        let found = metadata::of(&mut object);
        if let Some(uid) = found.str("uid") {
            let why = format!(
                "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
            );
            return Err(Refusal::conflict(self.served.qualified(), &self.info.name, &why));
        }
        metadata::settle_namespace(found, self.namespace())?;
        self.check_name(&object)?;
        let made = self.made(object, options.is_dry_run(), &mut warnings).await?;
        Ok(made.map(|created| (StatusCode::CREATED, created, warnings)))
    }

    /// The object after the patch, as if a client had sent it.
    fn patched(&self, read: &Read, old: &Object, options: &WriteOptions) -> Result<Patched, Refusal> {
        let schema = self.schema;
        let document = || {
            let mut text = Vec::with_capacity(4096);
            json::write_object(schema, self.id, old, &mut text);
            Bytes::from(text)
        };
        let text = match &read.patch {
            Patch::Json(patch) => {
                patch.apply(&document(), COPIED_BYTES_MAX).map_err(|_| Refusal::unprocessable())?
            }
            Patch::Merge(patch) => document::merge(&document(), patch),
            Patch::Strategic(patch) => return self.merged(patch, &read.strict, old, options),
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
            unfit(&shown(), &why)
        })?;
        self.fit(&mut decoded);
        if decoded.meta.kind != self.served.kind.kind && self.custom().is_none() {
            return Err(unfit(&shown(), &self.no_conversion(&decoded.meta)));
        }
        self.judged(decoded, &read.strict, shown, options)
    }

    /// The object after a strategic merge patch.
    fn merged(
        &self,
        patch: &Object,
        strict: &[String],
        old: &Object,
        options: &WriteOptions,
    ) -> Result<Patched, Refusal> {
        let schema = self.schema;
        let plain = json::plain(schema, self.id, old);
        let merged =
            strategic::patch(schema, self.id, plain, patch.clone()).map_err(|fault| match fault {
                strategic::Fault::Malformed(why) => Refusal::bad_request(why),
                strategic::Fault::Unsupported(_) => Refusal::unprocessable(),
                strategic::Fault::Other(why) => Refusal::unclassified(why),
            })?;
        let shown = || go::shown(&Value::Object(patch.clone()));
        let restored = restore(schema, self.id, &merged).map_err(|why| unfit(&shown(), &why))?;
        self.judged(self.own(restored), strict, shown, options)
    }

    /// The object after an apply.
    async fn applied(
        &self,
        said: &Object,
        strict: &[String],
        old: Option<&Object>,
        options: &WriteOptions,
    ) -> Result<Patched, Refusal> {
        let object = self.after_apply(old, said, options).await.map_err(|error| match error {
            ApplyError::Malformed(why) => Refusal::bad_request(why),
            ApplyError::Conflicts(conflicts) => Refusal::apply_conflict(&conflicts),
            ApplyError::Failed(why) => Refusal::unclassified(why),
        })?;
        if options.field_validation == "Strict" && !strict.is_empty() {
            let why = format!("error strict decoding patch: {}", strict.join(", "));
            return Err(Refusal::bad_request(why));
        }
        let mut decoded = self.own(json::Decoded { object, strict: Vec::new() });
        self.fit(&mut decoded);
        let object = self.completed(decoded).map_err(Refusal::unclassified)?;
        let warnings = if options.field_validation == "Ignore" { Vec::new() } else { strict.to_vec() };
        Ok(Patched { object, warnings })
    }

    /// Rejects, or warns about, unknown and duplicate fields in the object and its patch.
    fn judged(
        &self,
        decoded: Decoded,
        patch: &[String],
        shown: impl Fn() -> String,
        options: &WriteOptions,
    ) -> Result<Patched, Refusal> {
        let found = [patch, &decoded.strict].concat();
        if options.field_validation == "Strict" && !found.is_empty() {
            return Err(unfit(&shown(), &codec::strict_error(&found)));
        }
        let object = self.completed(decoded).map_err(|why| unfit(&shown(), &why))?;
        let warnings = if options.field_validation == "Ignore" { Vec::new() } else { found };
        Ok(Patched { object, warnings })
    }

    /// An object of the version of the path, as if it had been decoded.
    fn own(&self, decoded: json::Decoded) -> Decoded {
        let kind = self.served.kind;
        let meta =
            TypeMeta { group: kind.group.into(), version: kind.version.into(), kind: kind.kind.into() };
        Decoded { meta, id: self.id, object: decoded.object, strict: decoded.strict }
    }
}

/// Checks that `Content-Type` is a known patch type.
pub(crate) fn is_patch(headers: &HeaderMap) -> Result<(), Refusal> {
    Form::of(headers).map(drop)
}

/// Status code, object and warnings.
type Done = (StatusCode, Object, Vec<String>);

/// The error for a result that is no object of the kind; `shown` is the value that it quotes.
fn unfit(shown: &str, why: &str) -> Refusal {
    let error = FieldError::of_str(Fault::Invalid, "patch", shown, why);
    Refusal::invalid(Qualified::default(), "", &[error])
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rest) enum Form {
    Json,
    Merge,
    Strategic,
    Apply,
}

impl Form {
    fn of(headers: &HeaderMap) -> Result<Form, Refusal> {
        Form::of_text(word(headers, header::CONTENT_TYPE.as_str())).ok_or_else(Refusal::unsupported_patch)
    }

    pub(in crate::rest) fn of_text(media_type: &str) -> Option<Form> {
        Some(match media_type.split(';').next().unwrap_or_default().trim() {
            "application/json-patch+json" => Form::Json,
            "application/merge-patch+json" => Form::Merge,
            "application/strategic-merge-patch+json" => Form::Strategic,
            "application/apply-patch+yaml" => Form::Apply,
            _ => return None,
        })
    }

    fn format(self) -> Format {
        if self == Form::Apply { Format::Yaml } else { Format::Json }
    }

    /// Whether the body is well-formed.
    fn check(self, body: &Bytes) -> Result<(), Refusal> {
        if self == Form::Apply {
            let why = yaml::to_json(body).err();
            return why
                .map_or(Ok(()), |why| Err(Refusal::bad_request(format!("error encoding patch: {why}"))));
        }
        json::check(body).map_err(|_| Refusal::bad_request("invalid JSON patch"))
    }

    /// The patch as the audit log records it.
    fn as_json(self, text: &Bytes) -> Option<Bytes> {
        if self == Form::Apply {
            yaml::to_json(text).ok().map(|read| read.json.into())
        } else {
            Some(text.clone())
        }
    }

    fn read(self, text: &Bytes, strict: bool) -> Result<Read, Refusal> {
        let undecodable = |why: String| Refusal::bad_request(format!("error decoding patch: {why}"));
        match self {
            Form::Json => {
                let (value, mut found) = json::decode_any_strict(text).map_err(undecodable)?;
                match unknown_in_operations(&value) {
                    Ok(unknown) => found.extend(unknown),
                    Err(why) => return Err(undecodable(why)),
                }
                let patch = JsonPatch::new(text).ok_or_else(Refusal::unprocessable)?;
                let count = patch.len();
                if count > OPERATIONS_MAX {
                    let why = "The allowed maximum operations in a JSON patch is";
                    return Err(Refusal::too_large(&format!("{why} {OPERATIONS_MAX}, got {count}")));
                }
                let found = found.into_iter().map(|found| format!("json patch {found}")).collect();
                Ok(Read { patch: Patch::Json(patch), strict: found })
            }
            Form::Merge => {
                let decoded = json::decode_untyped(text, strict).map_err(undecodable)?;
                if Cut::new(text).is_none() {
                    return Err(Refusal::bad_request("Invalid JSON Patch"));
                }
                Ok(Read { patch: Patch::Merge(text.clone()), strict: decoded.strict })
            }
            Form::Strategic => {
                let decoded = json::decode_untyped(text, strict).map_err(Refusal::bad_request)?;
                Ok(Read { patch: Patch::Strategic(decoded.object), strict: decoded.strict })
            }
            Form::Apply => {
                let converted = yaml::to_json(text).map_err(undecodable)?;
                let decoded = json::decode_untyped(&converted.json.into(), false).map_err(undecodable)?;
                let twice = converted.duplicates.map(|why| format!("error converting YAML to JSON: {why}"));
                Ok(Read { patch: Patch::Apply(decoded.object), strict: twice.into_iter().collect() })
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
