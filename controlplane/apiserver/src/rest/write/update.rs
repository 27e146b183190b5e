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

use super::body::Sent;
use super::commit::Outcome;
use super::deletion;
use crate::Refusal;
use crate::admission::{Attempt, Companions, Operation};
use crate::answer::Answer;
use crate::field::{Fault, FieldError};
use crate::kept;
use crate::metadata;
use crate::request::options::{WriteOptions, Writing};
use crate::request::query::unsigned;
use crate::rest::{Call, Part, ROUNDS_MAX, from_store};
use crate::store::{Kept, Turned};

/// The message of an optimistic locking conflict.
pub(in crate::rest) const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

impl Call<'_> {
    pub(in crate::rest) async fn update(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        let options = WriteOptions::parse(self.query);
        Self::checked_options("UpdateOptions", &options.faults(Writing::Whole))?;
        let Sent { object, mut warnings } = self.sent(&options).await?;
        let replaced = self.replaced(object, options.is_dry_run(), &mut warnings).await;
        let answer = replaced.map(|(code, object)| self.object_answer(&wanted, code, &object));
        Ok(self.told(answer, &warnings))
    }

    async fn replaced(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<(StatusCode, Object), Refusal> {
        let found = metadata::of(&mut object);
        metadata::settle_namespace(found, self.namespace())?;
        self.check_name(&object)?;
        let may_create = self.part == Part::Main && self.strategy.puts_create;
        let mut held = match self.held(&self.info.name).await {
            Err(refusal) if refusal.code == 404 && may_create => None,
            held => Some(held?),
        };
        // Retries on conflicts; an object with a resource version then fails its check.
        for _ in 0..ROUNDS_MAX {
            let object = object.clone();
            let (code, done) = match &held {
                Some(held) => (StatusCode::OK, self.replace(held, object, dry_run, warnings).await?),
                None => (StatusCode::CREATED, self.make_new(object, dry_run, warnings).await?),
            };
            match done {
                Ok(object) => return Ok((code, object)),
                Err(newer) => held = Some(newer),
            }
        }
        Err(self.overtaken())
    }

    /// The object must have the name of the path.
    pub(super) fn check_name(&self, object: &Object) -> Result<(), Refusal> {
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
        Err(Refusal::bad_request(why))
    }

    /// Creates the object of an update, or returns the one that was created concurrently.
    async fn make_new(
        &self,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, Kept>, Refusal> {
        self.check_uid(&object, &Object::new())?;
        self.settle_owners(None, &mut object).await;
        self.made(object, dry_run, warnings).await
    }

    /// Replaces the stored object with the client's; on a conflict, returns the newer one.
    async fn replace(
        &self,
        held: &Kept,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, Kept>, Refusal> {
        let old = self.before(held)?;
        self.settle_owners(Some(&old), &mut object).await;
        self.succeed(held, &old, object, dry_run, warnings).await
    }

    /// Admits an object and stores it in place of `old`; on a conflict, returns the newer one. A terminating object that loses
    /// its last finalizer is removed.
    pub(super) async fn succeed(
        &self,
        held: &Kept,
        old: &Object,
        mut object: Object,
        dry_run: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, Kept>, Refusal> {
        if self.part != Part::Scale {
            self.check_uid(&object, old)?;
        }
        let attempt = self.attempt(Operation::Update, dry_run)?;
        let mut along = Companions::default();
        attempt.admit(Some(&mut object), Some(old), &mut along).await?;
        along.tell(warnings);
        if self.part == Part::Scale {
            return self.rescale(&attempt, held, &object, along, warnings).await;
        }
        self.settle(&attempt, held, old, object, along, warnings).await
    }

    /// The steps of an update after mutating admission.
    pub(in crate::rest) async fn settle(
        &self,
        attempt: &Attempt<'_>,
        held: &Kept,
        old: &Object,
        mut object: Object,
        mut along: Companions,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, Kept>, Refusal> {
        self.check_rights(&object, Some(old)).await?;
        self.check_follows(&object, old)?;
        attempt.allocate(&mut object, Some(old), &mut along).await?;
        let faults = self.device_faults(attempt, &object, Some(old)).await?;
        self.follow(&mut object, old, faults, warnings)?;
        self.check_signer(attempt, &object, old).await?;
        let (value, is_new) = self.sealed(&mut object, held, old);
        self.validate(attempt, &object, old, &mut along).await?;
        along.tell(warnings);
        let goes = deletion::is_over(self.strategy, &object, old);
        let key = self.key(&self.info.name);
        // A no-op update is not written, unless the stored value is stale, e.g. encrypted with an old key.
        let is_idle = attempt.dry_run
            || !(goes || is_new || self.store.is_dated(&key).await.map_err(|error| from_store(&error))?);
        // An object that is removed needs no conversion to the storage version.
        let Turned { kept, read } = match goes || (is_idle && !attempt.dry_run) {
            true => Turned { kept: value.clone(), read: value },
            false => self.turned(value).await?,
        };
        let object = self.written(&key, &read)?;
        if is_idle {
            return Ok(Ok(metadata::at(object, held.revision)));
        }
        let written = if goes {
            attempt.release(old, &mut along).await?;
            self.remove(&key, held.revision, &along).await
        } else {
            self.put(&key, held.revision, kept, &along).await
        };
        match written? {
            Outcome::Done(revision) => Ok(Ok(metadata::at(object, revision))),
            Outcome::Other(Some(newer)) => Ok(Err(newer)),
            // The object is unchanged, but admission must run again.
            Outcome::Lost => Ok(Err(held.clone())),
            Outcome::Other(None) => Err(Refusal::not_found(self.served.qualified(), &self.info.name)),
        }
    }

    /// For the scale subresource, admission sees the scales.
    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: &Object,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let kind = attempt.served.kind;
        if kind == self.served.kind || !attempt.is_of_concern() {
            return attempt.validate(Some(object), Some(old), along).await;
        }
        let of = |object| self.scale_as(object, kind);
        let (object, old) = (of(object)?, of(old)?);
        attempt.validate(Some(&object), Some(&old), along).await
    }

    /// The object as it will be read once this value is stored, without its resource version. The response thus omits anything
    /// that the stored form cannot represent.
    pub(in crate::rest) fn written(&self, key: &str, value: &Bytes) -> Result<Object, Refusal> {
        let (object, is_whole) = kept::open_sealed(self.schema, value, self.whole.kind)?;
        if is_whole {
            self.server.marks.expect(key.as_bytes(), value);
        }
        Ok(object)
    }

    /// The same for a dry-run create, with the resource version that the client sent.
    pub(super) fn tried(&self, object: &Object, value: &Bytes) -> Result<Object, Refusal> {
        let read = kept::read(self.schema, value, self.whole.kind);
        let mut read = read.map_err(|error| Refusal::internal(&error))?;
        if let Some(version) = object.at(&["metadata", "resourceVersion"]) {
            metadata::of(&mut read).set("resourceVersion", version.clone());
        }
        Ok(read)
    }

    /// Restores system-managed metadata from the old object, runs the strategy and validates.
    fn follow(
        &self,
        object: &mut Object,
        old: &Object,
        faults: Vec<FieldError>,
        warnings: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        let held = old.object("metadata").cloned().unwrap_or_default();
        let found = metadata::of(object);
        for field in
            ["uid", "creationTimestamp", "generation", "deletionTimestamp", "deletionGracePeriodSeconds"]
        {
            match held.get(field) {
                Some(value) => found.set(field, value.clone()),
                None => {
                    found.remove(field);
                }
            }
        }
        self.keep_other_part(object, old);
        metadata::set(
            metadata::of(object),
            "resourceVersion",
            held.str("resourceVersion").unwrap_or_default(),
        );
        self.check_valid(object, Some(old), faults, warnings)
    }

    /// A UID in the object is a precondition.
    fn check_uid(&self, object: &Object, old: &Object) -> Result<(), Refusal> {
        let (uid, held_uid) = (said(object, "uid"), said(old, "uid"));
        if uid.is_empty() || uid == held_uid {
            return Ok(());
        }
        let key = self.key(&self.info.name);
        let why = format!(
            "StorageError: invalid object, Code: 4, Key: {key}, ResourceVersion: 0, AdditionalErrorMsg: \
             Precondition failed: UID in precondition: {uid}, UID in object meta: {held_uid}"
        );
        Err(Refusal::conflict(self.served.qualified(), &self.info.name, &why))
    }

    /// A resource version in the object is a precondition.
    fn check_follows(&self, object: &Object, old: &Object) -> Result<(), Refusal> {
        let name = &self.info.name;
        let version = said(object, "resourceVersion");
        unsigned(version).map_err(Refusal::unclassified)?;
        if version.is_empty() || version == "0" {
            if !self.strategy.needs_version(self.whole.kind.version) {
                return Ok(());
            }
            let why = "must be specified for an update";
            let fault = FieldError::of(Fault::Invalid, "metadata.resourceVersion", 0, why);
            return Err(Refusal::invalid(self.served.qualified(), name, &[fault]));
        }
        if version != said(old, "resourceVersion") {
            return Err(Refusal::conflict(self.served.qualified(), name, MODIFIED));
        }
        Ok(())
    }
}

fn said<'a>(object: &'a Object, name: &str) -> &'a str {
    object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default()
}
