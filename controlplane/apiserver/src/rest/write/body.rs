//! Decoding of the object in a request body, and the errors for one that cannot be decoded.
//!
//! # Invariants
//! - Kind and version default to those of the resource.
//! - Another version of the same kind is rejected.
//! - YAML documents after the first are left out, as upstream does, but with a warning whatever `fieldValidation` says.
//!
//! Source: k8s.io/apiserver `endpoints/handlers` (`transformDecodeError`, `fieldValidation`).

use bytes::Bytes;
use keelson_schema::codec::{self, CodecError, Format};
use keelson_schema::json::{self, TypeMeta};
use keelson_schema::{Object, proto, yaml};

use crate::StatusError;
use crate::offload;
use crate::request::options::WriteOptions;
use crate::rest::{Call, Part, body_format};
use keelson_schema::go::quoted;

/// The location of upstream's scheme. Its errors contain it, and clients have come to expect that.
pub(super) const SCHEME: &str = "in scheme \"pkg/runtime/scheme.go:111\"";
/// The prefix of a YAML parser's error in the errors of an apply.
pub(super) const NOT_CONVERTED: &str = "error converting YAML to JSON: ";
/// Maximum number of body bytes quoted in an error.
const SUMMARY_BYTES: usize = 30;

/// A decoded body.
pub(in crate::rest) struct DecodedBody {
    pub(in crate::rest) object: Object,
    /// Warnings about unknown and duplicate fields, and documents that were left out.
    pub(in crate::rest) warnings: Vec<String>,
}

impl Call<'_> {
    pub(in crate::rest) async fn decode_body(
        &self,
        options: &WriteOptions,
    ) -> Result<DecodedBody, StatusError> {
        let format = body_format(self.request)?;
        let strict =
            matches!(options.field_validation.as_str(), "" | "Warn" | "Strict") && format != Format::Protobuf;
        let kind = self.served.kind;
        let default =
            TypeMeta { group: kind.group.into(), version: kind.version.into(), kind: kind.kind.into() };
        let schema = self.schema;
        // Custom resources must state their kind and version.
        let default = self.custom().is_none().then_some(default);
        let body = self.request.body().clone();
        let length = offload::length(format, &body);
        let decode = move || {
            codec::decode(schema, format, &body, default.as_ref(), strict)
                .map_err(|error| (type_meta(format, &body), error))
        };
        let decoded = self.server.offload.run(length, decode).await;
        let mut decoded = decoded.map_err(|(said, error)| self.decode_error(said, &error))?;
        self.prune_and_default(&mut decoded);
        if !decoded.strict.is_empty() && options.field_validation == "Strict" {
            let why = codec::strict_error(&decoded.strict);
            return Err(StatusError::bad_request(self.cannot_be_handled(&decoded.meta, &why)));
        }
        // For a custom resource, validation reports a wrong kind.
        if decoded.meta.kind != kind.kind && self.custom().is_none() {
            let why = self.no_conversion(&decoded.meta);
            return Err(StatusError::bad_request(self.cannot_be_handled(&decoded.meta, &why)));
        }
        let is_any_version =
            self.is_eviction() || (self.strategy.accepts_any_version && self.part != Part::Scale);
        let is_older = is_any_version && decoded.meta.group == kind.group;
        if (decoded.meta.group.as_str(), decoded.meta.version.as_str()) != (kind.group, kind.version)
            && !is_older
        {
            let (found, wanted) = (decoded.meta.api_version(), kind.api_version());
            let why = "does not match the expected API version";
            return Err(StatusError::bad_request(format!(
                "the API version in the data ({found}) {why} ({wanted})"
            )));
        }
        let mut warnings = Vec::from_iter(left_out_warning(decoded.documents_left_out));
        if strict {
            warnings.extend(decoded.strict.iter().flat_map(|found| split_yaml_errors(found)));
        }
        let meta = decoded.meta.clone();
        let object = self
            .default_and_convert(decoded)
            .map_err(|why| StatusError::bad_request(self.cannot_be_handled(&meta, &why)))?;
        if let Some(audit_context) = self.audit_context() {
            audit_context.log_request_object(self.id, &object);
        }
        Ok(DecodedBody { object, warnings })
    }

    /// The message for an object of another kind. Upstream names the Go types: the sent one by its version, the expected one by
    /// its group.
    pub(super) fn no_conversion(&self, sent: &TypeMeta) -> String {
        let own = self.type_name();
        format!("converting ({}.{}) to ({own}): unknown conversion", sent.version, sent.kind)
    }

    fn cannot_be_handled(&self, found: &TypeMeta, why: &str) -> String {
        let version = quoted(&found.version);
        format!("{} in version {version} cannot be handled as a {}: {why}", found.kind, self.served.kind.kind)
    }

    /// The error for an undecodable body; it names the kind if that much could be read.
    fn decode_error(&self, said: Option<TypeMeta>, error: &CodecError) -> StatusError {
        let body = self.request.body();
        let why = match error {
            CodecError::NotRegistered { .. } | CodecError::MissingVersion(_) if self.custom().is_some() => {
                let version = said.map(|said| said.api_version()).unwrap_or_default();
                let (why, own) = ("does not match the expected API version", self.served.kind.api_version());
                return StatusError::bad_request(format!(
                    "the API version in the data ({version}) {why} ({own})"
                ));
            }
            CodecError::NotRegistered { .. } => format!("{error} {SCHEME}"),
            other => other.to_string(),
        };
        match said.filter(|found| self.custom().is_none() || !found.kind.is_empty()) {
            Some(mut found) => {
                let own = self.served.kind;
                if found.kind.is_empty() {
                    own.kind.clone_into(&mut found.kind);
                }
                if found.version.is_empty() {
                    own.version.clone_into(&mut found.version);
                }
                StatusError::bad_request(self.cannot_be_handled(&found, &why))
            }
            None => {
                let kind = self.served.kind.kind;
                let what = format!("the object provided is unrecognized (must be of type {kind})");
                StatusError::bad_request(format!("{what}: {why} ({})", summary(body)))
            }
        }
    }
}

