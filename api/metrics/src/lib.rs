//! Prometheus metrics: a registry, its text format, the instruments and the process metrics.
//!
//! # Invariants
//! - Hot paths touch plain atomics only (no label lookup, no lock, no allocation).
//! - The text has the form Go's client library writes, so that scrapers, dashboards and scripts made for etcd and Kubernetes work
//!   unchanged.
//! - A family without samples is not written.
//!
//! Source: Prometheus' exposition formats; scrapes of etcd 3.7.3. The `prometheus-client` crate writes OpenMetrics (`_total`
//! appended to every counter, `# EOF`) and therefore cannot produce names such as `etcd_server_health_success`; hence the writer
//! of our own in [`text`].

pub mod instruments;
pub mod process;
pub mod registry;
pub mod text;

pub use instruments::{Counter, Gauge, Histogram, Labeled};
pub use registry::Registry;
