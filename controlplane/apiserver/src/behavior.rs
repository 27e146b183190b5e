//! The flags of kube-apiserver that change how its handlers behave.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane/apiserver/options`; k8s.io/apiserver `server/options`.

use crate::metrics_filter::MetricsFilter;

/// The settings of the handlers. The default is upstream's, except that privileged containers are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Behavior {
    /// `--event-ttl`: replaces the TTL of the kinds that have one; 0 for no expiry.
    pub ttl_seconds: Option<u64>,
    /// `--lease-reuse-duration-seconds`: how long a store lease is given to further keys, at most.
    pub lease_reuse_seconds: u64,
    /// `--min-request-timeout`: a watch without a timeout ends after one to two times this, so that watches that began together
    /// do not end together.
    pub watch_seconds_min: u64,
    /// `--enable-garbage-collector`: whether a deletion's propagation policy becomes a finalizer.
    pub collects_garbage: bool,
    /// `--allow-privileged`.
    pub allows_privileged: bool,
    /// `--service-account-lookup`: whether a legacy token needs its Secret and its service account.
    pub looks_up_legacy_tokens: bool,
    /// `--aggregator-reject-forwarding-redirect`.
    pub rejects_extension_redirects: bool,
    /// `--disabled-metrics` and `--allow-metric-labels`.
    pub metrics: MetricsFilter,
}

impl Default for Behavior {
    fn default() -> Behavior {
        Behavior {
            ttl_seconds: None,
            lease_reuse_seconds: 60,
            watch_seconds_min: 1800,
            collects_garbage: true,
            allows_privileged: true,
            looks_up_legacy_tokens: true,
            rejects_extension_redirects: true,
            metrics: MetricsFilter::default(),
        }
    }
}
