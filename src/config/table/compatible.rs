//! The flags of kube-apiserver that have no effect here, and the few that are refused.
//!
//! # Invariants
//! - A flag is ignored only if no client of the API depends on it.
//!
//! Source: kube-apiserver 1.37 and its help.

use crate::config::setting::{Group, Kind, Setting};

const NO_BATCHES: &str = "audit events are written to the log one by one, without delay";
const NO_COORDINATION: &str = "the feature CoordinatedLeaderElection is off";
const NO_LOG_BUFFER: &str = "each log line is written at once, to --log-outputs";
const NO_PEER_PROXY: &str = "every server answers its requests itself";
const NO_PROFILES: &str = "the API server has no Go runtime to profile; the store has --enable-pprof";
const NO_WATCH_CACHE: &str = "there is no watch cache: watches and lists are served from the store";
const NO_EMULATION: &str = "drop it: the server always behaves as Kubernetes 1.37";

/// Flags that are accepted only for compatibility with kube-apiserver.
pub(super) const GROUP: Group = Group {
    title: "Compatibility with kube-apiserver",
    settings: &[
        Setting::new(
            "apiserver-count",
            Kind::Unsigned,
            "1",
            "Number of API servers.",
        )
        .inert("the servers find each other through their leases"),
        Setting::new(
            "audit-log-batch-buffer-size",
            Kind::Signed,
            "10000",
            "Audit events buffered for the log.",
        )
        .inert(NO_BATCHES),
        Setting::new(
            "audit-log-batch-max-size",
            Kind::Signed,
            "1",
            "Maximum events in a batch.",
        )
        .inert(NO_BATCHES),
        Setting::new(
            "audit-log-batch-max-wait",
            Kind::Duration,
            "0s",
            "Maximum wait for a batch.",
        )
        .inert(NO_BATCHES),
        Setting::new(
            "audit-log-batch-throttle-burst",
            Kind::Signed,
            "0",
            "Maximum batches in a burst.",
        )
        .inert(NO_BATCHES),
        Setting::new(
            "audit-log-batch-throttle-enable",
            Kind::Switch,
            "false",
            "Limit the rate of batches.",
        )
        .inert(NO_BATCHES),
        Setting::new(
            "audit-log-batch-throttle-qps",
            Kind::Text,
            "0",
            "Maximum batches per second.",
        )
        .inert(NO_BATCHES),
        Setting::new(
            "audit-log-compress",
            Kind::Switch,
            "false",
            "Compress rotated audit logs.",
        )
        .inert("rotated logs stay as they are; compress them with a job of your own"),
        Setting::new(
            "contention-profiling",
            Kind::Switch,
            "false",
            "Profile blocking.",
        )
        .inert(NO_PROFILES),
        Setting::new(
            "coordinated-leadership-lease-duration",
            Kind::Duration,
            "15s",
            "Duration of the coordinator's Lease.",
        )
        .inert(NO_COORDINATION),
        Setting::new(
            "coordinated-leadership-renew-deadline",
            Kind::Duration,
            "10s",
            "Deadline of its renewal.",
        )
        .inert(NO_COORDINATION),
        Setting::new(
            "coordinated-leadership-retry-period",
            Kind::Duration,
            "2s",
            "Pause between attempts.",
        )
        .inert(NO_COORDINATION),
        Setting::new(
            "debug-socket-path",
            Kind::Path,
            "",
            "Unix socket for profiles.",
        )
        .inert(NO_PROFILES),
        Setting::new(
            "default-watch-cache-size",
            Kind::Signed,
            "100",
            "Size of a watch cache.",
        )
        .inert(NO_WATCH_CACHE),
        Setting::new(
            "delete-collection-workers",
            Kind::Signed,
            "1",
            "Workers of a collection's deletion.",
        )
        .inert("it changes only the speed of a deletion"),
        Setting::new(
            "enable-aggregator-routing",
            Kind::Switch,
            "true",
            "Route requests for extension API servers to endpoint IPs instead of the cluster IP.",
        )
        .inert("endpoint IPs are always used, since a cluster IP is reachable only where it is forwarded"),
        Setting::new(
            "kubelet-read-only-port",
            Kind::Unsigned,
            "10255",
            "Read-only port of kubelets.",
        )
        .inert("kube-apiserver does not use it either"),
        Setting::new(
            "livez-grace-period",
            Kind::Duration,
            "0s",
            "Time for which /livez passes during the start.",
        )
        .inert("requests are served only once the start is complete"),
        Setting::new(
            "log-flush-frequency",
            Kind::Duration,
            "5s",
            "Time between flushes of the log.",
        )
        .inert(NO_LOG_BUFFER),
        Setting::new(
            "log-json-info-buffer-size",
            Kind::Text,
            "0",
            "Buffer of JSON log lines.",
        )
        .inert(NO_LOG_BUFFER),
        Setting::new(
            "log-json-split-stream",
            Kind::Switch,
            "false",
            "Split JSON log lines by level.",
        )
        .inert(NO_LOG_BUFFER),
        Setting::new(
            "log-text-info-buffer-size",
            Kind::Text,
            "0",
            "Buffer of text log lines.",
        )
        .inert(NO_LOG_BUFFER),
        Setting::new(
            "log-text-split-stream",
            Kind::Switch,
            "false",
            "Split text log lines by level.",
        )
        .inert(NO_LOG_BUFFER),
        Setting::new(
            "peer-advertise-ip",
            Kind::Text,
            "",
            "Address for requests proxied by other servers.",
        )
        .inert(NO_PEER_PROXY),
        Setting::new(
            "peer-advertise-port",
            Kind::Text,
            "",
            "Port for such requests.",
        )
        .inert(NO_PEER_PROXY),
        Setting::new(
            "peer-ca-file",
            Kind::Path,
            "",
            "CA bundle of the other servers.",
        )
        .inert(NO_PEER_PROXY),
        Setting::new(
            "permit-address-sharing",
            Kind::Switch,
            "true",
            "Bind with SO_REUSEADDR.",
        )
        .inert("that option is always set, as it is by Go"),
        Setting::new(
            "profiling",
            Kind::Switch,
            "false",
            "Serve Go's profiles under /debug/pprof.",
        )
        .inert(NO_PROFILES),
        Setting::new(
            "show-hidden-metrics-for-version",
            Kind::Text,
            "",
            "Report the metrics that this version has hidden.",
        )
        .inert("no metric is hidden"),
        Setting::new(
            "storage-backend",
            Kind::Choice(&["", "etcd3"]),
            "etcd3",
            "Kind of the store.",
        ),
        Setting::new(
            "storage-initialization-timeout",
            Kind::Duration,
            "1m0s",
            "Time for which /readyz waits for the watch caches.",
        )
        .inert(NO_WATCH_CACHE),
        Setting::new(
            "storage-media-type",
            Kind::Choice(&["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"]),
            "application/vnd.kubernetes.protobuf",
            "Encoding of stored objects.",
        )
        .inert("built-in kinds are stored as protobuf, which kube-apiserver reads whatever this flag says"),
        Setting::new(
            "tracing-config-file",
            Kind::Path,
            "",
            "TracingConfiguration file.",
        )
        .inert("the API server exports no traces"),
        Setting::new(
            "vmodule",
            Kind::Text,
            "",
            "Log verbosity by source file.",
        )
        .inert("it names files of Go; the variable KEELSON_LOG sets levels by module"),
        Setting::new(
            "watch-cache",
            Kind::Switch,
            "true",
            "Cache watches in the API server.",
        )
        .inert(NO_WATCH_CACHE),
        Setting::new(
            "watch-cache-sizes",
            Kind::List,
            "",
            "Watch caches by resource.",
        )
        .inert(NO_WATCH_CACHE),
        Setting::new(
            "egress-selector-config-file",
            Kind::Path,
            "",
            "EgressSelectorConfiguration file.",
        )
        .refused("give the server a route to nodes, pods and webhooks, which it dials directly, and drop the flag"),
        Setting::new(
            "emulated-version",
            Kind::List,
            "1.37",
            "Version of Kubernetes to emulate.",
        )
        .refused(NO_EMULATION),
        Setting::new(
            "emulation-forward-compatible",
            Kind::Switch,
            "false",
            "Serve newer APIs under emulation.",
        )
        .refused(NO_EMULATION),
        Setting::new(
            "runtime-config-emulation-forward-compatible",
            Kind::Switch,
            "false",
            "Allow newer APIs in --runtime-config.",
        )
        .refused(NO_EMULATION),
        Setting::new(
            "min-compatibility-version",
            Kind::List,
            "1.36",
            "Oldest version to stay compatible with.",
        )
        .refused("drop it: the server is compatible with 1.36, as kube-apiserver 1.37 is by default"),
        Setting::new(
            "enable-logs-handler",
            Kind::Switch,
            "false",
            "Serve /var/log under /logs.",
        )
        .refused("drop it, and read the logs on the machine"),
        Setting::new(
            "service-account-signing-endpoint",
            Kind::Path,
            "",
            "Socket of an external signer of tokens.",
        )
        .refused("give --service-account-signing-key-file instead"),
    ],
};
