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
mod turns;

use std::sync::Arc;

use async_trait::async_trait;
use keelson_kinds::quota::{Around, Change, Evaluator, pod_of};
use keelson_schema::{Object, Text, Value};

use crate::Refusal;
use crate::admission::attempt::Held;
use crate::admission::{Attempt, Companions, Operation, Plugin};
use crate::refusal::Qualified;
use charge::{Charge, Subject};
pub use limited::Limited;
use limited::Wanted;
use turns::Turns;

/// Resources whose usage can change on update.
const RESIZED: [&str; 4] = ["pods", "services", "persistentvolumeclaims", "resourceclaims"];
const QUOTAS: Qualified<'_> = Qualified { group: "", name: "resourcequotas" };

pub(super) struct ResourceQuota {
    /// Resources that need a covering quota.
    limited: Vec<Limited>,
    turns: Turns,
}

impl ResourceQuota {
    pub(super) fn new(limited: Vec<Limited>) -> ResourceQuota {
        ResourceQuota { limited, turns: Turns::default() }
    }
}

#[async_trait]
impl Plugin for ResourceQuota {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        let counts = match attempt.operation {
            Operation::Create => true,
            // The usage of other resources is constant.
            Operation::Update => RESIZED.contains(&attempt.resource().name),
            Operation::Delete | Operation::Connect => false,
        };
        counts
            && attempt.served.resource.namespaced
            && matches!(attempt.subresource(), "" | "status" | "resize")
    }

    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(object) = object else { return Ok(()) };
        let resource = attempt.resource();
        let Some(evaluator) = Evaluator::of(resource.group, resource.name) else { return Ok(()) };
        let change = old.map_or(Change::Create, Change::Update);
        if !evaluator.handles(change, attempt.subresource(), object) {
            return Ok(());
        }
        let mut quotas = attempt.list(QUOTAS, attempt.namespace()).await?;
        if quotas.is_empty() && self.limited.is_empty() {
            return Ok(());
        }
        let known = Known::read(attempt, &evaluator, object).await?;
        let now = attempt.server.ambient.now();
        let around = Around { now: &now, ..known.around() };
        let subject =
            Subject { evaluator: &evaluator, object, old, subresource: attempt.subresource(), around };
        let wanted = Wanted { all: &self.limited, resource };
        let charged = |quotas: &[Held]| {
            let quotas: Vec<&Object> = quotas.iter().map(|held| &*held.object).collect();
            subject.charge(&quotas, &wanted).map_err(|fault| match fault {
                charge::Fault::Forbidden(why) => attempt.forbidden(Some(object), &why),
                charge::Fault::Other(why) => Refusal::unclassified(why),
            })
        };
        let mut charges = charged(&quotas)?;
        if charges.is_empty() || attempt.dry_run {
            return Ok(());
        }
        // Quota writers on this server queue up instead of conflicting. The revision condition guards against other servers.
        let turn = self.turns.take(attempt.namespace()).await;
        if turn.has_waited {
            attempt.look_again();
            quotas = attempt.list(QUOTAS, attempt.namespace()).await?;
            charges = charged(&quotas)?;
        }
        for Charge { at, used } in charges {
            let mut quota = Object::clone(&quotas[at].object);
            quota.child("status").set(Text::fixed("used"), Value::Object(used.write()));
            attempt.change_status(QUOTAS, &quotas[at], quota, along);
        }
        along.hold(turn);
        Ok(())
    }
}

/// Other objects that an evaluator needs; only the one for devices needs any.
#[derive(Default)]
struct Known {
    classes: Vec<Value>,
    pods: Vec<Value>,
    claims: Vec<Value>,
}

impl Known {
    async fn read(attempt: &Attempt<'_>, evaluator: &Evaluator, object: &Object) -> Result<Known, Refusal> {
        if *evaluator != Evaluator::Devices {
            return Ok(Known::default());
        }
        let values = |held: Vec<Held>| {
            held.into_iter().map(|held| Value::Object(Arc::unwrap_or_clone(held.object))).collect()
        };
        let of = |name| Qualified { group: "resource.k8s.io", name };
        let classes = values(attempt.list(of("deviceclasses"), "").await?);
        let Some((pod, _)) = pod_of(object) else { return Ok(Known { classes, ..Known::default() }) };
        let namespace = attempt.namespace();
        let pods = attempt.get(Qualified { group: "", name: "pods" }, namespace, pod).await?;
        let claims = values(attempt.list(of("resourceclaims"), namespace).await?);
        Ok(Known { classes, pods: values(pods.into_iter().collect()), claims })
    }

    fn around(&self) -> Around<'_> {
        Around { classes: &self.classes, pods: &self.pods, claims: &self.claims, ..Around::default() }
    }
}
