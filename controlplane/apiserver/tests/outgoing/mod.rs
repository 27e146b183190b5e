//! Features that call other servers (webhooks, token issuers, aggregation), and the node authorizer.

mod admission_webhooks;
mod audits;
mod authorizers;
mod client;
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
mod tokens;
mod world;
