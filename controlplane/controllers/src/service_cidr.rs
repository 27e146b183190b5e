//! The ServiceCIDR controller: protects ranges in use from deletion.
//!
//! # Invariants
//! - An active ServiceCIDR has the finalizer and is `Ready`.
//! - A terminating one keeps the finalizer while it alone contains some Service's IP.
//!
//! Source: k8s.io/kubernetes `pkg/controller/servicecidrs`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::{
    ApiError, Client, Clock, Controller, Event, IgnoreNotFound, Resource, Timestamp, WorkQueue,
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Context;

const GROUP: &str = "networking.k8s.io";
const ALL: &str = "/apis/networking.k8s.io/v1/servicecidrs";
/// The IPAddresses of the Service IP allocator.
const ADDRESSES: &str = "/apis/networking.k8s.io/v1/ipaddresses?labelSelector=ipaddress.kubernetes.io%2Fmanaged-by%3Dipallocator.k8s.io";
const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
const MANAGER: &str = "service-cidr-controller";
/// For this long another kube-apiserver may still allocate from a terminating range.
const GRACE: Duration = Duration::from_secs(10);
const WORKERS: usize = 5;

pub(crate) struct ServiceCidrController {
    client: Client,
    clock: Arc<dyn Clock>,
    /// All ServiceCIDRs: a change of any may unblock the deletion of another.
    names: Mutex<BTreeSet<Arc<str>>>,
    queue: WorkQueue<Arc<str>>,
}

struct ServiceCidr {
    name: String,
    ranges: Vec<Cidr>,
}

/// The addresses that services can have of a range; bounds are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cidr {
    first: IpAddr,
    last: IpAddr,
}

impl ServiceCidrController {
    pub(crate) fn new(context: &Context) -> ServiceCidrController {
        ServiceCidrController {
            client: context.client.clone(),
            clock: context.clock.clone(),
            names: Mutex::default(),
            queue: WorkQueue::new(context.clock.clone()),
        }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), ApiError> {
        let path = format!("{ALL}/{name}");
        let Some(range) = self.client.find::<Value>(&path).await? else { return Ok(()) };
        let mut finalizers: Vec<&str> = strings(&range["metadata"]["finalizers"]).collect();
        let waits = finalizers.contains(&FINALIZER);
        let Some(since) = range["metadata"]["deletionTimestamp"].as_str() else {
            if !waits {
                finalizers.push(FINALIZER);
                self.set_finalizers(&path, &range, &finalizers).await?;
            }
            return self
                .set_ready_condition(&path, &range, "True", "", "Kubernetes Service CIDR is ready")
                .await;
        };
        if !waits {
            return Ok(());
        }
        if self.is_needed(&name, &range).await? {
            let why = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR";
            return self.set_ready_condition(&path, &range, "False", "Terminating", why).await;
        }
        let end = Timestamp::parse(since).map(|since| since + GRACE);
        let left = end.map(|end| end.since(self.clock.now())).unwrap_or_default();
        if !left.is_zero() {
            // Everything is checked again then.
            self.queue.add_after(name, left);
            return Ok(());
        }
        finalizers.retain(|finalizer| *finalizer != FINALIZER);
        self.set_finalizers(&path, &range, &finalizers).await
    }

    /// Whether some service has an address that only this range has.
    async fn is_needed(&self, name: &str, range: &Value) -> Result<bool, ApiError> {
        let others = self.client.list::<Value>(ALL).await?;
        let others = others.iter().map(ServiceCidr::read);
        let others: Vec<ServiceCidr> = others.filter(|held| held.name != name).collect();
        let own = ServiceCidr::read(range);
        let is_part =
            |range: &Cidr| others.iter().flat_map(|held| &held.ranges).any(|other| other.covers(range));
        if own.ranges.iter().all(is_part) {
            return Ok(false);
        }
        let addresses = self.client.list_metadata(ADDRESSES).await?;
        let mut addresses = addresses.iter().filter_map(|address| address.name.parse::<IpAddr>().ok());
        Ok(addresses.any(|address| own.has(address) && !others.iter().any(|held| held.has(address))))
    }

    async fn set_finalizers(&self, path: &str, range: &Value, finalizers: &[&str]) -> Result<(), ApiError> {
        // A concurrent change of the finalizers must not be overwritten.
        let version = &range["metadata"]["resourceVersion"];
        let changed = json!({ "finalizers": finalizers, "resourceVersion": version });
        self.client.patch_metadata(path, changed).await.ignore_not_found().map(drop)
    }

