//! The objects that give a pod's rules their selectors: namespaces, Services, and the owners of pods.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/helper` (`DefaultSelector`).

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Labels, NamespacedName, Object, Pod, PodAffinityTerm};
use keelson_schema::selector::labels::Requirement;

use super::{PodSelector, selects};
use crate::hash::HashMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Owner {
    ReplicationController,
    ReplicaSet,
    StatefulSet,
}

#[derive(Debug, Default)]
pub(crate) struct Selectors {
    /// The labels of namespaces.
    namespaces: BTreeMap<Arc<str>, Arc<Labels>>,
    /// The selectors of Services, by namespace and name.
    services: HashMap<Arc<str>, BTreeMap<Arc<str>, Arc<Selector>>>,
    owners: HashMap<(Owner, NamespacedName), Arc<Selector>>,
}

impl Selectors {
    /// Takes an object as it is now, or removes it. Returns whether labels or a selector have changed.
    pub(crate) fn on_event(&mut self, object: &Object, is_present: bool) -> bool {
        let metadata = object.metadata();
        let name = Arc::clone(&metadata.name);
        let (owner, selector) = match object {
            Object::Namespace(_) if is_present => {
                return self.namespaces.insert(name, Arc::clone(&metadata.labels)).as_ref()
                    != Some(&metadata.labels);
            }
            Object::Namespace(_) => return self.namespaces.remove(&name).is_some(),
            Object::Service(service) => (None, &service.spec.selector),
            Object::ReplicationController(set) => (Some(Owner::ReplicationController), &set.spec.selector),
            Object::ReplicaSet(set) => (Some(Owner::ReplicaSet), &set.spec.selector),
            Object::StatefulSet(set) => (Some(Owner::StatefulSet), &set.spec.selector),
            _ => return false,
        };
        let new = selector.as_ref().filter(|_| is_present);
        let old = match (owner, new) {
            (Some(owner), Some(new)) => self.owners.insert((owner, metadata.key()), Arc::clone(new)),
            (Some(owner), None) => self.owners.remove(&(owner, metadata.key())),
            (None, _) => {
                let services = self.services.entry(Arc::clone(&metadata.namespace)).or_default();
                let old = match new {
                    Some(new) => services.insert(name, Arc::clone(new)),
                    None => services.remove(&name),
                };
                if services.is_empty() {
                    self.services.remove(&metadata.namespace);
                }
                old
            }
        };
        old.as_ref() != new
    }

    /// The labels of a namespace, if it is known.
    pub(crate) fn namespace_labels(&self, name: &str) -> Option<&Labels> {
        self.namespaces.get(name).map(|labels| &**labels)
    }

    /// The pods that a term of a pod in this namespace selects.
    pub(crate) fn of_term(&self, term: &PodAffinityTerm, namespace: &Arc<str>) -> PodSelector {
        let labels = term.label_selector.clone();
        let mut names: Vec<Arc<str>> = term.namespaces.iter().map(|name| Arc::from(&**name)).collect();
        match term.namespace_selector.as_deref() {
            Some(selector) if selector.is_empty() => return PodSelector { namespaces: None, labels },
            Some(selector) => {
                let selected = self.namespaces.iter().filter(|(_, labels)| selects(Some(selector), labels));
                names.extend(selected.map(|(name, _)| Arc::clone(name)));
            }
            None if names.is_empty() => names.push(Arc::clone(namespace)),
            None => {}
        }
        names.sort();
        names.dedup();
        PodSelector { namespaces: Some(names), labels }
    }

    /// The selector of default constraints: that of all the pod's Services and of its controller. None if it is empty.
    pub(crate) fn default_selector(&self, pod: &Pod) -> Option<Arc<Selector>> {
        let metadata = &pod.metadata;
        let services = self.services.get(&metadata.namespace).into_iter().flat_map(BTreeMap::values);
        let services = services.filter(|selector| selects(Some(selector), &metadata.labels));
        let mut requirements: Vec<&Requirement> = services.flat_map(|one| one.requirements()).collect();
        if let Some((kind, selector)) = self.controller(pod) {
            // The labels of a ReplicationController replace those of Services.
            if kind == Owner::ReplicationController {
                requirements.retain(|held| selector.requirements().iter().all(|own| own.key != held.key));
            }
            requirements.extend(selector.requirements());
        }
        requirements.sort_by(|one, other| one.key.cmp(&other.key));
        requirements.dedup();
        (!requirements.is_empty())
            .then(|| Arc::new(Selector::of(requirements.into_iter().cloned().collect())))
    }

    fn controller(&self, pod: &Pod) -> Option<(Owner, &Selector)> {
        let owner = pod.metadata.controller()?;
        let kind = match (&*owner.api_version, &*owner.kind) {
            ("v1", "ReplicationController") => Owner::ReplicationController,
            ("apps/v1", "ReplicaSet") => Owner::ReplicaSet,
            ("apps/v1", "StatefulSet") => Owner::StatefulSet,
            _ => return None,
        };
        let key =
            NamespacedName { namespace: Arc::clone(&pod.metadata.namespace), name: Arc::clone(&owner.name) };
        Some((kind, self.owners.get(&(kind, key))?))
    }
}
