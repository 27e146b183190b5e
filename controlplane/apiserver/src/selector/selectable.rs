//! The fields that field selectors support for each kind, and their values.
//!
//! # Invariants
//! - An unsupported field is rejected with upstream's message for the kind.
//! - A missing value is the empty string, `0` or `false`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/v1/conversion.go` (`AddFieldLabelConversionFunc`) and the `ToSelectableFields` of
//! `pkg/registry`.

use std::borrow::Cow;

use keelson_schema::transcode::{MessageView, NeedsFullDecode};
use keelson_schema::{Object, Value, json};

use super::fields::Selector;
use crate::catalog::Kind;
use keelson_schema::go::quoted;

/// Where a field's value is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FieldSource {
    /// A string.
    String(&'static [&'static str]),
    /// A string that is filled in, for example by defaulting, if it is missing.
    Defaulted(&'static [&'static str]),
    /// A boolean.
    Bool(&'static [&'static str]),
    /// A number.
    Number(&'static [&'static str]),
    /// The first address of a Pod.
    PodIp,
    /// The component an Event is from.
    EventSource,
    /// Any JSON scalar, as Go prints it.
    Scalar(&'static [&'static str]),
}

/// A field and where its value is.
pub(crate) type Field = (&'static str, FieldSource);

/// The fields of a custom resource: name, namespace and the CRD's `selectableFields`.
pub(crate) fn custom(
    namespaced: bool,
    paths: impl Iterator<Item = (&'static str, &'static [&'static str])>,
) -> Box<[Field]> {
    let own = [Some(NAME), namespaced.then_some(NAMESPACE)].into_iter().flatten();
    own.chain(paths.map(|(path, steps)| (path, FieldSource::Scalar(steps)))).collect()
}

/// The wording of a kind's error for an unsupported field.
#[derive(Clone, Copy, Debug)]
enum ErrorStyle {
    /// `field label not supported: spec.x`
    Label,
    /// `field label "spec.x" not supported for Job`
    LabelFor,
    /// `field label not supported for resource.k8s.io/v1, Kind=ResourceSlice: spec.x`
    LabelForKind,
    /// `"spec.x" is not a known field selector: only "metadata.name", "metadata.namespace"`
    Default,
}

/// The fields of a kind that can be selected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selectable {
    kind: Kind,
    fields: &'static [Field],
    error_style: ErrorStyle,
}

const NAME: Field = ("metadata.name", FieldSource::String(&["metadata", "name"]));
const NAMESPACE: Field = ("metadata.namespace", FieldSource::String(&["metadata", "namespace"]));
const SIGNER: Field = ("spec.signerName", FieldSource::Defaulted(&["spec", "signerName"]));
const NODE: Field = ("spec.nodeName", FieldSource::String(&["spec", "nodeName"]));

impl Selectable {
    /// Those of a kind.
    pub(crate) fn of(kind: Kind) -> Selectable {
        let (fields, error_style): (&'static [Field], ErrorStyle) = match (kind.group, kind.kind) {
            ("", "Pod") => (POD, ErrorStyle::Label),
            ("", "Node") => (
                &[NAME, ("spec.unschedulable", FieldSource::Bool(&["spec", "unschedulable"]))],
                ErrorStyle::Label,
            ),
            ("", "ReplicationController") => (
                &[NAME, NAMESPACE, ("status.replicas", FieldSource::Number(&["status", "replicas"]))],
                ErrorStyle::Label,
            ),
            ("", "Event") => (EVENT, ErrorStyle::Label),
            ("events.k8s.io", "Event") => (NEWER_EVENT, ErrorStyle::Label),
            ("", "Namespace") => {
                (&[NAME, ("status.phase", FieldSource::Defaulted(&["status", "phase"]))], ErrorStyle::Label)
            }
            ("", "Secret") => {
                (&[NAME, NAMESPACE, ("type", FieldSource::Defaulted(&["type"]))], ErrorStyle::Label)
            }
            ("", "Service") => (SERVICE, ErrorStyle::Label),
            ("batch", "Job") => (
                &[NAME, NAMESPACE, ("status.successful", FieldSource::Number(&["status", "succeeded"]))],
                ErrorStyle::LabelFor,
            ),
            ("certificates.k8s.io", "CertificateSigningRequest" | "ClusterTrustBundle") => {
                (&[NAME, SIGNER], ErrorStyle::Label)
            }
            ("certificates.k8s.io", "PodCertificateRequest") => (
                &[NAME, SIGNER, ("spec.podName", FieldSource::String(&["spec", "podName"])), NODE],
                ErrorStyle::Label,
            ),
            ("resource.k8s.io", "ResourceSlice") => (SLICE, ErrorStyle::LabelForKind),
            _ => (&[NAME, NAMESPACE], ErrorStyle::Default),
        };
        Selectable { kind, fields, error_style }
    }

    /// Those of a custom resource.
    pub(crate) fn of_custom(kind: Kind, fields: &'static [Field]) -> Selectable {
        Selectable { kind, fields, error_style: ErrorStyle::Label }
    }

    /// Whether the kind has all fields of a selector.
    ///
    /// # Errors
    /// The first unsupported field.
    pub(crate) fn check(&self, selector: &Selector) -> Result<(), String> {
        let unknown = selector.terms().iter().find(|term| self.source(&term.field).is_none());
        let Some(field) = unknown.map(|term| term.field.as_str()) else { return Ok(()) };
        Err(match self.error_style {
            ErrorStyle::Label => format!("field label not supported: {field}"),
            ErrorStyle::LabelFor => {
                format!("field label {} not supported for {}", quoted(field), self.kind.kind)
            }
            ErrorStyle::LabelForKind => {
                let (version, kind) = (self.kind.api_version(), self.kind.kind);
                format!("field label not supported for {version}, Kind={kind}: {field}")
            }
            ErrorStyle::Default => {
                let field = quoted(field);
                format!(
                    "{field} is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
                )
            }
        })
    }

    /// Whether an object matches a selector.
    pub(crate) fn matches(&self, selector: &Selector, object: &Object) -> bool {
        selector.terms().iter().all(|term| (self.value(&term.field, object) == term.value) == term.equal)
    }

    /// The same of a stored object in its own version.
    ///
    /// # Errors
    /// The object has to be decoded.
    pub(crate) fn matches_stored(
        &self,
        selector: &Selector,
        object: MessageView<'_>,
    ) -> Result<bool, NeedsFullDecode> {
        for term in selector.terms() {
            let source = self.source(&term.field).ok_or(NeedsFullDecode)?;
            if (stored_value(source, object)? == term.value) != term.equal {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// All fields of a stored object, as far as its bytes determine them.
    pub(crate) fn stored_values<'a>(
        &self,
        object: MessageView<'a>,
    ) -> impl Iterator<Item = (&'static str, Result<Cow<'a, str>, NeedsFullDecode>)> {
        self.fields.iter().map(move |(field, source)| (*field, stored_value(*source, object)))
    }

    /// The labels of a stored object in its own version.
    ///
    /// # Errors
    /// The object has to be decoded: two kinds have defaulted labels.
    pub(crate) fn stored_labels<'a>(
        &self,
        object: MessageView<'a>,
    ) -> Result<Vec<(&'a str, &'a str)>, NeedsFullDecode> {
        let mut labels = Vec::new();
        if let Some(metadata) = object.child("metadata")? {
            metadata.string_map("labels", |key, value| labels.push((key, value)))?;
        }
        let is_whole = match (self.kind.group, self.kind.kind) {
            ("", "Namespace") => labels.iter().any(|(key, _)| *key == "kubernetes.io/metadata.name"),
            ("", "ReplicationController") => !labels.is_empty(),
            _ => true,
        };
        if is_whole { Ok(labels) } else { Err(NeedsFullDecode) }
    }

    /// All fields of an object.
    #[cfg(test)]
    pub(crate) fn shown<'a>(&self, object: &'a Object) -> impl Iterator<Item = (&'static str, Cow<'a, str>)> {
        self.fields.iter().map(|(field, _)| (*field, self.value(field, object)))
    }

    fn source(&self, field: &str) -> Option<FieldSource> {
        self.fields.iter().find(|(name, _)| *name == field).map(|(_, source)| *source)
    }

    fn value<'a>(&self, field: &str, object: &'a Object) -> Cow<'a, str> {
        let text = |path: &[&str]| object.at(path).and_then(Value::as_str).unwrap_or_default();
        match self.source(field) {
            None => Cow::Borrowed(""),
            Some(FieldSource::String(path) | FieldSource::Defaulted(path)) => text(path).into(),
            Some(FieldSource::Bool(path)) => {
                let flag = object.at(path).and_then(Value::as_bool).unwrap_or_default();
                if flag { "true" } else { "false" }.into()
            }
            Some(FieldSource::Number(path)) => {
                object.at(path).and_then(Value::as_i64).unwrap_or_default().to_string().into()
            }
            Some(FieldSource::Scalar(path)) => match object.at(path) {
                None | Some(Value::Null) => "".into(),
                Some(Value::String(text)) => text.as_str().into(),
                Some(value) => String::from_utf8_lossy(&json::encode_any(value)).into_owned().into(),
            },
            Some(FieldSource::PodIp) => {
                let addresses = object.object("status").map_or(&[][..], |status| status.list("podIPs"));
                let first = addresses.first().and_then(Value::as_object);
                first.and_then(|address| address.str("ip")).unwrap_or_default().into()
            }
            Some(FieldSource::EventSource) => match text(&["source", "component"]) {
                "" => text(&["reportingComponent"]).into(),
                component => component.into(),
            },
        }
    }
}

