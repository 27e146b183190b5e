//! Reads the Kubernetes gates in `--feature-gates`.
//!
//! Keelson has the features that 1.37 enables by default, and few switches. A gate that is set to another value than the one
//! that Keelson behaves like is named in a warning, so that a test suite that passes its cluster's gates still starts.
//!
//! # Invariants
//! - What kube-apiserver rejects is rejected: an unknown gate, a locked one, a disabled dependency.
//! - A value that would close a way of access, and that Keelson cannot honour, is refused.
//!
//! Source: k8s.io/component-base `featuregate/feature_gate.go`, `compatibility/registry.go`.

use std::collections::BTreeMap;

use super::Flavor;
use super::error::ConfigError;
use super::feature_gates;
use super::value;

/// The gates that have their effect.
const HONOURED: [&str; 3] =
    ["APIResponseCompression", "UnauthenticatedHTTP2DOSMitigation", "WatchListCompression"];

/// The gates that are on upstream, and whose feature Keelson lacks.
const ABSENT: [&str; 7] = [
    "AllowParsingUserUIDFromCertAuth",
    "AllowUnsafeMalformedObjectDeletion",
    "ComponentFlagz",
    "ComponentStatusz",
    "ManifestBasedAdmissionControlConfig",
    "NativeHistograms",
    "UnknownVersionInteroperabilityProxy",
];

/// The gates that are turned off to restrict identities, credentials or access, each with another way to that end.
const PROTECTING: [(&str, &str); 7] = [
    ("ConstrainedImpersonation", "grant nobody the verbs that begin with impersonate: or impersonate-on:"),
    ("ExcludeAdmissionWebhookVirtualResources", "restrict the review resources with an authorizer"),
    (
        "KubeletServiceAccountTokenForCredentialProviders",
        "grant no node request-serviceaccounts-token-audience",
    ),
    ("PodCertificateRequest", "disable podcertificaterequests with --runtime-config"),
    ("PortForwardWebsockets", "restrict pods/portforward with RBAC"),
    ("RemoteRequestHeaderUID", "leave --requestheader-uid-headers empty"),
    ("TranslateStreamCloseWebsocketRequests", "restrict pods/exec and pods/attach with RBAC"),
];

/// A line of the recorded table.
struct Gate {
    name: &'static str,
    stage: &'static str,
    default: bool,
    is_locked: bool,
    dependencies: Vec<&'static str>,
}

fn gates() -> impl Iterator<Item = Gate> + Clone {
    let lines = include_str!("table/kube-apiserver-1.37-gates.txt").lines();
    lines.filter(|line| !line.starts_with('#')).map(|line| {
        let mut words = line.split(' ');
        let mut word = || words.next().expect("a gate has name, stage, default and lock");
        let (name, stage, default, is_locked) = (word(), word(), word() == "true", word() == "locked");
        Gate { name, stage, default, is_locked, dependencies: words.collect() }
    })
}

/// The values that were given, by gate or set of gates.
#[derive(Debug, Default)]
pub(super) struct KubernetesGates(BTreeMap<String, bool>);

/// The pairs of `--feature-gates`: those of the store as a text, and those of Kubernetes.
pub(super) fn split(text: &str, flavor: Flavor) -> (String, Vec<&str>) {
    let is_of_store = |pair: &&str| match flavor {
        Flavor::Etcd | Flavor::Keelson { .. } => true,
        Flavor::KubeApiserver => false,
        Flavor::Server { .. } | Flavor::Up { .. } => {
            feature_gates::names().any(|name| pair.split('=').next().map(str::trim) == Some(name))
        }
    };
    let (store, kubernetes): (Vec<_>, Vec<_>) =
        text.split(',').map(str::trim).filter(|pair| !pair.is_empty()).partition(is_of_store);
    (store.join(","), kubernetes)
}

impl KubernetesGates {
    /// Reads the setting, and adds a remark about the gates that have no effect.
    ///
    /// # Errors
    /// See the invariants.
    pub(super) fn read(
        text: &str,
        flavor: Flavor,
        remarks: &mut Vec<String>,
    ) -> Result<KubernetesGates, ConfigError> {
        let pairs = split(text, flavor).1;
        if pairs.is_empty() {
            return Ok(KubernetesGates::default());
        }
        let given = KubernetesGates(pairs.iter().map(|pair| parse(pair, flavor)).collect::<Result<_, _>>()?);
        given.validate()?;
        let mut ignored = Vec::new();
        for gate in gates().filter(|gate| !HONOURED.contains(&gate.name)) {
            let behaves_as = gate.default && !ABSENT.contains(&gate.name);
            let Some(on) = given.value(&gate).filter(|on| *on != behaves_as) else { continue };
            if let Some((name, instead)) = PROTECTING.iter().find(|(name, _)| *name == gate.name) {
                let remedy = format!("give {name}={behaves_as}, and {instead}");
                return Err(fault(format!("{name}={on} is not supported"), remedy));
            }
            ignored.push(format!("{}={on}", gate.name));
        }
        if !ignored.is_empty() {
            let ignored = ignored.join(",");
            remarks.push(format!(
                "--feature-gates: {ignored} has no effect: Keelson has no such switch, and behaves as with the opposite value"
            ));
        }
        Ok(given)
    }

