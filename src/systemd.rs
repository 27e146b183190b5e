//! The units that run a machine of a cluster, and `systemctl`.

use std::path::Path;
use std::process::{Command, Stdio};

use keelson_join::Error;

/// A unit of the package.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unit {
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
}

pub(crate) const SERVER: Unit =
    Unit { name: "keelson-server.service", text: include_str!("../packaging/keelson-server.service") };
pub(crate) const JOIN: Unit =
    Unit { name: "keelson-join.service", text: include_str!("../packaging/keelson-join.service") };

/// Whether systemd runs this machine, as `sd_booted(3)` decides it.
pub(crate) fn is_running() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The output of a `systemctl` that succeeds.
pub(crate) fn systemctl(arguments: &[&str]) -> Result<String, Error> {
    let failed = |said: &str| {
        Error::new(format!("systemctl {}: {}", arguments.join(" "), said.trim()), "run it as root")
    };
    let output = Command::new("systemctl")
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| failed(&error.to_string()))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(failed(&String::from_utf8_lossy(&output.stderr))),
    }
}

pub(crate) fn is_enabled(unit: &str) -> bool {
    is_running() && systemctl(&["is-enabled", unit]).is_ok()
}

/// The enabled unit whose server has this data folder.
pub(crate) fn unit_of_server(data_dir: &Path) -> Option<&'static str> {
    let flag = format!("--data-dir={} ", data_dir.canonicalize().ok()?.display());
    let has_it = |unit: &&str| {
        is_enabled(unit)
            && systemctl(&["show", "--property=ExecStart", unit]).is_ok_and(|shown| shown.contains(&flag))
    };
    [SERVER.name, JOIN.name].into_iter().find(has_it)
}
