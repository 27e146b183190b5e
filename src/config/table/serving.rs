//! Settings of the API server's port, requests and shutdown, under kube-apiserver's names.
//!
//! Source: kube-apiserver 1.37 and its help.

use crate::config::setting::{Group, Kind, Setting};

/// The names that both etcd and kube-apiserver have. Where there is an API server, these rows replace the store's.
pub(super) const SHARED: Group = Group {
    title: "TLS version and feature gates",
    settings: &[
        Setting::new(
            "tls-min-version",
            Kind::Choice(&[
                "",
                "TLS1.2",
                "TLS1.3",
                "VersionTLS10",
                "VersionTLS11",
                "VersionTLS12",
                "VersionTLS13",
            ]),
            "TLS1.2",
            "Oldest TLS version accepted on all ports: VersionTLS12 or VersionTLS13, or as etcd spells them, TLS1.2 or TLS1.3.",
        ),
        Setting::new(
            "feature-gates",
            Kind::Text,
            "",
            "Comma separated Name=true|false pairs, with the gates of Kubernetes 1.37; may be given several times. Beside the \
             embedded store also those that `keelson store --help` lists; there AllAlpha and AllBeta are the store's, and \
             kube:AllAlpha and kube:AllBeta those of Kubernetes.",
        ),
    ],
};

/// The group "API connections".
pub(super) const CONNECTIONS: Group = Group {
    title: "API connections",
    settings: &[
        Setting::new(
            "tls-cipher-suites",
            Kind::List,
            "",
            "Cipher suites of TLS 1.2 that the Kubernetes API accepts, by Go's names; by default all with ECDHE and AEAD.",
        ),
        Setting::new(
            "tls-curve-preferences",
            Kind::List,
            "",
            "Key exchange groups that the Kubernetes API accepts, by number: 23 (P-256), 24 (P-384), 29 (X25519), 4587 \
             (SecP256r1MLKEM768), 4588 (X25519MLKEM768). The order does not matter.",
        ),
        Setting::new(
            "tls-sni-cert-key",
            Kind::Text,
            "",
            "Further serving certificate, as CERT,KEY or CERT,KEY:NAME,NAME. A name is a host, a wildcard or an IP address; by \
             default those of the certificate. May be given several times, or separated by semicolons.",
        ),
        Setting::new("disable-http2-serving", Kind::Switch, "false", "Serve HTTP/1.1 only."),
        Setting::new(
            "http2-max-streams-per-connection",
            Kind::Signed,
            "0",
            "Maximum concurrent requests of an HTTP/2 connection; 0 for 100.",
        ),
        Setting::new(
            "goaway-chance",
            Kind::Text,
            "0",
            "Fraction of HTTP/2 requests, up to 0.02, after which the client is told to reconnect, so that a load balancer can \
             move it. Its other requests go on.",
        ),
        Setting::new(
            "permit-port-sharing",
            Kind::Switch,
            "false",
            "Bind --secure-port with SO_REUSEPORT, so that several servers can share it.",
        ),
        Setting::new(
            "max-connection-bytes-per-sec",
            Kind::Signed,
            "0",
            "Bytes per second in each direction of an upgraded connection (exec, attach, port-forward, proxy); 0 for no limit.",
        ),
        Setting::new(
            "cors-allowed-origins",
            Kind::List,
            "",
            "Regular expressions of the origins from which browsers may call the API. Each must pin both ends of the host, as \
             //example\\.com(:|$) does.",
        ),
        Setting::new(
            "strict-transport-security-directives",
            Kind::List,
            "",
            "Directives of the Strict-Transport-Security header: max-age=SECONDS, includeSubDomains, preload.",
        ),
        Setting::new(
            "external-hostname",
            Kind::Text,
            "",
            "Host name in the URLs that the server publishes, such as that of its OpenID keys; by default --advertise-address.",
        ),
        Setting::new(
            "shutdown-delay-duration",
            Kind::Duration,
            "0s",
            "Time for which a server that is asked to stop goes on serving while /readyz fails.",
        ),
        Setting::new(
            "shutdown-send-retry-after",
            Kind::Switch,
            "false",
            "At a stop, keep the port open until the requests in flight are answered, and answer new ones with 429 and Retry-After.",
        ),
        Setting::new(
            "shutdown-watch-termination-grace-period",
            Kind::Duration,
            "0s",
            "At a stop, end the watches one by one within this time, at least 200 a second; 0s for all at once.",
        ),
    ],
};

/// The group "API requests and objects".
pub(super) const REQUESTS: Group = Group {
    title: "API requests and objects",
    settings: &[
        Setting::new(
            "request-timeout",
            Kind::Duration,
            "1m0s",
            "Timeout of a request that is not long-running.",
        ),
        Setting::new(
            "min-request-timeout",
            Kind::Unsigned,
            "1800",
            "Seconds after which a watch without a timeout ends at the earliest; at the latest after twice as many.",
        ),
        Setting::new("event-ttl", Kind::Duration, "1h0m0s", "Time for which Events are kept; 0s for ever."),
        Setting::new(
            "lease-reuse-duration-seconds",
            Kind::Unsigned,
            "60",
            "Seconds for which new Events share one lease of the store; at most a twentieth of --event-ttl.",
        ),
        Setting::new("allow-privileged", Kind::Switch, "true", "Allow privileged containers."),
        Setting::new(
            "enable-garbage-collector",
            Kind::Switch,
            "true",
            "Turn a deletion's propagation policy into a finalizer for the garbage collector. Must match whether that controller \
             runs.",
        ),
        Setting::new(
            "aggregator-reject-forwarding-redirect",
            Kind::Switch,
            "true",
            "Do not forward redirects of extension API servers to clients, which would follow them with their credentials.",
        ),
        Setting::new(
            "kubernetes-service-node-port",
            Kind::Unsigned,
            "0",
            "Node port of the kubernetes Service; 0 for a Service of type ClusterIP.",
        ),
        Setting::new(
            "endpoint-reconciler-type",
            Kind::Choice(&["lease", "master-count", "none"]),
            "lease",
            "How the endpoints of the kubernetes Service are maintained: lease for the servers that are alive, none for not at \
             all. The deprecated master-count is taken for lease.",
        ),
        Setting::new(
            "disabled-metrics",
            Kind::List,
            "",
            "Metrics that /metrics of the Kubernetes API leaves out.",
        ),
        Setting::new(
            "allow-metric-labels",
            Kind::Text,
            "",
            "Allowed values of a label, as METRIC,LABEL=VALUE,VALUE; others are reported as \"unexpected\". May be given several \
             times, or separated by semicolons.",
        ),
        Setting::new(
            "allow-metric-labels-manifest",
            Kind::Path,
            "",
            "YAML file that maps METRIC,LABEL to VALUE,VALUE; --allow-metric-labels replaces it.",
        ),
        Setting::new(
            "v",
            Kind::Unsigned,
            "0",
            "Log verbosity; from 4 on as --log-level=debug, which has precedence.",
        ),
        Setting::new(
            "logging-format",
            Kind::Choice(&["text", "json"]),
            "json",
            "Log format: json, or text for --log-format=console, which has precedence.",
        ),
    ],
};
