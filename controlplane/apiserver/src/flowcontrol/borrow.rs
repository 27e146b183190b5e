//! Seat borrowing between priority levels.
//!
//! # Invariants
//! - A level's seats stay between its lower and upper limit.
//! - The remainder is divided in proportion to recent demand.
//!
//! Source: k8s.io/apiserver `util/flowcontrol/apf_controller.go` (`updateBorrowingLocked`), `conc_alloc.go`.

use std::time::Duration;

use super::priority_level::Limits;

/// Smoothing coefficient per ten seconds: a half-life of five minutes.
const MEMORY: f64 = 0.977;
/// Keeps every level's target above zero.
const TARGET_MIN: f64 = 0.001;
/// Bisection steps; more than an `f64` has bits of precision.
const STEPS: usize = 64;

/// A level's demand and limits for one period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Need {
    is_exempt: bool,
    limits: Limits,
    /// The peak demand, as far as the level is entitled to it.
    least: usize,
    target: f64,
}

/// Seat demand (executing and waiting) over time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    since: Duration,
    at: Duration,
    seats: f64,
    most: f64,
    /// Sums over time of the seats and of their squares.
    sums: (f64, f64),
    smooth: f64,
}

pub(super) fn real(count: usize) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

/// A number of seats.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // a cast keeps to the range
pub(super) fn count(number: f64) -> usize {
    number.round() as u32 as usize
}

impl Demand {
    pub(super) fn new(now: Duration) -> Demand {
        Demand { since: now, at: now, seats: 0.0, most: 0.0, sums: (0.0, 0.0), smooth: 0.0 }
    }

    /// Records the current demand.
    pub(super) fn set(&mut self, now: Duration, seats: usize) {
        self.pass(now);
        self.seats = real(seats);
        self.most = self.most.max(self.seats);
    }

    fn pass(&mut self, now: Duration) {
        let passed = now.saturating_sub(self.at).as_secs_f64();
        self.at = self.at.max(now);
        self.sums.0 += passed * self.seats;
        self.sums.1 += passed * self.seats * self.seats;
    }

    /// Ends the period and returns its demand.
    pub(super) fn need(&mut self, now: Duration, is_exempt: bool, limits: Limits) -> Need {
        self.pass(now);
        let time = now.saturating_sub(self.since).as_secs_f64();
        if time > 0.0 {
            let (mean, squares) = (self.sums.0 / time, self.sums.1 / time);
            let usual = mean + (squares - mean * mean).max(0.0).sqrt();
            self.smooth = usual.max(MEMORY * self.smooth + (1.0 - MEMORY) * usual);
        }
        let most = count(self.most);
        *self = Demand { since: now, most: self.seats, sums: (0.0, 0.0), ..*self };
        let least = if is_exempt { most } else { most.min(limits.nominal) }.max(limits.min);
        Need { is_exempt, limits, least, target: self.smooth.max(real(least)) }
    }
}

/// The seats that each level has from now on.
pub(super) fn share(needs: &[Need]) -> Vec<usize> {
    let limited = || needs.iter().filter(|need| !need.is_exempt);
    let total: usize = needs.iter().map(|need| need.limits.nominal).sum();
    let exempt: usize = needs.iter().filter(|need| need.is_exempt).map(|need| need.least).sum();
    let left = total.saturating_sub(exempt);
    let kept: usize = limited().map(|need| need.limits.min).sum();
    let least: usize = limited().map(|need| need.least).sum();
    let seats: Box<dyn Fn(&Need) -> f64> = if left <= kept {
        Box::new(|need| real(need.limits.min))
    } else if left <= least {
        let part = real(left - kept) / real(least - kept);
        Box::new(move |need| real(need.limits.min) + part * real(need.least - need.limits.min))
    } else {
        let limited: Vec<Need> = limited().copied().collect();
        let fair = proportion(&limited, real(total));
        Box::new(move |need| at(need, fair))
    };
    needs.iter().map(|need| if need.is_exempt { need.least } else { count(seats(need)) }).collect()
}

/// A level's seats at a proportion of its target.
fn at(need: &Need, proportion: f64) -> f64 {
    let wanted = proportion * need.target.max(TARGET_MIN);
    wanted.min(real(need.limits.max)).max(real(need.least))
}

/// The proportion at which all levels together have `total` seats. The sum is monotonic, so bisection finds it.
fn proportion(needs: &[Need], total: f64) -> f64 {
    let sum = |proportion: f64| needs.iter().map(|need| at(need, proportion)).sum::<f64>();
    let (mut low, mut high) = (0.0, (total + 1.0) / TARGET_MIN);
    for _ in 0..STEPS {
        let middle = f64::midpoint(low, high);
        if sum(middle) < total { low = middle } else { high = middle }
    }
    high
}
