//! The agent's settings under the names of the kubelet's configuration file.

use std::collections::BTreeMap;
use std::path::Path;

use keelson_cgroups::Driver;
use keelson_node::core::eviction::binary;
use keelson_schema::go::duration::format_unsigned;
use serde_json::{Value, json};

use crate::{Options, Signal};

/// The settings as the KubeletConfiguration of `/configz`.
pub(crate) fn configuration(
    options: &Options,
    cri: &keelson_cri::Client,
    driver: Driver,
    client_ca: Option<&Path>,
) -> Value {
    let eviction = &options.eviction;
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": options.address,
        "port": options.port,
        "healthzPort": options.healthz_port,
        "authentication": {
            "anonymous": { "enabled": false },
            "webhook": { "enabled": true },
            "x509": { "clientCAFile": client_ca.unwrap_or(Path::new("")).to_string_lossy() },
        },
        "authorization": { "mode": "Webhook" },
        "containerRuntimeEndpoint": format!("unix://{}", cri.socket().display()),
        "cgroupDriver": driver.to_string(),
        "cgroupRoot": options.cgroup_root,
        "clusterDNS": options.cluster_dns,
        "clusterDomain": options.cluster_domain,
        "resolvConf": options.resolv_conf.as_deref().unwrap_or(Path::new("")).to_string_lossy(),
        "maxPods": options.pods_max,
        "podPidsLimit": options.pod_pids_max.unwrap_or(-1),
        "podLogsDir": options.pod_logs_dir.to_string_lossy(),
        "containerLogMaxSize": binary(options.log_bytes_max),
        "containerLogMaxFiles": options.log_files_max,
        "imageGCHighThresholdPercent": options.image_gc_percent.0,
        "imageGCLowThresholdPercent": options.image_gc_percent.1,
        "systemReserved": options.system_reserved.quantities(),
        "kubeReserved": options.kube_reserved.quantities(),
        "evictionHard": by_signal(&eviction.hard, ToString::to_string),
        "evictionSoft": by_signal(&eviction.soft, |(amount, _)| amount.to_string()),
        "evictionSoftGracePeriod": by_signal(&eviction.soft, |(_, grace)| format_unsigned(*grace)),
        "evictionMinimumReclaim": by_signal(&eviction.minimum_reclaim, ToString::to_string),
        "evictionMaxPodGracePeriod": eviction.pod_grace_period_max.as_secs(),
        "evictionPressureTransitionPeriod": format_unsigned(eviction.pressure_transition_period),
        "shutdownGracePeriod": format_unsigned(options.shutdown_grace_period),
        "allowedUnsafeSysctls": options.allowed_unsafe_sysctls,
        "singleProcessOOMKill": options.single_process_oom_kill,
        "seccompDefault": options.seccomp_default,
    })
}

fn by_signal<T>(values: &BTreeMap<Signal, T>, text: fn(&T) -> String) -> Value {
    values.iter().map(|(signal, value)| (signal.to_string(), text(value))).collect()
}
