//! A pod or pod template as the checks see it, and helpers for their messages.
//!
//! Source: k8s.io/pod-security-admission `policy/visitor.go`, `policy/helpers.go`.

use keelson_schema::{Object, Value};

use crate::admission::tree::{structs, text};

#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    /// With its metadata.
    pub(super) whole: &'a Object,
}

impl<'a> Subject<'a> {
    pub(super) fn of(whole: &'a Object) -> Subject<'a> {
        Subject { whole }
    }

    /// A field of its `spec`.
    pub(super) fn at(&self, path: &[&str]) -> Option<&'a Value> {
        self.whole.object("spec")?.at(path)
    }

    pub(super) fn text(&self, path: &[&str]) -> &'a str {
        self.at(path).and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn is_true(&self, path: &[&str]) -> bool {
        self.at(path).and_then(Value::as_bool).unwrap_or_default()
    }

    /// All containers: init, regular, ephemeral.
    pub(super) fn containers(&self) -> impl Iterator<Item = &'a Object> + use<'a> {
        let whole = self.whole;
        let lists = ["initContainers", "containers", "ephemeralContainers"];
        lists.into_iter().flat_map(move |list| structs(whole, &["spec", list]))
    }

    /// The names of the containers that satisfy a predicate.
    pub(super) fn named(&self, is: impl Fn(&'a Object) -> bool) -> Vec<&'a str> {
        self.containers()
            .filter(|container| is(container))
            .map(|container| text(container, &["name"]))
            .collect()
    }

    pub(super) fn annotation(&self, name: &str) -> Option<&'a str> {
        self.whole.at(&["metadata", "annotations", name]).and_then(Value::as_str)
    }

    pub(super) fn is_windows(&self) -> bool {
        self.text(&["os", "name"]) == "windows"
    }

    /// Whether `hostUsers` is false, which relaxes some checks.
    pub(super) fn has_user_namespace(&self) -> bool {
        self.at(&["hostUsers"]) == Some(&Value::Bool(false))
    }
}

/// `"a", "b"`.
pub(super) fn quoted(items: &[impl AsRef<str>]) -> String {
    let quoted = items.iter().map(|item| format!("\"{}\"", item.as_ref()));
    quoted.collect::<Vec<_>>().join(", ")
}

/// A word for one, or for several.
pub(super) fn plural<'a>(count: usize, one: &'a str, several: &'a str) -> &'a str {
    if count == 1 { one } else { several }
}

/// `container "a"`, `containers "a", "b"`.
pub(super) fn containers(names: &[&str]) -> String {
    format!("{} {}", plural(names.len(), "container", "containers"), quoted(names))
}

/// The subject of a message: the pod, some containers, or both; `None` if neither sets the field.
pub(super) fn setters(is_pod: bool, names: &[&str]) -> Option<String> {
    let mut setters: Vec<String> = is_pod.then(|| "pod".to_owned()).into_iter().collect();
    if !names.is_empty() {
        setters.push(containers(names));
    }
    (!setters.is_empty()).then(|| setters.join(" and "))
}

/// Sorted and deduplicated.
pub(super) fn sorted<'a>(items: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    items.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}
