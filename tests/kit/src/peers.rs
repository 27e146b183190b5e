//! Finds the programs the suites run: Keelson, the real etcd, and the foreign clients.
//!
//! # Invariants
//! - A missing program fails the test, with the command that builds it.
//! - The first ring fails on a peer of the third, also where the cache has it.

use std::path::{Path, PathBuf};

/// The module file that pins the release of etcd and its tools.
const PINNED: &str = include_str!("../../peers/etcd/go.mod");
/// The module file that pins the release of kube-apiserver and kubectl.
const PINNED_KUBERNETES: &str = include_str!("../../peers/kubernetes/go.mod");
/// The module file that pins both releases of Helm.
const PINNED_HELM: &str = include_str!("../../peers/helm/go.mod");
/// The module file that pins upstream's example of an extension API server.
const PINNED_EXTENSION: &str = include_str!("../../peers/extension/go.mod");
/// The module file that pins Prometheus.
const PINNED_PROMETHEUS: &str = include_str!("../../peers/promtool/go.mod");

/// A program that the tests run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// The store under test.
    Keelson,
    /// The real etcd server.
    Etcd,
    /// etcdctl of the same release.
    Etcdctl,
    /// etcdctl of the distribution's package: 3.4 on Debian 12.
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
    /// Its name in `tests/peers/build.sh`, or another way to get it.
    fn peer(self) -> Result<&'static str, &'static str> {
        Ok(match self {
            Self::Keelson => return Err("cargo build --bin keelson, or set KEELSON_BIN"),
            Self::Openssl => return Err("apt-get install openssl"),
            Self::Etcd => "etcd",
            Self::Etcdctl => "etcdctl",
            Self::EtcdctlDebian => "etcdctl-debian",
            Self::Etcdutl => "etcdutl",
            Self::KubeApiserver => "kube-apiserver",
            Self::KubeControllerManager => "kube-controller-manager",
            Self::KubeScheduler => "kube-scheduler",
            Self::Kubectl => "kubectl",
            Self::Kubectl125 => "kubectl-1.25",
            Self::Kubectl129 => "kubectl-1.29",
            Self::Helm3 => "helm-3",
            Self::Helm4 => "helm-4",
            Self::KubePeer => "kube-peer",
            Self::KubeScheduling => "kube-scheduling",
            Self::GoClient => "go-client",
            Self::RustClient => "rust-client",
            Self::KubeGoClient => "kube-go-client",
            Self::KubeRustClient => "kube-rust-client",
            Self::KubeAgent => "kube-agent",
            Self::KubeEnvtest => "kube-envtest",
            Self::KubeExtension => "kube-extension",
            Self::Promql => "promql",
            Self::Promtool => "promtool",
            Self::Python => "python",
        })
    }

    /// The program's path, if it exists.
    fn find(self) -> Option<PathBuf> {
        let path = match self {
            Self::Keelson => keelson()?,
            Self::Etcd => std::env::var_os("KEELSON_TEST_ETCD").map_or_else(|| pinned("etcd"), PathBuf::from),
            Self::Etcdctl => pinned("etcdctl"),
            Self::Etcdutl => pinned("etcdutl"),
            Self::EtcdctlDebian => cache_folder().join("peers/etcdctl-debian/etcdctl"),
            Self::Openssl => PathBuf::from("/usr/bin/openssl"),
            Self::KubeApiserver => pinned_kubernetes("kube-apiserver"),
            Self::KubeControllerManager => pinned_kubernetes("kube-controller-manager"),
            Self::KubeScheduler => pinned_kubernetes("kube-scheduler"),
            Self::Kubectl => pinned_kubernetes("kubectl"),
            Self::Kubectl125 => old_kubectl(include_str!("../../peers/kubectl/1.25/go.mod")),
            Self::Kubectl129 => old_kubectl(include_str!("../../peers/kubectl/1.29/go.mod")),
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

    /// The program's path.
    ///
    /// # Panics
    /// If it is missing, or `scripts/test` has not named it in `KEELSON_TEST_PEERS`.
    pub fn require(self) -> PathBuf {
        if let (Ok(peer), Ok(allowed)) = (self.peer(), std::env::var("KEELSON_TEST_PEERS")) {
            assert!(
                allowed.split_whitespace().any(|name| name == peer),
                r#"the first ring does not build {peer}: mark this test #[ignore = "stage kubernetes"]"#
            );
        }
        self.find().unwrap_or_else(|| match self.peer() {
            Ok(peer) => panic!("{self:?} is missing; build it: tests/peers/build.sh {peer}"),
            Err(remedy) => panic!("{self:?} is missing; get it: {remedy}"),
        })
    }
}

/// The cache folder that `tests/peers/build.sh` fills.
pub fn cache_folder() -> PathBuf {
    if let Some(folder) = std::env::var_os("KEELSON_CACHE") {
        return PathBuf::from(folder);
    }
    match std::env::var_os("XDG_CACHE_HOME") {
        Some(folder) => PathBuf::from(folder).join("keelson"),
        None => PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache/keelson"),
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
