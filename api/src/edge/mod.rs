//! The store's layers on a port of `keelson-edge`: gRPC beside HTTP, health endpoints, metrics and tracing.
//!
//! Source: etcd server/embed/serve.go, server/etcdserver/api/etcdhttp.

pub mod dispatch;
pub mod http;
pub mod metrics;
pub mod tracer;

use keelson_edge::listener::ServerOptions;

/// The default options of a port in the store's process: the watches of each thread's connections are woken in batches.
#[must_use]
pub fn default_server_options() -> ServerOptions {
    ServerOptions { runtime_task: || Box::pin(keelson_watch::attend()), ..ServerOptions::default() }
}

#[cfg(test)]
mod tests;
