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
mod attributes;
pub mod configuration;
mod expressions;
mod matching;
mod plugins;
mod policies;
mod reinvocation;
mod settings;
pub(crate) mod tree;
mod txn_extras;
mod versioned;
mod webhooks;

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use keelson_schema::Object;

pub(crate) use attributes::{AdmissionAttributes, ReadObject};
pub use attributes::{Annotations, Operation};
pub use plugins::settings::{
    EventLimit, EventScope, ImagePolicy, Limited, PodSecurityLevel, PodSecuritySettings, PodSecurityTarget,
    PodSecurityVersion, Policy, TolerationSettings,
};
pub(crate) use reinvocation::Reinvocation;
pub use settings::Settings;
pub(crate) use txn_extras::TxnExtras;

use crate::StatusError;
use crate::storage_codec::ParseCache;

/// An admission plugin.
///
/// To ensure correctness:
/// - a plugin runs again from the start after a transaction conflict; it keeps no state between runs
/// - store reads that a decision relied on are added to `extras`, unless upstream's plugin is as loose
#[async_trait]
pub(crate) trait Plugin: Send + Sync {
    /// Whether the plugin handles this request. Must be cheap: it runs for every write.
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool;

    /// The mutating phase. `object` is `None` on delete, `old` on create. A plugin that ignores deletions and needs no `extras`
    /// implements [`Plugin::admit_object`] instead.
    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&mut Object>,
        old: Option<&Object>,
        _along: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(object) = object else { return Ok(()) };
        self.admit_object(attributes, object, old).await
    }

    /// Mutates or rejects the object of a request.
    async fn admit_object(
        &self,
        _attempt: &AdmissionAttributes<'_>,
        _object: &mut Object,
        _old: Option<&Object>,
    ) -> Result<(), StatusError> {
        Ok(())
    }

    /// The validating phase, on the final object. By default it calls [`Plugin::validate_object`].
    async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        _along: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let Some(object) = object else { return Ok(()) };
        self.validate_object(attributes, object, old).await
    }

    /// Accepts or rejects the final object.
    async fn validate_object(
        &self,
        _attempt: &AdmissionAttributes<'_>,
        _object: &Object,
        _old: Option<&Object>,
    ) -> Result<(), StatusError> {
        Ok(())
    }
}

/// Allocates unique values to objects, such as addresses. It cannot be disabled.
#[async_trait]
pub(crate) trait Allocator: Send + Sync {
    /// Whether the allocator handles this request. Must be cheap: it runs for every write.
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool;

    /// Runs after mutating admission and before the kind's strategy. `old` is `None` on create.
    async fn allocate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError>;

    /// Runs when an object is removed from the store, by a deletion or with its last finalizer.
    async fn release(
        &self,
        attributes: &AdmissionAttributes<'_>,
        old: &Object,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError>;
}

/// Limit on cached decoded objects.
const CACHED_MAX: usize = 1000;

/// The admission chain.
pub struct Admission {
    plugins: Vec<Box<dyn Plugin>>,
    allocators: Vec<Box<dyn Allocator>>,
    /// Cache of the objects that plugins read: namespaces, classes, limit ranges.
    decoded: ParseCache<Arc<Object>>,
}

impl Admission {
    /// The plugins that are on, and all allocators.
    pub(crate) fn new(settings: &Settings) -> Admission {
        let on = plugins::ALL.iter().filter(|entry| settings.is_on(entry.name, entry.is_default));
        let plugins = on.map(|entry| (entry.make)(settings)).collect();
        Admission { plugins, allocators: allocators::all(), decoded: ParseCache::new(CACHED_MAX) }
    }

    /// Whether any plugin handles the request.
    pub(crate) fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        self.plugins.iter().any(|plugin| plugin.handles(attributes))
    }

    /// The mutating phase; all plugins are reinvoked once if a policy or webhook changed the object.
    pub(crate) async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        mut object: Option<&mut Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        self.admit_once(attributes, object.as_deref_mut(), old, extras).await?;
        if attributes.reinvocation.next() {
            self.admit_once(attributes, object, old, extras).await?;
        }
        Ok(())
    }

    async fn admit_once(
        &self,
        attributes: &AdmissionAttributes<'_>,
        mut object: Option<&mut Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        for plugin in self.plugins.iter().filter(|plugin| plugin.handles(attributes)) {
            plugin.admit(attributes, object.as_deref_mut(), old, extras).await?;
        }
        Ok(())
    }

    /// The validating phase.
    pub(crate) async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        for plugin in self.plugins.iter().filter(|plugin| plugin.handles(attributes)) {
            plugin.validate(attributes, object, old, extras).await?;
        }
        Ok(())
    }

    pub(crate) async fn allocate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        for allocator in self.allocators.iter().filter(|allocator| allocator.handles(attributes)) {
            allocator.allocate(attributes, object, old, extras).await?;
        }
        Ok(())
    }

    pub(crate) async fn release(
        &self,
        attributes: &AdmissionAttributes<'_>,
        old: &Object,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        for allocator in self.allocators.iter().filter(|allocator| allocator.handles(attributes)) {
            allocator.release(attributes, old, extras).await?;
        }
        Ok(())
    }
}

impl fmt::Debug for Admission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Admission").field("plugins", &self.plugins.len()).finish_non_exhaustive()
    }
}
