//! Opens the audit backends: log file, webhook, or both.
//!
//! # Invariants
//! - The log and its rotated files are readable by their owner only.
//! - A write failure is logged once until writes succeed again, and fails a request only in the mode `blocking-strict`.
//!
//! Source: k8s.io/apiserver `server/options/audit.go`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use keelson_apiserver::audit::{Audit, Delivery, Format, Output, Policy, Sink, Webhook, WebhookSettings};
use keelson_controlplane::ambient::SystemClock;
use keelson_controlplane::network::SystemNetwork;

use super::auth;
use crate::config::auditing::{AuditLog, AuditWebhook, Auditing};
use crate::logging::{Destination, private};
use crate::server::StartError;

struct Log {
    path: String,
    destination: Destination,
    fails: AtomicBool,
    is_strict: bool,
    event_bytes_max: usize,
}

impl Sink for Log {
    fn take(&self, line: &[u8]) -> Option<Delivery> {
        if line.len() > self.event_bytes_max {
            tracing::error!(
                bytes = line.len(),
                "dropping audit event: it is too large even without its objects"
            );
            return None;
        }
        let written = self.destination.try_write(&String::from_utf8_lossy(line));
        let fails_request = self.is_strict && written.is_err();
        match written {
            Ok(()) => self.fails.store(false, Ordering::Relaxed),
            Err(error) if !self.fails.swap(true, Ordering::Relaxed) => {
                tracing::error!(path = self.path, %error, "cannot write the audit log; dropping events");
            }
            Err(_) => {}
        }
        fails_request.then(|| Box::pin(std::future::ready(false)) as Delivery)
    }

    fn line_bytes_max(&self) -> usize {
        self.event_bytes_max
    }
}

/// Reads the audit policy and opens the backends.
pub(super) fn open(config: &Auditing) -> Result<Arc<Audit>, StartError> {
    let read = || format!("read {}", config.policy.display());
    let remedy = "check --audit-policy-file";
    let text =
        std::fs::read(&config.policy).map_err(|error| StartError::new(read(), remedy).caused_by(error))?;
    let policy = Policy::parse(&text).map_err(|error| StartError::new(read(), remedy).caused_by(error))?;
    let mut outputs: Vec<Output> = Vec::new();
    if let Some(log) = &config.log {
        outputs.push((if log.legacy { Format::Legacy } else { Format::Json }, Box::new(open_log(log)?)));
    }
    if let Some(webhook) = &config.webhook {
        outputs.push((Format::Json, Box::new(open_webhook(webhook)?)));
    }
    Ok(Audit::new(policy, outputs, Arc::new(SystemClock)))
}

fn open_log(config: &AuditLog) -> Result<Log, StartError> {
    let output = if config.path == "-" { "stdout" } else { &config.path };
    let failed = || StartError::new(format!("open {}", config.path), "check --audit-log-path");
    if config.path != "-" {
        private(output.as_ref()).map_err(|error| failed().caused_by(error))?;
    }
    let destination =
        Destination::open(output, config.rotation.as_ref()).map_err(|error| failed().caused_by(error))?;
    Ok(Log {
        path: config.path.clone(),
        destination,
        fails: AtomicBool::new(false),
        is_strict: config.is_strict,
        event_bytes_max: config.event_bytes_max.unwrap_or(usize::MAX),
    })
}

fn open_webhook(config: &AuditWebhook) -> Result<Webhook, StartError> {
    let (url, peer) = auth::webhook_target("audit-webhook-config-file", &config.file)?;
    let AuditWebhook { initial_backoff: pause, mode, event_bytes_max, .. } = *config;
    let settings = WebhookSettings { url, peer, initial_backoff: pause, mode, event_bytes_max };
    Ok(Webhook::new(settings, Arc::new(SystemNetwork), Arc::new(SystemClock)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::config::log_rotation::LogRotation;

    #[test]
    fn only_a_strict_log_fails_requests() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (is_strict, expected) in [(true, Some(false)), (false, None)] {
            let destination = Destination::File(std::fs::File::open(file.path()).unwrap());
            let fails = AtomicBool::new(false);
            let read_only =
                Log { path: String::new(), destination, fails, is_strict, event_bytes_max: usize::MAX };
            assert_eq!(read_only.take(b"{}\n").and_then(futures::FutureExt::now_or_never), expected);
        }
    }

    #[test]
    fn the_log_and_its_rotated_files_are_private() {
        let folder = tempfile::tempdir().unwrap();
        let policy = folder.path().join("policy.yaml");
        std::fs::write(&policy, "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
            .unwrap();
        let path = folder.path().join("logs/audit.log");
        let rotation = Some(LogRotation { bytes_max: 4, backups_max: None, age_max: None });
        let config = AuditLog {
            path: path.display().to_string(),
            rotation,
            legacy: false,
            is_strict: false,
            event_bytes_max: None,
        };
        open(&Auditing { policy, log: Some(config.clone()), webhook: None }).unwrap();
        let destination = Destination::open(&config.path, config.rotation.as_ref()).unwrap();
        for line in ["one\n", "two\n"] {
            destination.try_write(line).unwrap();
        }
        let files: Vec<_> = std::fs::read_dir(path.parent().unwrap()).unwrap().map(Result::unwrap).collect();
        assert_eq!(files.len(), 2);
        for file in files {
            assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{:?}", file.path());
        }
    }
}
