//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

mod common;

mod requests;
mod store;
