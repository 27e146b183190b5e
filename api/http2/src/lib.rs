//! The server side of HTTP/2, with all streams of a connection in one task.
//!
//! A general library gives each stream a task, and hands its frames through queues under a lock; for a small call that is most of
//! the cost. Here a turn of the connection reads once, polls the streams that were woken, and writes their responses at once.
//!
//! [`Session`] is the protocol without IO or time, and [`Connection`] moves its bytes.
//!
//! # Invariants
//! - Any bytes are served, or answered with RST_STREAM or GOAWAY.
//! - A peer that does not read makes a stream hold one frame of its body, and soon is not read from.
//! - Request bodies that nobody has read are bounded by the windows.
//! - An idle connection holds no buffer.
//! - A panic of the service ends only its stream.
//!
//! Absent on purpose: push, priorities, tunnels, and limits on the rate of frames, which need a clock.
//!
//! Source: RFC 9113, RFC 7541.

mod body;
mod connection;
mod frame;
mod head;
mod hpack;
mod output;
mod session;
mod wakes;

pub use body::{RequestBody, StreamReset};
pub use connection::Connection;
pub use frame::{PREFACE, ProtocolError};
pub use session::{Session, Settings};
