//! Table columns of `admissionregistration.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::Object;

use super::Description::Literal;
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new((GROUP, "v1", "MutatingWebhookConfiguration"), HOOKS, hooks),
    &KindPrinter::new((GROUP, "v1", "ValidatingWebhookConfiguration"), HOOKS, hooks),
    &KindPrinter::new(
        (GROUP, "v1", "ValidatingAdmissionPolicy"),
        &[
            NAME,
            Column::number(
                "Validations",
                Literal("Validations indicates the number of validation rules defined in this configuration"),
            ),
            PARAM_KIND,
            AGE,
        ],
        |policy, now| policy_row(policy, "spec.validations", now),
    ),
    &KindPrinter::new(
        (GROUP, "v1", "MutatingAdmissionPolicy"),
        &[
            NAME,
            Column::number(
                "Mutations",
                Literal("Mutation indicates the number of mutations rules defined in this configuration"),
            ),
            PARAM_KIND,
            AGE,
        ],
        |policy, now| policy_row(policy, "spec.mutations", now),
    ),
    &KindPrinter::new((GROUP, "v1", "ValidatingAdmissionPolicyBinding"), BINDINGS, binding),
    &KindPrinter::new((GROUP, "v1", "MutatingAdmissionPolicyBinding"), BINDINGS, binding),
];

const GROUP: &str = "admissionregistration.k8s.io";

const HOOKS: &[Column] = &[
    NAME,
    Column::number(
        "Webhooks",
        Literal("Webhooks indicates the number of webhooks registered in this configuration"),
    ),
    AGE,
];

const PARAM_KIND: Column = Column::text(
    "ParamKind",
    Literal("ParamKind specifies the kind of resources used to parameterize this policy"),
);

const BINDINGS: &[Column] = &[
    NAME,
    Column::text(
        "PolicyName",
        Literal("PolicyName indicates the policy definition which the policy binding binded to"),
    ),
    Column::text(
        "ParamRef",
        Literal("ParamRef indicates the param resource which sets the configuration param"),
    ),
    AGE,
];

fn hooks(configuration: &Object, now: Now) -> Row {
    [name(configuration), count(configuration, "webhooks"), age(configuration, now)].into()
}

fn policy_row(policy: &Object, rules: &str, now: Now) -> Row {
    let kind = object_at(policy, "spec.paramKind");
    let kind = kind.map(|kind| format!("{}/{}", str_at(kind, "apiVersion"), str_at(kind, "kind")));
    [name(policy), count(policy, rules), string_cell(kind.as_deref().unwrap_or(UNSET)), age(policy, now)]
        .into()
}

fn binding(binding: &Object, now: Now) -> Row {
    [name(binding), text(binding, "spec.policyName"), string_cell(parameters(binding)), age(binding, now)]
        .into()
}

/// The binding's `paramRef`: a name, or a selector as Go prints the struct.
fn parameters(binding: &Object) -> String {
    let Some(reference) = object_at(binding, "spec.paramRef") else { return UNSET.to_owned() };
    match (str_at(reference, "namespace"), str_at(reference, "name"), object_at(reference, "selector")) {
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
        let [key, operator] = ["key", "operator"].map(|field| str_at(expression, field));
        let values = strings_at(expression, "values").join(" ");
        format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
    };
    let expressions: String = items(selector, "matchExpressions").map(expression).collect();
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},\
         MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
}
