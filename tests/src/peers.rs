//! Finds the programs the suites run: Keelson, the real etcd, and the foreign clients.
//!
//! # Invariants
//! - A suite is skipped only with a message, and never when `KEELSON_REQUIRE_PEERS=1`.

use std::path::{Path, PathBuf};

use crate::environment::{cache_folder, switch};

/// The module file that pins the release of etcd and its tools.
const PINNED: &str = include_str!("../peers/etcd/go.mod");
/// The module file that pins the release of kube-apiserver and kubectl.
const PINNED_KUBERNETES: &str = include_str!("../peers/kubernetes/go.mod");
/// The module file that pins both releases of Helm.
const PINNED_HELM: &str = include_str!("../peers/helm/go.mod");
/// The module file that pins upstream's example of an extension API server.
const PINNED_EXTENSION: &str = include_str!("../peers/extension/go.mod");
/// The module file that pins Prometheus.
const PINNED_PROMETHEUS: &str = include_str!("../peers/promtool/go.mod");

/// A program that the tests run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// The store under test.
    Keelson,
    /// The real etcd server.
    Etcd,
    /// etcdctl of the same release.
    Etcdctl,
    /// etcdctl 3.4 of the Debian package.
    EtcdctlDebian,
    /// etcdutl of the same release.
    Etcdutl,
    /// The real kube-apiserver.
    KubeApiserver,
    /// The real kube-controller-manager.
    KubeControllerManager,
    /// The real kube-scheduler.
    KubeScheduler,
    /// kubectl of the same release.
    Kubectl,
    /// kubectl 1.25.
    Kubectl125,
    /// kubectl 1.29.
    Kubectl129,
    /// Helm 3.
    Helm3,
    /// Helm 4.
    Helm4,
    /// Our program that starts the real kube-apiserver and records from it.
    KubePeer,
    /// Our program that asks upstream's scheduler where pods would go.
    KubeScheduling,
    /// Our test program on etcd's Go client.
    GoClient,
    /// Our test program on the `etcd-client` crate.
    RustClient,
    /// Our test program on client-go.
    KubeGoClient,
    /// Our test program on kube-rs.
    KubeRustClient,
    /// Our node: upstream's own code for commands and ports of containers.
    KubeAgent,
    /// Our operators' suites on controller-runtime's envtest.
    KubeEnvtest,
    /// Upstream's example of an extension API server.
    KubeExtension,
    /// Prometheus' query engine, over recorded scrapes.
    Promql,
    /// Prometheus' tool for rule files.
    Promtool,
    /// The interpreter of the environment with the Python clients.
    Python,
    /// A TLS client that can be told which versions and suites to offer.
    Openssl,
}

impl Program {
    fn remedy(self) -> &'static str {
        match self {
            Self::Keelson => "build it: cargo build --bin keelson, or set KEELSON_BIN",
            Self::EtcdctlDebian => "install it: apt-get install etcd-client",
            Self::Openssl => "install it: apt-get install openssl",
            Self::KubeApiserver | Self::Kubectl | Self::KubePeer => {
                "build it: tests/peers/build.sh kube-apiserver kubectl kube-peer"
            }
            Self::KubeControllerManager | Self::KubeScheduler => {
                "build it: tests/peers/build.sh kube-controller-manager kube-scheduler"
            }
            Self::KubeScheduling => "build it: tests/peers/build.sh kube-scheduling",
            Self::Kubectl125 | Self::Kubectl129 => "build it: tests/peers/build.sh kubectl-1.25 kubectl-1.29",
            Self::KubeAgent | Self::KubeEnvtest => "build it: tests/peers/build.sh kube-agent kube-envtest",
            Self::KubeExtension => "build it: tests/peers/build.sh kube-extension",
            Self::Helm3 | Self::Helm4 => "build it: tests/peers/build.sh helm-3 helm-4",
            Self::KubeGoClient | Self::KubeRustClient => {
                "build it: tests/peers/build.sh kube-go-client kube-rust-client"
            }
            Self::Etcd
            | Self::Etcdctl
            | Self::Etcdutl
            | Self::GoClient
            | Self::RustClient
            | Self::Promql
            | Self::Promtool
            | Self::Python => "build it: tests/peers/build.sh",
        }
    }

    /// Where the program is, if it is there.
    pub fn find(self) -> Option<PathBuf> {
        let path = match self {
            Self::Keelson => keelson()?,
            Self::Etcd => std::env::var_os("KEELSON_TEST_ETCD").map_or_else(|| pinned("etcd"), PathBuf::from),
            Self::Etcdctl => pinned("etcdctl"),
            Self::Etcdutl => pinned("etcdutl"),
            Self::EtcdctlDebian => PathBuf::from("/usr/bin/etcdctl"),
            Self::Openssl => PathBuf::from("/usr/bin/openssl"),
            Self::KubeApiserver => pinned_kubernetes("kube-apiserver"),
            Self::KubeControllerManager => pinned_kubernetes("kube-controller-manager"),
            Self::KubeScheduler => pinned_kubernetes("kube-scheduler"),
            Self::Kubectl => pinned_kubernetes("kubectl"),
            Self::Kubectl125 => old_kubectl(include_str!("../peers/kubectl/1.25/go.mod")),
            Self::Kubectl129 => old_kubectl(include_str!("../peers/kubectl/1.29/go.mod")),
            Self::Helm3 => helm(3),
            Self::Helm4 => helm(4),
            Self::KubePeer => cache_folder().join("peers/kube-peer/keelson-kube-peer"),
            Self::KubeScheduling => cache_folder().join("peers/kube-scheduling/keelson-kube-scheduling"),
            Self::GoClient => cache_folder().join("peers/go-client/keelson-go-client"),
            Self::RustClient => cache_folder().join("peers/rust-client/keelson-rust-client"),
            Self::KubeGoClient => cache_folder().join("peers/kube-go-client/keelson-kube-go-client"),
            Self::KubeRustClient => cache_folder().join("peers/kube-rust-client/keelson-kube-rust-client"),
            Self::KubeAgent => cache_folder().join("peers/kube-agent/keelson-kube-agent"),
            Self::KubeEnvtest => cache_folder().join("peers/kube-envtest/keelson-kube-envtest"),
            Self::KubeExtension => extension(),
            Self::Promql => cache_folder().join("peers/promql/keelson-promql"),
            Self::Promtool => promtool(),
            Self::Python => python()?,
        };
        path.is_file().then_some(path)
    }

    /// Where the program is; `None` means "skip", with the reason printed.
    ///
    /// # Panics
    /// If it is missing and peers are required.
    pub fn require(self) -> Option<PathBuf> {
        let found = self.find();
        if found.is_none() {
            let message = format!("{self:?} is missing ({})", self.remedy());
            assert!(!switch("KEELSON_REQUIRE_PEERS"), "{message}");
            println!("SKIPPED: {message}");
        }
        found
    }
}

