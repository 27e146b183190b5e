//! `ResourceQuota`: a namespace holds no more than its quotas allow.
//!
//! Owns the plugin.
//!
//! # Invariants
//! - What an object counts for is charged in the transaction that writes it, against the very quota that was read: a quota of a
//!   hundred is full with the hundredth object, however many clients and servers there are, and a write that fails charges
//!   nothing. Of several quotas the first is charged there, the others before it, each at a revision of its own; one that another
//!   server charges in the meantime keeps the charge of a write that fails, until it is counted again.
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

/// What can change what it counts for.
const RESIZED: [&str; 4] = ["pods", "services", "persistentvolumeclaims", "resourceclaims"];
const QUOTAS: Qualified<'_> = Qualified { group: "", name: "resourcequotas" };

pub(super) struct ResourceQuota {
    /// What needs a quota to be there.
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
            // Others count for the same as long as they are there.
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
        // Whoever writes to a quota waits for the others of this server, rather than finding out afterwards that it has
        // changed. Other servers are met by the condition on its revision.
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

/// What an evaluator has to know beside the object: only that of devices asks for anything.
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
