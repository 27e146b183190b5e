//! The reader of a KubeSchedulerConfiguration.
//!
//! # Invariants
//! - A file that kube-scheduler refuses is refused.
//! - An accepted file gives upstream's plugins, weights and arguments (`controlplane/scheduler/tests/configuration.rs`).
//! - A setting that could change a decision is followed or refused, never ignored.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/apis/config/{v1,validation}`.

mod args;
mod field;
mod plugins;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use keelson_schema::{names, yaml};
use serde_json::Value;

use self::field::{Field, INTEGER_MAX, Result};
use crate::profile::{Configuration, Profile};

const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";

/// The first fault of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigurationError {
    /// The field, such as `profiles[0].plugins.score.enabled[1].name`; empty for the file as a whole.
    pub path: String,
    /// The fault, with the value.
    pub problem: String,
    /// The allowed values, or the change that helps.
    pub remedy: String,
}

impl ConfigurationError {
    /// The path and the problem, without the remedy.
    pub fn fault(&self) -> String {
        let colon = if self.path.is_empty() { "" } else { ": " };
        format!("{}{colon}{}", self.path, self.problem)
    }
}

impl fmt::Display for ConfigurationError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}; {}", self.fault(), self.remedy)
    }
}

impl std::error::Error for ConfigurationError {}

/// All that a KubeSchedulerConfiguration says. The default is that of a file without settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigurationFile {
    /// The settings that decisions depend on.
    pub configuration: Configuration,
    /// `leaderElection`.
    pub leader_election: LeaderElectionSettings,
    /// `clientConnection.kubeconfig`.
    pub kubeconfig: Option<PathBuf>,
    /// Entries that have no effect, here or upstream, and may be misspelled.
    pub warnings: Vec<String>,
}

/// The election among schedulers that run as processes of their own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderElectionSettings {
    /// Whether there is one.
    pub leader_elect: bool,
    /// The name of the Lease.
    pub resource_name: String,
    /// Its namespace.
    pub resource_namespace: String,
    /// The time after its last renewal at which others take the Lease.
    pub lease_duration: Duration,
    /// The time after its last renewal at which the leader stops.
    pub renew_deadline: Duration,
    /// The time between two attempts to acquire or renew it.
    pub retry_period: Duration,
}

impl Default for LeaderElectionSettings {
    fn default() -> LeaderElectionSettings {
        LeaderElectionSettings {
            leader_elect: true,
            resource_name: "kube-scheduler".to_owned(),
            resource_namespace: "kube-system".to_owned(),
            lease_duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            retry_period: Duration::from_secs(2),
        }
    }
}

impl LeaderElectionSettings {
    /// Checks the settings of an election that takes place.
    ///
    /// # Errors
    /// A name that no Lease can have, or times with which two could lead at once.
    pub fn check(&self) -> Result<()> {
        let refuse = |name: &str, problem: String, remedy: String| {
            Err(ConfigurationError { path: format!("leaderElection.{name}"), problem, remedy })
        };
        if !self.leader_elect {
            return Ok(());
        }
        let LeaderElectionSettings { lease_duration, renew_deadline, retry_period, .. } = *self;
        for (name, value, faults) in [
            ("resourceName", &self.resource_name, names::dns_subdomain(&self.resource_name)),
            ("resourceNamespace", &self.resource_namespace, names::dns_label(&self.resource_namespace)),
        ] {
            if !faults.is_empty() {
                return refuse(name, format!("invalid value {value:?}"), faults.join("; "));
            }
        }
        if retry_period.is_zero() {
            return refuse("retryPeriod", "invalid value 0s".to_owned(), "give a time above zero".to_owned());
        }
        if lease_duration <= renew_deadline {
            let remedy = format!("give more than renewDeadline, which is {renew_deadline:?}");
            return refuse("leaseDuration", format!("invalid value {lease_duration:?}"), remedy);
        }
        // client-go's bound: a retry with its jitter must fit.
        if renew_deadline <= retry_period.saturating_add(retry_period / 5) {
            let remedy = format!("give more than 1.2 times retryPeriod, which is {retry_period:?}");
            return refuse("renewDeadline", format!("invalid value {renew_deadline:?}"), remedy);
        }
        Ok(())
    }
}

impl Configuration {
    /// Reads the profiles and back-offs of a KubeSchedulerConfiguration in YAML or JSON.
    ///
    /// # Errors
    /// As [`ConfigurationFile::parse`].
    pub fn parse(bytes: &[u8]) -> Result<Configuration> {
        ConfigurationFile::parse(bytes).map(|file| file.configuration)
    }
}

