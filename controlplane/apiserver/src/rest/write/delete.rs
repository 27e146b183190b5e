//! The delete and deletecollection handlers.
//!
//! # Invariants
//! - An object with finalizers is only marked.
//! - Preconditions hold for the very version that is deleted.
//! - A removal needs no space in the store.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/delete.go`, `registry/generic/registry/store.go`.

use bytes::Bytes;
use http::StatusCode;
use keelson_schema::codec;
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Value};

use super::body::SCHEME;
use super::commit::{Outcome, lacks_space};
use super::deletion::{self, DeletionStep};
use crate::StatusError;
use crate::admission::{AdmissionAttributes, Operation, TxnExtras};
use crate::metadata;
use crate::request::options::DeleteOptions;
use crate::response::{self, ApiResponse, Negotiated};
use crate::rest::custom_resources::SkipAdmission;
use crate::rest::read::corrupt;
use crate::rest::{Call, RETRIES_MAX, body_format};
use crate::storage_codec;
use crate::store::StoredObject;
use keelson_schema::go::quoted;

const WITHOUT_SPACE: &str = "the store has no space to mark the object as terminating; until it has, only deletions without a \
                             grace period and finalizers work, such as kubectl delete pod --force";

pub(in crate::rest) enum DeleteOutcome {
    /// Removed from storage; holds its last state.
    Deleted(Object),
    /// Waiting for its finalizers or grace period.
    Terminating(Object),
}

