//! The agent's flags for eviction, reserved resources and the machine's shutdown.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, value_parser};
use keelson_agent::{Amount, Reserved, Signal, Thresholds};

use super::{ConfigError, all, flag, is_given, list, one, value};

/// The kubelet's, which has none for processes.
const HARD: &str = "memory.available<100Mi,nodefs.available<10%,nodefs.inodesFree<5%,imagefs.available<15%,imagefs.inodesFree<5%";
const PIDS_HARD: Amount = Amount::PerMillion(100_000);
/// Within the `TimeoutStopSec` of the packaged units.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(300);

pub(super) fn flags() -> [Arg; 9] {
    let threshold = |text: &str| by_signal(text, '<', str::parse::<Amount>);
    [
        list(
            flag(
                "system-reserved",
                "RESOURCE=QUANTITY",
                "cpu, memory, ephemeral-storage and pid that pods do not get [default: pid=500, and a sixteenth of the memory, from \
                 256Mi to 2Gi and at most a fifth; with another runtime none]",
            ),
            Reserved::parse_item,
        ),
        list(
            flag("kube-reserved", "RESOURCE=QUANTITY", "A further reservation [default: on a server's node, as much memory again]"),
            Reserved::parse_item,
        ),
        list(
            flag(
                "eviction-hard",
                "SIGNAL<AMOUNT",
                "Thresholds that evict pods at once; empty for none. With the own containerd the default has pid.available<10% too",
            ),
            threshold,
        )
        .default_value(HARD),
        list(flag("eviction-soft", "SIGNAL<AMOUNT", "Thresholds that evict pods after a grace period"), threshold),
        list(flag("eviction-soft-grace-period", "SIGNAL=DURATION", "Time for which each soft threshold must be met"), |text| {
            by_signal(text, '=', duration)
        }),
        list(flag("eviction-minimum-reclaim", "SIGNAL=AMOUNT", "Amount that an eviction frees beyond its threshold"), |text| {
            by_signal(text, '=', str::parse::<Amount>)
        }),
        flag("eviction-max-pod-grace-period", "SECONDS", "Longest grace period of a pod under a soft threshold")
            .value_parser(value_parser!(u32))
            .default_value("0"),
        flag("eviction-pressure-transition-period", "DURATION", "Time for which a pressure condition outlasts its cause")
            .value_parser(duration)
            .default_value("5m"),
        flag(
            "shutdown-grace-period",
            "DURATION",
            "Longest grace period of a pod when systemd shuts the machine down; 0s stops no pod [default: 5m; with another runtime 0s]",
        )
        .value_parser(duration),
    ]
    // So that a flag of the operator replaces one that a server passes.
    .map(|arg| arg.action(ArgAction::Set))
}

fn by_signal<T>(
    text: &str,
    separator: char,
    parse: fn(&str) -> Result<T, String>,
) -> Result<(Signal, T), String> {
    let (signal, rest) = text
        .split_once(separator)
        .ok_or_else(|| format!("expected a signal such as memory.available, then {separator}"))?;
    Ok((signal.parse()?, parse(rest)?))
}

fn duration(text: &str) -> Result<Duration, String> {
    keelson_go::duration::parse_unsigned(text.trim())
        .ok_or_else(|| "expected a duration such as 1m30s".to_owned())
}

fn map<K: Ord + Clone + Send + Sync + 'static, V: Clone + Send + Sync + 'static>(
    matches: &ArgMatches,
    name: &str,
) -> BTreeMap<K, V> {
    all::<(K, V)>(matches, name).into_iter().collect()
}

/// `--system-reserved` and `--kube-reserved`. `is_own`, here and below: the agent has its own containerd.
pub(super) fn reserved(matches: &ArgMatches, is_own: bool) -> [Reserved; 2] {
    let [system, kube] = ["system-reserved", "kube-reserved"].map(|name| Reserved(map(matches, name)));
    [if is_own && !is_given(matches, "system-reserved") { Reserved::for_system() } else { system }, kube]
}

pub(super) fn shutdown_grace_period(matches: &ArgMatches, is_own: bool) -> Duration {
    one(matches, "shutdown-grace-period").or(is_own.then_some(SHUTDOWN_GRACE_PERIOD)).unwrap_or_default()
}

pub(super) fn thresholds(matches: &ArgMatches, is_own: bool) -> Result<Thresholds, ConfigError> {
    let mut hard = map(matches, "eviction-hard");
    if is_own && !is_given(matches, "eviction-hard") {
        hard.insert(Signal::Pids, PIDS_HARD);
    }
    let periods: BTreeMap<Signal, Duration> = map(matches, "eviction-soft-grace-period");
    let with_period = |(signal, amount): (Signal, Amount)| match periods.get(&signal) {
        Some(period) => Ok((signal, (amount, *period))),
        None => Err(ConfigError::contradiction(
            format!("--eviction-soft: {signal} has no grace period"),
            format!("give --eviction-soft-grace-period={signal}=1m"),
        )),
    };
    Ok(Thresholds {
        hard,
        soft: all(matches, "eviction-soft").into_iter().map(with_period).collect::<Result<_, _>>()?,
        minimum_reclaim: map(matches, "eviction-minimum-reclaim"),
        pod_grace_period_max: Duration::from_secs(
            value::<u32>(matches, "eviction-max-pod-grace-period").into(),
        ),
        pressure_transition_period: value(matches, "eviction-pressure-transition-period"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(flags: &str) -> Result<Thresholds, String> {
        let words: Vec<String> =
            format!("--kubeconfig=/ {flags}").split_whitespace().map(str::to_owned).collect();
        let matches = super::super::matches(&words).map_err(|error| error.to_string())?;
        thresholds(&matches, true).map_err(|error| error.to_string())
    }

    #[test]
    fn given_thresholds_replace_the_defaults() {
        assert_eq!(read("").unwrap().hard.len(), 6);
        assert!(read("--eviction-hard=").unwrap().hard.is_empty());
        let hard = read("--eviction-hard=pid.available<1 --eviction-hard=nodefs.available<1Ki").unwrap().hard;
        assert_eq!(hard, [(Signal::NodeFs, Amount::Absolute(1024))].into());
    }

    #[test]
    fn a_wrong_flag_is_told_what_is_allowed() {
        for (flag, expected) in [
            ("--eviction-hard=memory<1Gi", "memory.available, nodefs.available"),
            ("--eviction-hard=memory.available=1Gi", "then <"),
            ("--eviction-hard=memory.available<1GB", "such as 100Mi"),
            ("--eviction-soft=memory.available<1Gi", "memory.available has no grace period"),
            ("--kube-reserved=ram=1Gi", "cpu, memory, ephemeral-storage, pid"),
        ] {
            let said = read(flag).unwrap_err();
            assert!(said.contains(expected), "{said}");
        }
    }
}
