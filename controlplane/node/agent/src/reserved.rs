//! The resources that pods do not get: `--system-reserved` and `--kube-reserved`.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/cm/node_container_manager_linux.go`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_cgroups::{Cgroups, Limits};
use keelson_client::Clock;
use keelson_node::core::eviction::binary;
use keelson_schema::resource::Quantity;

use crate::machine::{self, Resources};

const RESOURCES: [&str; 4] = ["cpu", "memory", "ephemeral-storage", "pid"];
const MEMORY_MIN: u64 = 256 << 20;
const MEMORY_MAX: u64 = 2 << 30;
/// Enough for the agent, containerd's shims and a login beside a fork bomb, as eviction follows within seconds.
const PIDS: u64 = 500;
const CAP_RETRY: Duration = Duration::from_secs(10);

/// Amounts by resource; `cpu` in thousandths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reserved(pub BTreeMap<&'static str, u64>);

impl Reserved {
    /// The default for the operating system, the agent and its containerd on this machine.
    pub fn for_system() -> Reserved {
        Reserved([("memory", memory_share()), ("pid", PIDS)].into())
    }

    /// The flag with the default for a server on this machine.
    pub fn flag_for_server() -> String {
        format!("--kube-reserved=memory={}", binary(memory_share()))
    }

    /// Parses `resource=quantity`.
    ///
    /// # Errors
    /// The allowed form.
    pub fn parse_item(text: &str) -> Result<(&'static str, u64), String> {
        let read = || {
            let (name, amount) = text.split_once('=')?;
            let (name, amount) =
                (RESOURCES.into_iter().find(|known| *known == name.trim())?, Quantity::parse(amount.trim())?);
            Some((name, if name == "cpu" { amount.milli_value() } else { amount.value() }.try_into().ok()?))
        };
        read().ok_or_else(|| {
            format!("expected resource=quantity, such as memory=500Mi, for one of {}", RESOURCES.join(", "))
        })
    }

    pub(crate) fn get(&self, resource: &str) -> u64 {
        self.0.get(resource).copied().unwrap_or(0)
    }

    /// As in a KubeletConfiguration.
    pub(crate) fn quantities(&self) -> BTreeMap<&'static str, String> {
        self.0
            .iter()
            .map(|(name, amount)| {
                (*name, if *name == "cpu" { format!("{amount}m") } else { binary(*amount) })
            })
            .collect()
    }
}

/// A sixteenth of the machine's memory within bounds, and never more than a fifth; in whole MiB.
fn memory_share() -> u64 {
    let total = machine::memory_bytes().unwrap_or(0);
    (total / 16).clamp(MEMORY_MIN, MEMORY_MAX).min(total / 5) >> 20 << 20
}

/// Limits the cgroup `kubepods`; false if its pods use more memory. The kernel would kill any of them, and eviction chooses.
pub(crate) fn cap_pods(cgroups: &Cgroups, of_pods: &Resources) -> std::io::Result<bool> {
    let used = cgroups.pods_usage().unwrap_or_default();
    let fits = used.working_set_bytes <= of_pods.memory_bytes;
    let limits = Limits {
        cpu_shares: Some(of_pods.cpu_shares()),
        memory: if fits { of_pods.memory_bytes.try_into().ok() } else { used.limits.memory },
        pids: of_pods.pids.try_into().ok().filter(|_| cgroups.counts_tasks()),
        ..Limits::default()
    };
    cgroups.start(&limits).map(|()| fits)
}

/// Repeats [`cap_pods`] until the pods fit; never returns.
pub(crate) async fn keep_capping(cgroups: Arc<Cgroups>, of_pods: Resources, clock: Arc<dyn Clock>) {
    while !cap_pods(&cgroups, &of_pods).unwrap_or(false) {
        clock.sleep(CAP_RETRY).await;
    }
    std::future::pending().await
}
