//! TaintToleration: rejects nodes with taints that the pod does not tolerate, and prefers nodes with fewer soft ones.

use keelson_client::views::{Taint, Toleration};

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) had untolerated taint(s)";

/// Whether a pod may run on a node.
pub(crate) fn fits(tolerations: &[Toleration], taints: &[Taint]) -> bool {
    let is_hard = |taint: &&Taint| matches!(&*taint.effect, "NoSchedule" | "NoExecute");
    taints.iter().filter(is_hard).all(|taint| tolerates(tolerations, taint))
}

/// Raw score: the number of soft taints that the pod does not tolerate. The highest score is the worst.
pub(crate) fn score(tolerations: &[Toleration], taints: &[Taint]) -> i64 {
    let counts = |taint: &&Taint| &*taint.effect == "PreferNoSchedule" && !tolerates(tolerations, taint);
    taints.iter().filter(counts).count().try_into().unwrap_or(i64::MAX)
}

/// Whether one of the tolerations is for a taint. Source: k8s.io/api `core/v1/toleration.go`.
///
/// The operators `Lt` and `Gt` match nothing: their feature gate is off by default.
pub(crate) fn tolerates(tolerations: &[Toleration], taint: &Taint) -> bool {
    tolerations.iter().any(|one| {
        (one.effect.is_empty() || one.effect == taint.effect)
            && (one.key.is_empty() || one.key == taint.key)
            && match &*one.operator {
                "" | "Equal" => one.value == taint.value,
                operator => operator == "Exists",
            }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taint([key, value, effect]: [&str; 3]) -> Taint {
        Taint { key: key.into(), value: value.into(), effect: effect.into(), time_added: None }
    }

    fn toleration([key, operator, value, effect]: [&str; 4]) -> Toleration {
        Toleration {
            key: key.into(),
            operator: operator.into(),
            value: value.into(),
            effect: effect.into(),
            toleration_seconds: None,
        }
    }

    #[test]
    fn tolerations_match_as_upstreams() {
        let gpu = taint(["gpu", "a", "NoSchedule"]);
        for (written, expected) in [
            (["gpu", "Equal", "a", "NoSchedule"], true),
            (["gpu", "", "a", ""], true),
            (["gpu", "Equal", "b", ""], false),
            (["gpu", "Exists", "", "NoExecute"], false),
            (["", "Exists", "", ""], true),
            (["cpu", "Exists", "", ""], false),
            (["gpu", "Gt", "a", ""], false),
        ] {
            assert_eq!(fits(&[toleration(written)], std::slice::from_ref(&gpu)), expected, "{written:?}");
        }
    }

    #[test]
    fn soft_taints_refuse_nothing_and_count() {
        let taints = [taint(["a", "", "PreferNoSchedule"]), taint(["b", "", "PreferNoSchedule"])];
        assert!(fits(&[], &taints));
        assert_eq!(score(&[], &taints), 2);
        assert_eq!(score(&[toleration(["a", "Exists", "", "PreferNoSchedule"])], &taints), 1);
        assert_eq!(score(&[toleration(["a", "Exists", "", "NoSchedule"])], &taints), 2);
    }
}
