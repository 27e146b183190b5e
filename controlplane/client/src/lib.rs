//! The Kubernetes client library of the controllers, the scheduler and the node agent.
//!
//! - [`Api`] is the transport: a server in this process, or [`Https`]. [`Client`] sends requests as one user.
//! - [`Informers`] keep one cache per watched resource, of [`views`]: compact objects that are decoded once and shared.
//! - A [`Controller`] reconciles the keys in its [`WorkQueue`], and records Events with an [`EventRecorder`].
//! - [`LeaderElector`] elects one of several processes; [`UpstreamComponent`] lets it yield to upstream's binary.
//!
//! # Invariants
//! - This crate knows no server.
//! - All time and randomness comes from [`Clock`], except the timers of the sockets of [`Https`], which no simulation has.
//!
//! Source: k8s.io/client-go.

mod api;
pub mod backoff;
mod client;
mod clock;
pub mod controller;
pub mod discovery;
mod error;
mod https;
mod informers;
mod interned;
mod leaderelection;
mod recorder;
mod reflector;
#[doc(hidden)]
pub mod seams;
mod store;
mod upstream_component;
pub mod views;
pub mod volume;
mod watched;
mod workqueue;

pub use api::{Api, Body, Fence, Posted, User};
pub use client::{Client, DeleteOptions};
pub use clock::{Clock, Timestamp};
pub use controller::Controller;
pub use discovery::Resource;
pub use error::{ApiError, IgnoreNotFound};
pub use https::Https;
pub use informers::{Cache, Event, Informers, Selection, Subscription};
pub use keelson_schema::selector::labels::Selector;
pub use leaderelection::{LeaderElection, LeaderElector};
pub use recorder::{EventRecorder, EventType};
pub use upstream_component::UpstreamComponent;
pub use workqueue::WorkQueue;
