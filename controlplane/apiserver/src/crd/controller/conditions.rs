//! The status conditions of a CRD.
//!
//! # Invariants
//! - A condition has the time at which its status changed last.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apihelpers`, `pkg/controller/apiapproval`, `pkg/controller/establish`.

use keelson_kinds::validate::non_structural_errors;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

/// The condition of CRDs whose schemas are not structural.
pub(super) const NOT_STRUCTURAL: &str = "NonStructuralSchema";

/// A condition without its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(super) name: &'static str,
    pub(super) status: &'static str,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl Condition {
    pub(crate) fn new(
        name: &'static str,
        is_true: bool,
        reason: &'static str,
        message: impl Into<String>,
    ) -> Condition {
        let status = if is_true { "True" } else { "False" };
        Condition { name, status, reason, message: message.into() }
    }

    pub(crate) fn is_true(&self) -> bool {
        self.status == "True"
    }

    pub(crate) fn reason(&self) -> &'static str {
        self.reason
    }

    /// A CRD with accepted names is established, unless its webhook's CA bundle is invalid.
    pub(super) fn established(crd: &Object) -> Condition {
        let bundle = crd.at(&["spec", "conversion", "webhook", "clientConfig", "caBundle"]);
        match bundle {
            Some(Value::Bytes(bundle)) if !bundle.is_empty() && !has_certificates(bundle) => {
                let why = "The conversion webhook CABundle is invalid";
                Condition::new("Established", false, "InvalidCABundle", why)
            }
            _ => {
                let why = "the initial names have been accepted";
                Condition::new("Established", true, "InitialNamesAccepted", why)
            }
        }
    }
}

fn has_certificates(bundle: &[u8]) -> bool {
    use rustls_pki_types::CertificateDer;
    use rustls_pki_types::pem::PemObject;
    let mut all = CertificateDer::pem_slice_iter(bundle).peekable();
    all.peek().is_some()
        && all.all(|one| one.is_ok_and(|one| x509_parser::parse_x509_certificate(&one).is_ok()))
}

/// The `NonStructuralSchema` condition, for a CRD from before schemas had to be structural.
pub(super) fn structural(crd: &Object) -> Option<Condition> {
    let (status, reason, message) = match non_structural_errors(crd) {
        Err(why) => ("Unknown", "StructuralError", why),
        Ok(errors) => {
            let mut told: Vec<String> = Vec::new();
            for error in errors.iter().map(ToString::to_string) {
                if !told.contains(&error) {
                    told.push(error);
                }
            }
            match told.as_slice() {
                [] => return None,
                [only] => ("True", "Violations", only.clone()),
                all => ("True", "Violations", format!("[{}]", all.join(", "))),
            }
        }
    };
    Some(Condition { name: NOT_STRUCTURAL, status, reason, message })
}

pub(super) fn remove(crd: &mut Object, name: &str) {
    if find(crd, name).is_some() {
        let state = crd.child("status");
        let is_it = |held: &Value| held.as_object().is_some_and(|held| held.str("type") == Some(name));
        let all = state.list("conditions").iter().filter(|held| !is_it(held)).cloned().collect();
        state.set(Text::fixed("conditions"), Value::List(all));
    }
}

pub(super) fn find<'a>(crd: &'a Object, name: &str) -> Option<&'a Object> {
    let all = crd.object("status")?.list("conditions");
    all.iter().filter_map(Value::as_object).find(|held| held.str("type") == Some(name))
}

/// Whether a CRD has this condition, ignoring its time.
pub(super) fn has(crd: &Object, condition: &Condition) -> bool {
    let Condition { name, status, reason, message } = condition;
    find(crd, name).is_some_and(|held| {
        let said = |field| held.str(field).unwrap_or_default();
        (said("status"), said("reason"), said("message")) == (*status, *reason, message.as_str())
    })
}

/// Sets a condition on any object; an equal one is left unchanged.
pub(crate) fn set(crd: &mut Object, condition: &Condition, now: &str) {
    let Condition { name, status, reason, message } = condition;
    if has(crd, condition) {
        return;
    }
    let held = find(crd, name);
    let since = held
        .filter(|held| held.str("status") == Some(*status))
        .and_then(|held| held.str("lastTransitionTime"));
    let since = since.unwrap_or(now).to_owned();
    let mut said = held.cloned().unwrap_or_default();
    for (field, value) in [
        ("type", *name),
        ("status", *status),
        ("lastTransitionTime", &since),
        ("reason", *reason),
        ("message", message),
    ] {
        said.set(Text::fixed(field), Value::from(value));
    }
    let state = crd.child("status");
    let mut all = state.list("conditions").to_vec();
    let is_it = |held: &Value| held.as_object().is_some_and(|held| held.str("type") == Some(*name));
    match all.iter().position(is_it) {
        Some(at) => all[at] = Value::Object(said),
        None => all.push(Value::Object(said)),
    }
    state.set(Text::fixed("conditions"), Value::List(all));
}

const APPROVED: &str = "api-approved.kubernetes.io";

/// The API approval condition, for groups under `k8s.io` and `kubernetes.io`.
pub(super) fn approval(crd: &Object) -> Option<Condition> {
    let group = crd.at(&["spec", "group"]).and_then(Value::as_str).unwrap_or_default();
    let is_protected =
        |domain: &str| group.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if !is_protected("k8s.io") && !is_protected("kubernetes.io") {
        return None;
    }
    let said = crd.at(&["metadata", "annotations", APPROVED]).and_then(Value::as_str).unwrap_or_default();
    let (must, see) = (
        "protected groups must have approval annotation",
        "https://github.com/kubernetes/enhancements/pull/1111",
    );
    let is_address = || {
        said.split_once("://")
            .is_some_and(|(scheme, rest)| !scheme.is_empty() && !rest.is_empty() && !rest.starts_with('/'))
    };
    let (is_approved, reason, message) = match said {
        "" => (false, "MissingAnnotation", format!("{must} {}, see {see}", quoted(APPROVED))),
        said if said.starts_with("unapproved") => {
            (false, "UnapprovedAnnotation", format!("not approved: {}", quoted(said)))
        }
        said if is_address() => (true, "ApprovedAnnotation", format!("approved in {said}")),
        _ => {
            let more = "with either a URL or a reason starting with \"unapproved\"";
            (false, "InvalidAnnotation", format!("{must} {} {more}, see {see}", quoted(APPROVED)))
        }
    };
    Some(Condition::new("KubernetesAPIApprovalPolicyConformant", is_approved, reason, message))
}
