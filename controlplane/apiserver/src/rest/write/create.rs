//! The create handler.
//!
//! # Invariants
//! - A generated name that is taken is generated again, a few times.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/create.go`, `registry/generic/registry/store.go`.

use bytes::Bytes;
use http::StatusCode;
use keelson_schema::{Object, Value};

use super::body::Sent;
use super::commit::Outcome;
use crate::Refusal;
use crate::access::authorize::{Attributes, demand};
use crate::admission::{Attempt, Companions, Operation};
use crate::answer::Answer;
use crate::kept;
use crate::metadata;
use crate::request::options::{WriteOptions, Writing};
use crate::rest::{Call, ROUNDS_MAX, body_format, from_store};
use crate::store::{Kept, StoreError, Turned};

/// How often a generated name is tried.
const ATTEMPTS: usize = 8;

impl Call<'_> {
    pub(in crate::rest) async fn create(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::checked_options("CreateOptions", &options.faults(Writing::Whole))?;
        let Sent { object, mut warnings } = self.sent(&options).await?;
        let created = self.begun(object, options.is_dry_run(), &mut warnings).await;
        let answer = created.map(|created| self.object_answer(&wanted, StatusCode::CREATED, &created));
        Ok(self.told(answer, &warnings))
    }

    async fn begun(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Refusal> {
        let found = metadata::of(&mut object);
        metadata::wipe(found);
        metadata::settle_namespace(found, self.namespace())?;
        self.settle_owners(None, &mut object).await;
        self.created(&object, dry_run, warnings).await
    }

    /// Admits, validates and stores a new object; retries when one of admission's conditions fails.
    pub(super) async fn created(
        &self,
        object: &Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Refusal> {
        let attempt = self.attempt(Operation::Create, dry_run)?;
        if self.custom().is_some_and(|custom| custom.is_terminating) {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(attempt.forbidden(Some(object), why));
        }
        for _ in 0..ROUNDS_MAX {
            let mut along = Companions::default();
            let mut object = object.clone();
            attempt.begin_again();
            attempt.admit(Some(&mut object), None, &mut along).await?;
            along.tell(warnings);
            self.check_rights(&object, None).await?;
            if let Some(created) = self.named_and_stored(&attempt, object, along, warnings).await? {
                return Ok(created);
            }
        }
        Err(self.overtaken())
    }

    /// Stores an admitted object, trying several names for `generateName`. None if one of admission's conditions failed.
    async fn named_and_stored(
        &self,
        attempt: &Attempt<'_>,
        mut admitted: Object,
        along: Companions,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Object>, Refusal> {
        let base = admitted.at(&["metadata", "generateName"]).and_then(Value::as_str).unwrap_or_default();
        let base = base.to_owned();
        let named = admitted.at(&["metadata", "name"]).is_some() || base.is_empty();
        for _ in 0..if named { 1 } else { ATTEMPTS } {
            let mut object = if named { std::mem::take(&mut admitted) } else { admitted.clone() };
            let mut along = along.clone();
            let name = self.complete(attempt, &mut object, &mut along, warnings).await?;
            self.check_may_create().await?;
            attempt.validate(Some(&object), None, &mut along).await?;
            along.tell(warnings);
            match self.store_new(&mut object, &name, &along, attempt.dry_run).await? {
                Stored::Done => return Ok(Some(object)),
                Stored::Lost => return Ok(None),
                Stored::Taken if named => {
                    return Err(Refusal::already_exists(self.served.qualified(), &name));
                }
                Stored::Taken => {}
            }
        }
        Err(Refusal::no_name_generated(self.served.qualified(), &base, 1))
    }

    /// Creates the object that an update or apply did not find, or returns the one that was created concurrently.
    pub(super) async fn made(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, Kept>, Refusal> {
        let found = metadata::of(&mut object);
        metadata::wipe(found);
        found.remove("resourceVersion");
        match self.created(&object, dry_run, warnings).await {
            Err(refusal) if refusal.reason == "AlreadyExists" => Ok(Err(self.held(&self.info.name).await?)),
            created => created.map(Ok),
        }
    }

    /// A create through update or apply also needs the `create` permission.
    async fn check_may_create(&self) -> Result<(), Refusal> {
        if self.info.verb == "create" {
            return Ok(());
        }
        let asked = Attributes { verb: "create".to_owned(), ..Attributes::of(self.info, "") };
        demand(self.server, self.who()?, &asked).await
    }

    /// Sets name, UID and creation time, runs the strategy and validates. Returns the name.
    async fn complete(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        along: &mut Companions,
        warnings: &mut Vec<String>,
    ) -> Result<String, Refusal> {
        let ambient = &self.server.ambient;
        let found = metadata::of(object);
        let base = found.str("generateName").unwrap_or_default().to_owned();
        if found.str("name").is_none() && !base.is_empty() {
            let mut random = [0; 5];
            ambient.random(&mut random);
            let made = metadata::generated_name(&base, random);
            metadata::set(found, "name", if self.strategy.invents_names { &made } else { &base });
        }
        if found.str("name").is_none() && self.strategy.is_named {
            metadata::set(found, "name", &metadata::new_uid(&**ambient));
        }
        let mut random = [0; 16];
        ambient.random(&mut random);
        metadata::set(found, "uid", &metadata::uid(random));
        metadata::set(found, "creationTimestamp", &ambient.now());
        attempt.allocate(object, None, along).await?;
        self.begin(object);
        let found = metadata::of(object);
        let name = found.str("name").unwrap_or_default().to_owned();
        let has_version = found.str("resourceVersion").is_some();
        let faults = self.device_faults(attempt, object, None).await?;
        self.check_valid(object, None, faults, warnings)?;
        // Upstream's storage reports this, and a dry run does not reach it.
        if has_version && !attempt.dry_run {
            return Err(Refusal::unclassified("resourceVersion should not be set on objects to be created"));
        }
        Ok(name)
    }

    async fn store_new(
        &self,
        object: &mut Object,
        name: &str,
        along: &Companions,
        dry_run: bool,
    ) -> Result<Stored, Refusal> {
        let key = self.key(name);
        let value = Bytes::from(kept::seal(self.schema, &self.stored, object));
        if dry_run {
            // An unreadable stored object does not fail a dry run.
            let found = match self.store.get(&key).await {
                Err(StoreError::Unreadable(_)) => None,
                found => found.map_err(|error| from_store(&error))?.found,
            };
            if found.is_some() {
                return Ok(Stored::Taken);
            }
            let Turned { read, .. } = self.turned(value).await?;
            *object = self.tried(object, &read)?;
            return Ok(Stored::Done);
        }
        let Turned { kept, read } = self.turned(value).await?;
        let read = self.written(&key, &read)?;
        Ok(match self.put(&key, 0, kept, along).await? {
            Outcome::Done(revision) => {
                *object = metadata::at(read, revision);
                Stored::Done
            }
            Outcome::Other(_) => Stored::Taken,
            Outcome::Lost => Stored::Lost,
        })
    }
}

enum Stored {
    Done,
    Taken,
    /// One of admission's conditions failed.
    Lost,
}
