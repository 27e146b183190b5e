//! Rights that claims for devices need besides that to write them.
//!
//! # Invariants
//! - Who schedules pods, and who drives a device, can write only their part of a claim's status.
//!
//! Source: k8s.io/kubernetes `pkg/registry/resource/utils.go`.

use std::collections::BTreeSet;

use keelson_kinds::strategy::same;
use keelson_schema::{Object, Value};

use super::{Call, Part};
use crate::Refusal;
use crate::access::authorize::{Attributes, demand};
use crate::access::impersonate::node_of_account;
use crate::admission::Attempt;
use crate::catalog::Kind;
use crate::field::{Fault, FieldError};
use crate::refusal::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };
/// Namespaces with this label may have devices that are in use, to look after them.
const ADMIN_LABEL: &str = "resource.kubernetes.io/admin-access";

impl Call<'_> {
    /// What the sender of a claim, or of a template of claims, may not ask for or say.
    pub(super) async fn device_faults(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<Vec<FieldError>, Refusal> {
        let Kind { group, kind, .. } = self.whole.kind;
        if group != "resource.k8s.io" {
            return Ok(Vec::new());
        }
        // Upstream names the field of a claim, without the word that stands between, in templates too.
        let request = |at| format!("spec.devices.requests[{at}].adminAccess");
        let result = |at| format!("status.allocation.devices.results[{at}].adminAccess");
        let path = match (kind, self.part, old) {
            ("ResourceClaim", Part::Main, None) => {
                admin(object, &["spec", "devices", "requests"], &["exactly", "adminAccess"]).map(request)
            }
            ("ResourceClaimTemplate", Part::Main, None) => {
                admin(object, &["spec", "spec", "devices", "requests"], &["exactly", "adminAccess"])
                    .map(request)
            }
            ("ResourceClaim", Part::Status, Some(old)) => {
                let asks =
                    |claim| admin(claim, &["status", "allocation", "devices", "results"], &["adminAccess"]);
                asks(object).filter(|_| asks(old).is_none()).map(result)
            }
            _ => None,
        };
        let mut faults = match path {
            Some(path) => self.admin_fault(attempt, path).await?.into_iter().collect(),
            None => Vec::new(),
        };
        if let ("ResourceClaim", Part::Status, Some(old)) = (kind, self.part, old) {
            faults.extend(self.binding_fault(object, old).await?);
            faults.extend(self.driver_faults(object, old).await?);
        }
        Ok(faults)
    }

    /// Whether the namespace may not have devices that are in use.
    async fn admin_fault(&self, attempt: &Attempt<'_>, path: String) -> Result<Option<FieldError>, Refusal> {
        let name = self.namespace();
        let Some(namespace) = attempt.get(NAMESPACES, "", name).await? else {
            let why = format!(
                "could not retrieve namespace to verify admin access: namespaces \"{name}\" not found"
            );
            return Ok(Some(FieldError::new(Fault::Internal, path, why)));
        };
        let label = namespace.object.at(&["metadata", "labels", ADMIN_LABEL]).and_then(Value::as_str);
        let why = format!(
            "admin access to devices requires the `{ADMIN_LABEL}: true` label on the containing namespace"
        );
        Ok((label != Some("true")).then(|| FieldError::new(Fault::Forbidden, path, why)))
    }

    /// Who gives a claim its devices and users needs a right to that.
    async fn binding_fault(&self, object: &Object, old: &Object) -> Result<Option<FieldError>, Refusal> {
        let is_same = |name| same(object.at(&["status", name]), old.at(&["status", name]));
        if is_same("allocation") && is_same("reservedFor") {
            return Ok(None);
        }
        let asked = self.right(&self.info.verb, "binding", "", "");
        Ok(demand(self.server, self.who()?, &asked).await.err().map(|refusal| {
            let why = format!(
                "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", \
                 verb=\"{}\" permission: {}",
                asked.verb, refusal.message
            );
            FieldError::new(Fault::Forbidden, "status.allocation", why)
        }))
    }

    /// Who speaks for drivers needs a right for each; on the node of the devices a smaller one will do.
    async fn driver_faults(&self, object: &Object, old: &Object) -> Result<Vec<FieldError>, Refusal> {
        let Some(allocation) = object.at(&["status", "allocation"]).and_then(Value::as_object) else {
            return Ok(Vec::new());
        };
        let who = self.who()?;
        let verb = &self.info.verb;
        let mut verbs = vec![format!("arbitrary-node:{verb}")];
        if node_of(allocation).is_some_and(|node| node_of_account(who) == Some(node)) {
            verbs.insert(0, format!("associated-node:{verb}"));
        }
        let mut faults = Vec::new();
        for driver in changed_drivers(object, old) {
            let mut first = None;
            let mut may = false;
            for verb in &verbs {
                let asked = self.right(verb, "driver", self.namespace(), &driver);
                match demand(self.server, who, &asked).await {
                    Ok(()) => may = true,
                    Err(refusal) => drop(first.get_or_insert(refusal)),
                }
            }
            if let Some(refusal) = first.filter(|_| !may) {
                let why = format!(
                    "changing status.devices requires resource=\"resourceclaims/driver\", verb=\"[{}]\" permission: {}",
                    verbs.join(" "),
                    refusal.message
                );
                faults.push(FieldError::new(Fault::Forbidden, "status.devices", why));
            }
        }
        Ok(faults)
    }

    fn right(&self, verb: &str, subresource: &str, namespace: &str, name: &str) -> Attributes {
        Attributes {
            verb: verb.to_owned(),
            subresource: subresource.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            ..Attributes::of(self.info, "")
        }
    }
}

/// The first of a list whose `flag` asks for a device that may be in use.
fn admin(object: &Object, list: &[&str], flag: &[&str]) -> Option<usize> {
    let Some(Value::List(all)) = object.at(list) else { return None };
    let asks = |one: &Value| one.as_object()?.at(flag)?.as_bool();
    all.iter().position(|one| asks(one) == Some(true))
}

/// The node of an allocation that is for a single one.
fn node_of(allocation: &Object) -> Option<&str> {
    let [Value::Object(term)] = allocation.object("nodeSelector")?.list("nodeSelectorTerms") else {
        return None;
    };
    let [Value::Object(field)] = term.list("matchFields") else { return None };
    let [Value::String(name)] = field.list("values") else { return None };
    let is_name = field.str("key") == Some("metadata.name") && field.str("operator") == Some("In");
    (is_name && term.list("matchExpressions").is_empty()).then_some(name.as_str())
}

/// The drivers of whose devices something else is said than before.
fn changed_drivers(object: &Object, old: &Object) -> BTreeSet<String> {
    let devices = |object: &Object| {
        object.object("status").map(|status| status.list("devices").to_vec()).unwrap_or_default()
    };
    let (new, held) = (devices(object), devices(old));
    let other = |one: &[Value], other: &[Value]| {
        let changed = one.iter().filter(|device| !other.iter().any(|known| same(Some(device), Some(known))));
        let driver = |device: &Value| device.as_object()?.str("driver").map(str::to_owned);
        changed.filter_map(driver).collect::<Vec<_>>()
    };
    other(&new, &held).into_iter().chain(other(&held, &new)).collect()
}
