//! The store's Prometheus metrics, under etcd's names.
//!
//! # Invariants
//! - Hot paths touch plain atomics only.
//!
//! Source: names, labels and buckets from etcd's metrics.go files.

pub mod edge;
pub mod etcd;
pub mod grpc;
pub(crate) mod methods;

pub use etcd::EtcdMetrics;
pub use grpc::{GrpcLayer, GrpcMetrics, Metered};
pub use keelson_metrics::{
    Counter, Gauge, Histogram, Labeled, Registry, instruments, process, registry, text,
};

#[cfg(test)]
pub(crate) mod scrape;
#[cfg(test)]
mod tests;
