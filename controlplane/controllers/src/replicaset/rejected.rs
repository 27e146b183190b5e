//! Backoff for replacing pods that kubelet admission keeps rejecting.
//!
//! # Invariants
//! - Pure.
//! - The first rejected pods are replaced at once, as upstream does, later ones after a delay that doubles.
//!
//! Without it a template that no node can run (a host port in use, a fixed `nodeName`) leaves thousands of failed pods in a
//! minute.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{Pod, PodPhase};

/// So many rounds are replaced at once.
const ROUNDS_FREE: u32 = 3;
/// Older rejections do not count.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
const LONGEST: Duration = Duration::from_secs(300);

/// When to create pods next, by a set's active and inactive pods; none for at once.
pub(super) fn next_attempt(active: &[Arc<Pod>], ended: &[Arc<Pod>], now: Timestamp) -> Option<Timestamp> {
    let created = |pod: &Arc<Pod>| pod.metadata.creation_timestamp;
    // A pod admitted since resets the backoff.
    let taken = active.iter().filter(|pod| pod.condition("Initialized").is_some()).filter_map(created).max();
    // Pods of one round are created in one second, however many they are.
    let rounds: BTreeSet<Timestamp> = ended
        .iter()
        .filter(|pod| is_rejected(pod))
        .filter_map(created)
        .filter(|created| now.since(*created) < FORGOTTEN_AFTER && Some(*created) > taken)
        .collect();
    let more = u32::try_from(rounds.len()).unwrap_or(u32::MAX).checked_sub(ROUNDS_FREE)?;
    let wait = Duration::from_secs(1 << more.min(16)).min(LONGEST);
    Some(*rounds.last()? + wait).filter(|next| *next > now)
}

/// Whether a pod failed kubelet admission.
fn is_rejected(pod: &Pod) -> bool {
    pod.status.phase == PodPhase::Failed
        && pod.status.reason.is_some()
        && pod.condition("Initialized").is_none()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(created: i64, reason: &str, conditions: &[&str]) -> Arc<Pod> {
        let conditions: Vec<_> =
            conditions.iter().map(|kind| json!({ "type": kind, "status": "True" })).collect();
        let created = Timestamp::from_seconds(created);
        let text = json!({
            "metadata": { "name": "p", "creationTimestamp": created },
            "status": { "phase": "Failed", "reason": reason, "conditions": conditions },
        });
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    fn wait(pods: &[Arc<Pod>], now: i64) -> Option<i64> {
        next_attempt(&[], pods, Timestamp::from_seconds(now)).map(|next| next.seconds() - now)
    }

    #[test]
    fn only_what_is_rejected_again_and_again_waits() {
        let rounds = |created: &[i64]| -> Vec<_> {
            created.iter().map(|created| pod(*created, "OutOfcpu", &["PodScheduled"])).collect()
        };
        assert_eq!(wait(&rounds(&[10, 10, 10, 10, 10, 11]), 11), None);
        assert_eq!(wait(&rounds(&[10, 11, 12]), 12), Some(1));
        assert_eq!(wait(&rounds(&[10, 11, 12, 13, 15]), 16), Some(3));
        assert_eq!(wait(&rounds(&[10, 11, 12, 13, 15]), 19), None);
        let many: Vec<i64> = (0..40).collect();
        assert_eq!(wait(&rounds(&many), 40), Some(299));
        assert_eq!(wait(&rounds(&many), 700), None);
        let others =
            [pod(1, "Evicted", &["Initialized"]), pod(2, "", &[]), pod(3, "Evicted", &["Initialized"])];
        assert_eq!(wait(&others, 3), None, "they ran, or failed by themselves");

        let next = |taken| {
            let active = [pod(taken, "", &["Initialized"])];
            next_attempt(&active, &rounds(&[10, 11, 12, 13, 15]), Timestamp::from_seconds(16))
        };
        assert!(next(9).is_some() && next(13).is_none(), "a node has taken one");
    }
}
