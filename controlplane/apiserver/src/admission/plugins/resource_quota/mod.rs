//! `ResourceQuota`: enforces the quotas of a namespace. It runs last, so that nothing is charged for a rejected request.
//!
//! # Invariants
//! - Usage is charged in the transaction that writes the object, conditional on the quota's revision: a quota of 100 is full with
//!   the 100th object, with any number of clients and servers, and a failed write charges nothing.
//! - Of several quotas, the first is charged in that transaction and the others before it, each at its own revision. If another
//!   server charges one of those meanwhile, it keeps the charge of a failed write until it is recounted.
//!
//! Source: k8s.io/apiserver `admission/plugin/resourcequota`.

mod charge;
mod limited;
mod locks;

use std::sync::Arc;

use async_trait::async_trait;
use keelson_kinds::quota::{Change, Evaluator, UsageContext, pod_of};
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::attributes::ReadObject;
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};
use crate::status_error::Qualified;
use charge::{Charge, Subject};
pub use limited::Limited;
use limited::LimitedResources;
use locks::NamespaceLocks;

/// Resources whose usage can change on update.
const RESIZED: [&str; 4] = ["pods", "services", "persistentvolumeclaims", "resourceclaims"];
const QUOTAS: Qualified<'_> = Qualified { group: "", name: "resourcequotas" };

pub(super) struct ResourceQuota {
    /// Resources that need a covering quota.
    limited: Vec<Limited>,
    locks: NamespaceLocks,
}

impl ResourceQuota {
    pub(super) fn new(limited: Vec<Limited>) -> ResourceQuota {
        ResourceQuota { limited, locks: NamespaceLocks::default() }
    }
}

#[async_trait]
impl Plugin for ResourceQuota {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        let counts = match attributes.operation {
            Operation::Create => true,
            // The usage of other resources is constant.
            Operation::Update => RESIZED.contains(&attributes.resource().name),
            Operation::Delete | Operation::Connect => false,
        };
        counts
            && attributes.served.resource.namespaced
            && matches!(attributes.subresource(), "" | "status" | "resize")
    }

    async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(object) = object else { return Ok(()) };
        let resource = attributes.resource();
        let Some(evaluator) = Evaluator::of(resource.group, resource.name) else { return Ok(()) };
        let change = old.map_or(Change::Create, Change::Update);
        if !evaluator.handles(change, attributes.subresource(), object) {
            return Ok(());
        }
        let mut quotas = attributes.list(QUOTAS, attributes.namespace()).await?;
        if quotas.is_empty() && self.limited.is_empty() {
            return Ok(());
        }
        let known = DeviceInputs::read(attributes, &evaluator, object).await?;
        let now = attributes.server.ambient.now();
        let around = UsageContext { now: &now, ..known.around() };
        let subject =
            Subject { evaluator: &evaluator, object, old, subresource: attributes.subresource(), around };
        let wanted = LimitedResources { all: &self.limited, resource };
        let charged = |quotas: &[ReadObject]| {
            let quotas: Vec<&Object> = quotas.iter().map(|held| &*held.object).collect();
            subject.charge(&quotas, &wanted).map_err(|fault| match fault {
                charge::QuotaError::Forbidden(why) => attributes.forbidden(Some(object), &why),
                charge::QuotaError::Other(why) => StatusError::unclassified(why),
            })
        };
        let mut charges = charged(&quotas)?;
        if charges.is_empty() || attributes.dry_run {
            return Ok(());
        }
        // Quota writers on this server queue up instead of conflicting. The revision condition guards against other servers.
        let turn = self.locks.lock(attributes.namespace()).await;
        if turn.has_waited {
            attributes.refresh();
            quotas = attributes.list(QUOTAS, attributes.namespace()).await?;
            charges = charged(&quotas)?;
        }
        for Charge { at, used } in charges {
            let mut quota = Object::clone(&quotas[at].object);
            quota.child("status").set(Text::fixed("used"), Value::Object(used.write()));
            attributes.change_status(QUOTAS, &quotas[at], quota, extras);
        }
        extras.hold(turn);
        Ok(())
    }
}

/// Other objects that an evaluator needs; only the one for devices needs any.
#[derive(Default)]
struct DeviceInputs {
    classes: Vec<Value>,
    pods: Vec<Value>,
    claims: Vec<Value>,
}

impl DeviceInputs {
    async fn read(
        attributes: &AdmissionAttributes<'_>,
        evaluator: &Evaluator,
        object: &Object,
    ) -> Result<DeviceInputs, StatusError> {
        if *evaluator != Evaluator::ResourceClaims {
            return Ok(DeviceInputs::default());
        }
        let values = |held: Vec<ReadObject>| {
            held.into_iter().map(|held| Value::Object(Arc::unwrap_or_clone(held.object))).collect()
        };
        let of = |name| Qualified { group: "resource.k8s.io", name };
        let classes = values(attributes.list(of("deviceclasses"), "").await?);
        let Some((pod, _)) = pod_of(object) else {
            return Ok(DeviceInputs { classes, ..DeviceInputs::default() });
        };
        let namespace = attributes.namespace();
        let pods = attributes.get(Qualified { group: "", name: "pods" }, namespace, pod).await?;
        let claims = values(attributes.list(of("resourceclaims"), namespace).await?);
        Ok(DeviceInputs { classes, pods: values(pods.into_iter().collect()), claims })
    }

    fn around(&self) -> UsageContext<'_> {
        UsageContext {
            classes: &self.classes,
            pods: &self.pods,
            claims: &self.claims,
            ..UsageContext::default()
        }
    }
}
