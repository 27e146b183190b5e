//! `keelson scheduler`: its flags, and the choice of the API server.
//!
//! # Invariants
//! - A flag overrides the same setting of the file.
//! - The pod's service account is used only if no kubeconfig is named.
//!
//! Source: k8s.io/kubernetes `cmd/kube-scheduler/app/options`, client-go `rest` (`InClusterConfig`).

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, ArgMatches, Command, ValueHint, value_parser};
use keelson_controlplane::components::{
    Component, ConfigurationFile, LeaderElectionSettings, standalone_scheduler,
};
use keelson_go::duration;
use keelson_kubeconfig::{Connection, Token};

use crate::config::{ConfigError, scheduler};

/// The mount of a pod's service account.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const ELECT: &str = "leader-elect";
const RESOURCE_NAME: &str = "leader-elect-resource-name";
const RESOURCE_NAMESPACE: &str = "leader-elect-resource-namespace";
const LEASE_DURATION: &str = "leader-elect-lease-duration";
const RENEW_DEADLINE: &str = "leader-elect-renew-deadline";
const RETRY_PERIOD: &str = "leader-elect-retry-period";

/// The command.
pub(super) fn tree() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let file = |name, help| {
        flag(name, "FILE", help).value_hint(ValueHint::FilePath).value_parser(value_parser!(PathBuf))
    };
    let time = |name, help| {
        let parse = |text: &str| duration::parse_unsigned(text).ok_or("give a duration such as 15s");
        flag(name, "DURATION", help).value_parser(parse)
    };
    Command::new("scheduler")
        .about("Run the scheduler against an external API server")
        .args([
            file(
                "kubeconfig",
                "Kubeconfig with the API server's address and the credentials [default: clientConnection.kubeconfig of \
                 --config, or else the pod's service account]",
            ),
            file("config", "KubeSchedulerConfiguration with the profiles; flags override its settings"),
        ])
        .next_help_heading("Leader election")
        .args([
            flag(ELECT, "BOOL", "Schedule only while holding the Lease; without it only one process may run [default: true]")
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_parser(value_parser!(bool)),
            flag(RESOURCE_NAME, "NAME", "Name of the Lease [default: kube-scheduler]"),
            flag(RESOURCE_NAMESPACE, "NAME", "Namespace of the Lease [default: kube-system]"),
            time(LEASE_DURATION, "Time after its last renewal at which others take the Lease [default: 15s]"),
            time(RENEW_DEADLINE, "Time after its last renewal at which the leader stops scheduling [default: 10s]"),
            time(RETRY_PERIOD, "Time between two attempts to acquire or renew the Lease [default: 2s]"),
            flag("leader-elect-resource-lock", "KIND", "Kind of the lock").value_parser(["leases"]),
        ])
        .next_help_heading("Accepted as by kube-scheduler, without effect")
        .args([
            flag("kube-api-qps", "NUMBER", "Requests are limited by their number in flight, not by a rate")
                .allow_negative_numbers(true)
                .value_parser(value_parser!(f32)),
            flag("kube-api-burst", "NUMBER", "As --kube-api-qps").value_parser(value_parser!(u32)),
            flag("secure-port", "PORT", "No port is opened").value_parser(["0"]),
        ])
        .after_help(
            "The default Lease is that of kube-scheduler, so the two never schedule at once. To run beside it, give a profile \
             with another schedulerName, and another Lease.\n\n\
             Examples:\n  keelson scheduler --kubeconfig=scheduler.conf\n  \
             keelson scheduler --config=batch.yaml --leader-elect-resource-name=batch-scheduler",
        )
}

/// The scheduler that the flags describe.
pub(super) fn component(matches: &ArgMatches, identity: &str) -> Result<Box<dyn Component>, ConfigError> {
    let file = settings(matches)?;
    let connection = match &file.kubeconfig {
        Some(path) => super::read_kubeconfig(path)?,
        None => in_cluster(|name| std::env::var(name).ok(), Path::new(SERVICE_ACCOUNT))?,
    };
    let server = connection.server.clone();
    let api = super::connect(connection)?;
    let profiles: Vec<&str> =
        file.configuration.profiles.iter().map(|profile| &*profile.scheduler_name).collect();
    tracing::info!(server, profiles = profiles.join(","), "starting the scheduler");
    Ok(Box::new(standalone_scheduler(api, identity, file)))
}

