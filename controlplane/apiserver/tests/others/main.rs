//! Features that call other servers (webhooks, token issuers, aggregation), and the node authorizer.

mod audits;
mod client;
#[path = "../common/clock.rs"]
mod clock;
mod conversions;
mod documents;
mod exchange;
mod expressions;
mod extensions;
mod groups;
mod hooks;
mod images;
mod judges;
mod nodes;
mod questions;
#[path = "../common/replay.rs"]
mod replay;
mod tokens;
mod world;
