//! The CEL environment of admission: `object`, `oldObject`, `request` and the related variables.
//!
//! # Invariants
//! - The fields are upstream's choice, not all that the kinds have.
//!
//! Source: k8s.io/apiserver, pkg/admission/plugin/cel/compile.go, composition.go.

use crate::environment::{EnvType, Environment, Fields};
use crate::types::Type;

/// The optional declarations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Options {
    /// `params`: the policy has parameters.
    pub parameters: bool,
    /// `authorizer`.
    pub authorizer: bool,
    /// The types of mutations: `Object` and `JSONPatch`.
    pub patches: bool,
}

const VARIABLES: &str = "kubernetes.variables";

const TYPES: &[(&str, &str)] = &[
    ("kubernetes.GroupVersionKind", "group string, version string, kind string"),
    ("kubernetes.GroupVersionResource", "group string, version string, resource string"),
    (
        "kubernetes.UserInfo",
        "username string, uid string, groups list(string), extra map(string, list(string))",
    ),
    (
        "kubernetes.AdmissionRequest",
        "kind kubernetes.GroupVersionKind, resource kubernetes.GroupVersionResource, subResource string, \
         requestKind kubernetes.GroupVersionKind, requestResource kubernetes.GroupVersionResource, \
         requestSubResource string, name string, namespace string, operation string, userInfo kubernetes.UserInfo, \
         dryRun bool, options dyn",
    ),
    ("kubernetes.NamespaceSpec", "finalizers list(string)"),
    (
        "kubernetes.NamespaceCondition",
        "status string, type string, lastTransitionTime timestamp, message string, reason string",
    ),
    ("kubernetes.NamespaceStatus", "conditions list(kubernetes.NamespaceCondition), phase string"),
    (
        "kubernetes.NamespaceMetadata",
        "name string, generateName string, namespace string, labels map(string, string), \
         annotations map(string, string), UID string, creationTimestamp timestamp, deletionGracePeriodSeconds int, \
         deletionTimestamp timestamp, generation int, resourceVersion string, finalizers list(string)",
    ),
    (
        "kubernetes.Namespace",
        "metadata kubernetes.NamespaceMetadata, spec kubernetes.NamespaceSpec, status kubernetes.NamespaceStatus",
    ),
];

/// Fields as `name type, name type`.
pub(crate) fn fields(text: &'static str) -> Fields {
    let parts = crate::types::split(text).into_iter();
    parts
        .filter_map(|part| part.split_once(' '))
        .map(|(name, of)| (name.to_owned(), Type::read(of)))
        .collect()
}

/// The environment of expressions without variables.
pub fn environment(env_type: EnvType, options: Options) -> Environment {
    let mut made = Environment::new(env_type)
        .with("object", Type::Dyn)
        .with("oldObject", Type::Dyn)
        .with("namespaceObject", Type::object("kubernetes.Namespace"))
        .with("request", Type::object("kubernetes.AdmissionRequest"));
    for (name, text) in TYPES {
        made = made.with_object(name, fields(text));
    }
    if options.parameters {
        made = made.with("params", Type::Dyn);
    }
    if options.authorizer {
        made = made
            .with("authorizer", Type::object("kubernetes.authorization.Authorizer"))
            .with("authorizer.requestResource", Type::object("kubernetes.authorization.ResourceCheck"));
    }
    if options.patches {
        made = made.with_patches();
    }
    made
}

impl Environment {
    /// Adds the variables of a policy that are known so far, with their types.
    pub fn with_variables(self, variables: impl IntoIterator<Item = (String, Type)>) -> Environment {
        let known = variables.into_iter().map(|(name, of)| (name, declared(of)));
        self.with("variables", Type::object(VARIABLES)).with_fields(VARIABLES, known)
    }
}

/// A variable's type for later expressions: anything but primitives, lists and maps becomes `dyn`.
fn declared(of: Type) -> Type {
    match of {
        Type::List(inner) => Type::list(declared((*inner).clone())),
        Type::Map(pair) => Type::map(declared(pair.0.clone()), declared(pair.1.clone())),
        Type::Object(_) | Type::Optional(_) | Type::Opaque(_) | Type::Type(_) | Type::Error => Type::Dyn,
        simple => simple,
    }
}
