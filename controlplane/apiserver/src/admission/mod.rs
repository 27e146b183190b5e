//! Admission control: the [`Plugin`] and [`Allocator`] traits, and the chain that runs them.
//!
//! The order is upstream's: mutating plugins, allocators, the kind's strategy and validation, and validating plugins just before
//! the write.
//!
//! # Invariants
//! - Everything that a decision read or consumes joins the transaction that writes the object, or is reserved before it
//!   ([`TxnExtras`]).
//! - If one of those keys has changed, the request is retried from the start, so decisions are exact with any number of servers.
//!
//! Source: k8s.io/apiserver `admission`; k8s.io/kubernetes `pkg/kubeapiserver/options/plugins.go`.

mod allocators;
mod attempt;
mod companions;
pub mod configuration;
mod expressions;
mod matching;
mod plugins;
mod policies;
mod rounds;
mod seen;
mod settings;
pub(crate) mod tree;
mod webhooks;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use keelson_schema::Object;

pub use attempt::{Annotations, Operation};
pub(crate) use attempt::{Attempt, Held};
pub(crate) use companions::Companions;
pub use plugins::settings::{
    EventLimit, EventScope, ImagePolicy, Limited, PodSecurityLevel, PodSecuritySettings, PodSecurityTarget,
    PodSecurityVersion, Policy, TolerationSettings,
};
pub(crate) use rounds::Rounds;
pub use settings::Settings;

use crate::Refusal;
use crate::kept::Readings;

/// An admission plugin.
///
/// To ensure correctness:
/// - a plugin runs again from the start after a transaction conflict; it keeps no state between runs
/// - store reads that a decision relied on are added to `extras`, unless upstream's plugin is as loose
#[async_trait]
pub(crate) trait Plugin: Send + Sync {
    /// Whether the plugin handles this request. Must be cheap: it runs for every write.
    fn concerns(&self, attempt: &Attempt<'_>) -> bool;

    /// The mutating phase. `object` is `None` on delete, `old` on create. A plugin that ignores deletions and needs no `extras`
    /// implements [`Plugin::admit_object`] instead.
    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&mut Object>,
        old: Option<&Object>,
        _along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(object) = object else { return Ok(()) };
        self.change(attempt, object, old).await
    }

    /// Mutates or rejects the object of a request.
    async fn change(
        &self,
        _attempt: &Attempt<'_>,
        _object: &mut Object,
        _old: Option<&Object>,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    /// The validating phase, on the final object. By default it calls [`Plugin::validate_object`].
    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        _along: &mut Companions,
    ) -> Result<(), Refusal> {
        let Some(object) = object else { return Ok(()) };
        self.check(attempt, object, old).await
    }

    /// Accepts or rejects the final object.
    async fn check(
        &self,
        _attempt: &Attempt<'_>,
        _object: &Object,
        _old: Option<&Object>,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Allocates unique values to objects, such as addresses. It cannot be disabled.
#[async_trait]
pub(crate) trait Allocator: Send + Sync {
    /// Whether the allocator handles this request. Must be cheap: it runs for every write.
    fn concerns(&self, attempt: &Attempt<'_>) -> bool;

    /// Runs after mutating admission and before the kind's strategy. `old` is `None` on create.
    async fn allocate(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal>;

    /// Runs when an object is removed from the store, by a deletion or with its last finalizer.
    async fn release(
        &self,
        attempt: &Attempt<'_>,
        old: &Object,
        along: &mut Companions,
    ) -> Result<(), Refusal>;
}

/// Limit on cached decoded objects.
const READ_MAX: usize = 1000;

/// The admission chain.
pub struct Admission {
    plugins: Vec<Box<dyn Plugin>>,
    allocators: Vec<Box<dyn Allocator>>,
    /// Cache of the objects that plugins read: namespaces, classes, limit ranges.
    readings: Readings<Arc<Object>>,
}

impl Admission {
    /// The plugins that are on, and all allocators.
    pub(crate) fn new(settings: &Settings) -> Admission {
        let on = plugins::ALL.iter().filter(|entry| settings.is_on(entry.name, entry.is_usual));
        let plugins = on.map(|entry| (entry.make)(settings)).collect();
        Admission { plugins, allocators: allocators::all(), readings: Readings::new(READ_MAX) }
    }

    /// Whether any plugin handles the request.
    pub(crate) fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        self.plugins.iter().any(|plugin| plugin.concerns(attempt))
    }

    /// The mutating phase; all plugins are reinvoked once if a policy or webhook changed the object.
    pub(crate) async fn admit(
        &self,
        attempt: &Attempt<'_>,
        mut object: Option<&mut Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        self.admit_once(attempt, object.as_deref_mut(), old, along).await?;
        if attempt.rounds.next() {
            self.admit_once(attempt, object, old, along).await?;
        }
        Ok(())
    }

    async fn admit_once(
        &self,
        attempt: &Attempt<'_>,
        mut object: Option<&mut Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        for plugin in self.plugins.iter().filter(|plugin| plugin.concerns(attempt)) {
            plugin.admit(attempt, object.as_deref_mut(), old, along).await?;
        }
        Ok(())
    }

    /// The validating phase.
    pub(crate) async fn validate(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        for plugin in self.plugins.iter().filter(|plugin| plugin.concerns(attempt)) {
            plugin.validate(attempt, object, old, along).await?;
        }
        Ok(())
    }

    pub(crate) async fn allocate(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        for allocator in self.allocators.iter().filter(|allocator| allocator.concerns(attempt)) {
            allocator.allocate(attempt, object, old, along).await?;
        }
        Ok(())
    }

    pub(crate) async fn release(
        &self,
        attempt: &Attempt<'_>,
        old: &Object,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        for allocator in self.allocators.iter().filter(|allocator| allocator.concerns(attempt)) {
            allocator.release(attempt, old, along).await?;
        }
        Ok(())
    }
}

impl fmt::Debug for Admission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Admission").field("plugins", &self.plugins.len()).finish_non_exhaustive()
    }
}
