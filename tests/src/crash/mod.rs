//! Crash tests: clients work, processes die or freeze, and the recorded history must still keep every promise.
//!
//! A run consists of the load ([`load`]), the watchers ([`watchers`]), the disturbances ([`nemesis`]) and the verdict
//! ([`verify`]).
//!
//! # Invariants
//! - Clocks of all clients are one clock.
//! - Every value is unique.
//! - A run in which little was acknowledged, or in which no disturbance took place, fails: it proves nothing.

pub mod convert;
pub mod load;
pub mod nemesis;
pub mod recorder;
pub mod verify;
pub mod watchers;
