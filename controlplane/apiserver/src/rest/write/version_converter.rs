//! Version conversion for the field manager.
//!
//! # Invariants
//! - Merging is synchronous. When it needs a conversion webhook it stops, the webhook is called, and merging restarts.
//! - Each conversion is requested once and costs one restart; there are at most a few per version.
//!
//! Source: k8s.io/apimachinery `util/managedfields/internal/versionconverter.go`.

use std::cell::RefCell;
use std::slice;

use keelson_kinds::convert;
use keelson_merge::apply::{TypedValue, VersionConverter};
use keelson_merge::from_unstructured;
use keelson_schema::Value;

use super::managed_fields::MANAGED_FIELDS;
use crate::catalog::Catalog;
use crate::crd::{CrdConverter, ServingInfo};
use crate::rest::Call;
use crate::storage_codec;

/// The webhook conversions of one object so far, and the next one to request.
#[derive(Default)]
pub(super) struct ConversionCache {
    known: Vec<ConversionResult>,
    missing: RefCell<Option<ConversionRequest>>,
}

/// An object, and the version in which it is wanted.
#[derive(Clone, PartialEq)]
struct ConversionRequest {
    object: Value,
    api_version: String,
}

struct ConversionResult {
    request: ConversionRequest,
    converted: Result<Value, String>,
}

impl ConversionCache {
    /// A cached conversion; a miss is recorded for `fetch_missing`.
    fn get(&self, request: ConversionRequest) -> Result<Value, String> {
        if let Some(response) = self.known.iter().find(|response| response.request == request) {
            return response.converted.clone();
        }
        *self.missing.borrow_mut() = Some(request);
        Err("the conversion webhook has not been called yet".to_owned())
    }

    /// Requests the missing conversion; false if there is none. `owned` gives the managed fields that upstream sends along.
    pub(super) async fn fetch_missing(
        &mut self,
        call: &Call<'_>,
        owned: impl Fn(&Value) -> Option<Value>,
    ) -> bool {
        let Some(request) = self.missing.take() else { return false };
        let owners = owned(&request.object);
        let converted = convert_by_webhook(call, &request, owners).await;
        self.known.push(ConversionResult { request, converted });
        true
    }
}

/// Converts an object by way of the request's version, as upstream does.
async fn convert_by_webhook(
    call: &Call<'_>,
    request: &ConversionRequest,
    owners: Option<Value>,
) -> Result<Value, String> {
    let (Some(custom), Value::Object(plain)) = (call.custom(), &request.object) else {
        return Err("not a custom resource".to_owned());
    };
    let converter = CrdConverter::new(custom, call.server);
    let mut object = from_unstructured(call.schema, call.id, plain)?.object;
    if let Some(owners) = owners {
        object.child("metadata").set(MANAGED_FIELDS, owners);
    }
    for api_version in [call.served.kind.api_version(), request.api_version.clone()] {
        if converter.needs_webhook(&object, &api_version) {
            let converted = converter.convert(slice::from_ref(&object), &api_version).await;
            object = converted.map_err(|(_, why)| why)?.pop().unwrap_or_default();
        }
    }
    Ok(TypedValue::new(call.schema, call.id, &object).value)
}

/// Converts between served versions.
pub(super) struct Converter<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) custom: Option<&'a ServingInfo>,
    pub(super) cache: &'a ConversionCache,
}

impl Converter<'_> {
    fn of_custom(
        &self,
        custom: &ServingInfo,
        object: &TypedValue,
        api_version: &str,
    ) -> Result<Option<TypedValue>, String> {
        let (Some(form), Value::Object(plain)) = (custom.merge_schema(api_version), &object.value) else {
            return Ok(None);
        };
        let value = if custom.has_webhook() {
            self.cache.get(ConversionRequest {
                object: object.value.clone(),
                api_version: api_version.to_owned(),
            })?
        } else {
            let mut plain = plain.clone();
            plain.set("apiVersion", Value::from(api_version));
            Value::Object(plain)
        };
        Ok(Some(TypedValue { id: object.id, merge_schema: Some(form), value }))
    }
}

impl VersionConverter for Converter<'_> {
    fn convert(&self, object: &TypedValue, api_version: &str) -> Result<Option<TypedValue>, String> {
        if let Some(custom) = self.custom {
            return self.of_custom(custom, object, api_version);
        }
        let Value::Object(plain) = &object.value else { return Ok(None) };
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let served = self.catalog.version(group, version).map(|version| &version.resources);
        let served = served.and_then(|known| known.iter().find(|served| served.kind.kind == plain.kind()));
        let Some((kind, id)) = served.and_then(|served| Some((served.kind, served.id?))) else {
            return Ok(None);
        };
        let schema = self.catalog.schema();
        let (group, version) = plain.api_version().split_once('/').unwrap_or(("", plain.api_version()));
        let Some(own) = schema.kind(group, version, kind.kind) else { return Ok(None) };
        let mut converted = from_unstructured(schema, own, plain)?.object;
        let from = convert::Version { group, version };
        convert::convert(schema, kind.kind, from, kind.into(), &mut converted)?;
        storage_codec::set_type_meta(&mut converted, kind);
        Ok(Some(TypedValue::new(schema, id, &converted)))
    }
}
