//! Features that call other servers (webhooks, token issuers, aggregation), and the node authorizer.

mod admission_webhooks;
mod audits;
mod authorizers;
mod client;
#[path = "../common/clock.rs"]
mod clock;
mod conversion_webhooks;
mod conversions;
mod exchange;
mod expressions;
mod extensions;
mod groups;
mod images;
mod nodes;
mod openapi_v2;
mod proxies;
#[path = "../common/replay.rs"]
mod replay;
mod tokens;
mod world;
