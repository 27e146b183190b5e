//! Two servers side by side: every operation goes to both, and the answers are compared field by field.
//!
//! The parts are the operations ([`op`]), their random generation ([`generate`]), one server's session ([`session`]), masking and
//! comparison ([`answer`], [`ties`], [`accepted`]), the lockstep run ([`run`]) and the reduction of a failing run ([`shrink`]);
//! beside these, runs of their own for locks and elections ([`recipes`]) and for the JSON gateway ([`gateway`]).
//!
//! # Invariants
//! - Both servers start empty and get the same operations in the same order, one at a time, so every revision is the same on
//!   both.
//! - Operations name revisions and leases relative to the run, so a shortened run is still a run.

pub mod accepted;
pub mod answer;
pub mod gateway;
pub mod generate;
pub mod op;
pub mod recipes;
pub mod run;
pub mod session;
pub mod shrink;
pub mod ties;
pub mod watching;