/// The pinned release of upstream's example.
fn extension() -> PathBuf {
    let mut lines =
        PINNED_EXTENSION.lines().filter_map(|line| line.trim().strip_prefix("k8s.io/sample-apiserver v"));
    let version = lines.next().and_then(|rest| rest.split_whitespace().next());
    let folder = format!("kube-extension-{}", version.expect("the module file pins the example"));
    cache_folder().join("peers").join(folder).join("kube-extension")
}

fn promtool() -> PathBuf {
    let version = PINNED_PROMETHEUS.lines().find_map(|line| {
        line.trim()
            .trim_start_matches("require ")
            .strip_prefix("github.com/prometheus/prometheus v")?
            .split_whitespace()
            .next()
    });
    let folder = format!("promtool-{}", version.expect("the module file pins Prometheus"));
    cache_folder().join("peers").join(folder).join("promtool")
}

/// The pinned release, such as `3.7.3`.
pub fn etcd_version() -> &'static str {
    PINNED
        .lines()
        .find_map(|line| line.trim().strip_prefix("go.etcd.io/etcd/server/v3 v"))
        .and_then(|rest| rest.split_whitespace().next())
        .expect("the module file pins the server")
}

fn pinned(name: &str) -> PathBuf {
    cache_folder().join("peers").join(format!("{name}-{}", etcd_version())).join(name)
}

/// The pinned release of Kubernetes, such as `1.37.0`.
pub fn kubernetes_version() -> &'static str {
    PINNED_KUBERNETES
        .lines()
        .find_map(|line| line.trim().strip_prefix("k8s.io/kubernetes v"))
        .and_then(|rest| rest.split_whitespace().next())
        .expect("the module file pins Kubernetes")
}

fn pinned_kubernetes(name: &str) -> PathBuf {
    cache_folder().join("peers").join(format!("{name}-{}", kubernetes_version())).join(name)
}

/// kubectl of the release that a module file pins; its module is 0.25.16 where the release is 1.25.16.
fn old_kubectl(module: &str) -> PathBuf {
    let version = module
        .lines()
        .find_map(|line| line.trim().trim_start_matches("require ").strip_prefix("k8s.io/kubectl v0."))
        .and_then(|rest| rest.split_whitespace().next());
    let folder = format!("kubectl-1.{}", version.expect("the module file pins kubectl"));
    cache_folder().join("peers").join(folder).join("kubectl")
}

/// Helm of a major version; the module file pins both.
fn helm(major: u8) -> PathBuf {
    let module = format!("helm.sh/helm/v{major} v");
    let mut lines = PINNED_HELM.lines().filter_map(|line| line.trim().strip_prefix(&module));
    let version = lines.next().and_then(|rest| rest.split_whitespace().next());
    let folder = format!("helm-{}", version.expect("the module file pins Helm"));
    cache_folder().join("peers").join(folder).join("helm")
}

fn keelson() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os("KEELSON_BIN") {
        return Some(PathBuf::from(path));
    }
    // The test binary is <target>/<profile>/deps/<name>; cargo puts programs two levels up.
    let this = std::env::current_exe().ok()?;
    this.parent().and_then(Path::parent).map(|profile| profile.join("keelson"))
}

/// The newest environment; its folder name carries the hash of the requirements.
fn python() -> Option<PathBuf> {
    let folders = std::fs::read_dir(cache_folder().join("peers")).ok()?;
    folders
        .filter_map(Result::ok)
        .map(|entry| entry.path())
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("python-")))
        .filter(|path| path.join("complete").is_file())
        .max_by_key(|path| path.metadata().and_then(|data| data.modified()).ok())
        .map(|path| path.join("bin/python"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_pinned_release_is_read_from_the_module_file() {
        assert!(super::etcd_version().starts_with("3."), "{}", super::etcd_version());
        assert!(super::kubernetes_version().starts_with("1."), "{}", super::kubernetes_version());
    }
}
