//! The fields that field selectors support for each kind, and their values.
//!
//! # Invariants
//! - An unsupported field is rejected with upstream's message for the kind.
//! - A missing value is the empty string, `0` or `false`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/v1/conversion.go` (`AddFieldLabelConversionFunc`) and the `ToSelectableFields` of
//! `pkg/registry`.

use std::borrow::Cow;

use keelson_schema::transcode::{NotSimple, Part};
use keelson_schema::{Object, Value, json};

use super::fields::Selector;
use crate::catalog::Kind;
use keelson_schema::go::quoted;

/// Where a field's value is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    /// A string.
    Text(&'static [&'static str]),
    /// A string that is filled in, for example by defaulting, if it is missing.
    Filled(&'static [&'static str]),
    /// A boolean.
    Flag(&'static [&'static str]),
    /// A number.
    Number(&'static [&'static str]),
    /// The first address of a Pod.
    PodIp,
    /// The component an Event is from.
    EventSource,
    /// Any JSON scalar, as Go prints it.
    Plain(&'static [&'static str]),
}

/// A field and where its value is.
pub(crate) type Field = (&'static str, Place);

/// The fields of a custom resource: name, namespace and the CRD's `selectableFields`.
pub(crate) fn custom(
    namespaced: bool,
    paths: impl Iterator<Item = (&'static str, &'static [&'static str])>,
) -> Box<[Field]> {
    let own = [Some(NAME), namespaced.then_some(NAMESPACE)].into_iter().flatten();
    own.chain(paths.map(|(path, steps)| (path, Place::Plain(steps)))).collect()
}

/// The wording of a kind's error for an unsupported field.
#[derive(Clone, Copy, Debug)]
enum Words {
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
    words: Words,
}

const NAME: Field = ("metadata.name", Place::Text(&["metadata", "name"]));
const NAMESPACE: Field = ("metadata.namespace", Place::Text(&["metadata", "namespace"]));
const SIGNER: Field = ("spec.signerName", Place::Filled(&["spec", "signerName"]));
const NODE: Field = ("spec.nodeName", Place::Text(&["spec", "nodeName"]));

impl Selectable {
    /// Those of a kind.
    pub(crate) fn of(kind: Kind) -> Selectable {
        let (fields, words): (&'static [Field], Words) = match (kind.group, kind.kind) {
            ("", "Pod") => (POD, Words::Label),
            ("", "Node") => {
                (&[NAME, ("spec.unschedulable", Place::Flag(&["spec", "unschedulable"]))], Words::Label)
            }
            ("", "ReplicationController") => (
                &[NAME, NAMESPACE, ("status.replicas", Place::Number(&["status", "replicas"]))],
                Words::Label,
            ),
            ("", "Event") => (EVENT, Words::Label),
            ("events.k8s.io", "Event") => (NEWER_EVENT, Words::Label),
            ("", "Namespace") => {
                (&[NAME, ("status.phase", Place::Filled(&["status", "phase"]))], Words::Label)
            }
            ("", "Secret") => (&[NAME, NAMESPACE, ("type", Place::Filled(&["type"]))], Words::Label),
            ("", "Service") => (SERVICE, Words::Label),
            ("batch", "Job") => (
                &[NAME, NAMESPACE, ("status.successful", Place::Number(&["status", "succeeded"]))],
                Words::LabelFor,
            ),
            ("certificates.k8s.io", "CertificateSigningRequest" | "ClusterTrustBundle") => {
                (&[NAME, SIGNER], Words::Label)
            }
            ("certificates.k8s.io", "PodCertificateRequest") => {
                (&[NAME, SIGNER, ("spec.podName", Place::Text(&["spec", "podName"])), NODE], Words::Label)
            }
            ("resource.k8s.io", "ResourceSlice") => (SLICE, Words::LabelForKind),
            _ => (&[NAME, NAMESPACE], Words::Default),
        };
        Selectable { kind, fields, words }
    }

    /// Those of a custom resource.
    pub(crate) fn of_custom(kind: Kind, fields: &'static [Field]) -> Selectable {
        Selectable { kind, fields, words: Words::Label }
    }

    /// Whether the kind has all fields of a selector.
    ///
    /// # Errors
    /// The first unsupported field.
    pub(crate) fn check(&self, selector: &Selector) -> Result<(), String> {
        let unknown = selector.terms().iter().find(|term| self.place(&term.field).is_none());
        let Some(field) = unknown.map(|term| term.field.as_str()) else { return Ok(()) };
        Err(match self.words {
            Words::Label => format!("field label not supported: {field}"),
            Words::LabelFor => format!("field label {} not supported for {}", quoted(field), self.kind.kind),
            Words::LabelForKind => {
                let (version, kind) = (self.kind.api_version(), self.kind.kind);
                format!("field label not supported for {version}, Kind={kind}: {field}")
            }
            Words::Default => {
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
    pub(crate) fn matches_stored(&self, selector: &Selector, object: Part<'_>) -> Result<bool, NotSimple> {
        for term in selector.terms() {
            let place = self.place(&term.field).ok_or(NotSimple)?;
            if (stored_value(place, object)? == term.value) != term.equal {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// All fields of a stored object, as far as its bytes determine them.
    pub(crate) fn stored_values<'a>(
        &self,
        object: Part<'a>,
    ) -> impl Iterator<Item = (&'static str, Result<Cow<'a, str>, NotSimple>)> {
        self.fields.iter().map(move |(field, place)| (*field, stored_value(*place, object)))
    }

    /// The labels of a stored object in its own version.
    ///
    /// # Errors
    /// The object has to be decoded: two kinds have defaulted labels.
    pub(crate) fn stored_labels<'a>(&self, object: Part<'a>) -> Result<Vec<(&'a str, &'a str)>, NotSimple> {
        let mut labels = Vec::new();
        if let Some(metadata) = object.child("metadata")? {
            metadata.texts("labels", |key, value| labels.push((key, value)))?;
        }
        let is_whole = match (self.kind.group, self.kind.kind) {
            ("", "Namespace") => labels.iter().any(|(key, _)| *key == "kubernetes.io/metadata.name"),
            ("", "ReplicationController") => !labels.is_empty(),
            _ => true,
        };
        if is_whole { Ok(labels) } else { Err(NotSimple) }
    }

    /// All fields of an object.
    #[cfg(test)]
    pub(crate) fn shown<'a>(&self, object: &'a Object) -> impl Iterator<Item = (&'static str, Cow<'a, str>)> {
        self.fields.iter().map(|(field, _)| (*field, self.value(field, object)))
    }

    fn place(&self, field: &str) -> Option<Place> {
        self.fields.iter().find(|(name, _)| *name == field).map(|(_, place)| *place)
    }

    fn value<'a>(&self, field: &str, object: &'a Object) -> Cow<'a, str> {
        let text = |path: &[&str]| object.at(path).and_then(Value::as_str).unwrap_or_default();
        match self.place(field) {
            None => Cow::Borrowed(""),
            Some(Place::Text(path) | Place::Filled(path)) => text(path).into(),
            Some(Place::Flag(path)) => {
                let flag = object.at(path).and_then(Value::as_bool).unwrap_or_default();
                if flag { "true" } else { "false" }.into()
            }
            Some(Place::Number(path)) => {
                object.at(path).and_then(Value::as_i64).unwrap_or_default().to_string().into()
            }
            Some(Place::Plain(path)) => match object.at(path) {
                None | Some(Value::Null) => "".into(),
                Some(Value::String(text)) => text.as_str().into(),
                Some(value) => String::from_utf8_lossy(&json::encode_any(value)).into_owned().into(),
            },
            Some(Place::PodIp) => {
                let addresses = object.object("status").map_or(&[][..], |status| status.list("podIPs"));
                let first = addresses.first().and_then(Value::as_object);
                first.and_then(|address| address.str("ip")).unwrap_or_default().into()
            }
            Some(Place::EventSource) => match text(&["source", "component"]) {
                "" => text(&["reportingComponent"]).into(),
                component => component.into(),
            },
        }
    }
}

/// A field's value, read from the stored bytes.
fn stored_value(place: Place, object: Part<'_>) -> Result<Cow<'_, str>, NotSimple> {
    let inside = |path: &[&'static str]| {
        let (last, path) = path.split_last().ok_or(NotSimple)?;
        let mut part = Some(object);
        for name in path {
            part = part.map_or(Ok(None), |part| part.child(name))?;
        }
        Ok::<_, NotSimple>((part, *last))
    };
    let text = |path| match inside(path)? {
        (Some(part), name) => part.text(name),
        (None, _) => Ok(""),
    };
    let number = |path| match inside(path)? {
        (Some(part), name) => part.number(name),
        (None, _) => Ok(0),
    };
    let said = |text: &str| if text.is_empty() { Err(NotSimple) } else { Ok(()) };
    Ok(match place {
        Place::Text(path) => text(path)?.into(),
        Place::Filled(path) => {
            let text = text(path)?;
            said(text)?;
            text.into()
        }
        Place::Flag(path) => if number(path)? != 0 { "true" } else { "false" }.into(),
        Place::Number(path) => number(path)?.to_string().into(),
        Place::PodIp => {
            let text = text(&["status", "podIPs", "ip"])?;
            said(text)?;
            text.into()
        }
        Place::EventSource | Place::Plain(_) => return Err(NotSimple),
    })
}

const POD: &[Field] = &[
    NAME,
    NAMESPACE,
    NODE,
    // Its older name.
    ("spec.host", Place::Text(&["spec", "nodeName"])),
    ("spec.restartPolicy", Place::Filled(&["spec", "restartPolicy"])),
    ("spec.schedulerName", Place::Filled(&["spec", "schedulerName"])),
    ("spec.serviceAccountName", Place::Filled(&["spec", "serviceAccountName"])),
    ("spec.hostNetwork", Place::Flag(&["spec", "hostNetwork"])),
    ("status.phase", Place::Text(&["status", "phase"])),
    ("status.podIP", Place::PodIp),
    // Upstream accepts this field but never sets it.
    ("status.podIPs", Place::Text(&[])),
    ("status.nominatedNodeName", Place::Text(&["status", "nominatedNodeName"])),
];

const SERVICE: &[Field] = &[
    NAME,
    NAMESPACE,
    ("spec.clusterIP", Place::Filled(&["spec", "clusterIP"])),
    ("spec.type", Place::Filled(&["spec", "type"])),
];

const SLICE: &[Field] = &[
    NAME,
    NODE,
    ("spec.driver", Place::Text(&["spec", "driver"])),
    ("spec.pool.name", Place::Text(&["spec", "pool", "name"])),
];

const EVENT: &[Field] = &[
    NAME,
    NAMESPACE,
    ("involvedObject.kind", Place::Text(&["involvedObject", "kind"])),
    ("involvedObject.namespace", Place::Text(&["involvedObject", "namespace"])),
    ("involvedObject.name", Place::Text(&["involvedObject", "name"])),
    ("involvedObject.uid", Place::Text(&["involvedObject", "uid"])),
    ("involvedObject.apiVersion", Place::Text(&["involvedObject", "apiVersion"])),
    ("involvedObject.resourceVersion", Place::Text(&["involvedObject", "resourceVersion"])),
    ("involvedObject.fieldPath", Place::Text(&["involvedObject", "fieldPath"])),
    ("reason", Place::Text(&["reason"])),
    ("reportingComponent", Place::Text(&["reportingComponent"])),
    ("source", Place::EventSource),
    ("type", Place::Text(&["type"])),
];

const NEWER_EVENT: &[Field] = &[
    NAME,
    NAMESPACE,
    ("regarding.kind", Place::Text(&["regarding", "kind"])),
    ("regarding.namespace", Place::Text(&["regarding", "namespace"])),
    ("regarding.name", Place::Text(&["regarding", "name"])),
    ("regarding.uid", Place::Text(&["regarding", "uid"])),
    ("regarding.apiVersion", Place::Text(&["regarding", "apiVersion"])),
    ("regarding.resourceVersion", Place::Text(&["regarding", "resourceVersion"])),
    ("regarding.fieldPath", Place::Text(&["regarding", "fieldPath"])),
    ("reason", Place::Text(&["reason"])),
    ("reportingController", Place::Text(&["reportingController"])),
    ("type", Place::Text(&["type"])),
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
    fn kinds_refuse_in_their_own_words() {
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
