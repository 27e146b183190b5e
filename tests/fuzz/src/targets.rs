//! The targets, one file each.

pub mod auth_rules;
pub mod certificates;
pub mod container_logs;
pub mod ctl_lines;
pub mod database_import;
pub mod etcd_log;
pub mod gateway_json;
pub mod handshakes;
pub mod header_blocks;
pub mod http2_frames;
pub mod join_tokens;
pub mod log_commands;
pub mod member_snapshot;
pub mod patterns;
pub mod peer_messages;
pub mod pod_events;
pub mod post_responses;
pub mod proxy_settings;
pub mod redaction;
pub mod requests;
pub mod resource_metrics;
pub mod scheduler_configuration;
pub mod schedules;
pub mod settings;
pub mod tokens;
pub mod transactions;
pub mod wal_damage;
pub mod wal_records;
pub mod yaml;

/// The naive model of the store and the driver of its own tests.
#[allow(unexpected_cfgs, reason = "another package's test support")]
#[path = "../../../mvcc/tests/common/mod.rs"]
mod store;

/// The naive model of the log and its own tests' ways to build one.
#[path = "../../../wal/tests/common/mod.rs"]
mod log;
