//! The create handler.
//!
//! # Invariants
//! - A generated name that is taken is generated again, a few times.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/create.go`, `registry/generic/registry/store.go`.

use bytes::Bytes;
use http::StatusCode;
use keelson_schema::{Object, Value};

use super::body::DecodedBody;
use super::commit::Outcome;
use crate::StatusError;
use crate::access::authorize::{Attributes, require};
use crate::admission::{AdmissionAttributes, Operation, TxnExtras};
use crate::crd;
use crate::metadata;
use crate::request::options::{WriteKind, WriteOptions};
use crate::response::ApiResponse;
use crate::rest::{Call, RETRIES_MAX, body_format, from_store_error};
use crate::storage_codec;
use crate::store::{RoundTrip, StoreError, StoredObject};

/// How often a generated name is tried.
const ATTEMPTS: usize = 8;

impl Call<'_> {
    pub(in crate::rest) async fn create(&self) -> Result<ApiResponse, StatusError> {
        let negotiated = self.negotiate()?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::check_options("CreateOptions", &options.validate(WriteKind::CreateOrUpdate))?;
        let DecodedBody { object, mut warnings } = self.decode_body(&options).await?;
        let created = self.create_from_body(object, options.is_dry_run(), &mut warnings).await;
        let response =
            created.map(|created| self.object_response(&negotiated, StatusCode::CREATED, &created));
        Ok(self.respond(response, &warnings))
    }

    async fn create_from_body(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Object, StatusError> {
        let found = metadata::of(&mut object);
        metadata::wipe_system_fields(found);
        metadata::ensure_namespace(found, self.namespace())?;
        self.update_managed_fields(None, &mut object).await;
        self.create_object(&object, dry_run, warnings).await
    }

    /// Admits, validates and stores a new object; retries when one of admission's conditions fails.
    pub(super) async fn create_object(
        &self,
        object: &Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Object, StatusError> {
        let attributes = self.admission_attributes(Operation::Create, dry_run)?;
        if self.custom().is_some_and(|custom| custom.is_terminating) {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(attributes.forbidden(Some(object), why));
        }
        for _ in 0..RETRIES_MAX {
            let mut extras = TxnExtras::default();
            let mut object = object.clone();
            attributes.reset();
            attributes.admit(Some(&mut object), None, &mut extras).await?;
            extras.drain_warnings(warnings);
            self.check_escalation(&object, None).await?;
            if let Some(created) = self.name_and_store(&attributes, object, extras, warnings).await? {
                return Ok(created);
            }
        }
        Err(self.retries_exhausted())
    }

    /// Stores an admitted object, trying several names for `generateName`. None if one of admission's conditions failed.
    async fn name_and_store(
        &self,
        attributes: &AdmissionAttributes<'_>,
        mut admitted: Object,
        extras: TxnExtras,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Object>, StatusError> {
        let base = admitted.at(&["metadata", "generateName"]).and_then(Value::as_str).unwrap_or_default();
        let base = base.to_owned();
        let named = admitted.at(&["metadata", "name"]).is_some() || base.is_empty();
        for _ in 0..if named { 1 } else { ATTEMPTS } {
            let mut object = if named { std::mem::take(&mut admitted) } else { admitted.clone() };
            let mut extras = extras.clone();
            let name = self.before_create(attributes, &mut object, &mut extras, warnings).await?;
            self.check_may_create().await?;
            attributes.validate(Some(&object), None, &mut extras).await?;
            extras.drain_warnings(warnings);
            match self.store_new(&mut object, &name, &extras, attributes.dry_run).await? {
                CreateOutcome::Done => return Ok(Some(object)),
                CreateOutcome::Retry => return Ok(None),
                CreateOutcome::AlreadyExists if named => {
                    return Err(StatusError::already_exists(self.served.qualified(), &name));
                }
                CreateOutcome::AlreadyExists => {}
            }
        }
        Err(StatusError::generate_name_conflict(self.served.qualified(), &base, 1))
    }

    /// Creates the object that an update or apply did not find, or returns the one that was created concurrently.
    pub(super) async fn create_on_update(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, StoredObject>, StatusError> {
        let found = metadata::of(&mut object);
        metadata::wipe_system_fields(found);
        found.remove("resourceVersion");
        match self.create_object(&object, dry_run, warnings).await {
            Err(error) if error.reason == "AlreadyExists" => {
                Ok(Err(self.get_stored(&self.info.name).await?))
            }
            created => created.map(Ok),
        }
    }

    /// A create through update or apply also needs the `create` permission.
    async fn check_may_create(&self) -> Result<(), StatusError> {
        if self.info.verb == "create" {
            return Ok(());
        }
        let asked = Attributes { verb: "create".to_owned(), ..Attributes::of(self.info, "") };
        require(self.server, self.user()?, &asked).await
    }

    /// Sets name, UID and creation time, runs the strategy and validates. Returns the name.
    async fn before_create(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        extras: &mut TxnExtras,
        warnings: &mut Vec<String>,
    ) -> Result<String, StatusError> {
        let ambient = &self.server.ambient;
        let found = metadata::of(object);
        let base = found.str("generateName").unwrap_or_default().to_owned();
        if found.str("name").is_none() && !base.is_empty() {
            let mut random = [0; 5];
            ambient.random(&mut random);
            let made = metadata::generated_name(&base, random);
            metadata::set(found, "name", if self.strategy.adds_name_suffix { &made } else { &base });
        }
        if found.str("name").is_none() && self.strategy.defaults_name {
            metadata::set(found, "name", &metadata::new_uid(&**ambient));
        }
        let mut random = [0; 16];
        ambient.random(&mut random);
        metadata::set(found, "uid", &metadata::uid(random));
        metadata::set(found, "creationTimestamp", &ambient.now());
        attributes.allocate(object, None, extras).await?;
        self.prepare_for_create(object);
        let found = metadata::of(object);
        let name = found.str("name").unwrap_or_default().to_owned();
        let has_version = found.str("resourceVersion").is_some();
        let errors = self.authorize_claim(attributes, object, None).await?;
        self.check_valid(object, None, errors, warnings)?;
        // Upstream's storage reports this, and a dry run does not reach it.
        if has_version && !attributes.dry_run {
            return Err(StatusError::unclassified(
                "resourceVersion should not be set on objects to be created",
            ));
        }
        Ok(name)
    }

    async fn store_new(
        &self,
        object: &mut Object,
        name: &str,
        extras: &TxnExtras,
        dry_run: bool,
    ) -> Result<CreateOutcome, StatusError> {
        let key = self.key(name);
        let value = Bytes::from(storage_codec::encode(self.schema, &self.stored, object));
        if dry_run {
            // An unreadable stored object does not fail a dry run.
            let found = match self.store.get(&key).await {
                Err(StoreError::Unreadable(_)) => None,
                found => found.map_err(|error| from_store_error(&error))?.found,
            };
            if found.is_some() {
                return Ok(CreateOutcome::AlreadyExists);
            }
            let RoundTrip { read, .. } = self.convert_for_storage(value).await?;
            *object = self.read_back_dry_run(object, &read)?;
            return Ok(CreateOutcome::Done);
        }
        let RoundTrip { stored, read } = self.convert_for_storage(value).await?;
        let read = self.read_back(&key, &read)?;
        Ok(match self.put(&key, 0, stored, extras).await? {
            Outcome::Done(revision) => {
                if self.strategy.defines_resources {
                    crd::controller::wait_for_conditions(self.server, name, revision).await;
                }
                *object = metadata::with_resource_version(read, revision);
                CreateOutcome::Done
            }
            Outcome::Conflict(_) => CreateOutcome::AlreadyExists,
            Outcome::Retry => CreateOutcome::Retry,
        })
    }
}

enum CreateOutcome {
    Done,
    AlreadyExists,
    /// One of admission's conditions failed.
    Retry,
}
