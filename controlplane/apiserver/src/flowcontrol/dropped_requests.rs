//! The adaptive `Retry-After` of rejected requests.
//!
//! # Invariants
//! - It doubles while many requests are rejected, and falls by one second at a time.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/dropped_requests_tracker.go`.

use std::collections::VecDeque;

const SECONDS_MAX: u64 = 32;

#[derive(Clone, Debug)]
pub(super) struct DroppedRequests {
    /// Rejections per second; the last entry is the current second.
    seconds: VecDeque<(u64, u64)>,
    wait: u64,
    raised: Option<u64>,
}

impl Default for DroppedRequests {
    fn default() -> DroppedRequests {
        DroppedRequests { seconds: VecDeque::new(), wait: 1, raised: None }
    }
}

impl DroppedRequests {
    /// Records a rejection; returns the seconds to wait.
    pub(super) fn count(&mut self, second: u64) -> u64 {
        match self.seconds.back_mut() {
            Some((last, count)) if *last == second => {
                *count += 1;
                return self.wait;
            }
            _ => {}
        }
        while self.seconds.front().is_some_and(|(past, _)| second.saturating_sub(*past) > self.wait) {
            self.seconds.pop_front();
        }
        let lately: u64 = self.seconds.iter().map(|(_, count)| count).sum();
        let may_rise = self.raised.is_none_or(|raised| second.saturating_sub(raised) >= self.wait);
        if may_rise && lately >= 3 * self.wait {
            self.wait = (2 * self.wait).min(SECONDS_MAX);
            self.raised = Some(second);
        } else if lately < self.wait && self.wait > 1 {
            self.wait -= 1;
        }
        self.seconds.push_back((second, 1));
        self.wait
    }
}
