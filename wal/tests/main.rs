//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

mod common;

mod crash;
mod damage;
mod log;
mod polled;
mod real;
mod writer;
