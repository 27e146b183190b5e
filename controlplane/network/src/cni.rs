//! The CNI plug-ins `keelson-cni` and `loopback`: the program under other names.
//!
//! # Invariants
//! - A call needs no agent and starts no async runtime.
//! - Standard output carries one JSON object or nothing, in the version of the request.
//!
//! Source: the CNI specification, versions 0.3.1 to 1.1.0.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::ExitCode;

use ipnet::IpNet;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::{Context, Error};
use crate::ip::{Family, Protocol};
use crate::netlink::route::{self, Mac, Routing};
use crate::nftables::Nftables;
use crate::pods::conflist::{LOOPBACK, PLUGIN};
use crate::pods::{self, Bandwidth, HostPort, Pods, Sandbox, Settings};

const VERSIONS: [&str; 5] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];
const NEWEST: &str = VERSIONS[VERSIONS.len() - 1];

const INCOMPATIBLE_VERSION: u32 = 1;
const INVALID_ENVIRONMENT: u32 = 4;
const IO_FAILURE: u32 = 5;
const UNDECODABLE: u32 = 6;
const INVALID_CONFIGURATION: u32 = 7;
const NOT_AVAILABLE: u32 = 50;
const EXHAUSTED: u32 = 100;
const NOT_ATTACHED: u32 = 101;

/// Whether the program was started under the name of a plug-in.
pub fn is_plugin(argv0: &OsStr) -> bool {
    Path::new(argv0).file_name().is_some_and(|name| name == PLUGIN || name == LOOPBACK)
}

/// Serves the request in the process's environment and standard input.
pub fn main() -> ExitCode {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let mut input = Vec::new();
    // Without a command a person has started it, and sends no input.
    let read = if variable("CNI_COMMAND").is_empty() { Ok(0) } else { io::stdin().read_to_end(&mut input) };
    let answer = match read {
        Ok(_) => serve(&variable, &input),
        Err(error) => Err(Failure(IO_FAILURE, format!("cannot read standard input: {error}")).json(NEWEST)),
    };
    let (Ok(output) | Err(output)) = &answer;
    let is_written = output.is_null() || writeln!(io::stdout(), "{output}").is_ok();
    if answer.is_ok() && is_written { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The result, null if the command has none, or the error object.
pub(crate) fn serve(variable: &dyn Fn(&str) -> String, input: &[u8]) -> Result<Value, Value> {
    let configuration = serde_json::from_slice::<Value>(input);
    let version = configuration.as_ref().ok().and_then(|found| found["cniVersion"].as_str());
    let version = version.unwrap_or(NEWEST).to_owned();
    let (command, commands) = (variable("CNI_COMMAND"), ["ADD", "DEL", "CHECK", "GC", "STATUS", "VERSION"]);
    let answer = if !commands.contains(&command.as_str()) {
        Err(invalid_variable("CNI_COMMAND", &command, &format!("one of {}", commands.join(", "))))
    } else if command == "VERSION" {
        Ok(json!({ "cniVersion": version, "supportedVersions": VERSIONS }))
    } else if !VERSIONS.contains(&version.as_str()) {
        let message = format!("cniVersion {version:?} must be one of {}", VERSIONS.join(", "));
        Err(Failure(INCOMPATIBLE_VERSION, message))
    } else {
        match &configuration {
            Ok(configuration) => Request { variable, configuration, version: &version }.serve(&command),
            Err(error) => Err(Failure(UNDECODABLE, format!("standard input must be JSON: {error}"))),
        }
    };
    answer.map_err(|failure| failure.json(&version))
}

/// An error code and its message.
struct Failure(u32, String);

impl Failure {
    fn json(self, version: &str) -> Value {
        json!({ "cniVersion": version, "code": self.0, "msg": self.1 })
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = match error {
            Error::Io { .. } => IO_FAILURE,
            Error::Exhausted(_) => EXHAUSTED,
            Error::Attachment(_) => NOT_ATTACHED,
        };
        Failure(code, error.to_string())
    }
}

/// containerd sends the names of Go's fields.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PortMapping {
    #[serde(alias = "HostPort")]
    host_port: u16,
    #[serde(alias = "ContainerPort")]
    container_port: u16,
    #[serde(alias = "Protocol", default)]
    protocol: String,
    #[serde(rename = "hostIP", alias = "HostIP", default)]
    host_ip: String,
}

struct Request<'a> {
    variable: &'a dyn Fn(&str) -> String,
    configuration: &'a Value,
    version: &'a str,
}

