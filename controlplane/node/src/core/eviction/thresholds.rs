//! Eviction signals and their thresholds, in the syntax of the kubelet's flags.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use keelson_schema::resource::Quantity;
use keelson_schema::special::quantity;

/// A supply of the node that pods can use up, in the order in which shortages are dealt with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    /// The memory of the cgroup `kubepods`. It has the thresholds of [`Signal::Memory`].
    AllocatableMemory,
    NodeFs,
    NodeFsInodes,
    ImageFs,
    ImageFsInodes,
    Pids,
}

const NAMES: [(Signal, &str); 6] = [
    (Signal::Memory, "memory.available"),
    (Signal::NodeFs, "nodefs.available"),
    (Signal::NodeFsInodes, "nodefs.inodesFree"),
    (Signal::ImageFs, "imagefs.available"),
    (Signal::ImageFsInodes, "imagefs.inodesFree"),
    (Signal::Pids, "pid.available"),
];

/// A condition of a Node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Memory,
    Disk,
    Pids,
}

impl Pressure {
    pub const ALL: [Pressure; 3] = [Pressure::Memory, Pressure::Disk, Pressure::Pids];

    /// Type, status, reason and message of the condition.
    pub fn condition(self, holds: bool) -> [&'static str; 4] {
        match (self, holds) {
            (Self::Memory, true) => [
                "MemoryPressure",
                "True",
                "KubeletHasInsufficientMemory",
                "kubelet has insufficient memory available",
            ],
            (Self::Memory, false) => [
                "MemoryPressure",
                "False",
                "KubeletHasSufficientMemory",
                "kubelet has sufficient memory available",
            ],
            (Self::Disk, true) => {
                ["DiskPressure", "True", "KubeletHasDiskPressure", "kubelet has disk pressure"]
            }
            (Self::Disk, false) => {
                ["DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"]
            }
            (Self::Pids, true) => {
                ["PIDPressure", "True", "KubeletHasInsufficientPID", "kubelet has insufficient PID available"]
            }
            (Self::Pids, false) => {
                ["PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"]
            }
        }
    }
}

impl Signal {
    /// The resource that messages name.
    pub fn resource(self) -> &'static str {
        match self {
            Self::Memory | Self::AllocatableMemory => "memory",
            Self::NodeFs | Self::ImageFs => "ephemeral-storage",
            Self::NodeFsInodes | Self::ImageFsInodes => "inodes",
            Self::Pids => "pids",
        }
    }

    pub fn pressure(self) -> Pressure {
        match self {
            Self::Memory | Self::AllocatableMemory => Pressure::Memory,
            Self::Pids => Pressure::Pids,
            _ => Pressure::Disk,
        }
    }

    /// The signal under which its thresholds are configured.
    pub(super) fn configured(self) -> Signal {
        if self == Self::AllocatableMemory { Self::Memory } else { self }
    }
}

impl FromStr for Signal {
    type Err = String;

    fn from_str(text: &str) -> Result<Signal, String> {
        let found = NAMES.into_iter().find(|(_, name)| name.eq_ignore_ascii_case(text.trim()));
        found
            .map(|(signal, _)| signal)
            .ok_or_else(|| format!("expected one of the signals {}", NAMES.map(|(_, name)| name).join(", ")))
    }
}

impl fmt::Display for Signal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(
            NAMES
                .iter()
                .find(|(signal, _)| signal == self)
                .map_or("allocatableMemory.available", |(_, name)| name),
        )
    }
}

/// A quantity, or a share of the capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    Absolute(u64),
    PerMillion(u32),
}

impl Amount {
    pub fn of(self, capacity: u64) -> u64 {
        match self {
            Amount::Absolute(amount) => amount,
            Amount::PerMillion(share) => (u128::from(capacity) * u128::from(share) / 1_000_000) as u64,
        }
    }
}

impl FromStr for Amount {
    type Err = String;

    /// As for the kubelet, `100%` switches a threshold off.
    fn from_str(text: &str) -> Result<Amount, String> {
        let read = match text.trim().strip_suffix('%') {
            Some(percent) => {
                let percent = percent.parse::<f64>().ok().filter(|percent| (0.0..=100.0).contains(percent));
                percent.map(|percent| Amount::PerMillion((percent * 10_000.0).round() as u32 % 1_000_000))
            }
            None => whole(text.trim()).map(Amount::Absolute),
        };
        read.ok_or_else(|| "expected a quantity such as 100Mi, or a percentage from 0% to 100%".to_owned())
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Amount::Absolute(amount) => out.write_str(&binary(amount)),
            Amount::PerMillion(share) => write!(out, "{}%", f64::from(share) / 10_000.0),
        }
    }
}

/// The `--eviction-*` flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Thresholds {
    pub hard: BTreeMap<Signal, Amount>,
    /// Each with the time for which it must be met.
    pub soft: BTreeMap<Signal, (Amount, Duration)>,
    /// The amount above a met threshold at which it is no longer met.
    pub minimum_reclaim: BTreeMap<Signal, Amount>,
    /// The longest grace period of a pod under a soft threshold.
    pub pod_grace_period_max: Duration,
    /// The time for which a condition outlasts its cause.
    pub pressure_transition_period: Duration,
}

/// A quantity that is not negative, rounded up.
pub(super) fn whole(text: &str) -> Option<u64> {
    Quantity::parse(text)?.value().try_into().ok()
}

/// A number as a quantity, with a binary suffix if it has one.
pub fn binary(amount: u64) -> String {
    let text = if amount.is_multiple_of(1024) { format!("{}Ki", amount / 1024) } else { amount.to_string() };
    quantity::canonical(&text).map_or_else(|_| text.clone(), std::borrow::Cow::into_owned)
}