    /// Whether a gate is on.
    ///
    /// # Panics
    /// If Kubernetes has no such gate.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        let gate =
            gates().find(|gate| gate.name == name).unwrap_or_else(|| panic!("no gate is named {name}"));
        self.value(&gate).unwrap_or(gate.default)
    }

    /// The value given for a gate, or else for its stage.
    fn value(&self, gate: &Gate) -> Option<bool> {
        let set = match gate.stage {
            "ALPHA" => self.0.get("AllAlpha"),
            "BETA" => self.0.get("AllBeta"),
            _ => None,
        };
        self.0.get(gate.name).or(set).copied()
    }

    /// Checks locks and dependencies.
    fn validate(&self) -> Result<(), ConfigError> {
        for Gate { name, default, .. } in gates().filter(|gate| gate.is_locked) {
            if let Some(on) = self.0.get(name).filter(|on| **on != default) {
                let problem =
                    format!("cannot set feature gate {name} to {on}, feature is locked to {default}");
                return Err(fault(problem, "drop it"));
            }
        }
        for gate in gates().filter(|gate| self.value(gate).unwrap_or(gate.default)) {
            let Gate { name, dependencies: mut disabled, .. } = gate;
            disabled.retain(|name| !self.is_enabled(name));
            if !disabled.is_empty() {
                let problem = format!(
                    "{name} is enabled, but depends on features that are disabled: [{}]",
                    disabled.join(" ")
                );
                return Err(fault(problem, format!("enable them, or give {name}=false")));
            }
        }
        Ok(())
    }
}

/// Reads `Name=true`, or `kube:Name=true`.
fn parse(pair: &str, flavor: Flavor) -> Result<(String, bool), ConfigError> {
    let pair = match pair.split_once(':').map(|(component, pair)| (component.trim(), pair)) {
        None => pair,
        Some(("kube" | "", pair)) => pair,
        Some((other, _)) => {
            return Err(fault(format!("component not registered: {other}"), "write kube:Name=true"));
        }
    };
    let form = "write Name=true or Name=false";
    let (name, text) =
        pair.split_once('=').ok_or_else(|| fault(format!("missing bool value for {pair}"), form))?;
    let (name, text) = (name.trim(), text.trim());
    let on = value::switch(text).ok_or_else(|| fault(format!("invalid value of {name}={text}"), form))?;
    let known = gates().map(|gate| gate.name).chain(["AllAlpha", "AllBeta"]);
    if known.clone().any(|known| known == name) {
        return Ok((name.to_owned(), on));
    }
    let of_store = feature_gates::names().filter(move |_| flavor != Flavor::KubeApiserver);
    let remedy = match feature_gates::suggest_gate(name, known.chain(of_store)) {
        Some(near) => format!("did you mean {near}?"),
        None => "drop it: Kubernetes 1.37 has no such gate".to_owned(),
    };
    Err(fault(format!("unrecognized feature gate: {name}"), remedy))
}

fn fault(problem: String, remedy: impl Into<String>) -> ConfigError {
    ConfigError::contradiction(format!("--feature-gates: {problem}"), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The warning, or the error.
    fn outcome(text: &str) -> Result<String, String> {
        let mut remarks = Vec::new();
        let read = KubernetesGates::read(text, Flavor::KubeApiserver, &mut remarks);
        read.map(|_| remarks.join("\n")).map_err(|error| error.to_string())
    }

    #[test]
    fn every_gate_is_accepted_with_the_value_that_keelson_behaves_like() {
        let all =
            gates().map(|gate| format!("{}={}", gate.name, gate.default && !ABSENT.contains(&gate.name)));
        assert_eq!(outcome(&all.collect::<Vec<_>>().join(",")), Ok(String::new()));
        for name in HONOURED.into_iter().chain(ABSENT).chain(PROTECTING.map(|(name, _)| name)) {
            assert!(gates().any(|gate| gate.name == name && gate.default && !gate.is_locked), "{name}");
        }
    }

    /// The messages are those of kube-apiserver 1.37.
    #[test]
    fn gates_that_upstream_rejects_are_rejected() {
        for (text, expected) in [
            ("Nonsense=true", "unrecognized feature gate: Nonsense"),
            ("InitialCorruptCheck=true", "unrecognized feature gate: InitialCorruptCheck"),
            ("NodeSwap=false", "cannot set feature gate NodeSwap to false, feature is locked to true"),
            (
                "ClusterTrustBundle=false",
                "ClusterTrustBundleProjection is enabled, but depends on features that are disabled: [ClusterTrustBundle]",
            ),
            ("WatchList", "missing bool value for WatchList"),
            ("WatchList=maybe", "invalid value of WatchList=maybe"),
            ("wardle:A=true", "component not registered: wardle"),
        ] {
            assert_eq!(outcome(text), Err(format!("--feature-gates: {expected}")));
        }
    }

    #[test]
    fn other_values_get_one_warning_unless_they_protect() {
        let warning =
            outcome("kube:ContainerStopSignals=true,kube:MemoryQoS=false,kube:WatchList=true").unwrap();
        assert!(
            warning.starts_with("--feature-gates: ContainerStopSignals=true,MemoryQoS=false has no effect"),
            "{warning}"
        );
        assert!(outcome("AllAlpha=true,AllBeta=true").is_ok());
        assert_eq!(outcome("AllAlpha=false,WatchListCompression=false"), Ok(String::new()));
        let refusal = outcome("ConstrainedImpersonation=false").unwrap_err();
        assert_eq!(refusal, "--feature-gates: ConstrainedImpersonation=false is not supported");
        assert!(outcome("AllBeta=false").is_err());
    }

    #[test]
    fn beside_a_store_each_half_gets_its_gates() {
        let text = "LeaseCheckpoint=false, WatchList=true,AllAlpha=true,kube:AllAlpha=false";
        let (store, kubernetes) = split(text, Flavor::Server { terminal: false });
        assert_eq!(store, "LeaseCheckpoint=false,AllAlpha=true");
        assert_eq!(kubernetes, ["WatchList=true", "kube:AllAlpha=false"]);
    }
}
