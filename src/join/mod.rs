//! A cluster of several machines, from the side of one of them: `keelson server`, `join`, `token` and `leave`.
//!
//! The protocol is in the crate `keelson-join`. Here it meets the data folder ([`folder`], [`start`]), the store's membership
//! ([`members`]) and the node agent ([`worker`]); [`leave`] undoes a join.
//!
//! # Invariants
//! - A command that was interrupted at any step is finished by the same command line.
//! - A machine that has joined starts without its token and without any other machine.

pub(crate) mod folder;
pub(crate) mod leave;
pub(crate) mod members;
pub(crate) mod start;
pub(crate) mod worker;

use std::sync::Arc;
use std::time::Duration;

use keelson_client::Clock;
use keelson_controlplane::ambient::SystemClock;
use keelson_join::{Error, Token};

use crate::server::StartError;

/// The request of `keelson join`.
#[derive(Clone, Debug)]
pub(crate) struct Joining {
    pub(crate) token: Token,
    /// The time for which the cluster is waited for.
    pub(crate) timeout: Duration,
    /// Whether the server or agent runs afterwards.
    pub(crate) starts: bool,
}

impl From<Error> for StartError {
    fn from(error: Error) -> StartError {
        StartError::new(error.to_string(), error.remedy())
    }
}

/// The system's clock.
pub(crate) fn clock() -> Arc<dyn Clock> {
    Arc::new(SystemClock)
}

/// An error of the node agent, as one of joining.
pub(crate) fn of_agent(error: keelson_agent::Error) -> Error {
    Error::new(error.to_string(), error.remedy())
}
