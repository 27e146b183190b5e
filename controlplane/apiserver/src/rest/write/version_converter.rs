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
use keelson_merge::apply::{Typed, Versions};
use keelson_merge::restore;
use keelson_schema::Value;

use super::managed_fields::OWNERS;
use crate::catalog::Catalog;
use crate::definitions::{Custom, Turner};
use crate::kept;
use crate::rest::Call;

/// The webhook conversions of one object so far, and the next one to request.
#[derive(Default)]
pub(super) struct Said {
    known: Vec<Answer>,
    missing: RefCell<Option<Question>>,
}

/// An object, and the version in which it is wanted.
#[derive(Clone, PartialEq)]
struct Question {
    object: Value,
    api_version: String,
}

struct Answer {
    question: Question,
    turned: Result<Value, String>,
}

impl Said {
    /// A cached conversion; a miss is recorded for `fetch_missing`.
    fn get(&self, question: Question) -> Result<Value, String> {
        if let Some(answer) = self.known.iter().find(|answer| answer.question == question) {
            return answer.turned.clone();
        }
        *self.missing.borrow_mut() = Some(question);
        Err("the conversion webhook has not been called yet".to_owned())
    }

    /// Requests the missing conversion; false if there is none. `owned` gives the managed fields that upstream sends along.
    pub(super) async fn learn(&mut self, call: &Call<'_>, owned: impl Fn(&Value) -> Option<Value>) -> bool {
        let Some(question) = self.missing.take() else { return false };
        let owners = owned(&question.object);
        let turned = turned(call, &question, owners).await;
        self.known.push(Answer { question, turned });
        true
    }
}

/// Converts an object by way of the request's version, as upstream does.
async fn turned(call: &Call<'_>, question: &Question, owners: Option<Value>) -> Result<Value, String> {
    let (Some(custom), Value::Object(plain)) = (call.custom(), &question.object) else {
        return Err("not a custom resource".to_owned());
    };
    let turner = Turner::new(custom, call.server);
    let mut object = restore(call.schema, call.id, plain)?.object;
    if let Some(owners) = owners {
        object.child("metadata").set(OWNERS, owners);
    }
    for api_version in [call.served.kind.api_version(), question.api_version.clone()] {
        if turner.must_ask(&object, &api_version) {
            let turned = turner.turn(slice::from_ref(&object), &api_version).await;
            object = turned.map_err(|(_, why)| why)?.pop().unwrap_or_default();
        }
    }
    Ok(Typed::new(call.schema, call.id, &object).value)
}

/// Converts between served versions.
pub(super) struct Converter<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) custom: Option<&'a Custom>,
    pub(super) said: &'a Said,
}

impl Converter<'_> {
    fn of_custom(&self, custom: &Custom, object: &Typed, api_version: &str) -> Result<Option<Typed>, String> {
        let (Some(form), Value::Object(plain)) = (custom.form(api_version), &object.value) else {
            return Ok(None);
        };
        let value = if custom.has_webhook() {
            self.said.get(Question { object: object.value.clone(), api_version: api_version.to_owned() })?
        } else {
            let mut plain = plain.clone();
            plain.set("apiVersion", Value::from(api_version));
            Value::Object(plain)
        };
        Ok(Some(Typed { id: object.id, form: Some(form), value }))
    }
}

impl Versions for Converter<'_> {
    fn convert(&self, object: &Typed, api_version: &str) -> Result<Option<Typed>, String> {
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
        let mut converted = restore(schema, own, plain)?.object;
        let from = convert::Version { group, version };
        convert::convert(schema, kind.kind, from, kind.into(), &mut converted)?;
        kept::dress(&mut converted, kind);
        Ok(Some(Typed::new(schema, id, &converted)))
    }
}
