//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

mod common;
#[path = "../../apiserver/tests/common/mod.rs"]
mod server;

mod addresses;
mod selected;
mod stores;
mod versions;