impl ConfigurationFile {
    /// Reads a KubeSchedulerConfiguration in YAML or JSON.
    ///
    /// # Errors
    /// The file is invalid, or asks for something that is not supported.
    pub fn parse(bytes: &[u8]) -> Result<ConfigurationFile> {
        let document = document(bytes)?;
        let root = Field::root(&document);
        // First, since the fields of another version or kind are all unknown.
        for (name, expected) in [("apiVersion", API_VERSION), ("kind", KIND)] {
            if root.get(name).text() != Ok(expected) {
                return Err(root.get(name).invalid(expected));
            }
        }
        root.allow_only(&[
            "apiVersion",
            "kind",
            "profiles",
            "percentageOfNodesToScore",
            "podInitialBackoffSeconds",
            "podMaxBackoffSeconds",
            "leaderElection",
            "clientConnection",
            "extenders",
            "parallelism",
            "enableProfiling",
            "enableContentionProfiling",
            "delayCacheUntilActive",
        ])?;
        if let Some(extender) = root.get("extenders").items()?.first() {
            let remedy = "remove it, or run a kube-scheduler for the pods that need it";
            return Err(extender.error("extenders are not supported", remedy));
        }
        root.get("parallelism").integer(1..=INTEGER_MAX, 1)?;
        for name in ["enableProfiling", "enableContentionProfiling", "delayCacheUntilActive"] {
            root.get(name).switch(false)?;
        }
        let (defaults, mut warnings) = (Configuration::default(), Vec::new());
        let pod_initial_backoff =
            root.get("podInitialBackoffSeconds").seconds(1, defaults.pod_initial_backoff)?;
        let configuration = Configuration {
            profiles: profiles(&root, &mut warnings)?,
            pod_initial_backoff,
            pod_max_backoff: root
                .get("podMaxBackoffSeconds")
                .seconds(pod_initial_backoff.as_secs(), defaults.pod_max_backoff)?,
        };
        Ok(ConfigurationFile {
            configuration,
            leader_election: leader_election(&root.get("leaderElection"))?,
            kubeconfig: kubeconfig(&root.get("clientConnection"))?,
            warnings,
        })
    }
}

/// The only document of a file.
fn document(bytes: &[u8]) -> Result<Value> {
    let refuse = |problem: String, remedy: &str| ConfigurationError {
        path: String::new(),
        problem,
        remedy: remedy.into(),
    };
    let malformed = |problem: String| refuse(problem, "give valid YAML or JSON");
    let converted =
        yaml::file_to_json(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).map_err(malformed)?;
    if let Some(duplicates) = converted.duplicates {
        return Err(refuse(duplicates.replace("\n ", ""), "give each key only once"));
    }
    if converted.documents_left_out > 0 {
        let remedy = "give one document; it can have several profiles";
        return Err(refuse("the file has several documents".to_owned(), remedy));
    }
    serde_json::from_slice(&converted.json).map_err(|error| malformed(error.to_string()))
}

fn profiles(root: &Field<'_>, warnings: &mut Vec<String>) -> Result<Vec<Profile>> {
    let defaults = Profile::default();
    let percentage =
        root.get("percentageOfNodesToScore").count(100, defaults.percentage_of_nodes_to_score)?;
    let listed = root.get("profiles").items()?;
    let mut profiles: Vec<Profile> = Vec::new();
    for written in &listed {
        let [name, own_percentage, sets, plugin_config] =
            written.fields(["schedulerName", "percentageOfNodesToScore", "plugins", "pluginConfig"])?;
        let scheduler_name =
            if listed.len() == 1 && !name.is_set() { Profile::DEFAULT_NAME } else { name.text()? };
        if scheduler_name.is_empty() {
            return Err(name.invalid("the spec.schedulerName of the profile's pods"));
        }
        if profiles.iter().any(|profile| *profile.scheduler_name == *scheduler_name) {
            return Err(name.duplicate());
        }
        let mut profile = Profile {
            scheduler_name: scheduler_name.into(),
            percentage_of_nodes_to_score: own_percentage.count(100, percentage)?,
            ..defaults.clone()
        };
        args::apply(&plugin_config, &mut profile, warnings)?;
        plugins::apply(&sets, &mut profile, warnings)?;
        plugins::check_same_queue_sort(&listed[0].get("plugins"), &sets)?;
        profiles.push(profile);
    }
    if profiles.is_empty() {
        profiles.push(Profile { percentage_of_nodes_to_score: percentage, ..defaults });
    }
    Ok(profiles)
}

fn leader_election(written: &Field<'_>) -> Result<LeaderElectionSettings> {
    let [elect, lock, name, namespace, lease_duration, renew_deadline, retry_period] = written.fields([
        "leaderElect",
        "resourceLock",
        "resourceName",
        "resourceNamespace",
        "leaseDuration",
        "renewDeadline",
        "retryPeriod",
    ])?;
    let defaults = LeaderElectionSettings::default();
    let time = |field: &Field<'_>, default: Duration| {
        field.duration().map(|time| time.filter(|time| !time.is_zero()).unwrap_or(default))
    };
    let settings = LeaderElectionSettings {
        leader_elect: elect.switch(defaults.leader_elect)?,
        resource_name: name.text_or(&defaults.resource_name)?.to_owned(),
        resource_namespace: namespace.text_or(&defaults.resource_namespace)?.to_owned(),
        lease_duration: time(&lease_duration, defaults.lease_duration)?,
        renew_deadline: time(&renew_deadline, defaults.renew_deadline)?,
        retry_period: time(&retry_period, defaults.retry_period)?,
    };
    if lock.text_or("leases")? != "leases" && settings.leader_elect {
        return Err(lock.invalid("leases"));
    }
    settings.check().map(|()| settings)
}

/// The only field of `clientConnection` that has an effect.
fn kubeconfig(written: &Field<'_>) -> Result<Option<PathBuf>> {
    let [kubeconfig, accepted, content_type, qps, burst] =
        written.fields(["kubeconfig", "acceptContentTypes", "contentType", "qps", "burst"])?;
    accepted.text()?;
    content_type.text()?;
    qps.check_number()?;
    burst.count(INTEGER_MAX, 0)?;
    Ok(Some(kubeconfig.text()?).filter(|path| !path.is_empty()).map(PathBuf::from))
}
