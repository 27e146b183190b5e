//! The update handler.
//!
//! # Invariants
//! - An object with a resource version replaces only that version.
//! - System-managed metadata does not change.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/update.go`, `registry/rest/update.go`.

use bytes::Bytes;
use http::StatusCode;
use keelson_schema::{Object, Value};

use super::body::DecodedBody;
use super::commit::Outcome;
use super::deletion;
use crate::StatusError;
use crate::admission::{AdmissionAttributes, Operation, TxnExtras};
use crate::field::{ErrorType, FieldError};
use crate::metadata;
use crate::request::options::{WriteKind, WriteOptions};
use crate::request::query::unsigned;
use crate::response::ApiResponse;
use crate::rest::{Call, Part, RETRIES_MAX, from_store_error};
use crate::storage_codec;
use crate::store::{RoundTrip, StoredObject};

/// The message of an optimistic locking conflict.
pub(in crate::rest) const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

impl Call<'_> {
    pub(in crate::rest) async fn update(&self) -> Result<ApiResponse, StatusError> {
        let wanted = self.negotiate()?;
        let options = WriteOptions::parse(self.query);
        Self::check_options("UpdateOptions", &options.validate(WriteKind::CreateOrUpdate))?;
        let DecodedBody { object, mut warnings } = self.decode_body(&options).await?;
        let replaced = self.update_or_create(object, options.is_dry_run(), &mut warnings).await;
        let response = replaced.map(|(code, object)| self.object_response(&wanted, code, &object));
        Ok(self.respond(response, &warnings))
    }

    async fn update_or_create(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<(StatusCode, Object), StatusError> {
        let found = metadata::of(&mut object);
        metadata::ensure_namespace(found, self.namespace())?;
        self.check_name(&object)?;
        let may_create = self.part == Part::Main && self.strategy.allows_create_on_update;
        let mut current = match self.get_stored(&self.info.name).await {
            Err(error) if error.code == 404 && may_create => None,
            current => Some(current?),
        };
        // Retries on conflicts; an object with a resource version then fails its check.
        for _ in 0..RETRIES_MAX {
            let object = object.clone();
            let (code, done) = match &current {
                Some(current) => (StatusCode::OK, self.replace(current, object, dry_run, warnings).await?),
                None => (StatusCode::CREATED, self.create_missing(object, dry_run, warnings).await?),
            };
            match done {
                Ok(object) => return Ok((code, object)),
                Err(newer) => current = Some(newer),
            }
        }
        Err(self.retries_exhausted())
    }

    /// The object must have the name of the path.
    pub(super) fn check_name(&self, object: &Object) -> Result<(), StatusError> {
        let wanted = &self.info.name;
        let found = object.object("metadata").and_then(|metadata| metadata.str("name")).unwrap_or_default();
        let why = match found {
            "" => format!(
                "the name of the object ({wanted} based on URL) was undeterminable: name must be provided"
            ),
            found if found != wanted => {
                format!("the name of the object ({found}) does not match the name on the URL ({wanted})")
            }
            _ => return Ok(()),
        };
        Err(StatusError::bad_request(why))
    }

    /// Creates the object of an update, or returns the one that was created concurrently.
    async fn create_missing(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, StoredObject>, StatusError> {
        self.check_uid(&object, &Object::new())?;
        self.update_managed_fields(None, &mut object).await;
        self.create_on_update(object, dry_run, warnings).await
    }

    /// Replaces the stored object with the client's; on a conflict, returns the newer one.
    async fn replace(
        &self,
        current: &StoredObject,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, StoredObject>, StatusError> {
        let old = self.live_object(current)?;
        self.update_managed_fields(Some(&old), &mut object).await;
        self.admit_and_update(current, &old, object, dry_run, warnings).await
    }

    /// Admits an object and stores it in place of `old`; on a conflict, returns the newer one. A terminating object that loses
    /// its last finalizer is removed.
    pub(super) async fn admit_and_update(
        &self,
        current: &StoredObject,
        old: &Object,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, StoredObject>, StatusError> {
        if self.part != Part::Scale {
            self.check_uid(&object, old)?;
        }
        let attributes = self.admission_attributes(Operation::Update, dry_run)?;
        let mut extras = TxnExtras::default();
        attributes.admit(Some(&mut object), Some(old), &mut extras).await?;
        extras.drain_warnings(warnings);
        if self.part == Part::Scale {
            return self.update_scale(&attributes, current, &object, extras, warnings).await;
        }
        self.update_admitted(&attributes, current, old, object, extras, warnings).await
    }

    /// The steps of an update after mutating admission.
    pub(in crate::rest) async fn update_admitted(
        &self,
        attributes: &AdmissionAttributes<'_>,
        current: &StoredObject,
        old: &Object,
        mut object: Object,
        mut extras: TxnExtras,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, StoredObject>, StatusError> {
        self.check_escalation(&object, Some(old)).await?;
        self.check_resource_version(&object, old)?;
        attributes.allocate(&mut object, Some(old), &mut extras).await?;
        let errors = self.authorize_claim(attributes, &object, Some(old)).await?;
        self.before_update(&mut object, old, errors, warnings)?;
        self.check_signer(attributes, &object, old).await?;
        let (value, is_new) = self.encode_update(&mut object, current, old);
        self.run_validating_admission(attributes, &object, old, &mut extras).await?;
        extras.drain_warnings(warnings);
        let is_removed = deletion::should_delete_during_update(self.strategy, &object, old);
        let key = self.key(&self.info.name);
        // A no-op update is not written, unless the stored value is stale, e.g. encrypted with an old key.
        let is_idle = attributes.dry_run
            || !(is_removed
                || is_new
                || self.store.is_stale(&key).await.map_err(|error| from_store_error(&error))?);
        // An object that is removed needs no conversion to the storage version.
        let RoundTrip { stored, read } = match is_removed || (is_idle && !attributes.dry_run) {
            true => RoundTrip { stored: value.clone(), read: value },
            false => self.convert_for_storage(value).await?,
        };
        let object = self.read_back(&key, &read)?;
        if is_idle {
            return Ok(Ok(metadata::with_resource_version(object, current.revision)));
        }
        let written = if is_removed {
            attributes.release(old, &mut extras).await?;
            self.remove(&key, current.revision, &extras).await
        } else {
            self.put(&key, current.revision, stored, &extras).await
        };
        match written? {
            Outcome::Done(revision) => Ok(Ok(metadata::with_resource_version(object, revision))),
            Outcome::Conflict(Some(newer)) => Ok(Err(newer)),
            // The object is unchanged, but admission must run again.
            Outcome::Retry => Ok(Err(current.clone())),
            Outcome::Conflict(None) => Err(StatusError::not_found(self.served.qualified(), &self.info.name)),
        }
    }

    /// For the scale subresource, admission sees the scales.
    async fn run_validating_admission(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        old: &Object,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let kind = attributes.served.kind;
        if kind == self.served.kind || !attributes.is_handled() {
            return attributes.validate(Some(object), Some(old), extras).await;
        }
        let of = |object| self.scale_as(object, kind);
        let (object, old) = (of(object)?, of(old)?);
        attributes.validate(Some(&object), Some(&old), extras).await
    }

    /// The object as it will be read once this value is stored, without its resource version. The response thus omits anything
    /// that the stored form cannot represent.
    pub(in crate::rest) fn read_back(&self, key: &str, value: &Bytes) -> Result<Object, StatusError> {
        let (object, is_whole) = storage_codec::decode_written(self.schema, value, self.parent.kind)?;
        if is_whole {
            self.server.canonical.insert_pending(key.as_bytes(), value);
        }
        Ok(object)
    }

    /// The same for a dry-run create, with the resource version that the client sent.
    pub(super) fn read_back_dry_run(&self, object: &Object, value: &Bytes) -> Result<Object, StatusError> {
        let read = storage_codec::decode_value(self.schema, value, self.parent.kind);
        let mut read = read.map_err(|error| StatusError::internal(&error))?;
        if let Some(version) = object.at(&["metadata", "resourceVersion"]) {
            metadata::of(&mut read).set("resourceVersion", version.clone());
        }
        Ok(read)
    }

    /// Restores system-managed metadata from the old object, runs the strategy and validates.
    fn before_update(
        &self,
        object: &mut Object,
        old: &Object,
        errors: Vec<FieldError>,
        warnings: &mut Vec<String>,
    ) -> Result<(), StatusError> {
        let current = old.object("metadata").cloned().unwrap_or_default();
        let found = metadata::of(object);
        for field in
            ["uid", "creationTimestamp", "generation", "deletionTimestamp", "deletionGracePeriodSeconds"]
        {
            match current.get(field) {
                Some(value) => found.set(field, value.clone()),
                None => {
                    found.remove(field);
                }
            }
        }
        self.prepare_for_update(object, old);
        metadata::set(
            metadata::of(object),
            "resourceVersion",
            current.str("resourceVersion").unwrap_or_default(),
        );
        self.check_valid(object, Some(old), errors, warnings)
    }

    /// A UID in the object is a precondition.
    fn check_uid(&self, object: &Object, old: &Object) -> Result<(), StatusError> {
        let (uid, held_uid) = (metadata_field(object, "uid"), metadata_field(old, "uid"));
        if uid.is_empty() || uid == held_uid {
            return Ok(());
        }
        let key = self.key(&self.info.name);
        let why = format!(
            "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: \
             Precondition failed: UID in precondition: {uid}, UID in object meta: {held_uid}"
        );
        Err(StatusError::conflict(self.served.qualified(), &self.info.name, &why))
    }

    /// A resource version in the object is a precondition.
    fn check_resource_version(&self, object: &Object, old: &Object) -> Result<(), StatusError> {
        let name = &self.info.name;
        let version = metadata_field(object, "resourceVersion");
        unsigned(version).map_err(StatusError::unclassified)?;
        if version.is_empty() || version == "0" {
            if !self.strategy.requires_resource_version(self.parent.kind.version) {
                return Ok(());
            }
            let why = "must be specified for an update";
            let error = FieldError::of(ErrorType::Invalid, "metadata.resourceVersion", 0, why);
            return Err(StatusError::invalid(self.served.qualified(), name, &[error]));
        }
        if version != metadata_field(old, "resourceVersion") {
            return Err(StatusError::conflict(self.served.qualified(), name, MODIFIED));
        }
        Ok(())
    }
}

fn metadata_field<'a>(object: &'a Object, name: &str) -> &'a str {
    object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default()
}
