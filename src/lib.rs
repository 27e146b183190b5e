//! The program `keelson`: command line, configuration, logs, signals, and the wiring of the store.
//!
//! Nothing here knows a key or a log entry. Entry points: `cli::run` for the command line, `server::run` for a running member,
//! `offline` and `replace` for creating, recovering and replacing members.

pub mod apiserver;
pub mod bundle;
pub mod cli;
pub mod config;
pub mod discovery;
pub mod doctor;
mod join;
pub mod lifecycle;
pub mod logging;
pub mod offline;
pub mod phases;
pub mod quorum;
pub mod replace;
pub mod server;
mod systemd;
mod up;
pub mod version;
