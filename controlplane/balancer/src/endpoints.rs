//! Feeds a balancer from the EndpointSlice of the Service `kubernetes`, which every API server keeps itself in.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use keelson_client::views::EndpointSlice;
use keelson_client::{Informers, Selection};
use tokio::sync::Notify;

use crate::Balancer;

const NAMESPACE: &str = "default";
const NAME: &str = "kubernetes";

/// Gives the balancer each new list of servers, and `remember` the addresses for the next start; never returns.
pub async fn follow_endpoints(balancer: &Balancer, informers: &Informers, remember: impl Fn(&[String])) {
    let cache = informers.cache_of::<EndpointSlice>(Selection::one(NAMESPACE, NAME));
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    let _subscription = cache.subscribe(move |_| notifier.notify_one());
    let follow = async {
        loop {
            changed.notified().await;
            let listed = cache.get(NAMESPACE, NAME).map(|slice| addresses(&slice)).unwrap_or_default();
            remember(&balancer.list(&listed));
        }
    };
    futures::future::join(informers.run(), follow).await;
}

/// The ready endpoints, as `host:port`.
fn addresses(slice: &EndpointSlice) -> Vec<String> {
    let port = slice
        .ports
        .iter()
        .find(|port| &*port.name == "https")
        .and_then(|port| u16::try_from(port.port?).ok());
    let ready = slice.endpoints.iter().filter(|endpoint| endpoint.conditions.ready != Some(false));
    let hosts = ready.filter_map(|endpoint| endpoint.addresses.first()?.parse::<IpAddr>().ok());
    hosts.filter_map(|host| Some(SocketAddr::new(host, port?).to_string())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ready_endpoints_become_addresses() {
        let slice = json!({
            "metadata": { "name": NAME, "namespace": NAMESPACE },
            "ports": [{ "name": "https", "port": 6443, "protocol": "TCP" }],
            "endpoints": [
                { "addresses": ["192.0.2.1"], "conditions": { "ready": true } },
                { "addresses": ["192.0.2.2"], "conditions": { "ready": false } },
                { "addresses": ["2001:db8::1"] },
                { "addresses": [] },
            ],
        });
        let slice: EndpointSlice = serde_json::from_str(&slice.to_string()).unwrap();
        assert_eq!(addresses(&slice), ["192.0.2.1:6443", "[2001:db8::1]:6443"]);
        assert!(addresses(&EndpointSlice::default()).is_empty());
    }
}
