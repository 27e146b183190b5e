//! The policy invocations for a request: every matching policy with each of its bindings and parameters.
//!
//! # Invariants
//! - A misconfigured policy or binding keeps its place in the order, and rejects the request only if the policy fails closed.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/generic/policy_dispatcher.go` (`Dispatch`).

use std::sync::Arc;

use keelson_schema::Object;

use super::parameters;
use super::source::{Binding, Policy, PolicySource};
use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::admission::matching::{MatchCache, Pair, namespace};
use crate::admission::versioned::needs_webhook;
use crate::catalog::ServedResource;

pub(super) struct Invocation<'a> {
    pub(super) policy: Arc<Policy>,
    pub(super) binding: Arc<Binding>,
    /// The resource as which the policy sees the object.
    pub(super) served: &'a ServedResource,
    pub(super) parameters: Option<Object>,
}

/// A misconfigured policy or binding.
pub(super) struct PolicyConfigError {
    pub(super) policy: Arc<Policy>,
    /// None if the policy itself is wrong.
    pub(super) binding: Option<Arc<Binding>>,
    pub(super) why: String,
}

pub(super) async fn invocations<'a>(
    attributes: &AdmissionAttributes<'a>,
    configured: &PolicySource,
    pair: Pair<'_>,
    known: &MatchCache<'a>,
) -> Result<Vec<Result<Invocation<'a>, PolicyConfigError>>, StatusError> {
    let mut all = Vec::new();
    for (policy, bindings) in configured.read(attributes).await? {
        let config_error = |binding: Option<&Arc<Binding>>, why: String| {
            let what = if binding.is_some() { "binding" } else { "policy" };
            let why = format!("failed to configure {what}: {why}");
            Err(PolicyConfigError { policy: Arc::clone(&policy), binding: binding.cloned(), why })
        };
        let served = match policy.matcher.matches(attributes, pair, known).await? {
            Ok(Some(served)) => served,
            Ok(None) => continue,
            Err(refusal) => {
                all.push(config_error(None, refusal.message));
                continue;
            }
        };
        let source = match parameters::source(attributes, &policy).await? {
            Ok(source) => source,
            Err(why) => {
                all.push(config_error(None, why));
                continue;
            }
        };
        for binding in &bindings {
            let matched = match &binding.matcher {
                Some(matched) => {
                    let matched = matched.matches(attributes, pair, known).await?;
                    matched.map(|served| served.is_some()).map_err(|refusal| refusal.message)
                }
                None => Ok(true),
            };
            let found = match matched {
                Ok(false) => continue,
                Ok(true) => {
                    let own = namespace(attributes, pair.0);
                    parameters::find(attributes, source.as_ref(), binding, own).await?
                }
                Err(why) => Err(why),
            };
            // A failed conversion is a configuration error, so the failure policy applies to it.
            if needs_webhook(attributes, served)
                && found.as_ref().is_ok_and(|found| !found.is_empty())
                && let Err(why) = known.conversions.pair(attributes, served, pair).await
            {
                all.push(match configured.is_mutating() {
                    true => config_error(None, why),
                    false => config_error(Some(binding), format!("failed to convert object version: {why}")),
                });
                continue;
            }
            match found {
                Ok(found) => all.extend(found.into_iter().map(|parameters| {
                    let (policy, binding) = (Arc::clone(&policy), Arc::clone(binding));
                    Ok(Invocation { policy, binding, served, parameters })
                })),
                Err(why) => all.push(config_error(Some(binding), why)),
            }
        }
    }
    Ok(all)
}
