//! Settings of encryption at rest, audit, and limits on requests in flight.
//! Names and defaults are kube-apiserver's.
//!
//! Source: kube-apiserver 1.37 and its help.

use crate::config::setting::{Group, Kind, Setting};

/// The group "Encryption, audit and request limits".
pub(super) const GROUP: Group = Group {
    title: "Encryption, audit and request limits",
    settings: &[
        Setting::new(
            "encryption-provider-config",
            Kind::Path,
            "",
            "EncryptionConfiguration file for encryption at rest. By default Secrets are encrypted with keys generated in \
             --cert-dir; with --etcd-servers nothing is.",
        ),
        Setting::new(
            "encryption-provider-config-automatic-reload",
            Kind::Switch,
            "false",
            "Reload --encryption-provider-config when it changes.",
        ),
        Setting::new(
            "audit-policy-file",
            Kind::Path,
            "",
            "Audit policy file (Policy of audit.k8s.io/v1): which requests are audited, and at which level.",
        ),
        Setting::new(
            "audit-log-path",
            Kind::Text,
            "",
            "Audit log file, readable by its owner only; - for standard output.",
        ),
        Setting::new(
            "audit-log-format",
            Kind::Choice(&["json", "legacy"]),
            "json",
            "Format of the audit log: one JSON object or one line of text per event.",
        ),
        Setting::new(
            "audit-log-maxsize",
            Kind::Unsigned,
            "100",
            "Size in megabytes at which the audit log is rotated; 0 for never.",
        ),
        Setting::new(
            "audit-log-maxbackup",
            Kind::Unsigned,
            "100",
            "Number of rotated audit logs to keep; 0 for all.",
        ),
        Setting::new(
            "audit-log-maxage",
            Kind::Unsigned,
            "366",
            "Days to keep rotated audit logs; 0 for no limit.",
        ),
        Setting::new(
            "audit-log-mode",
            Kind::Choice(&["batch", "blocking", "blocking-strict"]),
            "blocking",
            "With blocking-strict a request fails if its RequestReceived event cannot be written. In every mode events are \
             written at once.",
        ),
        Setting::new(
            "audit-log-version",
            Kind::Choice(&["audit.k8s.io/v1"]),
            "audit.k8s.io/v1",
            "API version of the events in the audit log.",
        ),
        Setting::new(
            "audit-log-truncate-enabled",
            Kind::Switch,
            "false",
            "Leave objects out of events that are too large for the audit log.",
        ),
        Setting::new(
            "audit-log-truncate-max-event-size",
            Kind::Unsigned,
            "102400",
            "Size in bytes above which an event is truncated, with --audit-log-truncate-enabled; if still larger, it is dropped.",
        ),
        Setting::new(
            "audit-log-truncate-max-batch-size",
            Kind::Unsigned,
            "10485760",
            "Must be at least --audit-log-truncate-max-event-size.",
        ),
        Setting::new(
            "audit-webhook-config-file",
            Kind::Path,
            "",
            "Kubeconfig whose current context names the audit webhook.",
        ),
        Setting::new(
            "audit-webhook-mode",
            Kind::Choice(&["batch", "blocking", "blocking-strict"]),
            "batch",
            "How audit events are sent: batch in the background; blocking while the request waits; blocking-strict also fails a \
             request whose RequestReceived event cannot be delivered.",
        ),
        Setting::new(
            "audit-webhook-version",
            Kind::Choice(&["audit.k8s.io/v1"]),
            "audit.k8s.io/v1",
            "API version of the audit events sent to the webhook.",
        ),
        Setting::new(
            "audit-webhook-initial-backoff",
            Kind::Duration,
            "10s",
            "Delay before the first retry of a failed delivery; later delays are longer.",
        ),
        Setting::new(
            "audit-webhook-batch-initial-backoff",
            Kind::Duration,
            "10s",
            "Older name of --audit-webhook-initial-backoff.",
        ),
        Setting::new(
            "audit-webhook-batch-buffer-size",
            Kind::Unsigned,
            "10000",
            "Number of audit events buffered for batching; further events are dropped.",
        ),
        Setting::new("audit-webhook-batch-max-size", Kind::Unsigned, "400", "Maximum events in a batch."),
        Setting::new(
            "audit-webhook-batch-max-wait",
            Kind::Duration,
            "30s",
            "Time after which a batch is sent however few events it has.",
        ),
        Setting::new(
            "audit-webhook-batch-throttle-enable",
            Kind::Switch,
            "true",
            "Limit the rate of batches.",
        ),
        Setting::new("audit-webhook-batch-throttle-qps", Kind::Text, "10", "Maximum batches per second."),
        Setting::new(
            "audit-webhook-batch-throttle-burst",
            Kind::Unsigned,
            "15",
            "Maximum batches sent in a burst.",
        ),
        Setting::new(
            "audit-webhook-truncate-enabled",
            Kind::Switch,
            "false",
            "Leave objects out of events that are too large to be sent.",
        ),
        Setting::new(
            "audit-webhook-truncate-max-event-size",
            Kind::Unsigned,
            "102400",
            "Size in bytes above which an event is truncated, with --audit-webhook-truncate-enabled; if still larger, it is \
             dropped.",
        ),
        Setting::new(
            "audit-webhook-truncate-max-batch-size",
            Kind::Unsigned,
            "10485760",
            "Must be at least --audit-webhook-truncate-max-event-size. As in kube-apiserver, truncation sees one event at a \
             time.",
        ),
        Setting::new(
            "max-requests-inflight",
            Kind::Unsigned,
            "400",
            "Maximum non-mutating requests in flight; 0 for no limit. With priority and fairness, the limit is the sum of this \
             and --max-mutating-requests-inflight, and must be positive.",
        ),
        Setting::new(
            "max-mutating-requests-inflight",
            Kind::Unsigned,
            "200",
            "Maximum mutating requests in flight; 0 for no limit.",
        ),
        Setting::new(
            "enable-priority-and-fairness",
            Kind::Switch,
            "true",
            "Prioritize and queue requests according to FlowSchemas and PriorityLevelConfigurations.",
        ),
    ],
};
