//! The `binding` subresource of pods, and the older `bindings` resource: assigns a pod to a node.
//!
//! # Invariants
//! - A pod is bound once.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/storage/storage.go` (`BindingREST`).

use http::StatusCode;
use keelson_schema::{Object, Text, Value};

use super::conditions::{self, Condition};
use crate::StatusError;
use crate::admission::{Operation, TxnExtras};
use crate::field::{ErrorType, FieldError, aggregate};
use crate::metadata;
use crate::names;
use crate::request::options::{WriteKind, WriteOptions};
use crate::response::{self, ApiResponse, Negotiated};
use crate::rest::write::body::DecodedBody;
use crate::rest::write::commit::Outcome;
use crate::rest::{Call, body_format, from_store_error};
use crate::status_error::Qualified;
use crate::storage_codec;
use keelson_schema::go::quoted;

const PODS: Qualified<'_> = Qualified { group: "", name: "pods" };
/// The resource name in errors.
const BINDING: Qualified<'_> = Qualified { group: "", name: "pods/binding" };
const SCHEDULED: Condition = Condition { kind: "PodScheduled", reason: "", message: "" };

impl Call<'_> {
    /// Binds the pod that the body names.
    pub(in crate::rest) async fn bind(&self) -> Result<ApiResponse, StatusError> {
        let wanted = self.negotiate()?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::check_options("CreateOptions", &options.validate(WriteKind::CreateOrUpdate))?;
        let DecodedBody { object: mut binding, mut warnings } = self.decode_body(&options).await?;
        metadata::ensure_namespace(metadata::of(&mut binding), self.namespace())?;
        let attempt = self.admission_attributes(Operation::Create, options.is_dry_run())?;
        let mut extras = TxnExtras::default();
        attempt.admit(Some(&mut binding), None, &mut extras).await?;
        let text = |path: &[&str]| binding.at(path).and_then(Value::as_str).unwrap_or_default();
        let name = text(&["metadata", "name"]);
        if !self.info.name.is_empty() && self.info.name != name {
            return Err(StatusError::bad_request("name in URL does not match name in Binding object"));
        }
        let errors = validate_target(text(&["target", "kind"]), text(&["target", "name"]));
        if !errors.is_empty() {
            return Err(StatusError::unclassified(aggregate(&errors)));
        }
        attempt.validate(Some(&binding), None, &mut extras).await?;
        extras.drain_warnings(&mut warnings);
        self.guaranteed_update(name, options.is_dry_run(), |pod| self.assign_pod(&binding, pod)).await?;
        Ok(response::with_warnings(self.created_status(&wanted), &warnings))
    }

    /// Applies a binding to a pod.
    fn assign_pod(&self, binding: &Object, pod: &mut Object) -> Result<(), StatusError> {
        let text = |object: &Object, path: &[&str]| {
            object.at(path).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        let name = text(pod, &["metadata", "name"]);
        for (what, field) in [("UID", "uid"), ("ResourceVersion", "resourceVersion")] {
            let (wanted, held) = (text(binding, &["metadata", field]), text(pod, &["metadata", field]));
            if !wanted.is_empty() && wanted != held {
                let why = format!(
                    "StorageError: invalid object, Code: 4, Key: {}, ResourceVersion: 0, AdditionalErrorMsg: \
                     Precondition failed: {what} in precondition: {wanted}, {what} in object meta: {held}",
                    self.key(&name)
                );
                return Err(StatusError::conflict(PODS, &name, &why));
            }
        }
        let node = text(pod, &["spec", "nodeName"]);
        let gates = pod.object("spec").is_some_and(|spec| !spec.list("schedulingGates").is_empty());
        let why = if pod.at(&["metadata", "deletionTimestamp"]).is_some() {
            format!("pod {name} is being deleted, cannot be assigned to a host")
        } else if !node.is_empty() {
            format!("pod {name} is already assigned to node {}", quoted(&node))
        } else if gates {
            format!("pod {name} has non-empty .spec.schedulingGates")
        } else {
            let node = text(binding, &["target", "name"]);
            pod.child("spec").set(Text::fixed("nodeName"), Value::from(node.as_str()));
            for field in ["annotations", "labels"] {
                let said = binding.at(&["metadata", field]).and_then(Value::as_object);
                for (key, value) in said.into_iter().flat_map(Object::iter) {
                    metadata::of(pod).child(field).set(key.clone(), value.clone());
                }
            }
            let status = pod.child("status");
            status.remove("nominatedNodeName");
            conditions::set_true(status, SCHEDULED, &self.server.ambient.now());
            return Ok(());
        };
        Err(StatusError::conflict(BINDING, &name, &why))
    }

    /// Updates an object without admission or validation, retrying on conflicts. Returns its resource version.
    pub(super) async fn guaranteed_update(
        &self,
        name: &str,
        dry_run: bool,
        change: impl Fn(&mut Object) -> Result<(), StatusError>,
    ) -> Result<u64, StatusError> {
        let schema = self.schema;
        let gone = || StatusError::not_found(self.parent.qualified(), name);
        let key = self.key(name);
        let mut held =
            self.store.get(&key).await.map_err(|error| from_store_error(&error))?.found.ok_or_else(gone)?;
        loop {
            let mut object = storage_codec::decode(schema, &held, self.parent.kind)?;
            change(&mut object)?;
            if dry_run {
                return Ok(held.revision);
            }
            let value = storage_codec::encode(schema, &self.stored, &object);
            match self.put(&key, held.revision, value.into(), &TxnExtras::default()).await? {
                Outcome::Done(revision) => return Ok(revision),
                Outcome::Conflict(newer) => held = newer.ok_or_else(gone)?,
                Outcome::Retry => {
                    return Err(StatusError::internal("the store rejected an unconditional write"));
                }
            }
        }
    }

    /// The success Status of a create that stores no object.
    pub(super) fn created_status(&self, wanted: &Negotiated) -> ApiResponse {
        let mut status = Object::new();
        status.set("kind", Value::from("Status"));
        status.set("apiVersion", Value::from("v1"));
        status.set("status", Value::from("Success"));
        status.set("code", Value::Int(StatusCode::CREATED.as_u16().into()));
        let schema = self.schema;
        let id = schema.kind("", "v1", "Status").expect("the schema has it");
        response::object(schema, wanted, StatusCode::CREATED, id, &status)
    }
}

fn validate_target(kind: &str, name: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if !matches!(kind, "" | "Node") {
        errors.push(FieldError::not_supported("target.kind", kind, &["Node", "<empty>"]));
    }
    if name.is_empty() {
        errors.push(FieldError::new(ErrorType::Required, "target.name", ""));
    } else if matches!(kind, "" | "Node") {
        let wrong = names::dns_subdomain(name).into_iter();
        errors.extend(wrong.map(|why| FieldError::of_str(ErrorType::Invalid, "target.name", name, why)));
    }
    errors
}
