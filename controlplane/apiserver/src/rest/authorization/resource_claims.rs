//! Additional permissions for writing ResourceClaims and their templates.
//!
//! Checked before validation, whose errors are listed after these.
//!
//! # Invariants
//! - Schedulers and device drivers can each write only their own part of a claim's status.
//!
//! Source: k8s.io/kubernetes `pkg/registry/resource/utils.go`.

use std::collections::BTreeSet;

use keelson_kinds::strategy::ExtraAuthorization::{Claim, ClaimTemplate};
use keelson_kinds::strategy::semantic_equal;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::access::authorize::{Attributes, require};
use crate::access::impersonate::node_of_account;
use crate::admission::AdmissionAttributes;
use crate::field::{ErrorType, FieldError};
use crate::rest::{Call, Part};
use crate::status_error::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
/// Namespaces with this label may request admin access to devices.
const ADMIN_LABEL: &str = "resource.kubernetes.io/admin-access";

impl Call<'_> {
    /// A field error for each part of a claim or claim template that the caller may not set.
    pub(in crate::rest) async fn authorize_claim(
        &self,
        attempt: &AdmissionAttributes<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<Vec<FieldError>, StatusError> {
        let Some(kind @ (Claim | ClaimTemplate)) = self.strategy.extra_authorization else {
            return Ok(Vec::new());
        };
        // Upstream reports the path in a claim, without `exactly`, for templates too.
        let request = |at| format!("spec.devices.requests[{at}].adminAccess");
        let result = |at| format!("status.allocation.devices.results[{at}].adminAccess");
        let path = match (kind, self.part, old) {
            (Claim, Part::Main, None) => {
                first_admin_access(object, &["spec", "devices", "requests"], &["exactly", "adminAccess"])
                    .map(request)
            }
            (ClaimTemplate, Part::Main, None) => first_admin_access(
                object,
                &["spec", "spec", "devices", "requests"],
                &["exactly", "adminAccess"],
            )
            .map(request),
            (Claim, Part::Status, Some(old)) => {
                let asks = |claim| {
                    first_admin_access(
                        claim,
                        &["status", "allocation", "devices", "results"],
                        &["adminAccess"],
                    )
                };
                asks(object).filter(|_| asks(old).is_none()).map(result)
            }
            _ => None,
        };
        let mut errors = match path {
            Some(path) => self.authorize_admin_access(attempt, path).await?.into_iter().collect(),
            None => Vec::new(),
        };
        if let (Claim, Part::Status, Some(old)) = (kind, self.part, old) {
            errors.extend(self.authorize_binding(object, old).await?);
            errors.extend(self.authorize_drivers(object, old).await?);
        }
        Ok(errors)
    }

    /// An error unless the namespace has [`ADMIN_LABEL`].
    async fn authorize_admin_access(
        &self,
        attempt: &AdmissionAttributes<'_>,
        path: String,
    ) -> Result<Option<FieldError>, StatusError> {
        let name = self.namespace();
        let Some(namespace) = attempt.get(NAMESPACES, "", name).await? else {
            let why = format!(
                "could not retrieve namespace to verify admin access: namespaces \"{name}\" not found"
            );
            return Ok(Some(FieldError::new(ErrorType::Internal, path, why)));
        };
        let label = namespace.object.at(&["metadata", "labels", ADMIN_LABEL]).and_then(Value::as_str);
        let why = format!(
            "admin access to devices requires the `{ADMIN_LABEL}: true` label on the containing namespace"
        );
        Ok((label != Some("true")).then(|| FieldError::new(ErrorType::Forbidden, path, why)))
    }

    /// Changing `allocation` or `reservedFor` needs permission on the `binding` subresource.
    async fn authorize_binding(
        &self,
        object: &Object,
        old: &Object,
    ) -> Result<Option<FieldError>, StatusError> {
        let is_same = |name| semantic_equal(object.at(&["status", name]), old.at(&["status", name]));
        if is_same("allocation") && is_same("reservedFor") {
            return Ok(None);
        }
        let asked = self.claim_attributes(&self.info.verb, "binding", "", "");
        Ok(require(self.server, self.user()?, &asked).await.err().map(|error| {
            let why = format!(
                "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", \
                 verb=\"{}\" permission: {}",
                asked.verb, error.message
            );
            FieldError::new(ErrorType::Forbidden, "status.allocation", why)
        }))
    }

    /// Changing `status.devices` needs permission for each driver; on the devices' own node `associated-node` suffices.
    async fn authorize_drivers(&self, object: &Object, old: &Object) -> Result<Vec<FieldError>, StatusError> {
        let Some(allocation) = object.at(&["status", "allocation"]).and_then(Value::as_object) else {
            return Ok(Vec::new());
        };
        let user = self.user()?;
        let verb = &self.info.verb;
        let mut verbs = vec![format!("arbitrary-node:{verb}")];
        if node_of(allocation).is_some_and(|node| node_of_account(user) == Some(node)) {
            verbs.insert(0, format!("associated-node:{verb}"));
        }
        let mut errors = Vec::new();
        for driver in changed_drivers(object, old) {
            let mut first = None;
            let mut may = false;
            for verb in &verbs {
                let asked = self.claim_attributes(verb, "driver", self.namespace(), &driver);
                match require(self.server, user, &asked).await {
                    Ok(()) => may = true,
                    Err(error) => drop(first.get_or_insert(error)),
                }
            }
            if let Some(error) = first.filter(|_| !may) {
                let why = format!(
                    "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{}]\" permission: {}",
                    verbs.join(" "),
                    error.message
                );
                errors.push(FieldError::new(ErrorType::Forbidden, "status.devices", why));
            }
        }
        Ok(errors)
    }

    fn claim_attributes(&self, verb: &str, subresource: &str, namespace: &str, name: &str) -> Attributes {
        Attributes {
            verb: verb.to_owned(),
            subresource: subresource.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            ..Attributes::of(self.info, "")
        }
    }
}

/// The index of the first item whose `flag` requests admin access.
fn first_admin_access(object: &Object, list: &[&str], flag: &[&str]) -> Option<usize> {
    let Some(Value::List(all)) = object.at(list) else { return None };
    let asks = |one: &Value| one.as_object()?.at(flag)?.as_bool();
    all.iter().position(|one| asks(one) == Some(true))
}

/// The node of a single-node allocation.
fn node_of(allocation: &Object) -> Option<&str> {
    let [Value::Object(term)] = allocation.object("nodeSelector")?.list("nodeSelectorTerms") else {
        return None;
    };
    let [Value::Object(field)] = term.list("matchFields") else { return None };
    let [Value::String(name)] = field.list("values") else { return None };
    let is_name = field.str("key") == Some("metadata.name") && field.str("operator") == Some("In");
    (is_name && term.list("matchExpressions").is_empty()).then_some(name.as_str())
}

/// The drivers whose entries in `status.devices` changed.
fn changed_drivers(object: &Object, old: &Object) -> BTreeSet<String> {
    let devices = |object: &Object| {
        object.object("status").map(|status| status.list("devices").to_vec()).unwrap_or_default()
    };
    let (new, held) = (devices(object), devices(old));
    let other = |one: &[Value], other: &[Value]| {
        let changed =
            one.iter().filter(|device| !other.iter().any(|known| semantic_equal(Some(device), Some(known))));
        let driver = |device: &Value| device.as_object()?.str("driver").map(str::to_owned);
        changed.filter_map(driver).collect::<Vec<_>>()
    };
    other(&new, &held).into_iter().chain(other(&held, &new)).collect()
}