impl Call<'_> {
    pub(in crate::rest) async fn delete(&self) -> Result<ApiResponse, StatusError> {
        let wanted = self.negotiate()?;
        let options = self.delete_options()?;
        Self::check_options("DeleteOptions", &options.validate())?;
        let mut warnings = self.delete_warnings(&options);
        let removed = self.delete_object(&self.info.name, &options, &mut warnings).await;
        let response = removed.map(|removed| match removed {
            DeleteOutcome::Deleted(object) if !self.strategy.returns_deleted_object => {
                self.deleted_status(&wanted, &object)
            }
            DeleteOutcome::Deleted(object) => self.object_response(&wanted, StatusCode::OK, &object),
            // The legacy `orphanDependents=false` gets 202, since the deletion continues.
            DeleteOutcome::Terminating(object) if options.orphan_dependents == Some(false) => {
                self.object_response(&wanted, StatusCode::ACCEPTED, &object)
            }
            DeleteOutcome::Terminating(object) => self.object_response(&wanted, StatusCode::OK, &object),
        });
        Ok(self.respond(response, &warnings))
    }

    /// The strategy's warning for a deletion that names no propagation policy.
    fn delete_warnings(&self, options: &DeleteOptions) -> Vec<String> {
        let is_silent = options.orphan_dependents.is_none() && options.propagation_policy.is_none();
        let warning = self.strategy.orphan_warning(self.parent.kind.version).filter(|_| is_silent);
        warning.map(str::to_owned).into_iter().collect()
    }

    pub(in crate::rest) async fn delete_collection(&self) -> Result<ApiResponse, StatusError> {
        let wanted = self.negotiate()?;
        let selected = self.list_options()?;
        let options = self.delete_options()?;
        Self::check_options("DeleteOptions", &options.validate())?;
        let page = self.page(&selected).await?;
        let mut warnings = self.delete_warnings(&options);
        for stored in &page.items {
            let object = storage_codec::decode(self.schema, stored, self.served.kind)?;
            let name = object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
            match self.delete_object(name, &options, &mut warnings).await {
                // Deleted concurrently.
                Err(error) if error.code == 404 => {}
                other => drop(other?),
            }
        }
        Ok(response::with_warnings(self.list_response(&wanted, &page)?, &warnings))
    }

    /// Deletes an object, or marks it as terminating if it cannot be removed yet.
    pub(in crate::rest) async fn delete_object(
        &self,
        name: &str,
        options: &DeleteOptions,
        warnings: &mut Vec<String>,
    ) -> Result<DeleteOutcome, StatusError> {
        let schema = self.schema;
        let key = self.key(name);
        let mut current = self.get_stored_or(name, corrupt::get_error).await?;
        // The write that precedes the removal is this deletion's own, and must not fail its preconditions.
        let mut is_own = false;
        for _ in 0..RETRIES_MAX {
            let mut object = storage_codec::decode(schema, &current, self.parent.kind)?;
            if !is_own {
                self.check_preconditions(&object, options)?;
            }
            let (version, now) = (self.parent.kind.version, self.server.ambient.now());
            let collects_garbage = self.server.behavior.collects_garbage;
            let (marked, is_removed) = match deletion::before_delete(
                self.strategy,
                version,
                &object,
                options,
                collects_garbage,
                &now,
            ) {
                DeletionStep::Wait => return Ok(DeleteOutcome::Terminating(object)),
                DeletionStep::Mark(marked) => (Some(marked), false),
                DeletionStep::Remove(marked) => (marked.filter(|_| !is_own), true),
            };
            let attributes = AdmissionAttributes {
                deletion: Some(options),
                ..self.admission_attributes(Operation::Delete, options.is_dry_run())?
            };
            let mut extras = TxnExtras::default();
            // An eviction was admitted as such.
            let needs_admission = self.request.extensions().get::<SkipAdmission>().is_none();
            if needs_admission && !is_own && self.info.subresource.is_empty() {
                attributes.admit(None, Some(&object), &mut extras).await?;
                attributes.validate(None, Some(&object), &mut extras).await?;
                extras.drain_warnings(warnings);
            }
            if options.is_dry_run() {
                let found = marked.unwrap_or(object);
                return Ok(if is_removed {
                    DeleteOutcome::Deleted(found)
                } else {
                    DeleteOutcome::Terminating(found)
                });
            }
            if let Some(marked) = marked {
                let value = Bytes::from(storage_codec::encode(schema, &self.stored, &marked));
                match self.put(&key, current.revision, value.clone(), &extras).await {
                    Ok(Outcome::Done(revision)) => {
                        current = StoredObject { key: current.key, value, revision };
                        object = storage_codec::decode(schema, &current, self.parent.kind)?;
                        is_own = is_removed;
                        // The extras were committed with that write.
                        extras = TxnExtras::default();
                    }
                    Ok(Outcome::Conflict(Some(newer))) => {
                        current = newer;
                        continue;
                    }
                    Ok(Outcome::Retry) => continue,
                    Ok(Outcome::Conflict(None)) => return Err(self.not_found(name)),
                    // Watchers then see the removal without the deletion timestamp.
                    Err(error) if lacks_space(&error) && is_removed => {}
                    Err(error) if lacks_space(&error) => {
                        warnings.push(WITHOUT_SPACE.to_owned());
                        return Err(error);
                    }
                    Err(error) => return Err(error),
                }
                if !is_removed {
                    return Ok(DeleteOutcome::Terminating(object));
                }
            }
            attributes.release(&object, &mut extras).await?;
            match self.remove(&key, current.revision, &extras).await? {
                Outcome::Done(_) => return Ok(DeleteOutcome::Deleted(object)),
                Outcome::Conflict(Some(newer)) => current = newer,
                Outcome::Retry => {}
                // Another client saw the deletion timestamp and removed the object first.
                Outcome::Conflict(None) if is_own => return Ok(DeleteOutcome::Deleted(object)),
                Outcome::Conflict(None) => return Err(self.not_found(name)),
            }
        }
        Err(self.retries_exhausted())
    }

    fn not_found(&self, name: &str) -> StatusError {
        StatusError::not_found(self.parent.qualified(), name)
    }

    /// The options of the body if there is one, else those of the query.
    fn delete_options(&self) -> Result<DeleteOptions, StatusError> {
        let body = self.request.body();
        if body.is_empty() {
            return DeleteOptions::parse(self.query).map_err(StatusError::bad_request);
        }
        let format = body_format(self.request)?;
        let default =
            TypeMeta { group: String::new(), version: "v1".to_owned(), kind: "DeleteOptions".to_owned() };
        let schema = self.schema;
        let decoded = codec::decode(schema, format, body, Some(&default), false)
            .map_err(|error| StatusError::bad_request(error.to_string()))?;
        if decoded.meta.kind != "DeleteOptions" {
            let (kind, version) = (quoted(&decoded.meta.kind), quoted(&decoded.meta.api_version()));
            return Err(StatusError::bad_request(format!(
                "no kind {kind} is registered for version {version} {SCHEME}"
            )));
        }
        if let Some(audit_context) = self.audit_context() {
            let mut object = decoded.object.clone();
            object.set("kind", Value::from("DeleteOptions"));
            // Upstream audits this version, whichever the client sent.
            object.set("apiVersion", Value::from("meta.k8s.io/__internal"));
            audit_context.log_request_object(decoded.id, &object);
        }
        Ok(from_body(&decoded.object))
    }

    pub(in crate::rest) fn check_preconditions(
        &self,
        object: &Object,
        options: &DeleteOptions,
    ) -> Result<(), StatusError> {
        let current = |name| object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default();
        let wanted = [
            ("UID", &options.uid, current("uid")),
            ("ResourceVersion", &options.resource_version, current("resourceVersion")),
        ];
        for (what, wanted, current) in wanted {
            if let Some(wanted) = wanted
                && wanted != current
            {
                if self.strategy.checks_own_preconditions {
                    let why = format!(
                        "Precondition failed: {what} in precondition: {wanted}, {what} in object meta: {current}"
                    );
                    return Err(StatusError::conflict(self.parent.qualified(), &self.info.name, &why));
                }
                let why = if what == "UID" {
                    "The object might have been deleted and then recreated"
                } else {
                    "The object might have been modified"
                };
                let why = format!(
                    "the {what} in the precondition ({wanted}) does not match the {what} in record ({current}). {why}"
                );
                return Err(StatusError::conflict(self.parent.qualified_kind(), &self.info.name, &why));
            }
        }
        Ok(())
    }

    /// The success Status that identifies the deleted object.
    fn deleted_status(&self, wanted: &Negotiated, object: &Object) -> ApiResponse {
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
        response::object(schema, wanted, StatusCode::OK, id, &status)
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
        ignore_store_read_error: sent
            .get("ignoreStoreReadErrorWithClusterBreakingPotential")
            .and_then(Value::as_bool),
    }
}
