//! Locks and elections on two servers: several sessions, calls that wait, observers, and the keys behind them.
//!
//! The parts are the steps and their generation ([`step`]), one server's sessions ([`side`]), and the lockstep run ([`compare`]).
//!
//! # Invariants
//! - The next step begins only when both servers are at rest, that is when no waiting call could go on and every observer has
//!   seen the present leader. So answers, revisions and the order of owners are a function of the steps, and are compared without
//!   tolerance.
//! - Lease ids are chosen by the client; those a server chose by itself are named after the revision of their key.

pub mod side;
pub mod step;

use crate::cluster::{Cluster, ClusterError};
use crate::differential::run::Sides;
use side::{Rest, Side};
use step::{Step, generate};

/// What a run did, so that a suite can tell that it compared something.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Steps compared.
    pub steps: usize,
    /// Calls that had to wait and were answered later.
    pub waited: usize,
    /// Waiting calls that were given up.
    pub abandoned: usize,
    /// Refusals.
    pub refused: usize,
    /// What observers saw.
    pub observed: usize,
}

impl Tally {
    fn add(&mut self, rest: &Rest) {
        self.steps += 1;
        self.waited += rest.waited;
        self.abandoned += usize::from(rest.abandoned);
        self.refused += rest.answers.iter().filter(|(_, answer)| answer.starts_with("refused")).count();
        self.observed += rest.observed.values().map(Vec::len).sum::<usize>();
    }

    /// Adds another run.
    pub fn merge(&mut self, other: &Self) {
        self.steps += other.steps;
        self.waited += other.waited;
        self.abandoned += other.abandoned;
        self.refused += other.refused;
        self.observed += other.observed;
    }
}

/// Runs the steps of a seed on a fresh pair of servers; the error names the first step after which they differ.
///
/// # Errors
/// If a server does not start.
pub async fn compare(sides: &Sides, seed: u64, count: usize) -> Result<Result<Tally, String>, ClusterError> {
    let (left, right) = tokio::join!(
        Cluster::start(sides.options(sides.left).flag_all(&sides.left_flags)),
        Cluster::start(sides.options(sides.right))
    );
    let (left, right) = (left?, right?);
    let mut left = Side::open(&left.member(0).client_url());
    let mut right = Side::open(&right.member(0).client_url());
    let steps = generate(seed, count);
    let mut tally = Tally::default();
    for (at, step) in steps.iter().enumerate() {
        let (left, right) = tokio::join!(left.take(at, step), right.take(at, step));
        match (left, right) {
            (Ok(left), Ok(right)) if left == right => tally.add(&left),
            (left, right) => return Ok(Err(report(seed, &steps[..=at], &left, &right))),
        }
    }
    Ok(Ok(tally))
}

fn report(seed: u64, steps: &[Step], left: &Result<Rest, String>, right: &Result<Rest, String>) -> String {
    let history: String =
        steps.iter().enumerate().map(|(at, step)| format!("  {at:>4} {step:?}\n")).collect();
    format!("seed {seed}: after\n{history}left: {left:#?}\nright: {right:#?}")
}
