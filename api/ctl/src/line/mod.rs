//! The command line: what commands and flags there are, how they are read, their help.
//!
//! Parsing, help and completions are all drawn from one table, [`spec`].
//!
//! Source: etcdctl 3.7.3 for names, defaults and which command has which flag; pflag for how flags are written.

mod access;
pub(crate) mod environment;
pub(crate) mod globals;
pub mod help;
pub mod parse;
pub mod spec;
mod tables;

pub use globals::GLOBALS;
pub use tables::ROOT;