impl Request<'_> {
    fn serve(&self, command: &str) -> Result<Value, Failure> {
        if self.configuration["type"] == LOOPBACK {
            return self.serve_loopback(command);
        }
        let settings: Settings = self.field("")?;
        if settings.pod_cidrs.is_empty() || !settings.state_dir.is_absolute() {
            let message = "podCIDRs must not be empty, and stateDir must be an absolute path";
            return Err(Failure(INVALID_CONFIGURATION, message.to_owned()));
        }
        let routing = Routing::open().context("open an rtnetlink socket")?;
        let nftables = Nftables::open().context("open a netfilter socket")?;
        let pods = Pods { settings: &settings, routing: &routing, nftables: &nftables };
        match command {
            "ADD" => return self.add(&pods),
            "DEL" => pods.detach(&self.sandbox()?)?,
            "CHECK" => pods.check(&self.sandbox()?, &self.namespace()?, &self.previous_addresses()?)?,
            "GC" => {
                let valid: Option<Vec<Sandbox>> = self.field("/cni.dev~1valid-attachments")?;
                pods.collect_garbage(&valid.unwrap_or_default())?;
            }
            _ => {
                let next = pods.allocations().and_then(|allocations| allocations.next(&settings.pod_cidrs));
                next.map_err(|error| Failure(NOT_AVAILABLE, error.to_string()))?;
            }
        }
        Ok(Value::Null)
    }

    fn add(&self, pods: &Pods<'_>) -> Result<Value, Failure> {
        let (sandbox, namespace, ports) = (self.sandbox()?, self.namespace()?, self.host_ports()?);
        let bandwidth: Option<Bandwidth> = self.field("/runtimeConfig/bandwidth")?;
        let attached = pods.attach(&sandbox, &namespace, ports, bandwidth.unwrap_or_default())?;
        let ips = attached.addresses.iter().map(|&address| {
            let mut ip = self.ip(address.into(), 1);
            ip["gateway"] = json!(pods::gateway(Family::of(address)));
            ip
        });
        let families = attached.addresses.iter().map(|address| Family::of(*address));
        let routes = families
            .map(|family| json!({ "dst": family.everything().to_string(), "gw": pods::gateway(family) }));
        Ok(json!({
            "cniVersion": self.version,
            "interfaces": [
                { "name": attached.host_link, "mac": mac_text(pods::HOST_MAC) },
                { "name": sandbox.interface, "mac": mac_text(attached.mac), "sandbox": (self.variable)("CNI_NETNS") },
            ],
            "ips": ips.collect::<Value>(),
            "routes": routes.collect::<Value>(),
            "dns": {},
        }))
    }

    fn serve_loopback(&self, command: &str) -> Result<Value, Failure> {
        // The interface ends with its namespace.
        if !matches!(command, "ADD" | "CHECK") {
            return Ok(Value::Null);
        }
        let inside =
            Routing::open_in(self.namespace()?.as_fd()).context("enter the sandbox's network namespace")?;
        if command == "CHECK" {
            let is_up = inside.link("lo").context("find lo")?.is_up;
            return is_up.then_some(Value::Null).ok_or(Failure(NOT_ATTACHED, "lo is down".to_owned()));
        }
        inside.set_up(route::LOOPBACK).context("set lo up")?;
        if self.configuration["prevResult"].is_object() {
            return Ok(self.configuration["prevResult"].clone());
        }
        let addresses = inside.addresses().context("list the sandbox's addresses")?;
        let ips = addresses.into_iter().filter(|(address, _)| address.is_loopback()).map(|(address, _)| {
            self.ip(IpNet::new_assert(address, Family::of(address).loopback().prefix_len()), 0)
        });
        Ok(json!({
            "cniVersion": self.version,
            "interfaces": [{ "name": "lo", "mac": mac_text([0; 6]), "sandbox": (self.variable)("CNI_NETNS") }],
            "ips": ips.collect::<Value>(),
            "dns": {},
        }))
    }

    fn ip(&self, address: IpNet, interface: usize) -> Value {
        let mut ip = json!({ "address": address.to_string(), "interface": interface });
        if self.version.starts_with("0.") {
            ip["version"] = Family::of(address.addr()).choose("4", "6").into();
        }
        ip
    }

    fn sandbox(&self) -> Result<Sandbox, Failure> {
        let (id, interface) = ((self.variable)("CNI_CONTAINERID"), (self.variable)("CNI_IFNAME"));
        let is_name = |text: &str| {
            text.starts_with(|first: char| first.is_ascii_alphanumeric())
                && text.chars().all(|next| next.is_ascii_alphanumeric() || "_.-".contains(next))
        };
        if !is_name(&id) {
            return Err(invalid_variable("CNI_CONTAINERID", &id, "letters, digits, '_', '.' and '-'"));
        }
        if !is_name(&interface) || interface.len() >= libc::IFNAMSIZ {
            return Err(invalid_variable(
                "CNI_IFNAME",
                &interface,
                "1 to 15 letters, digits, '_', '.' and '-'",
            ));
        }
        Ok(Sandbox { id, interface })
    }

    fn namespace(&self) -> Result<File, Failure> {
        let path = (self.variable)("CNI_NETNS");
        let invalid = |why: String| {
            invalid_variable("CNI_NETNS", &path, &format!("a sandbox's network namespace: {why}"))
        };
        let file = File::open(&path).map_err(|error| invalid(error.to_string()))?;
        let identity =
            |metadata: io::Result<fs::Metadata>| metadata.ok().map(|found| (found.dev(), found.ino()));
        if identity(file.metadata()) == identity(fs::metadata("/proc/thread-self/ns/net")) {
            return Err(invalid("this is the node's".to_owned()));
        }
        Ok(file)
    }

    fn host_ports(&self) -> Result<Vec<HostPort>, Failure> {
        let mappings: Option<Vec<PortMapping>> = self.field("/runtimeConfig/portMappings")?;
        let invalid =
            |message| Failure(INVALID_CONFIGURATION, format!("runtimeConfig.portMappings: {message}"));
        let convert = |PortMapping { host_port, container_port, protocol, host_ip }| {
            let protocol = Protocol::parse(&protocol)
                .ok_or_else(|| invalid(format!("protocol {protocol:?} must be tcp, udp or sctp")))?;
            let host_ip = (!host_ip.is_empty())
                .then(|| host_ip.parse())
                .transpose()
                .map_err(|_| invalid(format!("hostIP {host_ip:?} must be an IP address or empty")))?;
            Ok(HostPort { host_ip, protocol, host_port, container_port })
        };
        mappings.into_iter().flatten().filter(|mapping| mapping.host_port != 0).map(convert).collect()
    }

    fn previous_addresses(&self) -> Result<Vec<IpAddr>, Failure> {
        let missing = || Failure(INVALID_CONFIGURATION, "CHECK needs prevResult with its ips".to_owned());
        let address = |ip: &Value| ip["address"].as_str()?.parse().ok().map(|address: IpNet| address.addr());
        let ips = self.configuration["prevResult"]["ips"].as_array().ok_or_else(missing)?;
        ips.iter().map(address).collect::<Option<_>>().ok_or_else(missing)
    }

    /// Decodes the part of the configuration at a JSON pointer; a missing one is null.
    fn field<T: DeserializeOwned>(&self, pointer: &str) -> Result<T, Failure> {
        T::deserialize(self.configuration.pointer(pointer).unwrap_or(&Value::Null)).map_err(|error| {
            Failure(INVALID_CONFIGURATION, format!("invalid configuration{pointer}: {error}"))
        })
    }
}

fn invalid_variable(name: &str, value: &str, allowed: &str) -> Failure {
    Failure(INVALID_ENVIRONMENT, format!("{name} {value:?} must be {allowed}"))
}

fn mac_text(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}
