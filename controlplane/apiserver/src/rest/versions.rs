//! How objects look in other versions, for who looks for the owners of their fields.
//!
//! # Invariants
//! - Merging does not wait. Where it needs an object that only a webhook knows, it stops; the webhook is asked, and merging
//!   begins anew with what it said. So each question is asked once, and as many times are merged as there are questions, which
//!   are at most some for each version.
//!
//! Source: k8s.io/apimachinery `util/managedfields/internal/versionconverter.go`.

use std::cell::RefCell;
use std::slice;

use keelson_kinds::convert;
use keelson_merge::apply::{Typed, Versions};
use keelson_merge::restore;
use keelson_schema::Value;

use super::Call;
use super::owners::OWNERS;
use crate::catalog::Catalog;
use crate::definitions::{Custom, Turner};
use crate::kept;

/// What webhooks have said of the versions of one object, and what is to be asked next.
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
    /// An object in a version, if that is known; else it will be asked for.
    fn get(&self, question: Question) -> Result<Value, String> {
        if let Some(answer) = self.known.iter().find(|answer| answer.question == question) {
            return answer.turned.clone();
        }
        *self.missing.borrow_mut() = Some(question);
        Err("a webhook must be asked first".to_owned())
    }

    /// Asks what was missing; whether anything was. `owned` has the owners that upstream sends along.
    pub(super) async fn learn(&mut self, call: &Call<'_>, owned: impl Fn(&Value) -> Option<Value>) -> bool {
        let Some(question) = self.missing.take() else { return false };
        let owners = owned(&question.object);
        let turned = turned(call, &question, owners).await;
        self.known.push(Answer { question, turned });
        true
    }
}

/// Asks for an object in a version, by way of that of the request, as upstream does.
async fn turned(call: &Call<'_>, question: &Question, owners: Option<Value>) -> Result<Value, String> {
    let (Some(custom), Value::Object(plain)) = (call.custom(), &question.object) else {
        return Err("it is no custom object".to_owned());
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

/// Objects in the versions that are served.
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
