//! `MutatingAdmissionPolicy`: CEL expressions that mutate objects.
//!
//! # Invariants
//! - Each mutation sees the defaulted result of the previous ones.
//! - A failed mutation changes nothing, and rejects the request if its policy fails closed.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/mutating`.

use std::borrow::Cow;

use async_trait::async_trait;
use bytes::Bytes;
use keelson_cel::{misnamed, tree_of};
use keelson_merge::apply::imposed;
use keelson_merge::document::JsonPatch;
use keelson_schema::codec::{self, Decoded, Format};
use keelson_schema::go::quoted;
use keelson_schema::json::{self, TypeMeta};
use keelson_schema::{Object, Value};

use super::configured::{Configured, Mutation};
use super::invocations::{Invocation, Misfit, invocations};
use super::may_see;
use crate::Refusal;
use crate::admission::expressions::{BUDGET, Ended, Inputs, Run, Stop};
use crate::admission::matching::Known;
use crate::admission::rounds::Users;
use crate::admission::seen::Seen;
use crate::admission::{Attempt, Companions, Operation, Plugin};
use crate::kept;
use crate::refusal::Cause;

/// Limit on the bytes that a JSON patch's `copy` operations add.
const COPIED_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(in crate::admission) struct Mutating {
    configured: Configured,
}

impl Default for Mutating {
    fn default() -> Mutating {
        Mutating {
            configured: Configured::new(
                "mutating",
                ["MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding"],
            ),
        }
    }
}

/// A policy's rejection of a request.
struct Denial {
    message: String,
    reason: &'static str,
}

#[async_trait]
impl Plugin for Mutating {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation != Operation::Delete && may_see(attempt)
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&mut Object>,
        old: Option<&Object>,
        _along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(object) = object else { return Ok(()) };
        let known = Known::default();
        let found = invocations(attempt, &self.configured, (Some(&*object), old), &known).await?;
        if found.is_empty() {
            return Ok(());
        }
        attempt.rounds.begin(Users::Policies, Some(object));
        let mut denials = Vec::new();
        Round { attempt, old, known: &known }.run(found, object, &mut denials).await?;
        attempt.rounds.end(Users::Policies, Some(object));
        match refusal(attempt, object, denials) {
            Some(refusal) => Err(refusal),
            None => Ok(()),
        }
    }
}

/// All denials in one error; the first sets the reason.
fn refusal(attempt: &Attempt<'_>, object: &Object, denials: Vec<Denial>) -> Option<Refusal> {
    let first = denials.first()?;
    let mut refusal = attempt.forbidden(Some(object), "");
    refusal.message.clone_from(&first.message);
    refusal.reason = first.reason;
    let causes = denials.into_iter().map(|denial| Cause { message: denial.message, ..Cause::default() });
    refusal.details.get_or_insert_default().causes.extend(causes);
    Some(refusal)
}

/// The reinvocation key: policy, binding and parameter.
fn id(Invocation { policy, binding, parameters, .. }: &Invocation<'_>) -> String {
    let text = |field| {
        let found = parameters.as_ref().and_then(|object| object.at(&["metadata", field]));
        found.and_then(Value::as_str).unwrap_or_default()
    };
    [policy.name.as_str(), &binding.name, text("namespace"), text("name")].join("/")
}

/// One round of all policies.
struct Round<'r, 'a> {
    attempt: &'r Attempt<'a>,
    old: Option<&'r Object>,
    known: &'r Known<'a>,
}

