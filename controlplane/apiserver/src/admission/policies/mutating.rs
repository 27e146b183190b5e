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
use keelson_cel::{check_type_names, to_tree};
use keelson_merge::apply::merge_apply_configuration;
use keelson_merge::json_patch::JsonPatch;
use keelson_schema::codec::{self, Decoded, Format};
use keelson_schema::go::quoted;
use keelson_schema::json::{self, TypeMeta};
use keelson_schema::{Object, Value};

use super::invocations::{Invocation, PolicyConfigError, invocations};
use super::may_see;
use super::source::{Mutation, PolicySource};
use crate::StatusError;
use crate::admission::expressions::{BUDGET, BudgetedEvaluator, Inputs, Stop, Stoppable};
use crate::admission::matching::MatchCache;
use crate::admission::reinvocation::Mutators;
use crate::admission::versioned::{VersionedAttributes, to_request_version};
use crate::admission::{AdmissionAttributes, Operation, Plugin, TxnExtras};
use crate::status_error::StatusCause;
use crate::storage_codec;

/// Limit on the bytes that a JSON patch's `copy` operations add.
const COPIED_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(in crate::admission) struct Mutating {
    configured: PolicySource,
}

impl Default for Mutating {
    fn default() -> Mutating {
        Mutating {
            configured: PolicySource::new(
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
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation != Operation::Delete && may_see(attributes)
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&mut Object>,
        old: Option<&Object>,
        _along: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(object) = object else { return Ok(()) };
        let known = MatchCache::default();
        let found = invocations(attributes, &self.configured, (Some(&*object), old), &known).await?;
        if found.is_empty() {
            return Ok(());
        }
        attributes.reinvocation.begin(Mutators::Policies, Some(object));
        let mut denials = Vec::new();
        Round { attributes, old, known: &known }.run(found, object, &mut denials).await?;
        attributes.reinvocation.end(Mutators::Policies, Some(object));
        match denial_error(attributes, object, denials) {
            Some(refusal) => Err(refusal),
            None => Ok(()),
        }
    }
}

/// All denials in one error; the first sets the reason.
fn denial_error(
    attributes: &AdmissionAttributes<'_>,
    object: &Object,
    denials: Vec<Denial>,
) -> Option<StatusError> {
    let first = denials.first()?;
    let mut refusal = attributes.forbidden(Some(object), "");
    refusal.message.clone_from(&first.message);
    refusal.reason = first.reason;
    let causes =
        denials.into_iter().map(|denial| StatusCause { message: denial.message, ..StatusCause::default() });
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
    attributes: &'r AdmissionAttributes<'a>,
    old: Option<&'r Object>,
    known: &'r MatchCache<'a>,
}

impl<'a> Round<'_, 'a> {
    /// Changes the object.
    async fn run(
        &self,
        found: Vec<Result<Invocation<'a>, PolicyConfigError>>,
        object: &mut Object,
        denials: &mut Vec<Denial>,
    ) -> Result<(), StatusError> {
        let mut has_changed = false;
        for found in found {
            let invocation = match found {
                Ok(invocation) => invocation,
                Err(config_error) => {
                    if config_error.policy.fails_closed {
                        let by = match &config_error.binding {
                            Some(binding) => super::named(&config_error.policy, binding),
                            None => quoted(&config_error.policy.name),
                        };
                        let message = format!("policy {by} denied request: {}", config_error.why);
                        denials.push(Denial { message, reason: "Forbidden" });
                    }
                    continue;
                }
            };
            let mut failures = Vec::new();
            has_changed |= self.invoke(&invocation, object, &mut failures).await?;
            if invocation.policy.fails_closed {
                let by = super::named(&invocation.policy, &invocation.binding);
                denials.extend(failures.into_iter().map(|why| Denial {
                    message: format!("policy {by} denied request: {why}"),
                    reason: "Invalid",
                }));
            }
        }
        if has_changed {
            self.attributes.reinvocation.changed(Mutators::Policies);
        }
        Ok(())
    }

    /// Applies a policy's mutations if its conditions match and it is due in this round. Returns whether any was applied.
    async fn invoke(
        &self,
        invocation: &Invocation<'a>,
        object: &mut Object,
        failures: &mut Vec<String>,
    ) -> Result<bool, StatusError> {
        let Invocation { policy, served, parameters, .. } = invocation;
        let Round { attributes, old, known } = *self;
        let (pair, namespace) = ((Some(&*object), old), known.namespace_object(attributes).await?);
        let seen = VersionedAttributes::new(attributes, served, pair, namespace, &known.conversions).await;
        let mut seen = seen.map_err(|why| StatusError::internal(&why))?;
        let conditions = |inputs: &Inputs<'_>| policy.conditions.matches(inputs, &policy.variables);
        match known.authorizer.complete(attributes, &seen.objects(parameters.as_ref()), conditions).await? {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(why) => {
                failures.push(why);
                return Ok(false);
            }
        }
        let id = id(invocation);
        if !attributes.reinvocation.is_due(Mutators::Policies, &id) {
            return Ok(false);
        }
        if policy.reinvoke_if_needed {
            attributes.reinvocation.add_reinvocable(Mutators::Policies, &id);
        }
        let mut has_changed = false;
        for mutation in &policy.mutations {
            let objects = seen.objects(parameters.as_ref());
            let said = known
                .authorizer
                .complete(attributes, &objects, |inputs| evaluate_mutation(invocation, mutation, inputs))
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
            let converted = to_request_version(attributes, served, changed).await;
            *object = converted
                .map_err(|why| StatusError::internal(&format!("failed to convert object: {why}")))?;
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
    ) -> Result<Result<Object, String>, StatusError> {
        let (server, kind) = (self.attributes.server, invocation.served.kind);
        let schema = self.attributes.schema();
        let Some(id) = schema.kind(kind.group, kind.version, kind.kind) else {
            return Ok(Err(format!("Resource kind {} not found", kind.kind)));
        };
        let decoded = match mutation {
            Mutation::JsonPatch(_) => {
                let document = Bytes::from(json::encode(schema, id, seen));
                let patch = JsonPatch::new(&Bytes::from(json::encode_any(said)));
                let text = match patch.map(|patch| patch.apply(&document, COPIED_BYTES_MAX)) {
                    Some(Ok(text)) => Bytes::from(text),
                    Some(Err(why)) if why.is_test_failure() => return Ok(Ok(seen.clone())),
                    None => return Ok(Ok(seen.clone())),
                    Some(Err(why)) => return Ok(Err(format!("JSON Patch: {why}"))),
                };
                codec::decode(schema, Format::Json, &text, None, true)
                    .map_err(|why| StatusError::internal(&why.to_string()))?
            }
            Mutation::ApplyConfiguration(_) => {
                let mut said = said.as_object().cloned().unwrap_or_default();
                storage_codec::set_type_meta(&mut said, kind);
                let sorted =
                    json::decode_untyped(&Bytes::from(json::encode_any(&Value::Object(said))), false);
                let imposed =
                    sorted.and_then(|sorted| merge_apply_configuration(schema, id, seen, sorted.object));
                let json::Decoded { object, strict } = match imposed {
                    Ok(imposed) => imposed,
                    Err(why) => return Ok(Err(format!("error applying patch: {why}"))),
                };
                let meta = TypeMeta {
                    group: kind.group.into(),
                    version: kind.version.into(),
                    kind: kind.kind.into(),
                };
                Decoded { meta, id, object, strict, documents_left_out: 0 }
            }
        };
        if !decoded.strict.is_empty() {
            return Err(StatusError::internal(&codec::strict_error(&decoded.strict)));
        }
        Ok(storage_codec::default_and_convert(schema, decoded, kind, &server.ambient.now()))
    }
}

fn evaluate_mutation(
    invocation: &Invocation<'_>,
    mutation: &Mutation,
    inputs: &Inputs<'_>,
) -> Stoppable<Result<Value, String>> {
    let (Mutation::JsonPatch(expression) | Mutation::ApplyConfiguration(expression)) = mutation;
    let mut run = BudgetedEvaluator::new(inputs, &invocation.policy.variables, true, BUDGET);
    let value = match run.evaluate(expression) {
        Ok(Ok(value)) => value,
        Ok(Err(why)) => return Ok(Err(why)),
        Err(Stop::NeedsAuthorization) => return Err(Stop::NeedsAuthorization),
        Err(stop) => return Ok(Err(stop.text().to_owned())),
    };
    if let Some(why) = check_type_names(&value) {
        return Ok(Err(format!("type mismatch: {why}")));
    }
    let tree = to_tree(&value);
    Ok(tree.ok_or_else(|| "the expression evaluated to a type that could not marshal to JSON".to_owned()))
}
