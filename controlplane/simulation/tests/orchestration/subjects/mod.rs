//! Families of controllers, each with the user's actions on its objects, its invariants, and the tests of its planted bugs.
//!
//! # Invariants
//! - A subject touches only its own objects, and draws all its choices from the run's seed.

mod autoscaling;
mod jobs;
mod placement;
mod sets;
mod volumes;

use async_trait::async_trait;

use crate::invariants::Invariant;
use crate::observed::Observed;
use crate::planted::Bug;
use crate::user::User;

/// The constructor of a subject.
pub(crate) type NewSubject = fn() -> Box<dyn Subject>;

/// The subjects of a run without planted bugs.
#[rustfmt::skip]
pub(crate) const ALL: &[NewSubject] = &[
    || Box::new(jobs::Jobs::default()),
    || Box::new(autoscaling::Autoscaling::default()),
    || Box::new(sets::Sets::default()),
    || Box::new(volumes::Volumes::default()),
    || Box::new(placement::Placement::default()),
];

/// A family of controllers in the simulation.
#[async_trait(?Send)]
pub(crate) trait Subject {
    /// The checks at every revision of the store.
    fn invariants(&self) -> Vec<Box<dyn Invariant>>;

    /// Creates the objects that every run has.
    async fn begin(&mut self, user: &User);

    /// Makes one random change.
    async fn act(&mut self, user: &User);

    /// Takes back whatever keeps the cluster from settling or from being quiet. The faults have ended by then.
    async fn relent(&mut self, _: &User) {}

    /// The first thing that is not as the user asked; none if the subject has settled.
    fn unsettled(&self, observed: &Observed) -> Option<String>;

    /// The requests of its controllers in a minute without changes.
    fn idle_requests_max(&self) -> u64 {
        0
    }
}

#[test]
fn an_autoscaler_that_never_scales_is_found() {
    let alone: NewSubject = || Box::new(autoscaling::Autoscaling::default());
    crate::finds_among(&[alone], Bug::Idle("horizontal-pod-autoscaler"), "settles");
}

#[test]
fn nodes_without_their_daemon_are_found() {
    let alone: NewSubject = || Box::new(sets::Sets::default());
    crate::finds_among(&[alone], Bug::Idle("daemon-set-controller"), "settles");
}

#[test]
fn claims_that_are_never_bound_are_found() {
    let alone: NewSubject = || Box::new(volumes::Volumes::default());
    crate::finds_among(&[alone], Bug::Idle("persistent-volume-binder"), "settles");
}
