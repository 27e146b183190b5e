//! Table columns of `admissionregistration.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::Object;

use super::About::Words;
use super::cells::*;
use super::{AGE, Column, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[
    &Printed::new((GROUP, "v1", "MutatingWebhookConfiguration"), HOOKS, hooks),
    &Printed::new((GROUP, "v1", "ValidatingWebhookConfiguration"), HOOKS, hooks),
    &Printed::new(
        (GROUP, "v1", "ValidatingAdmissionPolicy"),
        &[
            NAME,
            Column::number(
                "Validations",
                Words("Validations indicates the number of validation rules defined in this configuration"),
            ),
            PARAM_KIND,
            AGE,
        ],
        |policy, now| policy_row(policy, "spec.validations", now),
    ),
    &Printed::new(
        (GROUP, "v1", "MutatingAdmissionPolicy"),
        &[
            NAME,
            Column::number(
                "Mutations",
                Words("Mutation indicates the number of mutations rules defined in this configuration"),
            ),
            PARAM_KIND,
            AGE,
        ],
        |policy, now| policy_row(policy, "spec.mutations", now),
    ),
    &Printed::new((GROUP, "v1", "ValidatingAdmissionPolicyBinding"), BINDINGS, binding),
    &Printed::new((GROUP, "v1", "MutatingAdmissionPolicyBinding"), BINDINGS, binding),
];

const GROUP: &str = "admissionregistration.k8s.io";

const HOOKS: &[Column] = &[
    NAME,
    Column::number(
        "Webhooks",
        Words("Webhooks indicates the number of webhooks registered in this configuration"),
    ),
    AGE,
];

const PARAM_KIND: Column = Column::text(
    "ParamKind",
    Words("ParamKind specifies the kind of resources used to parameterize this policy"),
);

const BINDINGS: &[Column] = &[
    NAME,
    Column::text(
        "PolicyName",
        Words("PolicyName indicates the policy definition which the policy binding binded to"),
    ),
    Column::text(
        "ParamRef",
        Words("ParamRef indicates the param resource which sets the configuration param"),
    ),
    AGE,
];

fn hooks(configuration: &Object, now: Now) -> Row {
    [name(configuration), count(configuration, "webhooks"), age(configuration, now)].into()
}

fn policy_row(policy: &Object, rules: &str, now: Now) -> Row {
    let kind = part(policy, "spec.paramKind");
    let kind = kind.map(|kind| format!("{}/{}", word(kind, "apiVersion"), word(kind, "kind")));
    [name(policy), count(policy, rules), said(kind.as_deref().unwrap_or(UNSET)), age(policy, now)].into()
}

fn binding(binding: &Object, now: Now) -> Row {
    [name(binding), text(binding, "spec.policyName"), said(parameters(binding)), age(binding, now)].into()
}

/// The binding's `paramRef`: a name, or a selector as Go prints the struct.
fn parameters(binding: &Object) -> String {
    let Some(reference) = part(binding, "spec.paramRef") else { return UNSET.to_owned() };
    match (word(reference, "namespace"), word(reference, "name"), part(reference, "selector")) {
        (_, "", None) => UNSET.to_owned(),
        (_, "", Some(selector)) => printed(selector),
        // Whether the kind has namespaces is not known here.
        ("", name, _) => format!("*/{name}"),
        (namespace, name, _) => format!("{namespace}/{name}"),
    }
}

fn printed(selector: &Object) -> String {
    let mut labels: Vec<_> = selector.object("matchLabels").into_iter().flat_map(Object::iter).collect();
    labels.sort_by_key(|(key, _)| *key);
    let labels: String =
        labels.iter().map(|(key, value)| format!("{key}: {},", value.as_str().unwrap_or_default())).collect();
    let expression = |expression: &Object| {
        let [key, operator] = ["key", "operator"].map(|field| word(expression, field));
        let values = words(expression, "values").join(" ");
        format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
    };
    let expressions: String = items(selector, "matchExpressions").map(expression).collect();
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},\
         MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
}
