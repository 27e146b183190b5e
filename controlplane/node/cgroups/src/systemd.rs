//! Transient slices of systemd, managed through its own D-Bus client, `busctl`.
//!
//! # Invariants
//! - systemd knows every limit that is in a slice's files; it would reset any other at its next reload.
//!
//! Source: `org.freedesktop.systemd1(5)`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::hierarchies::Version;
use crate::limits::{CPU_PERIOD, Limits, SHARES_MAX, SHARES_MIN, positive, weight};

/// systemd stores a quota in whole percent of a core.
const QUOTA_STEP: u64 = 10_000;

/// The name, D-Bus type and value of a unit's property.
type Property = [String; 3];

pub(crate) struct Systemd {
    pub(crate) busctl: PathBuf,
}

impl Systemd {
    /// The machine's systemd, found as `sd_booted(3)` finds it.
    pub(crate) fn running() -> io::Result<Systemd> {
        if !Path::new("/run/systemd/system").is_dir() {
            let message = "the cgroup driver is \"systemd\", but systemd does not run on this machine: \
                           configure the container runtime and --cgroup-driver for \"cgroupfs\"";
            return Err(io::Error::new(ErrorKind::Unsupported, message));
        }
        Ok(Systemd { busctl: "busctl".into() })
    }

    /// Starts the slice of a cgroup, or updates it if it is loaded.
    pub(crate) fn ensure(&self, cgroup: &str, version: Version, limits: &Limits) -> io::Result<()> {
        let unit = unit(cgroup);
        let resources = resources(version, limits);
        let switch = |name: &str, value: bool| [name.to_owned(), "b".to_owned(), value.to_string()];
        // Without default dependencies a shutdown does not stop the slice before the agent and the runtime.
        let mut all = vec![switch("DefaultDependencies", false), switch("MemoryAccounting", true)];
        if version == Version::V1 {
            all.push(switch("CPUAccounting", true));
        }
        all.extend(resources.iter().cloned());
        let start = ["StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "replace"];
        let Err(not_started) = self.call(&start, &[array(&all), vec!["0".to_owned()]].concat()) else {
            return Ok(());
        };
        let updated = self.call(&["SetUnitProperties", "sba(sv)", unit, "true"], &array(&resources));
        updated.map_err(|error| {
            io::Error::other(format!("cannot start or update {unit}: {not_started}; {error}"))
        })
    }

    /// Stops the slice of a cgroup, and the units in it.
    pub(crate) fn stop(&self, cgroup: &str) -> io::Result<()> {
        match self.call(&["StopUnit", "ss", unit(cgroup), "replace"], &[]) {
            Err(error) if !error.to_string().contains("not loaded") => Err(error),
            _ => Ok(()),
        }
    }

    fn call(&self, method: &[&str], arguments: &[String]) -> io::Result<()> {
        let output = Command::new(&self.busctl)
            // It would report its exit in the name of the agent's unit.
            .env_remove("NOTIFY_SOCKET")
            .args([
                "call",
                "org.freedesktop.systemd1",
                "/org/freedesktop/systemd1",
                "org.freedesktop.systemd1.Manager",
            ])
            .args(method)
            .args(arguments)
            .stdin(Stdio::null())
            .output()
            .map_err(|error| {
                io::Error::other(format!(
                    "cannot run busctl, which the cgroup driver \"systemd\" needs: {error}"
                ))
            })?;
        if output.status.success() {
            return Ok(());
        }
        Err(io::Error::other(format!("{}: {}", method[0], String::from_utf8_lossy(&output.stderr).trim())))
    }
}

fn unit(cgroup: &str) -> &str {
    cgroup.rsplit('/').next().unwrap_or(cgroup)
}

fn resources(version: Version, limits: &Limits) -> Vec<Property> {
    // The largest number is systemd's infinity.
    let number = |name: &str, value: Option<u64>| {
        [name.to_owned(), "t".to_owned(), value.unwrap_or(u64::MAX).to_string()]
    };
    let limit = |limit| positive(limit).map(i64::unsigned_abs);
    let per_second = |quota: u64| {
        quota.saturating_mul(1_000_000 / CPU_PERIOD).div_ceil(QUOTA_STEP).saturating_mul(QUOTA_STEP)
    };
    let mut properties = vec![
        number("CPUQuotaPerSecUSec", limit(limits.cpu_quota).map(per_second)),
        number(if version == Version::V1 { "MemoryLimit" } else { "MemoryMax" }, limit(limits.memory)),
        number("TasksMax", limit(limits.pids)),
    ];
    properties.extend(limits.cpu_shares.map(|shares| match version {
        Version::V1 => number("CPUShares", Some(shares.clamp(SHARES_MIN, SHARES_MAX))),
        Version::V2 => number("CPUWeight", Some(weight(shares))),
    }));
    properties
}

/// An array as arguments of `busctl`: its length, then its elements.
fn array(properties: &[Property]) -> Vec<String> {
    [properties.len().to_string()].into_iter().chain(properties.iter().flatten().cloned()).collect()
}
