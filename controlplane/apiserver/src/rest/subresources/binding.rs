//! The `binding` subresource of pods, and the older `bindings` resource: assigns a pod to a node.
//!
//! # Invariants
//! - A pod is bound once.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/storage/storage.go` (`BindingREST`).

use http::StatusCode;
use keelson_schema::{Object, Text, Value};

use super::conditions::{self, Condition};
use crate::Refusal;
use crate::admission::{Companions, Operation};
use crate::answer::{self, Answer, Wanted};
use crate::field::{Fault, FieldError, aggregate};
use crate::kept;
use crate::metadata;
use crate::names;
use crate::refusal::Qualified;
use crate::request::options::{WriteOptions, Writing};
use crate::rest::write::body::Sent;
use crate::rest::write::commit::Outcome;
use crate::rest::{Call, body_format, from_store};
use keelson_schema::go::quoted;

const PODS: Qualified<'_> = Qualified { group: "", name: "pods" };
/// The resource name in errors.
const BINDING: Qualified<'_> = Qualified { group: "", name: "pods/binding" };
const SCHEDULED: Condition = Condition { kind: "PodScheduled", reason: "", message: "" };

impl Call<'_> {
    /// Binds the pod that the body names.
    pub(in crate::rest) async fn bind(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::checked_options("CreateOptions", &options.faults(Writing::Whole))?;
        let Sent { object: mut binding, mut warnings } = self.sent(&options).await?;
        metadata::settle_namespace(metadata::of(&mut binding), self.namespace())?;
        let attempt = self.attempt(Operation::Create, options.is_dry_run())?;
        let mut along = Companions::default();
        attempt.admit(Some(&mut binding), None, &mut along).await?;
        let text = |path: &[&str]| binding.at(path).and_then(Value::as_str).unwrap_or_default();
        let name = text(&["metadata", "name"]);
        if !self.info.name.is_empty() && self.info.name != name {
            return Err(Refusal::bad_request("name in URL does not match name in Binding object"));
        }
        let faults = target_faults(text(&["target", "kind"]), text(&["target", "name"]));
        if !faults.is_empty() {
            return Err(Refusal::unclassified(aggregate(&faults)));
        }
        attempt.validate(Some(&binding), None, &mut along).await?;
        along.tell(&mut warnings);
        self.change(name, options.is_dry_run(), |pod| self.bound(&binding, pod)).await?;
        Ok(answer::with_warnings(self.done(&wanted), &warnings))
    }

    /// Applies a binding to a pod.
    fn bound(&self, binding: &Object, pod: &mut Object) -> Result<(), Refusal> {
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
                return Err(Refusal::conflict(PODS, &name, &why));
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
            conditions::set(status, SCHEDULED, &self.server.ambient.now());
            return Ok(());
        };
        Err(Refusal::conflict(BINDING, &name, &why))
    }

    /// Updates an object without admission or validation, retrying on conflicts. Returns its resource version.
    pub(super) async fn change(
        &self,
        name: &str,
        dry_run: bool,
        change: impl Fn(&mut Object) -> Result<(), Refusal>,
    ) -> Result<u64, Refusal> {
        let schema = self.schema;
        let gone = || Refusal::not_found(self.whole.qualified(), name);
        let key = self.key(name);
        let mut held =
            self.store.get(&key).await.map_err(|error| from_store(&error))?.found.ok_or_else(gone)?;
        loop {
            let mut object = kept::open(schema, &held, self.whole.kind)?;
            change(&mut object)?;
            if dry_run {
                return Ok(held.revision);
            }
            let value = kept::seal(schema, &self.stored, &object);
            match self.put(&key, held.revision, value.into(), &Companions::default()).await? {
                Outcome::Done(revision) => return Ok(revision),
                Outcome::Other(newer) => held = newer.ok_or_else(gone)?,
                Outcome::Lost => {
                    return Err(Refusal::internal("the store rejected an unconditional write"));
                }
            }
        }
    }

    /// The success Status of a create that stores no object.
    pub(super) fn done(&self, wanted: &Wanted) -> Answer {
        let mut status = Object::new();
        status.set("kind", Value::from("Status"));
        status.set("apiVersion", Value::from("v1"));
        status.set("status", Value::from("Success"));
        status.set("code", Value::Int(StatusCode::CREATED.as_u16().into()));
        let schema = self.schema;
        let id = schema.kind("", "v1", "Status").expect("the schema has it");
        answer::object(schema, wanted, StatusCode::CREATED, id, &status)
    }
}

fn target_faults(kind: &str, name: &str) -> Vec<FieldError> {
    let mut faults = Vec::new();
    if !matches!(kind, "" | "Node") {
        faults.push(FieldError::not_supported("target.kind", kind, &["Node", "<empty>"]));
    }
    if name.is_empty() {
        faults.push(FieldError::new(Fault::Required, "target.name", ""));
    } else if matches!(kind, "" | "Node") {
        let wrong = names::dns_subdomain(name).into_iter();
        faults.extend(wrong.map(|why| FieldError::of_str(Fault::Invalid, "target.name", name, why)));
    }
    faults
}
