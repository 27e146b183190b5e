//! Busy polling, for waits that are not much longer than the wake-up that would end them.
//!
//! A wake-up from another core is an interrupt between processors, which takes tens of microseconds in a virtual machine.
//! [`aio`] has a write whose end can be polled for, and [`Backoff`] stops polls that do not pay.

pub mod aio;
mod backoff;

pub use backoff::Backoff;
