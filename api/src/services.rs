//! The gRPC services of the etcd API.
//!
//! # Invariants
//! - A handler admits, checks, converts, asks, and answers.
//! - Everything that decides lives in the modules it calls.
//!
//! Source: etcd `server/etcdserver/api/v3rpc`.

mod router;

mod auth;
mod cluster;
mod deadline;
mod election;
mod keep_alive;
mod kv;
mod lease;
mod lock;
mod long_list;
mod maintenance;
mod one_message;
mod pieces;
mod range;
mod range_stream;
mod recipes;
mod unary;
mod upgrade;
mod watch;
mod watch_body;
mod watch_codec;

pub(crate) use kv::unexpected;
pub(crate) use maintenance::downgrade_target;
pub use router::{GrpcService, ResponseFuture, routes};
pub(crate) use upgrade::{KIND_FORMAT_LEVEL, handle_format_level};
pub use watch_codec::WatchCodec;
