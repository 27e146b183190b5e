//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

#[path = "../../schema/tests/common/generate.rs"]
mod generate;

mod certificates;
mod columns;
mod quota;
mod recorded;
mod round_trips;
mod strategies;
mod validation;