/// A field's value, read from the stored bytes.
fn stored_value(source: FieldSource, object: MessageView<'_>) -> Result<Cow<'_, str>, NeedsFullDecode> {
    let inside = |path: &[&'static str]| {
        let (last, path) = path.split_last().ok_or(NeedsFullDecode)?;
        let mut part = Some(object);
        for name in path {
            part = part.map_or(Ok(None), |part| part.child(name))?;
        }
        Ok::<_, NeedsFullDecode>((part, *last))
    };
    let text = |path| match inside(path)? {
        (Some(part), name) => part.string(name),
        (None, _) => Ok(""),
    };
    let number = |path| match inside(path)? {
        (Some(part), name) => part.number(name),
        (None, _) => Ok(0),
    };
    let said = |text: &str| if text.is_empty() { Err(NeedsFullDecode) } else { Ok(()) };
    Ok(match source {
        FieldSource::String(path) => text(path)?.into(),
        FieldSource::Defaulted(path) => {
            let text = text(path)?;
            said(text)?;
            text.into()
        }
        FieldSource::Bool(path) => if number(path)? != 0 { "true" } else { "false" }.into(),
        FieldSource::Number(path) => number(path)?.to_string().into(),
        FieldSource::PodIp => {
            let text = text(&["status", "podIPs", "ip"])?;
            said(text)?;
            text.into()
        }
        FieldSource::EventSource | FieldSource::Scalar(_) => return Err(NeedsFullDecode),
    })
}

const POD: &[Field] = &[
    NAME,
    NAMESPACE,
    NODE,
    // Its older name.
    ("spec.host", FieldSource::String(&["spec", "nodeName"])),
    ("spec.restartPolicy", FieldSource::Defaulted(&["spec", "restartPolicy"])),
    ("spec.schedulerName", FieldSource::Defaulted(&["spec", "schedulerName"])),
    ("spec.serviceAccountName", FieldSource::Defaulted(&["spec", "serviceAccountName"])),
    ("spec.hostNetwork", FieldSource::Bool(&["spec", "hostNetwork"])),
    ("status.phase", FieldSource::String(&["status", "phase"])),
    ("status.podIP", FieldSource::PodIp),
    // Upstream accepts this field but never sets it.
    ("status.podIPs", FieldSource::String(&[])),
    ("status.nominatedNodeName", FieldSource::String(&["status", "nominatedNodeName"])),
];

const SERVICE: &[Field] = &[
    NAME,
    NAMESPACE,
    ("spec.clusterIP", FieldSource::Defaulted(&["spec", "clusterIP"])),
    ("spec.type", FieldSource::Defaulted(&["spec", "type"])),
];

const SLICE: &[Field] = &[
    NAME,
    NODE,
    ("spec.driver", FieldSource::String(&["spec", "driver"])),
    ("spec.pool.name", FieldSource::String(&["spec", "pool", "name"])),
];

const EVENT: &[Field] = &[
    NAME,
    NAMESPACE,
    ("involvedObject.kind", FieldSource::String(&["involvedObject", "kind"])),
    ("involvedObject.namespace", FieldSource::String(&["involvedObject", "namespace"])),
    ("involvedObject.name", FieldSource::String(&["involvedObject", "name"])),
    ("involvedObject.uid", FieldSource::String(&["involvedObject", "uid"])),
    ("involvedObject.apiVersion", FieldSource::String(&["involvedObject", "apiVersion"])),
    ("involvedObject.resourceVersion", FieldSource::String(&["involvedObject", "resourceVersion"])),
    ("involvedObject.fieldPath", FieldSource::String(&["involvedObject", "fieldPath"])),
    ("reason", FieldSource::String(&["reason"])),
    ("reportingComponent", FieldSource::String(&["reportingComponent"])),
    ("source", FieldSource::EventSource),
    ("type", FieldSource::String(&["type"])),
];

const NEWER_EVENT: &[Field] = &[
    NAME,
    NAMESPACE,
    ("regarding.kind", FieldSource::String(&["regarding", "kind"])),
    ("regarding.namespace", FieldSource::String(&["regarding", "namespace"])),
    ("regarding.name", FieldSource::String(&["regarding", "name"])),
    ("regarding.uid", FieldSource::String(&["regarding", "uid"])),
    ("regarding.apiVersion", FieldSource::String(&["regarding", "apiVersion"])),
    ("regarding.resourceVersion", FieldSource::String(&["regarding", "resourceVersion"])),
    ("regarding.fieldPath", FieldSource::String(&["regarding", "fieldPath"])),
    ("reason", FieldSource::String(&["reason"])),
    ("reportingController", FieldSource::String(&["reportingController"])),
    ("type", FieldSource::String(&["type"])),
];

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: Kind = Kind { group: "", version: "v1", kind: "Pod" };

    #[test]
    fn a_pod_is_found_by_node_network_and_address() {
        let mut pod = Object::new();
        pod.child("spec").set("nodeName", Value::from("n"));
        let mut address = Object::new();
        address.set("ip", Value::from("192.0.2.7"));
        pod.child("status").set("podIPs", Value::List(vec![Value::Object(address)]));
        let fields = Selectable::of(KIND);
        for (selector, expected) in [
            ("spec.nodeName=n", true),
            ("spec.host=n,spec.hostNetwork=false", true),
            ("spec.hostNetwork!=false", false),
            ("status.podIP=192.0.2.7", true),
            ("status.phase=", true),
            ("status.phase!=Failed,status.podIPs=192.0.2.7", false),
        ] {
            let selector = Selector::parse(selector).unwrap();
            assert_eq!(fields.check(&selector), Ok(()));
            assert_eq!(fields.matches(&selector, &pod), expected, "{selector:?}");
        }
    }

    #[test]
    fn each_kind_has_its_own_error_message() {
        let selector = Selector::parse("spec.x=1").unwrap();
        let refused = |kind: Kind| Selectable::of(kind).check(&selector).unwrap_err();
        assert_eq!(refused(KIND), "field label not supported: spec.x");
        let job = Kind { group: "batch", version: "v1", kind: "Job" };
        assert_eq!(refused(job), "field label \"spec.x\" not supported for Job");
        let slice = Kind { group: "resource.k8s.io", version: "v1", kind: "ResourceSlice" };
        let why = "field label not supported for resource.k8s.io/v1, Kind=ResourceSlice: spec.x";
        assert_eq!(refused(slice), why);
        let other = Kind { group: "apps", version: "v1", kind: "Deployment" };
        let why = "\"spec.x\" is not a known field selector: only \"metadata.name\", \"metadata.namespace\"";
        assert_eq!(refused(other), why);
    }

    #[test]
    fn an_event_without_a_source_is_from_its_reporter() {
        let fields = Selectable::of(Kind { group: "", version: "v1", kind: "Event" });
        let mut event = Object::new();
        event.set("reportingComponent", Value::from("kubelet"));
        let selector = Selector::parse("source=kubelet").unwrap();
        assert!(fields.matches(&selector, &event));
        event.child("source").set("component", Value::from("scheduler"));
        assert!(!fields.matches(&selector, &event));
    }
}
