//! The audit settings: policy, log backend and webhook backend.
//!
//! # Invariants
//! - Validation is upstream's, except that a backend without a policy is an error; kube-apiserver silently records nothing.
//!
//! Source: kube-apiserver 1.37, `options/audit.go`.

use std::path::PathBuf;
use std::time::Duration;

use keelson_apiserver::audit::{BatchConfig, Mode};

use super::effective::Reader;
use super::error::ConfigError;
use super::given::Given;
use super::log_rotation::LogRotation;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Auditing {
    /// The audit Policy file.
    pub policy: PathBuf,
    pub log: Option<AuditLog>,
    pub webhook: Option<AuditWebhook>,
}

/// The `--audit-log-*` flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditLog {
    /// The file, or `-` for standard output.
    pub path: String,
    /// When to begin a new file; none for never.
    pub rotation: Option<LogRotation>,
    /// Whether events are in the legacy text format instead of JSON.
    pub legacy: bool,
    /// Whether a request fails if its event cannot be written.
    pub is_strict: bool,
    /// The size limit of an event, if truncation is enabled.
    pub event_bytes_max: Option<usize>,
}

/// The `--audit-webhook-*` flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditWebhook {
    /// The webhook's kubeconfig.
    pub file: PathBuf,
    /// The delay before the first retry.
    pub initial_backoff: Duration,
    /// Whether requests wait for it.
    pub mode: Mode,
    /// The size limit of an event, if truncation is enabled.
    pub event_bytes_max: Option<usize>,
}

/// Reads the settings.
pub(super) fn read(given: &Given) -> Result<Option<Auditing>, ConfigError> {
    let (log, webhook) = (log(&Reader(given))?, webhook(given)?);
    let policy = Reader(given).path("audit-policy-file");
    let place = if log.is_some() { "audit-log-path" } else { "audit-webhook-config-file" };
    match (policy, log.is_some() || webhook.is_some()) {
        (None, false) => Ok(None),
        (Some(policy), true) => Ok(Some(Auditing { policy, log, webhook })),
        (None, true) => Err(ConfigError::contradiction(
            format!("--{place} is set and --audit-policy-file is not, so nothing would be written"),
            "give --audit-policy-file",
        )),
        (Some(_), false) => Err(ConfigError::contradiction(
            "--audit-policy-file is set and --audit-log-path is not, so nothing would be written",
            "give --audit-log-path, or - for standard output, or --audit-webhook-config-file",
        )),
    }
}

fn log(read: &Reader<'_>) -> Result<Option<AuditLog>, ConfigError> {
    let path = read.text("audit-log-path");
    if path.is_empty() {
        return Ok(None);
    }
    let number = |name: &str| read.unsigned(name);
    let rotation = (path != "-" && number("audit-log-maxsize") > 0).then(|| LogRotation {
        bytes_max: number("audit-log-maxsize").saturating_mul(1 << 20),
        backups_max: usize::try_from(number("audit-log-maxbackup")).ok().filter(|count| *count > 0),
        age_max: Some(Duration::from_secs(number("audit-log-maxage").saturating_mul(86_400)))
            .filter(|age| !age.is_zero()),
    });
    let legacy = read.text("audit-log-format") == "legacy";
    let is_strict = read.text("audit-log-mode") == "blocking-strict";
    Ok(Some(AuditLog {
        path,
        rotation,
        legacy,
        is_strict,
        event_bytes_max: event_bytes_max(read, "audit-log")?,
    }))
}

/// The size limit of the events of the backend whose flags begin with `backend`, if truncation is enabled.
fn event_bytes_max(read: &Reader<'_>, backend: &str) -> Result<Option<usize>, ConfigError> {
    let (event, batch) =
        (format!("{backend}-truncate-max-event-size"), format!("{backend}-truncate-max-batch-size"));
    let event_bytes = positive(read, &event)?;
    if positive(read, &batch)? < event_bytes {
        let problem = format!("--{batch} is less than --{event}");
        return Err(ConfigError::contradiction(problem, "let a batch have room for an event"));
    }
    Ok(read.switch(&format!("{backend}-truncate-enabled")).then_some(event_bytes))
}

fn positive(read: &Reader<'_>, name: &str) -> Result<usize, ConfigError> {
    let found = usize::try_from(read.unsigned(name)).ok().filter(|found| *found > 0);
    found.ok_or_else(|| ConfigError::contradiction(format!("--{name} is 0"), "give a positive number"))
}

fn webhook(given: &Given) -> Result<Option<AuditWebhook>, ConfigError> {
    let read = Reader(given);
    let Some(file) = read.path("audit-webhook-config-file") else { return Ok(None) };
    let number = |name: &str| positive(&read, name);
    let mode = match read.text("audit-webhook-mode").as_str() {
        "blocking" => Mode::Blocking,
        "blocking-strict" => Mode::BlockingStrict,
        _ => Mode::Batch(BatchConfig {
            buffer_size: number("audit-webhook-batch-buffer-size")?,
            events_max: number("audit-webhook-batch-max-size")?,
            time_max: read.duration("audit-webhook-batch-max-wait"),
            throttle: if read.switch("audit-webhook-batch-throttle-enable") {
                let burst = number("audit-webhook-batch-throttle-burst")?;
                Some((
                    time_of_batch(&read.text("audit-webhook-batch-throttle-qps"))?,
                    u32::try_from(burst).unwrap_or(u32::MAX),
                ))
            } else {
                None
            },
        }),
    };
    let old = "audit-webhook-batch-initial-backoff";
    let pause = if given.is_changed(old) { old } else { "audit-webhook-initial-backoff" };
    let event_bytes_max = event_bytes_max(&read, "audit-webhook")?;
    Ok(Some(AuditWebhook { file, initial_backoff: read.duration(pause), mode, event_bytes_max }))
}

/// The interval between batches, from a rate per second that may be fractional.
fn time_of_batch(text: &str) -> Result<Duration, ConfigError> {
    let rate = text.parse::<f64>().ok().filter(|rate| *rate > 0.0);
    rate.and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok()).ok_or_else(|| {
        ConfigError::contradiction(
            format!("--audit-webhook-batch-throttle-qps: {text:?} is no positive number"),
            "give how many batches a second may be sent, such as 10",
        )
    })
}
