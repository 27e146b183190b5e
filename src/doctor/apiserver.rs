//! The Kubernetes API: whether it answers, or could have its port, and whether the cluster's ranges are free.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use keelson_ctl::{Settings, inspect};

use super::{Finding, Level, machine};
use crate::config::apiserver::ApiServer;
use crate::config::network::service_ranges;

pub(super) async fn examine(api: &ApiServer) -> Finding {
    let host = match api.address {
        IpAddr::V4(address) if address.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(address) if address.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        address => address,
    };
    let endpoint = format!("https://{}", SocketAddr::new(host, api.port));
    let file = |name: &str| Some(api.certificates.join(name));
    let settings = Settings {
        ca: api.serving_cert.as_ref().map(|(own, _)| own.clone()).or_else(|| file("ca.crt")),
        cert: file("admin.crt"),
        key: file("admin.key"),
        ..Settings::default()
    };
    let check = format!("Kubernetes API at {endpoint}");
    match inspect::page(&settings, &endpoint, "/readyz").await {
        Ok(page) if page.body == "ok" => return Finding::ok(check, "ready"),
        Ok(page) => {
            let help = "its log says why; it waits for its store, and for the store's quorum";
            return Finding::failure(check, format!("not ready: {}", page.body.trim()), help);
        }
        // It does not run, or another program is there.
        Err(_) => {}
    }
    let found = machine::port_of("the Kubernetes API", &host.to_string(), api.port, false);
    if found.level == Level::Failure && api.port_may_differ {
        return Finding::ok(found.check, "in use; keelson up takes the next free one");
    }
    found
}

/// The overlaps of the Service and pod ranges with this machine's networks.
pub(super) fn ranges(api: &ApiServer) -> Vec<Finding> {
    let check = "ranges of Services and pods";
    match keelson_agent::overlaps(&service_ranges(&api.services), &api.network.cluster_cidrs) {
        Ok(overlaps) if overlaps.is_empty() => {
            let seen = format!(
                "{} and {} overlap no route; hosts behind the default route are unknown",
                api.services,
                api.network.cluster_cidr()
            );
            vec![Finding::ok(check, seen)]
        }
        Ok(overlaps) => overlaps
            .into_iter()
            .map(|overlap| Finding::warning(check, overlap.problem, overlap.remedy))
            .collect(),
        Err(error) => vec![Finding::warning(check, error.to_string(), "compare them with ip route")],
    }
}
