//! The total requests and limits of a pod, from its spec.
//!
//! # Invariants
//! - Init containers run in sequence, so the largest counts, together with the sidecars started before it.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/limitranger` (`podRequests`, `podLimits`).

use keelson_kinds::quota::ResourceList;
use keelson_schema::Object;

use crate::admission::tree::{structs, text};

/// `requests` or `limits` of a pod as a whole.
pub(super) fn of_pod(pod: &Object, which: &str) -> ResourceList {
    let of = |container: &Object| ResourceList::read(container.at(&["resources", which]));
    let mut sum = ResourceList::default();
    for container in structs(pod, &["spec", "containers"]) {
        sum.add(&of(container));
    }
    let (mut staying, mut most) = (ResourceList::default(), ResourceList::default());
    for container in structs(pod, &["spec", "initContainers"]) {
        let mut needed = of(container);
        if text(container, &["restartPolicy"]) == "Always" {
            sum.add(&needed);
            staying.add(&needed);
            needed.clone_from(&staying);
        } else {
            needed.add(&staying);
        }
        most.max_with(&needed);
    }
    sum.max_with(&most);
    // Pod-level resources take precedence.
    for (name, amount) in ResourceList::read(pod.at(&["spec", "resources", which])).iter() {
        if matches!(name, "cpu" | "memory") {
            sum.set(name, amount);
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use keelson_schema::Value;

    use super::*;
    use crate::admission::tree::{fields, push};

    fn container(policy: &str, cpu: &str) -> Value {
        let requests = fields([("requests", fields([("cpu", Value::from(cpu))]))]);
        fields([("restartPolicy", Value::from(policy)), ("resources", requests)])
    }

    #[test]
    fn init_containers_count_with_earlier_sidecars() {
        let mut pod = Object::new();
        let spec = pod.child("spec");
        push(spec, "containers", container("", "1"));
        push(spec, "initContainers", container("Always", "500m"));
        push(spec, "initContainers", container("", "3"));
        assert_eq!(of_pod(&pod, "requests").get("cpu").unwrap().text(), "3500m");
        spec_says(&mut pod, "2");
        assert_eq!(of_pod(&pod, "requests").get("cpu").unwrap().text(), "2");
    }

    fn spec_says(pod: &mut Object, cpu: &str) {
        let requests = fields([("requests", fields([("cpu", Value::from(cpu))]))]);
        pod.child("spec").set("resources", requests);
    }
}
