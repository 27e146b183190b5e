//! Table columns of Service, Endpoints and EndpointSlice.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::Field;
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("", "v1", "Service"),
        &[
            NAME,
            Column::text("Type", Field("core.v1.ServiceSpec", "type")),
            Column::text("Cluster-IP", Field("core.v1.ServiceSpec", "clusterIP")),
            Column::text("External-IP", Field("core.v1.ServiceSpec", "externalIPs")),
            Column::text("Port(s)", Field("core.v1.ServiceSpec", "ports")),
            AGE,
            Column::text("Selector", Field("core.v1.ServiceSpec", "selector")).wide(),
        ],
        service,
    ),
    &KindPrinter::new(
        ("", "v1", "Endpoints"),
        &[NAME, Column::text("Endpoints", Field("core.v1.Endpoints", "subsets")), AGE],
        |endpoints, now| [name(endpoints), string_cell(addresses(endpoints)), age(endpoints, now)].into(),
    ),
    &KindPrinter::new(
        ("discovery.k8s.io", "v1", "EndpointSlice"),
        &[
            NAME,
            Column::text("AddressType", Field("discovery.v1.EndpointSlice", "addressType")),
            Column::text("Ports", Field("discovery.v1.EndpointSlice", "ports")),
            Column::text("Endpoints", Field("discovery.v1.EndpointSlice", "endpoints")),
            AGE,
        ],
        slice,
    ),
];

/// How many addresses and ports are named before they are counted.
const LISTED_MAX: usize = 3;

fn service(service: &Object, now: Now) -> Row {
    let address = strings_at(service, "spec.clusterIPs").first().copied().unwrap_or(NONE);
    [
        name(service),
        text(service, "spec.type"),
        string_cell(address),
        string_cell(external_ips(service)),
        string_cell(ports(service)),
        age(service, now),
        labels(object_at(service, "spec.selector")),
    ]
    .into()
}

fn external_ips(service: &Object) -> String {
    let mut addresses = strings_at(service, "spec.externalIPs");
    let balancers = balancers(service);
    let otherwise = match str_at(service, "spec.type") {
        "ClusterIP" | "NodePort" => NONE,
        "LoadBalancer" => {
            if !balancers.is_empty() {
                addresses.insert(0, &balancers);
            }
            "<pending>"
        }
        "ExternalName" => return str_at(service, "spec.externalName").to_owned(),
        _ => return UNKNOWN.to_owned(),
    };
    if addresses.is_empty() { otherwise.to_owned() } else { addresses.join(",") }
}

/// The addresses of load balancers, each once, in order.
pub(super) fn balancers(object: &Object) -> String {
    let address = |ingress| match str_at(ingress, "ip") {
        "" => str_at(ingress, "hostname"),
        address => address,
    };
    let mut found: Vec<_> = items(object, "status.loadBalancer.ingress").map(address).collect();
    found.retain(|address| !address.is_empty());
    found.sort_unstable();
    found.dedup();
    found.join(",")
}

fn ports(service: &Object) -> String {
    let port = |port: &Object| {
        let (number, protocol) = (int(port, "port"), str_at(port, "protocol"));
        match int(port, "nodePort") {
            node @ 1.. => format!("{number}:{node}/{protocol}"),
            _ => format!("{number}/{protocol}"),
        }
    };
    let ports: Vec<_> = items(service, "spec.ports").map(port).collect();
    if ports.is_empty() { NONE.to_owned() } else { ports.join(",") }
}

/// Each address with each port.
fn addresses(endpoints: &Object) -> String {
    if size(endpoints, "subsets") == 0 {
        return NONE.to_owned();
    }
    let mut found = Vec::new();
    let mut total = 0;
    for subset in items(endpoints, "subsets") {
        let addresses = || items(subset, "addresses").map(|address| str_at(address, "ip"));
        let ports: Vec<_> = items(subset, "ports").map(|port| int(port, "port")).collect();
        total += addresses().count() * ports.len().max(1);
        // A service can do without ports.
        if ports.is_empty() {
            found.extend(addresses().take(LISTED_MAX).map(str::to_owned));
        }
        for port in ports.into_iter().take(LISTED_MAX) {
            found.extend(addresses().take(LISTED_MAX).map(|address| joined(address, port)));
        }
    }
    shortened(&found, total, LISTED_MAX, ",")
}

/// An address with colons is put in brackets.
fn joined(address: &str, port: i64) -> String {
    if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
}

fn slice(slice: &Object, now: Now) -> Row {
    let port = |port: &Object| match (at(port, "port").and_then(Value::as_i64), at(port, "name")) {
        (Some(number), _) => number.to_string(),
        (None, Some(_)) => str_at(port, "name").to_owned(),
        (None, None) => "*".to_owned(),
    };
    let ports: Vec<_> = items(slice, "ports").map(port).collect();
    let addresses: Vec<_> = items(slice, "endpoints")
        .flat_map(|endpoint| strings_at(endpoint, "addresses").into_iter().map(str::to_owned))
        .collect();
    [
        name(slice),
        text(slice, "addressType"),
        string_cell(list_with_more(&ports, LISTED_MAX)),
        string_cell(list_with_more(&addresses, LISTED_MAX)),
        age(slice, now),
    ]
    .into()
}
