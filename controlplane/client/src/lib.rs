//! What every client of the Kubernetes API shares: controllers, the scheduler, the agent of a node.
//!
//! - [`Api`] is the port to the API: a server in this process, or [`Https`] elsewhere; [`Client`] asks as somebody; [`Clock`] is time and randomness.
//! - [`Informers`] keep one cache for each resource that is watched, of [`views`]: small objects that are read once for all.
//! - [`Controller`] is a loop on them, [`WorkQueue`] what it has to look at, [`EventRecorder`] how it tells people.
//! - [`LeaderElector`] sees to it that one of several processes does the work, [`Counterpart`] that none does it beside upstream's.
//!
//! # Invariants
//! - This crate knows no server.
//! - All time and randomness comes in through a port.
//!
//! Source: k8s.io/client-go.

mod api;
pub mod backoff;
mod client;
mod clock;
pub mod controller;
mod counterpart;
pub mod discovery;
mod error;
mod https;
mod informers;
mod interned;
mod leaderelection;
mod recorder;
mod reflector;
mod store;
pub mod views;
mod workqueue;

pub use api::{Api, Body, Fence, User};
pub use client::{Client, DeleteOptions};
pub use clock::{Clock, Timestamp};
pub use controller::Controller;
pub use counterpart::Counterpart;
pub use discovery::Resource;
pub use error::{ApiError, IgnoreNotFound};
pub use https::Https;
pub use informers::{Cache, Event, Informers, Selection, Subscription};
pub use keelson_kinds::selector::labels::Selector;
pub use leaderelection::LeaderElector;
pub use recorder::{EventRecorder, EventType};
pub use workqueue::WorkQueue;
