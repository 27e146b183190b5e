//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

mod common;
#[path = "common/generate.rs"]
mod generate;
#[path = "common/oracle.rs"]
mod oracle;

mod bounds;
mod differential;
mod testdata;
