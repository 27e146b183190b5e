//! containerd's configuration file: version 2 for containerd 1.6 and 1.7, version 3 for 2.x.
//!
//! # Invariants
//! - Every path that containerd lets us choose is below the agent's folders, and nothing is imported from `/etc/containerd`.
//!
//! Source: containerd `docs/cri/config.md`.

use std::path::Path;

use serde_json::json;

use crate::Installation;
use crate::images::pause;

/// The abilities of the machine that containerd must be told about.
#[derive(Clone, Copy, Debug)]
pub(super) struct Abilities {
    pub(super) apparmor: bool,
    /// Without it runc fails on every sandbox, whose score is -998.
    pub(super) lowers_oom_score: bool,
}

/// A path as a TOML string, whose escapes are JSON's.
fn quoted(path: &Path) -> String {
    json!(path.to_string_lossy()).to_string()
}

pub(super) fn render(installation: &Installation, abilities: Abilities) -> String {
    let Installation { state_dir, programs, snapshotter, systemd_cgroup, .. } = installation;
    let network = installation.network_paths();
    let [root, certs] = ["root", "certs.d"].map(|name| quoted(&installation.containerd_file(name)));
    let [state, runc_root] = ["containerd", "runc"].map(|name| quoted(&state_dir.join(name)));
    let [socket, runc] = [&installation.socket(), &programs.runc].map(|path| quoted(path));
    let [cni_bin, cni_conf] = [&network.cni_bin_dir, &network.cni_conf_dir].map(|path| quoted(path));
    let (no_apparmor, restricted, pause) = (!abilities.apparmor, !abilities.lowers_oom_score, pause::NAME);
    let is_version_2 = programs.release() >= (2, 0);
    let (version, runtime, images) = match is_version_2 {
        true => (3, r#"plugins."io.containerd.cri.v1.runtime""#, r#"plugins."io.containerd.cri.v1.images""#),
        false => (2, r#"plugins."io.containerd.grpc.v1.cri""#, r#"plugins."io.containerd.grpc.v1.cri""#),
    };
    // The keys that have moved: those of the runtime's table and its subtables, and the list of CNI folders.
    let (moved, cni_bin) = match is_version_2 {
        true => (
            format!(
                "\n[{images}]\nsnapshotter = \"{snapshotter}\"\nuse_local_image_pull = true\n\n\
                 [{images}.pinned_images]\nsandbox = \"{pause}\""
            ),
            if programs.release() >= (2, 1) {
                format!("bin_dirs = [{cni_bin}]")
            } else {
                format!("bin_dir = {cni_bin}")
            },
        ),
        false => (
            format!("sandbox_image = \"{pause}\"\n\n[{runtime}.containerd]\nsnapshotter = \"{snapshotter}\""),
            format!("bin_dir = {cni_bin}"),
        ),
    };
    format!(
        r#"# Written by the Keelson node agent at each start; changes are lost. Registries are configured in certs.d.
version = {version}
root = {root}
state = {state}
imports = []
# It would create /opt/containerd.
disabled_plugins = ["io.containerd.internal.v1.opt"]

[grpc]
address = {socket}

# It warns twice at the ordinary end of each container.
[debug]
level = "error"

# At its start it kills the containers of a shim that has not answered in this time; 5 s can be too short on a busy machine.
[timeouts]
"io.containerd.timeout.shim.load" = "30s"

# It would listen on /var/run/nri.
[plugins."io.containerd.nri.v1.nri"]
disable = true

[{runtime}]
disable_apparmor = {no_apparmor}
restrict_oom_score_adj = {restricted}
netns_mounts_under_state_dir = true
enable_unprivileged_ports = true
enable_unprivileged_icmp = true
{moved}

[{runtime}.containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"

[{runtime}.containerd.runtimes.runc.options]
BinaryName = {runc}
Root = {runc_root}
SystemdCgroup = {systemd_cgroup}

[{runtime}.cni]
{cni_bin}
conf_dir = {cni_conf}

[{images}.registry]
config_path = {certs}
"#
    )
}