impl<'a> Round<'_, 'a> {
    /// Changes the object.
    async fn run(
        &self,
        found: Vec<Result<Invocation<'a>, Misfit>>,
        object: &mut Object,
        denials: &mut Vec<Denial>,
    ) -> Result<(), Refusal> {
        let mut has_changed = false;
        for found in found {
            let invocation = match found {
                Ok(invocation) => invocation,
                Err(misfit) => {
                    if misfit.policy.must_pass {
                        let by = match &misfit.binding {
                            Some(binding) => super::named(&misfit.policy, binding),
                            None => quoted(&misfit.policy.name),
                        };
                        let message = format!("policy {by} denied request: {}", misfit.why);
                        denials.push(Denial { message, reason: "Forbidden" });
                    }
                    continue;
                }
            };
            let mut failures = Vec::new();
            has_changed |= self.invoke(&invocation, object, &mut failures).await?;
            if invocation.policy.must_pass {
                let by = super::named(&invocation.policy, &invocation.binding);
                denials.extend(failures.into_iter().map(|why| Denial {
                    message: format!("policy {by} denied request: {why}"),
                    reason: "Invalid",
                }));
            }
        }
        if has_changed {
            self.attempt.rounds.changed(Users::Policies);
        }
        Ok(())
    }

    /// Applies a policy's mutations if its conditions match and it is due in this round. Returns whether any was applied.
    async fn invoke(
        &self,
        invocation: &Invocation<'a>,
        object: &mut Object,
        failures: &mut Vec<String>,
    ) -> Result<bool, Refusal> {
        let Invocation { policy, served, parameters, .. } = invocation;
        let Round { attempt, old, known } = *self;
        let mut seen = Seen::new(attempt, served, (Some(&*object), old), known.home(attempt).await?);
        let conditions = |inputs: &Inputs<'_>| policy.conditions.hold(inputs, &policy.variables);
        match known.answers.complete(attempt, &seen.objects(parameters.as_ref()), conditions).await? {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(why) => {
                failures.push(why);
                return Ok(false);
            }
        }
        let id = id(invocation);
        if !attempt.rounds.is_due(Users::Policies, &id) {
            return Ok(false);
        }
        if policy.is_asked_again {
            attempt.rounds.asked(Users::Policies, &id);
        }
        let mut has_changed = false;
        for mutation in &policy.mutations {
            let objects = seen.objects(parameters.as_ref());
            let said = known
                .answers
                .complete(attempt, &objects, |inputs| said(invocation, mutation, inputs))
                .await?;
            let held = seen.object.as_deref().unwrap_or(&*object);
            let changed = match said {
                Ok(said) => self.changed(invocation, mutation, held, &said)?,
                Err(why) => Err(why),
            };
            match changed {
                Ok(changed) => {
                    seen.object = Some(Cow::Owned(changed));
                    has_changed = true;
                }
                Err(why) => failures.push(why),
            }
        }
        if let Some(changed) = seen.object.filter(|_| has_changed).map(Cow::into_owned) {
            *object = match served.kind == attempt.served.kind {
                true => changed,
                false => kept::turned(attempt.schema(), &changed, attempt.served.kind),
            };
        }
        Ok(has_changed)
    }

    /// The object after a mutation, with its defaults.
    ///
    /// # Errors
    /// Outer: the result is not a valid object of the kind. Inner: the mutation cannot be applied.
    fn changed(
        &self,
        invocation: &Invocation<'_>,
        mutation: &Mutation,
        seen: &Object,
        said: &Value,
    ) -> Result<Result<Object, String>, Refusal> {
        let (server, kind) = (self.attempt.server, invocation.served.kind);
        let schema = self.attempt.schema();
        let Some(id) = schema.kind(kind.group, kind.version, kind.kind) else {
            return Ok(Err(format!("Resource kind {} not found", kind.kind)));
        };
        let decoded = match mutation {
            Mutation::Operations(_) => {
                let document = Bytes::from(json::encode(schema, id, seen));
                let patch = JsonPatch::new(&Bytes::from(json::encode_any(said)));
                let text = match patch.map(|patch| patch.apply(&document, COPIED_BYTES_MAX)) {
                    Some(Ok(text)) => Bytes::from(text),
                    Some(Err(why)) if why.is_of_test() => return Ok(Ok(seen.clone())),
                    None => return Ok(Ok(seen.clone())),
                    Some(Err(why)) => return Ok(Err(format!("JSON Patch: {why}"))),
                };
                codec::decode(schema, Format::Json, &text, None, true)
                    .map_err(|why| Refusal::internal(&why.to_string()))?
            }
            Mutation::Configuration(_) => {
                let mut said = said.as_object().cloned().unwrap_or_default();
                kept::dress(&mut said, kind);
                let sorted =
                    json::decode_untyped(&Bytes::from(json::encode_any(&Value::Object(said))), false);
                let imposed = sorted.and_then(|sorted| imposed(schema, id, seen, sorted.object));
                let json::Decoded { object, strict } = match imposed {
                    Ok(imposed) => imposed,
                    Err(why) => return Ok(Err(format!("error applying patch: {why}"))),
                };
                let meta = TypeMeta {
                    group: kind.group.into(),
                    version: kind.version.into(),
                    kind: kind.kind.into(),
                };
                Decoded { meta, id, object, strict }
            }
        };
        if !decoded.strict.is_empty() {
            return Err(Refusal::internal(&codec::strict_error(&decoded.strict)));
        }
        Ok(kept::completed(schema, decoded, kind, &server.ambient.now()))
    }
}

fn said(
    invocation: &Invocation<'_>,
    mutation: &Mutation,
    inputs: &Inputs<'_>,
) -> Ended<Result<Value, String>> {
    let (Mutation::Operations(expression) | Mutation::Configuration(expression)) = mutation;
    let mut run = Run::new(inputs, &invocation.policy.variables, true, BUDGET);
    let value = match run.evaluate(expression) {
        Ok(Ok(value)) => value,
        Ok(Err(why)) => return Ok(Err(why)),
        Err(Stop::Asks) => return Err(Stop::Asks),
        Err(stop) => return Ok(Err(stop.text().to_owned())),
    };
    if let Some(why) = misnamed(&value) {
        return Ok(Err(format!("type mismatch: {why}")));
    }
    let tree = tree_of(&value);
    Ok(tree.ok_or_else(|| "the expression evaluated to a type that could not marshal to JSON".to_owned()))
}
