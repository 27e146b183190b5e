//! The policy invocations for a request: every matching policy with each of its bindings and parameters.
//!
//! # Invariants
//! - A misconfigured policy or binding keeps its place in the order, and rejects the request only if the policy fails closed.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/generic/policy_dispatcher.go` (`Dispatch`).

use std::sync::Arc;

use keelson_schema::Object;

use super::configured::{Binding, Configured, Policy};
use super::parameters;
use crate::Refusal;
use crate::admission::Attempt;
use crate::admission::matching::{Known, Pair, namespace};
use crate::catalog::Served;

pub(super) struct Invocation<'a> {
    pub(super) policy: Arc<Policy>,
    pub(super) binding: Arc<Binding>,
    /// The resource as which the policy sees the object.
    pub(super) served: &'a Served,
    pub(super) parameters: Option<Object>,
}

/// A misconfigured policy or binding.
pub(super) struct Misfit {
    pub(super) policy: Arc<Policy>,
    /// None if the policy itself is wrong.
    pub(super) binding: Option<Arc<Binding>>,
    pub(super) why: String,
}

pub(super) async fn invocations<'a>(
    attempt: &Attempt<'a>,
    configured: &Configured,
    pair: Pair<'_>,
    known: &Known<'a>,
) -> Result<Vec<Result<Invocation<'a>, Misfit>>, Refusal> {
    let mut all = Vec::new();
    for (policy, bindings) in configured.read(attempt).await? {
        let misfit = |binding: Option<&Arc<Binding>>, why: String| {
            let what = if binding.is_some() { "binding" } else { "policy" };
            let why = format!("failed to configure {what}: {why}");
            Err(Misfit { policy: Arc::clone(&policy), binding: binding.cloned(), why })
        };
        let served = match policy.matched.matches(attempt, pair, known).await? {
            Ok(Some(served)) => served,
            Ok(None) => continue,
            Err(refusal) => {
                all.push(misfit(None, refusal.message));
                continue;
            }
        };
        let source = match parameters::source(attempt, &policy).await? {
            Ok(source) => source,
            Err(why) => {
                all.push(misfit(None, why));
                continue;
            }
        };
        for binding in &bindings {
            let matched = match &binding.matched {
                Some(matched) => {
                    let matched = matched.matches(attempt, pair, known).await?;
                    matched.map(|served| served.is_some()).map_err(|refusal| refusal.message)
                }
                None => Ok(true),
            };
            let found = match matched {
                Ok(false) => continue,
                Ok(true) => {
                    let own = namespace(attempt, pair.0);
                    parameters::find(attempt, source.as_ref(), binding, own).await?
                }
                Err(why) => Err(why),
            };
            match found {
                Ok(found) => all.extend(found.into_iter().map(|parameters| {
                    let (policy, binding) = (Arc::clone(&policy), Arc::clone(binding));
                    Ok(Invocation { policy, binding, served, parameters })
                })),
                Err(why) => all.push(misfit(Some(binding), why)),
            }
        }
    }
    Ok(all)
}
