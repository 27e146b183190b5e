//! Decodes request bodies and encodes responses in JSON, YAML or protobuf.
//!
//! # Invariants
//! - A kind named in the body wins over the default.
//! - The text of every error is upstream's.
//!
//! Source: apimachinery, pkg/runtime/serializer: json.go, protobuf.go; pkg/runtime/error.go.

use bytes::Bytes;

use crate::json::{self, TypeMeta};
use crate::table::{Schema, TypeId};
use crate::{Object, proto, yaml};

/// A wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    /// `application/json`.
    Json,
    /// `application/yaml`.
    Yaml,
    /// `application/vnd.kubernetes.protobuf`.
    Protobuf,
}

impl Format {
    /// The media type.
    pub fn media_type(self) -> &'static str {
        match self {
            Format::Json => "application/json",
            Format::Yaml => "application/yaml",
            Format::Protobuf => "application/vnd.kubernetes.protobuf",
        }
    }
}

/// A decoded body.
#[derive(Debug)]
pub struct Decoded {
    /// Its kind, completed by the default.
    pub meta: TypeMeta,
    /// The type of its kind.
    pub id: TypeId,
    /// The object; its `kind` is set only if the body had one.
    pub object: Object,
    /// Strict decoding errors: unknown and duplicate fields.
    pub strict: Vec<String>,
    /// The number of YAML documents after the first, which alone is decoded.
    pub documents_left_out: usize,
}

/// A decoding error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The bytes cannot be read.
    #[error("{0}")]
    Malformed(String),
    /// The body has no `kind`, and there is no default.
    #[error("Object 'Kind' is missing in '{0}'")]
    MissingKind(String),
    /// The body has no `apiVersion`, and there is no default.
    #[error("Object 'apiVersion' is missing in '{0}'")]
    MissingVersion(String),
    /// The kind is not known.
    #[error("no kind {} is registered for version {}", crate::go::quoted(kind), crate::go::quoted(version))]
    NotRegistered {
        /// The kind.
        kind: String,
        /// Group and version.
        version: String,
    },
}

/// Decodes a body. `default` supplies a missing `kind` or `apiVersion`.
///
/// # Errors
/// Upstream's error. Strict errors do not fail the call: the caller warns or rejects.
pub fn decode(
    schema: Schema,
    format: Format,
    body: &Bytes,
    default: Option<&TypeMeta>,
    strict: bool,
) -> Result<Decoded, CodecError> {
    match format {
        Format::Json => decode_json(schema, body, body, default, strict, Vec::new()),
        Format::Yaml => {
            let converted = yaml::to_json(body).map_err(CodecError::Malformed)?;
            let found = if strict { converted.duplicates.into_iter().collect() } else { Vec::new() };
            let decoded = decode_json(schema, &Bytes::from(converted.json), body, default, strict, found)?;
            Ok(Decoded { documents_left_out: converted.documents_left_out, ..decoded })
        }
        Format::Protobuf => decode_protobuf(schema, body, default),
    }
}

fn decode_json(
    schema: Schema,
    data: &Bytes,
    original: &Bytes,
    default: Option<&TypeMeta>,
    strict: bool,
    mut found: Vec<String>,
) -> Result<Decoded, CodecError> {
    let mut meta = json::interpret(data).map_err(CodecError::Malformed)?;
    if let Some(default) = default {
        if meta.kind.is_empty() {
            meta.kind.clone_from(&default.kind);
        }
        if meta.version.is_empty() && (meta.group.is_empty() || meta.group == default.group) {
            meta.group.clone_from(&default.group);
            meta.version.clone_from(&default.version);
        }
    }
    let id = registered(schema, &meta, || String::from_utf8_lossy(original).into_owned())?;
    // Reading the kind has checked the syntax.
    let decoded = json::decode_checked(schema, id, data, strict).map_err(CodecError::Malformed)?;
    found.extend(decoded.strict);
    Ok(Decoded { meta, id, object: decoded.object, strict: found, documents_left_out: 0 })
}

fn decode_protobuf(schema: Schema, body: &Bytes, default: Option<&TypeMeta>) -> Result<Decoded, CodecError> {
    let malformed = |error: proto::ProtoError| CodecError::Malformed(error.to_string());
    let mut envelope = proto::parse_envelope(body).map_err(malformed)?;
    let (group, version) = json::group_version(&envelope.api_version).unwrap_or_default();
    let mut meta =
        TypeMeta { group: group.into(), version: version.into(), kind: envelope.kind.as_str().into() };
    if let Some(default) = default {
        if meta.kind.is_empty() {
            meta.kind.clone_from(&default.kind);
        }
        if meta.version.is_empty() && !default.version.is_empty() {
            meta.group.clone_from(&default.group);
            meta.version.clone_from(&default.version);
        }
    }
    let described = || {
        let (version, kind) = (crate::go::quoted(&envelope.api_version), crate::go::quoted(&envelope.kind));
        format!("runtime.TypeMeta{{APIVersion:{version}, Kind:{kind}}}")
    };
    let id = registered(schema, &meta, described)?;
    if !supports(schema, Format::Protobuf, id) {
        return Err(CodecError::Malformed(format!(
            "object *{} does not implement the protobuf marshalling interface and cannot be encoded to a protobuf message",
            schema.table.go_name(id)
        )));
    }
    envelope.kind = meta.kind.as_str().into();
    envelope.api_version = meta.api_version().into();
    let object = proto::decode(schema, id, &envelope).map_err(malformed)?;
    Ok(Decoded { meta, id, object, strict: Vec::new(), documents_left_out: 0 })
}

fn registered(schema: Schema, meta: &TypeMeta, body: impl FnOnce() -> String) -> Result<TypeId, CodecError> {
    if meta.kind.is_empty() {
        return Err(CodecError::MissingKind(body()));
    }
    if meta.version.is_empty() {
        return Err(CodecError::MissingVersion(body()));
    }
    schema
        .kind(&meta.group, &meta.version, &meta.kind)
        .ok_or_else(|| CodecError::NotRegistered { kind: meta.kind.clone(), version: meta.api_version() })
}

/// Whether a type can be encoded in a format: a `Table` has no protobuf.
pub fn supports(schema: Schema, format: Format, id: TypeId) -> bool {
    let table = schema.table;
    format != Format::Protobuf || table.fields(id).is_empty() || !table.proto_fields(id).is_empty()
}

/// Encodes an object of type `id`, in a format that [`supports`] it. A protobuf envelope gets the object's TypeMeta.
pub fn encode(schema: Schema, format: Format, id: TypeId, object: &Object) -> Vec<u8> {
    match format {
        Format::Json => json::encode(schema, id, object),
        Format::Yaml => yaml::from_json(&json::encode(schema, id, object)),
        Format::Protobuf => proto::encode(schema, id, object),
    }
}

/// The message that rejects a body for its strict decoding errors.
pub fn strict_error(found: &[String]) -> String {
    format!("strict decoding error: {}", found.join(", "))
}
