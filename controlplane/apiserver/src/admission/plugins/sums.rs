//! The total requests and limits of a pod, from its spec.
//!
//! # Invariants
//! - Init containers run in sequence, so the largest counts, together with the sidecars started before it.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/limitranger` (`podRequests`, `podLimits`).

use keelson_kinds::quota::Amounts;
use keelson_schema::Object;

use crate::admission::tree::{structs, text};

/// `requests` or `limits` of a pod as a whole.
pub(super) fn of_pod(pod: &Object, which: &str) -> Amounts {
    let of = |container: &Object| Amounts::read(container.at(&["resources", which]));
    let mut sum = Amounts::default();
    for container in structs(pod, &["spec", "containers"]) {
        sum.add(&of(container));
    }
    let (mut staying, mut most) = (Amounts::default(), Amounts::default());
    for container in structs(pod, &["spec", "initContainers"]) {
        let mut needed = of(container);
        if text(container, &["restartPolicy"]) == "Always" {
            sum.add(&needed);
            staying.add(&needed);
            needed.clone_from(&staying);
        } else {
            needed.add(&staying);
        }
        most.raise(&needed);
    }
    sum.raise(&most);
    // Pod-level resources take precedence.
    for (name, amount) in Amounts::read(pod.at(&["spec", "resources", which])).iter() {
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
    fn what_begins_first_counts_with_what_stays() {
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
