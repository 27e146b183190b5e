//! Texts, durations, numbers and addresses as programs in Go print and read them.
//!
//! # Invariants
//! - Pure functions.
//! - What is printed is Go's to the byte.
//!
//! Source: Go's packages strconv, time, fmt, net/netip and net/url.

pub mod duration;
pub mod ip;
mod number;
mod quote;
pub mod url;

pub use number::float;
pub use quote::{is_printable, quoted, quoted_ascii, quoted_bytes, unquote_prefix};
