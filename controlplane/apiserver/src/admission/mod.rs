//! Admission: what a cluster wants of objects beyond the rules of their kinds.
//!
//! Owns [`Plugin`], [`Allocator`] and the order in which they are asked ([`Admission`]).
//!
//! # Invariants
//! - Whatever a decision relied on or takes away goes into the transaction that writes the object, or is reserved before it
//!   ([`Companions`]).
//! - If one of those keys is another by then, all begins again, so decisions are exact however many servers there are.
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

/// One of upstream's admission plugins, or what users add.
///
/// To ensure correctness:
/// - a plugin is asked again, from the start, when the transaction did not hold; it keeps nothing between two questions
/// - what a decision relied on in the store is added to `along`, unless upstream's is as loose
#[async_trait]
pub(crate) trait Plugin: Send + Sync {
    /// Whether it has anything to do here. Cheap: asked for every write.
    fn concerns(&self, attempt: &Attempt<'_>) -> bool;

    /// Changes or refuses what a client sent. `object` is none for deletions, `old` for creations. Who has nothing to say to
    /// deletions and adds nothing to `along` has [`Plugin::change`] instead.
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

    /// Changes or refuses an object that a client sent.
    async fn change(
        &self,
        _attempt: &Attempt<'_>,
        _object: &mut Object,
        _old: Option<&Object>,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    /// Refuses what would be written, complete as it is now; or has [`Plugin::check`] do so, as above.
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

    /// Refuses an object that would be written.
    async fn check(
        &self,
        _attempt: &Attempt<'_>,
        _object: &Object,
        _old: Option<&Object>,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}

/// What gives objects something of which there is one only, such as an address. No option turns it off.
#[async_trait]
pub(crate) trait Allocator: Send + Sync {
    /// Whether it has anything to do here. Cheap: asked for every write.
    fn concerns(&self, attempt: &Attempt<'_>) -> bool;

    /// Between the plugins' changes and the rules of the kind. `old` is none for creations.
    async fn allocate(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal>;

    /// When an object really goes, by a deletion or with its last finalizer.
    async fn release(
        &self,
        attempt: &Attempt<'_>,
        old: &Object,
        along: &mut Companions,
    ) -> Result<(), Refusal>;
}

/// Objects whose reading is remembered at most.
const READ_MAX: usize = 1000;

/// Who is asked, in order.
pub struct Admission {
    plugins: Vec<Box<dyn Plugin>>,
    allocators: Vec<Box<dyn Allocator>>,
    /// What the objects say that decisions rest on: namespaces, classes, limits.
    readings: Readings<Arc<Object>>,
}

impl Admission {
    /// The plugins that are on, and all allocators.
    pub(crate) fn new(settings: &Settings) -> Admission {
        let on = plugins::ALL.iter().filter(|entry| settings.is_on(entry.name, entry.is_usual));
        let plugins = on.map(|entry| (entry.make)(settings)).collect();
        Admission { plugins, allocators: allocators::all(), readings: Readings::new(READ_MAX) }
    }

    /// Whether anybody wants to see what is tried.
    pub(crate) fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        self.plugins.iter().any(|plugin| plugin.concerns(attempt))
    }

    /// Everybody's changes; all are asked a second time if a policy or a webhook changed what they had seen.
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

    /// Everybody's judgement.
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