/// The warning about the YAML documents after the first.
pub(super) fn left_out_warning(count: usize) -> Option<String> {
    let others = match count {
        0 => return None,
        1 => "1 more was".to_owned(),
        _ => format!("{count} more were"),
    };
    Some(format!(
        "only the first YAML document of the request body was read, {others} left out: send each in a request of its own"
    ))
}

/// The YAML decoder joins its errors in one string; each line becomes a warning.
pub(super) fn split_yaml_errors(found: &str) -> Vec<String> {
    match found.strip_prefix(NOT_CONVERTED).unwrap_or(found).strip_prefix("yaml: unmarshal errors:\n") {
        Some(lines) => lines.lines().map(|line| line.trim().to_owned()).collect(),
        None => vec![found.to_owned()],
    }
}

/// The kind and version of a body, if they can be read.
fn type_meta(format: Format, body: &[u8]) -> Option<TypeMeta> {
    match format {
        Format::Json => json::interpret(body).ok(),
        Format::Yaml => json::interpret(&yaml::to_json(body).ok()?.json).ok(),
        Format::Protobuf => {
            let envelope = proto::parse_envelope(&Bytes::copy_from_slice(body)).ok()?;
            let (group, version) = match envelope.api_version.split_once('/') {
                Some((group, version)) if !version.contains('/') => (group, version),
                Some(_) => return None,
                None => ("", envelope.api_version.as_str()),
            };
            Some(TypeMeta {
                group: group.into(),
                version: version.into(),
                kind: envelope.kind.as_str().into(),
            })
        }
    }
}

/// The beginning of a body: JSON as it is, the rest in hexadecimal digits.
fn summary(body: &[u8]) -> String {
    let begin = &body[..body.len().min(SUMMARY_BYTES)];
    let more = if body.len() > SUMMARY_BYTES { " ..." } else { "" };
    match begin.first() {
        None => "<empty>".to_owned(),
        Some(b'{') => String::from_utf8_lossy(begin).into_owned() + more,
        Some(_) => begin.iter().map(|byte| format!("{byte:02x}")).collect::<String>() + more,
    }
}
