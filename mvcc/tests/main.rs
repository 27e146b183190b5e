//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

#[macro_use]
mod common;

mod auth;
mod concurrency;
mod engines;
mod etcd_bugs;
mod hash_vectors;
mod import;
mod levels;
mod many_keys;
mod model;
mod rules;
mod terms;
mod views;
