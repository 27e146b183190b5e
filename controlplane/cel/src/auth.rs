//! The CEL environments of structured authentication and authorization configuration.
//!
//! # Invariants
//! - An expression has one variable.
//! - The fields are upstream's choice.
//!
//! Source: k8s.io/apiserver, pkg/authorization/cel/compile.go, pkg/authentication/cel/compile.go.

use crate::admission::fields;
use crate::environment::{EnvType, Environment};
use crate::types::Type;

/// The types of a SubjectAccessReview.
const REVIEW: &[(&str, &str)] = &[
    ("kubernetes.SelectorRequirement", "key string, operator string, values list(string)"),
    (
        "kubernetes.FieldSelectorAttributes",
        "rawSelector string, requirements list(kubernetes.SelectorRequirement)",
    ),
    (
        "kubernetes.LabelSelectorAttributes",
        "rawSelector string, requirements list(kubernetes.SelectorRequirement)",
    ),
    (
        "kubernetes.ResourceAttributes",
        "namespace string, verb string, group string, version string, resource string, subresource string, name string, \
         fieldSelector kubernetes.FieldSelectorAttributes, labelSelector kubernetes.LabelSelectorAttributes",
    ),
    ("kubernetes.NonResourceAttributes", "path string, verb string"),
    (
        "kubernetes.SubjectAccessReviewSpec",
        "resourceAttributes kubernetes.ResourceAttributes, nonResourceAttributes kubernetes.NonResourceAttributes, \
         user string, groups list(string), extra map(string, list(string)), uid string",
    ),
];

const USER: &[(&str, &str)] = &[(
    "kubernetes.UserInfo",
    "username string, uid string, groups list(string), extra map(string, list(string))",
)];

/// `request`: the SubjectAccessReview, for an authorization webhook's match conditions.
pub fn request() -> Environment {
    with(REVIEW).with("request", Type::object("kubernetes.SubjectAccessReviewSpec"))
}

/// `claims`: a JWT's claims.
pub fn claims() -> Environment {
    Environment::new(EnvType::StoredExpressions).with("claims", Type::map(Type::String, Type::Any))
}

/// `user`: the authenticated user.
pub fn user() -> Environment {
    with(USER).with("user", Type::object("kubernetes.UserInfo"))
}

fn with(types: &[(&'static str, &'static str)]) -> Environment {
    let none = Environment::new(EnvType::StoredExpressions);
    types.iter().fold(none, |made, (name, text)| made.with_object(name, fields(text)))
}