    /// Applies the `Ready` condition, if it differs.
    async fn set_ready_condition(
        &self,
        path: &str,
        range: &Value,
        ready: &str,
        reason: &str,
        why: &str,
    ) -> Result<(), ApiError> {
        let conditions = range["status"]["conditions"].as_array();
        let held = conditions.into_iter().flatten().find(|condition| condition["type"] == "Ready");
        let same = |held: &Value| {
            held["status"] == ready
                && held["reason"].as_str().unwrap_or_default() == reason
                && held["message"] == why
        };
        if held.is_some_and(same) {
            return Ok(());
        }
        let wanted = json!({
            "apiVersion": "networking.k8s.io/v1",
            "kind": "ServiceCIDR",
            "metadata": { "name": range["metadata"]["name"] },
            "status": { "conditions": [{
                "type": "Ready",
                "status": ready,
                "reason": reason,
                "message": why,
                "lastTransitionTime": self.clock.now(),
            }] },
        });
        self.client.apply(&format!("{path}/status"), MANAGER, wanted.to_string().into_bytes()).await
    }
}

impl ServiceCidr {
    fn read(range: &Value) -> ServiceCidr {
        let name = range["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        ServiceCidr { name, ranges: strings(&range["spec"]["cidrs"]).filter_map(Cidr::parse).collect() }
    }

    fn has(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|range| range.has(address))
    }
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Cidr {
    /// The range of a text such as `10.96.0.0/12`; none if it is no such text, or has no room.
    fn parse(text: &str) -> Option<Cidr> {
        let (address, prefix) = text.split_once('/')?;
        let (address, prefix): (IpAddr, u32) = (address.parse().ok()?, prefix.parse().ok()?);
        // The network address and IPv4's broadcast address are not allocatable.
        let (first, last) = match address {
            IpAddr::V4(address) => {
                let hosts = u32::MAX.checked_shr(prefix).unwrap_or(0);
                let network = u32::from(address) & !hosts;
                (
                    Ipv4Addr::from(network.checked_add(1)?).into(),
                    Ipv4Addr::from((network | hosts).checked_sub(1)?).into(),
                )
            }
            IpAddr::V6(address) => {
                let hosts = u128::MAX.checked_shr(prefix).unwrap_or(0);
                let network = u128::from(address) & !hosts;
                (Ipv6Addr::from(network.checked_add(1)?).into(), Ipv6Addr::from(network | hosts).into())
            }
        };
        (first <= last).then_some(Cidr { first, last })
    }

    fn has(&self, address: IpAddr) -> bool {
        address.is_ipv6() == self.first.is_ipv6() && (self.first..=self.last).contains(&address)
    }

    /// Whether all addresses of another range are of this one.
    fn covers(&self, other: &Cidr) -> bool {
        self.has(other.first) && self.has(other.last)
    }
}

impl Controller for ServiceCidrController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is(GROUP, "servicecidrs") || resource.is(GROUP, "ipaddresses")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let mut names = self.names.lock();
        match event {
            Event::Applied { new, .. } if resource.is(GROUP, "servicecidrs") => {
                names.insert(Arc::clone(&new.metadata().name));
            }
            Event::Deleted(range) if resource.is(GROUP, "servicecidrs") => {
                names.remove(&range.metadata().name);
            }
            Event::Synced | Event::Deleted(_) => {}
            // A new address matters only to a terminating range, whose sync lists the addresses anyway.
            Event::Applied { .. } => return,
        }
        names.iter().for_each(|name| self.queue.add(Arc::clone(name)));
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |name| self.reconcile(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_what_services_can_have() {
        let range = |text| Cidr::parse(text).unwrap();
        let has = |text, address: &str| range(text).has(address.parse().unwrap());
        assert!(has("10.0.0.0/30", "10.0.0.1") && has("10.0.0.0/30", "10.0.0.2"));
        assert!(!has("10.0.0.0/30", "10.0.0.0") && !has("10.0.0.0/30", "10.0.0.3"));
        assert!(has("fd00::/120", "fd00::ff") && !has("fd00::/120", "10.0.0.1"));
        assert!(range("10.0.0.0/8").covers(&range("10.255.255.0/24")));
        assert!(!range("10.0.0.0/16").covers(&range("10.0.0.0/8")));
        for text in ["10.0.0.0", "10.0.0.0/33", "10.0.0.1/32", "10.0.0.0/31", "x/8", "fd00::1/128"] {
            assert_eq!(Cidr::parse(text), None, "{text}");
        }
    }
}