/// The file, or the defaults, with the flags applied.
fn settings(matches: &ArgMatches) -> Result<ConfigurationFile, ConfigError> {
    let path = |name: &str| matches.get_one::<PathBuf>(name);
    let mut file = path("config").map(|path| scheduler::read_file(path)).transpose()?.unwrap_or_default();
    file.kubeconfig = path("kubeconfig").cloned().or(file.kubeconfig);
    let text = |name: &str, old: String| matches.get_one::<String>(name).cloned().unwrap_or(old);
    let time = |name: &str, old: Duration| matches.get_one::<Duration>(name).copied().unwrap_or(old);
    let old = file.leader_election;
    file.leader_election = LeaderElectionSettings {
        leader_elect: matches.get_one(ELECT).copied().unwrap_or(old.leader_elect),
        resource_name: text(RESOURCE_NAME, old.resource_name),
        resource_namespace: text(RESOURCE_NAMESPACE, old.resource_namespace),
        lease_duration: time(LEASE_DURATION, old.lease_duration),
        renew_deadline: time(RENEW_DEADLINE, old.renew_deadline),
        retry_period: time(RETRY_PERIOD, old.retry_period),
    };
    file.leader_election.check().map_err(|error| {
        ConfigError::contradiction(format!("with the --{ELECT} flags, {}", error.fault()), error.remedy)
    })?;
    Ok(file)
}

/// The connection of a process in a pod. The token is read for each request, since the kubelet replaces it.
fn in_cluster(variable: impl Fn(&str) -> Option<String>, account: &Path) -> Result<Connection, ConfigError> {
    let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
    let Some((host, port)) = variable("KUBERNETES_SERVICE_HOST").zip(variable("KUBERNETES_SERVICE_PORT"))
    else {
        return Err(ConfigError::contradiction(
            "no kubeconfig is given, and KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set as in a pod",
            "give --kubeconfig=FILE",
        ));
    };
    let read = |path: &Path| {
        std::fs::read(path).map_err(|error| {
            ConfigError::contradiction(
                format!("cannot read {}: {error}", path.display()),
                "set automountServiceAccountToken: true in the pod, or give --kubeconfig=FILE",
            )
        })
    };
    let token = account.join("token");
    read(&token)?;
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    Ok(Connection {
        server: format!("https://{host}:{port}"),
        ca: read(&account.join("ca.crt"))?,
        token: Some(Token::File(token)),
        ..Connection::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(flags: &[&str]) -> Result<ConfigurationFile, ConfigError> {
        settings(&tree().try_get_matches_from([&["scheduler"], flags].concat()).unwrap())
    }

    #[test]
    fn flags_override_the_file_and_the_result_is_checked() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("scheduler.yaml");
        let text = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n\
                    clientConnection: {kubeconfig: a}\nleaderElection: {leaderElect: false, resourceName: b, leaseDuration: 1m}";
        std::fs::write(&path, text).unwrap();
        let config = format!("--config={}", path.display());
        let plain =
            with(&[&config, "--kube-api-qps=-1", "--kube-api-burst", "5000", "--secure-port=0"]).unwrap();
        assert_eq!(plain, ConfigurationFile::parse(text.as_bytes()).unwrap());

        let flags = ["--kubeconfig=c", "--leader-elect", "--leader-elect-resource-namespace=d"];
        let changed = with(&[&flags[..], &[&config, "--leader-elect-renew-deadline=30s"]].concat()).unwrap();
        let expected = LeaderElectionSettings {
            leader_elect: true,
            resource_namespace: "d".to_owned(),
            renew_deadline: Duration::from_secs(30),
            ..plain.leader_election
        };
        assert_eq!((changed.kubeconfig, changed.leader_election), (Some("c".into()), expected));

        let error = with(&["--leader-elect-renew-deadline=30s"]).unwrap_err();
        assert!(error.to_string().contains("leaseDuration: invalid value 15s"), "{error}");
        assert!(with(&["--leader-elect-resource-name=a/b"]).is_err());
        assert!(!with(&["--leader-elect=false"]).unwrap().leader_election.leader_elect);
    }

    #[test]
    fn a_pod_connects_with_its_service_account() {
        let account = tempfile::tempdir().unwrap();
        let at = |host: &str| {
            let variable = |name: &str| Some(if name.ends_with("HOST") { host } else { "443" }.to_owned());
            in_cluster(variable, account.path())
        };
        assert!(at("").unwrap_err().remedy().starts_with("give --kubeconfig"));
        assert!(at("10.96.0.1").unwrap_err().remedy().contains("automountServiceAccountToken"));
        std::fs::write(account.path().join("token"), "secret").unwrap();
        std::fs::write(account.path().join("ca.crt"), "authority").unwrap();
        let connection = at("fd00::1").unwrap();
        assert_eq!((&*connection.server, &*connection.ca), ("https://[fd00::1]:443", &b"authority"[..]));
        assert!(connection.token == Some(Token::File(account.path().join("token"))));
        assert_eq!(at("10.96.0.1").unwrap().server, "https://10.96.0.1:443");
    }
}
