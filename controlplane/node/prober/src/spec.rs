//! The probes and hooks in a container's spec.
//!
//! Source: k8s.io/api `core/v1/types.go`.

use std::fmt;
use std::time::Duration;

use keelson_go::quoted;
use serde::Deserialize;
use serde_json::Value;

use crate::Results;

/// A probe or hook whose JSON has a field of the wrong type.
#[derive(Debug, thiserror::Error)]
#[error("decode probe or hook: {0}")]
pub struct Error(#[from] serde_json::Error);

/// The purpose of a probe. `Display` gives its name in events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The container has finished starting; the other two wait for it.
    Startup,
    /// The container needs no restart.
    Liveness,
    /// The container may receive requests.
    Readiness,
}

impl Kind {
    pub(crate) const ALL: [Kind; 3] = [Kind::Startup, Kind::Liveness, Kind::Readiness];
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// The probes of one container.
#[derive(Clone, Debug)]
pub struct Probes {
    by_kind: [Option<Probe>; 3],
    pub(crate) ports: Vec<NamedPort>,
}

impl Probes {
    /// Decodes the probes from a container's JSON. `$(NAME)` in a command is expanded with the literal values of `env`.
    ///
    /// # Errors
    /// A field has the wrong type.
    pub fn decode(container: &Value) -> Result<Probes, Error> {
        let Container { startup_probe, liveness_probe, readiness_probe, ports, env } =
            Container::deserialize(container)?;
        let mut by_kind = [startup_probe, liveness_probe, readiness_probe];
        let value_of =
            |name: &str| env.iter().rfind(|entry| entry.name == name).map(|entry| entry.value.as_bytes());
        for exec in by_kind.iter_mut().flatten().filter_map(|probe| probe.exec.as_mut()) {
            for word in &mut exec.command {
                *word = String::from_utf8_lossy(&keelson_podconfig::expand(word, value_of)).into_owned();
            }
        }
        Ok(Probes { by_kind, ports })
    }

    /// Whether the container has no probe.
    pub fn is_empty(&self) -> bool {
        self.by_kind.iter().all(Option::is_none)
    }

    /// The results before the first probe: those `resumed` from an earlier process, as far as a probe stands behind them.
    pub fn initial(&self, resumed: Option<Results>) -> Results {
        let known = resumed.unwrap_or_default();
        let started = known.started || self.get(Kind::Startup).is_none();
        Results { started, ready: started && (known.ready || self.get(Kind::Readiness).is_none()) }
    }

    pub(crate) fn get(&self, kind: Kind) -> Option<&Probe> {
        self.by_kind[kind as usize].as_ref()
    }
}

/// A `postStart` or `preStop` handler.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hook {
    pub(crate) exec: Option<ExecAction>,
    pub(crate) http_get: Option<HttpGet>,
    pub(crate) sleep: Option<Sleep>,
}

impl Hook {
    /// Decodes a handler's JSON.
    ///
    /// # Errors
    /// A field has the wrong type.
    pub fn decode(handler: &Value) -> Result<Hook, Error> {
        Ok(Hook::deserialize(handler)?)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    startup_probe: Option<Probe>,
    liveness_probe: Option<Probe>,
    readiness_probe: Option<Probe>,
    ports: Vec<NamedPort>,
    env: Vec<NamedValue>,
}

/// A number that is 0 has the API server's default.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Probe {
    pub exec: Option<ExecAction>,
    pub http_get: Option<HttpGet>,
    pub tcp_socket: Option<TcpSocket>,
    pub grpc: Option<Grpc>,
    initial_delay_seconds: u32,
    timeout_seconds: u32,
    period_seconds: u32,
    success_threshold: u32,
    failure_threshold: u32,
}

impl Probe {
    pub(crate) fn initial_delay(&self) -> Duration {
        Duration::from_secs(self.initial_delay_seconds.into())
    }

    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(or_default(self.timeout_seconds, 1).into())
    }

    pub(crate) fn period(&self) -> Duration {
        Duration::from_secs(or_default(self.period_seconds, 10).into())
    }

    /// The number of equal outcomes in a row that make a result.
    pub(crate) fn threshold(&self, is_success: bool) -> u32 {
        if is_success { or_default(self.success_threshold, 1) } else { or_default(self.failure_threshold, 3) }
    }
}

fn or_default(number: u32, default: u32) -> u32 {
    if number == 0 { default } else { number }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ExecAction {
    pub command: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HttpGet {
    #[serde(flatten)]
    pub socket: TcpSocket,
    #[serde(default)]
    pub path: String,
    #[serde(default)]
    pub scheme: String,
    #[serde(default)]
    pub http_headers: Vec<NamedValue>,
    #[serde(default)]
    pub protocol: String,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct TcpSocket {
    #[serde(default)]
    pub host: String,
    pub port: Port,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Grpc {
    pub port: Port,
    pub service: Option<String>,
    #[serde(default)]
    pub mode: String,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Sleep {
    pub seconds: u64,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Port {
    Number(i64),
    Name(String),
}

impl Port {
    pub(crate) fn resolve(&self, ports: &[NamedPort]) -> Result<u16, String> {
        let number = match self {
            Port::Number(number) => *number,
            Port::Name(name) => match ports.iter().find(|port| port.name == *name) {
                Some(port) => port.container_port,
                None => return Err(format!("port {} not found", quoted(name))),
            },
        };
        u16::try_from(number)
            .ok()
            .filter(|port| *port != 0)
            .ok_or_else(|| format!("invalid port number: {number}"))
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NamedPort {
    name: String,
    container_port: i64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NamedValue {
    pub name: String,
    pub value: String,
}
