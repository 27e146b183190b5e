//! The delete and deletecollection handlers.
//!
//! # Invariants
//! - An object with finalizers is only marked.
//! - Preconditions hold for the very version that is deleted.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/delete.go`, `registry/generic/registry/store.go`.

use bytes::Bytes;
use http::StatusCode;
use keelson_schema::codec;
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Value};

use super::body::SCHEME;
use super::commit::Outcome;
use super::deletion::{self, Parting};
use crate::Refusal;
use crate::admission::{Attempt, Companions, Operation};
use crate::answer::{self, Answer, Wanted};
use crate::kept;
use crate::metadata;
use crate::request::options::DeleteOptions;
use crate::rest::custom_resources::Unjudged;
use crate::rest::read::corrupt;
use crate::rest::{Call, ROUNDS_MAX, body_format};
use crate::store::Kept;
use keelson_schema::go::quoted;

pub(in crate::rest) enum Removed {
    /// Removed from storage; holds its last state.
    Gone(Object),
    /// Waiting for its finalizers or grace period.
    Waits(Object),
}

impl Call<'_> {
    pub(in crate::rest) async fn delete(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        let options = self.delete_options()?;
        Self::checked_options("DeleteOptions", &options.faults())?;
        let mut warnings = self.advice(&options);
        let removed = self.removed(&self.info.name, &options, &mut warnings).await;
        let answer = removed.map(|removed| match removed {
            Removed::Gone(object) if !self.strategy.is_returned => self.deleted(&wanted, &object),
            Removed::Gone(object) => self.object_answer(&wanted, StatusCode::OK, &object),
            // The legacy `orphanDependents=false` gets 202, since the deletion continues.
            Removed::Waits(object) if options.orphan_dependents == Some(false) => {
                self.object_answer(&wanted, StatusCode::ACCEPTED, &object)
            }
            Removed::Waits(object) => self.object_answer(&wanted, StatusCode::OK, &object),
        });
        Ok(self.told(answer, &warnings))
    }

    /// The strategy's warning for a deletion that names no propagation policy.
    fn advice(&self, options: &DeleteOptions) -> Vec<String> {
        let is_silent = options.orphan_dependents.is_none() && options.propagation_policy.is_none();
        let warning = self.strategy.orphan_warning(self.whole.kind.version).filter(|_| is_silent);
        warning.map(str::to_owned).into_iter().collect()
    }

    pub(in crate::rest) async fn delete_collection(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        let selected = self.list_options()?;
        let options = self.delete_options()?;
        Self::checked_options("DeleteOptions", &options.faults())?;
        let page = self.page(&selected).await?;
        let mut warnings = self.advice(&options);
        for kept in &page.kept {
            let object = kept::open(self.schema, kept, self.served.kind)?;
            let name = object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
            match self.removed(name, &options, &mut warnings).await {
                // Deleted concurrently.
                Err(refusal) if refusal.code == 404 => {}
                other => drop(other?),
            }
        }
        Ok(answer::with_warnings(self.list_answer(&wanted, &page)?, &warnings))
    }

    /// Deletes an object, or marks it as terminating if it cannot be removed yet.
    pub(in crate::rest) async fn removed(
        &self,
        name: &str,
        options: &DeleteOptions,
        warnings: &mut Vec<String>,
    ) -> Result<Removed, Refusal> {
        let schema = self.schema;
        let key = self.key(name);
        let mut held = self.held_or(name, corrupt::of_one).await?;
        // The write that precedes the removal is this deletion's own, and must not fail its preconditions.
        let mut is_own = false;
        for _ in 0..ROUNDS_MAX {
            let mut object = kept::open(schema, &held, self.whole.kind)?;
            if !is_own {
                self.check_preconditions(&object, options)?;
            }
            let (version, now) = (self.whole.kind.version, self.server.ambient.now());
            let (marked, goes) = match deletion::begin(self.strategy, version, &object, options, &now) {
                Parting::Waits => return Ok(Removed::Waits(object)),
                Parting::Marked(marked) => (Some(marked), false),
                Parting::Goes(marked) => (marked.filter(|_| !is_own), true),
            };
            let attempt =
                Attempt { deletion: Some(options), ..self.attempt(Operation::Delete, options.is_dry_run())? };
            let mut along = Companions::default();
            // An eviction was admitted as such.
            let is_judged = self.request.extensions().get::<Unjudged>().is_none();
            if is_judged && !is_own && self.info.subresource.is_empty() {
                attempt.admit(None, Some(&object), &mut along).await?;
                attempt.validate(None, Some(&object), &mut along).await?;
                along.tell(warnings);
            }
            if options.is_dry_run() {
                let found = marked.unwrap_or(object);
                return Ok(if goes { Removed::Gone(found) } else { Removed::Waits(found) });
            }
            if let Some(marked) = marked {
                let value = Bytes::from(kept::seal(schema, &self.stored, &marked));
                match self.put(&key, held.revision, value.clone(), &along).await? {
                    Outcome::Done(revision) => {
                        held = Kept { key: held.key, value, revision };
                        object = kept::open(schema, &held, self.whole.kind)?;
                        is_own = goes;
                    }
                    Outcome::Other(Some(newer)) => {
                        held = newer;
                        continue;
                    }
                    Outcome::Lost => continue,
                    Outcome::Other(None) => return Err(self.not_found(name)),
                }
                // The extras were committed with that write.
                along = Companions::default();
                if !goes {
                    return Ok(Removed::Waits(object));
                }
            }
            attempt.release(&object, &mut along).await?;
            match self.remove(&key, held.revision, &along).await? {
                Outcome::Done(_) => return Ok(Removed::Gone(object)),
                Outcome::Other(Some(newer)) => held = newer,
                Outcome::Lost => {}
                // Another client saw the deletion timestamp and removed the object first.
                Outcome::Other(None) if is_own => return Ok(Removed::Gone(object)),
                Outcome::Other(None) => return Err(self.not_found(name)),
            }
        }
        Err(self.overtaken())
    }

    fn not_found(&self, name: &str) -> Refusal {
        Refusal::not_found(self.whole.qualified(), name)
    }

    /// The options of the body if there is one, else those of the query.
    fn delete_options(&self) -> Result<DeleteOptions, Refusal> {
        let body = self.request.body();
        if body.is_empty() {
            return DeleteOptions::parse(self.query).map_err(Refusal::bad_request);
        }
        let format = body_format(self.request)?;
        let default =
            TypeMeta { group: String::new(), version: "v1".to_owned(), kind: "DeleteOptions".to_owned() };
        let schema = self.schema;
        let decoded = codec::decode(schema, format, body, Some(&default), false)
            .map_err(|error| Refusal::bad_request(error.to_string()))?;
        if decoded.meta.kind != "DeleteOptions" {
            let (kind, version) = (quoted(&decoded.meta.kind), quoted(&decoded.meta.api_version()));
            return Err(Refusal::bad_request(format!(
                "no kind {kind} is registered for version {version} {SCHEME}"
            )));
        }
        if let Some(trail) = self.trail() {
            let mut object = decoded.object.clone();
            object.set("kind", Value::from("DeleteOptions"));
            // Upstream audits this version, whichever the client sent.
            object.set("apiVersion", Value::from("meta.k8s.io/__internal"));
            trail.given(decoded.id, &object);
        }
        Ok(from_body(&decoded.object))
    }

    pub(in crate::rest) fn check_preconditions(
        &self,
        object: &Object,
        options: &DeleteOptions,
    ) -> Result<(), Refusal> {
        let held = |name| object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default();
        let wanted = [
            ("UID", &options.uid, held("uid")),
            ("ResourceVersion", &options.resource_version, held("resourceVersion")),
        ];
        for (what, wanted, held) in wanted {
            if let Some(wanted) = wanted
                && wanted != held
            {
                if self.strategy.checks_own_preconditions {
                    let why = format!(
                        "Precondition failed: {what} in precondition: {wanted}, {what} in object meta: {held}"
                    );
                    return Err(Refusal::conflict(self.whole.qualified(), &self.info.name, &why));
                }
                let why = if what == "UID" {
                    "The object might have been deleted and then recreated"
                } else {
                    "The object might have been modified"
                };
                let why = format!(
                    "the {what} in the precondition ({wanted}) does not match the {what} in record ({held}). {why}"
                );
                return Err(Refusal::conflict(self.whole.qualified_kind(), &self.info.name, &why));
            }
        }
        Ok(())
    }

    /// The success Status that identifies the deleted object.
    fn deleted(&self, wanted: &Wanted, object: &Object) -> Answer {
        let mut status = Object::new();
        status.set("kind", Value::from("Status"));
        status.set("apiVersion", Value::from("v1"));
        status.set("status", Value::from("Success"));
        let details = status.child("details");
        let resource = self.served.qualified();
        metadata::set(details, "name", &self.info.name);
        metadata::set(details, "group", resource.group);
        metadata::set(details, "kind", resource.name);
        metadata::set(
            details,
            "uid",
            object.at(&["metadata", "uid"]).and_then(Value::as_str).unwrap_or_default(),
        );
        let schema = self.schema;
        let id = schema.kind("", "v1", "Status").expect("the schema has it");
        answer::object(schema, wanted, StatusCode::OK, id, &status)
    }
}

pub(in crate::rest) fn from_body(sent: &Object) -> DeleteOptions {
    let text = |value: Option<&Value>| value.and_then(Value::as_str).map(str::to_owned);
    let words = |value: &Value| value.as_str().map(str::to_owned);
    DeleteOptions {
        grace_period_seconds: sent.get("gracePeriodSeconds").and_then(Value::as_i64),
        orphan_dependents: sent.get("orphanDependents").and_then(Value::as_bool),
        propagation_policy: text(sent.get("propagationPolicy")),
        dry_run: sent.list("dryRun").iter().filter_map(words).collect(),
        uid: text(sent.at(&["preconditions", "uid"])),
        resource_version: text(sent.at(&["preconditions", "resourceVersion"])),
        unreadable: sent.get("ignoreStoreReadErrorWithClusterBreakingPotential").and_then(Value::as_bool),
    }
}
