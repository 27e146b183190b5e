//! A node as kubeadm would leave it: a containerd with upstream's CNI plug-ins at the usual paths, and the real kubelet's command.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use keelson_tests::environment::cache_folder;
use keelson_tests::peers::kubernetes_version;
use serde_json::json;

use super::{ADDRESS, Image, registry, tools};

pub(super) const SOCKET: &str = "/run/containerd/containerd.sock";
pub(super) const CONFIG: &str = "/etc/containerd/config.toml";
pub(super) const CLUSTER_DNS: &str = "10.96.0.10";
const PAUSE: &str = "registry.test/pause:1";

/// Writes the configuration of containerd and of the pods' network.
pub(super) fn configure() {
    registry::push(PAUSE, &Image::busybox().config("Cmd", json!(["idle"])));
    // The machine's own files show through in a world.
    for folder in ["/etc/containerd", "/etc/cni/net.d"] {
        fs::remove_dir_all(folder).ok();
        fs::create_dir_all(folder).expect("a folder");
    }
    registry::announce(Path::new("/etc/containerd/certs.d"));
    // Without CAP_SYS_RESOURCE no sandbox starts unless OOM scores are restricted.
    let config = format!(
        r#"version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
disable_apparmor = true
restrict_oom_score_adj = true
cni.bin_dir = "{}"
registry.config_path = "/etc/containerd/certs.d"
"#,
        tools().join("cni").display()
    );
    fs::write(CONFIG, config).expect("a file");
    let addresses =
        json!({"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]});
    let bridge = json!({"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true, "ipam": addresses});
    let network = json!({"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]});
    fs::write("/etc/cni/net.d/10-pods.conflist", network.to_string()).expect("a file");
}

/// A program of the pinned Kubernetes release, or the one that a variable names.
pub(super) fn upstream(name: &str, variable: &str) -> PathBuf {
    let pinned = || cache_folder().join(format!("peers/{name}-{}/{name}", kubernetes_version()));
    let path = std::env::var_os(variable).map_or_else(pinned, PathBuf::from);
    assert!(path.is_file(), "{} is missing: build it with tests/peers/build.sh {name}", path.display());
    path
}

/// The kubelet, with its defaults wherever a world allows them.
pub(super) fn kubelet(folder: &Path, authority: &Path) -> Command {
    let configuration = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": authority}},
        "clusterDNS": [CLUSTER_DNS],
        "clusterDomain": "cluster.local",
        "cgroupDriver": "cgroupfs",
        "failCgroupV1": false,
        "failSwapOn": false,
        "oomScoreAdj": 0,
        "makeIPTablesUtilChains": false,
        "evictionHard": {"memory.available": "1Mi"},
        "volumePluginDir": "/var/lib/kubelet/volume-plugins",
    });
    let file = folder.join("kubelet.json");
    fs::write(&file, configuration.to_string()).expect("a file");
    let mut command = Command::new(upstream("kubelet", "KEELSON_TEST_KUBELET"));
    command.arg("--config").arg(file).arg(format!("--node-ip={ADDRESS}"));
    command
}
