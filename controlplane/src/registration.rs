//! Registers this server in the cluster for as long as it serves.
//!
//! It reconciles the Endpoints and EndpointSlice of the `kubernetes` Service, the server's identity Lease, the ConfigMap
//! `extension-apiserver-authentication`, and the start date of legacy token tracking.
//!
//! # Invariants
//! - The endpoints are the live keys under `/registry/masterleases/`, so this server and a kube-apiserver on one store agree.
//! - A server's endpoint is removed 15 seconds after a crash, and at once on a graceful shutdown.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane` (`reconcilers/lease.go`, `apiserver/server.go`,
//! `controller/{kubernetesservice,clusterauthenticationtrust,legacytokentracking}`).

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use data_encoding::BASE32_NOPAD;
use http::{Method, StatusCode};
use keelson_apiserver::metadata;
use keelson_apiserver::server::{Ambient, Server};
use keelson_apiserver::store::{Keys, Range, Store, StoreError, Write, WriteOp};
use keelson_edge::timestamp;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Schema, Value as Tree, json as text};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use crate::ambient::SystemClock;
use crate::authentication_trust::ClusterAuthenticationInfo;
use crate::loopback::{self, LoopbackError, ObjectPath};

const RECONCILE_INTERVAL: Duration = Duration::from_secs(10);
/// The TTL of the master lease.
const MASTER_LEASE_SECONDS: u64 = 15;
/// The duration of the identity Lease.
const IDENTITY_SECONDS: u64 = 3600;
const MASTER_LEASES: &str = "/registry/masterleases/";

#[derive(Clone, Debug)]
pub struct Registration {
    /// The advertise address.
    pub address: SocketAddr,
    /// The machine's name.
    pub host: String,
    /// The authentication settings published to extension API servers.
    pub trust: ClusterAuthenticationInfo,
    /// Whether this server maintains the endpoints of the `kubernetes` Service; not with `--endpoint-reconciler-type=none`.
    pub reconciles_endpoints: bool,
}

/// A failure to register or deregister this server.
#[derive(Debug, thiserror::Error)]
pub enum RegistrationError {
    /// The master lease could not be read or written.
    #[error("update this server's master lease: {0}")]
    Store(#[from] StoreError),
    /// An object was rejected.
    #[error(transparent)]
    Loopback(#[from] LoopbackError),
}

impl Registration {
    /// The same server after a move to another address, if it has moved. The old master lease expires.
    pub(crate) fn at(&self, moved_to: Option<IpAddr>) -> Registration {
        let address = moved_to.map_or(self.address, |ip| SocketAddr::new(ip, self.address.port()));
        Registration { address, ..self.clone() }
    }

    /// Reconciles periodically, under the address of the moment; never returns.
    pub(crate) async fn run(
        &self,
        server: &Server,
        store: &dyn Store,
        moved_to: watch::Receiver<Option<IpAddr>>,
    ) {
        let mut uid = [0; 16];
        SystemClock.random(&mut uid);
        let holder = format!("{}_{}", self.identity(), metadata::uid(uid));
        loop {
            let current = self.at(*moved_to.borrow());
            if let Err(error) = current.reconcile(server, store, &holder).await {
                tracing::warn!(%error, "cannot register this API server in the cluster; retrying");
            }
            SystemClock.sleep(RECONCILE_INTERVAL).await;
        }
    }

    /// Reconciles once, as `holder` of the identity Lease.
    ///
    /// # Errors
    /// The first failed request.
    pub async fn reconcile(
        &self,
        server: &Server,
        store: &dyn Store,
        holder: &str,
    ) -> Result<(), RegistrationError> {
        // A machine without a network: Endpoints reject loopback addresses, and no other machine could reach one.
        if self.reconciles_endpoints && !self.address.ip().is_loopback() {
            self.renew_master_lease(store).await?;
            self.reconcile_endpoints(server, store).await?;
        }
        loopback::create_or_update(server, &self.lease(), |lease| {
            let metadata = &mut lease["metadata"];
            metadata["annotations"]["kubernetes.io/peer-advertise-address"] = self.address.to_string().into();
            metadata["labels"]["apiserver.kubernetes.io/identity"] = "kube-apiserver".into();
            metadata["labels"]["kubernetes.io/hostname"] = self.host.as_str().into();
            let spec = &mut lease["spec"];
            spec["holderIdentity"] = holder.into();
            spec["leaseDurationSeconds"] = IDENTITY_SECONDS.into();
            spec["renewTime"] = timestamp::now().to_string().into();
        })
        .await?;
        loopback::create_or_update(server, &config_map("extension-apiserver-authentication"), |map| {
            self.trust.merge_into(&mut map["data"]);
        })
        .await?;
        loopback::create_or_update(
            server,
            &config_map("kube-apiserver-legacy-service-account-token-tracking"),
            |map| {
                let since = &mut map["data"]["since"];
                if since.as_str().is_none_or(str::is_empty) {
                    *since = SystemClock.now()[..10].into();
                }
            },
        )
        .await?;
        Ok(())
    }

    /// Removes the endpoint and the identity Lease, for a graceful shutdown.
    ///
    /// # Errors
    /// As [`Registration::reconcile`].
    pub async fn deregister(&self, server: &Server, store: &dyn Store) -> Result<(), RegistrationError> {
        let key = self.key();
        if self.reconciles_endpoints
            && let Some(stored) = store.get(&key).await?.found
        {
            store.delete(&key, stored.revision).await?;
            self.reconcile_endpoints(server, store).await?;
        }
        match loopback::send(server, Method::DELETE, &self.lease().path(), None).await {
            Err(error) if error.status != StatusCode::NOT_FOUND => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn key(&self) -> String {
        format!("{MASTER_LEASES}{}", self.address.ip())
    }

    /// Rewrites this address's key, with a lease that outlives the reconcile interval.
    async fn renew_master_lease(&self, store: &dyn Store) -> Result<(), StoreError> {
        let key = self.key();
        let after = store.get(&key).await?.found.map_or(0, |stored| stored.revision);
        let lease = store.lease(MASTER_LEASE_SECONDS).await?;
        let then = WriteOp::Put(master_lease_value(self.address.ip()).into(), lease);
        // A conflict means that a server with the same address has renewed it.
        store.commit(vec![Write { key, mod_revision: after, op: then }]).await.map(drop)
    }

    /// Sets the endpoints of the `kubernetes` Service to the live master leases.
    async fn reconcile_endpoints(&self, server: &Server, store: &dyn Store) -> Result<(), RegistrationError> {
        let stored = store.list(Range::of(Keys::Prefix(MASTER_LEASES.to_owned()))).await?.found.items;
        let addresses: Vec<IpAddr> = stored
            .iter()
            .filter_map(|entry| {
                std::str::from_utf8(&entry.key).ok()?.strip_prefix(MASTER_LEASES)?.parse().ok()
            })
            .collect();
        let ports = json!([{"name": "https", "port": self.address.port(), "protocol": "TCP"}]);
        let endpoints = ObjectPath {
            collection: "/api/v1/namespaces/default/endpoints",
            api_version: "v1",
            kind: "Endpoints",
            name: "kubernetes".into(),
        };
        loopback::create_or_update(server, &endpoints, |endpoints| {
            endpoints["metadata"]["labels"]["endpointslice.kubernetes.io/skip-mirror"] = "true".into();
            let ready: Vec<Value> = addresses.iter().map(|address| json!({ "ip": address })).collect();
            endpoints["subsets"] =
                if ready.is_empty() { json!([]) } else { json!([{"addresses": ready, "ports": ports}]) };
        })
        .await?;
        let slice = ObjectPath {
            collection: "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
            api_version: "discovery.k8s.io/v1",
            kind: "EndpointSlice",
            name: "kubernetes".into(),
        };
        // A slice holds one family.
        let six = !addresses.is_empty() && addresses.iter().all(IpAddr::is_ipv6);
        loopback::create_or_update(server, &slice, |slice| {
            slice["metadata"]["labels"]["kubernetes.io/service-name"] = "kubernetes".into();
            slice["addressType"] = if six { "IPv6" } else { "IPv4" }.into();
            let ready = addresses.iter().filter(|address| address.is_ipv6() == six);
            slice["endpoints"] =
                ready.map(|address| json!({"addresses": [address], "conditions": {"ready": true}})).collect();
            slice["ports"] = ports.clone();
        })
        .await?;
        Ok(())
    }

    fn lease(&self) -> ObjectPath<'static> {
        ObjectPath {
            collection: "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases",
            api_version: "coordination.k8s.io/v1",
            kind: "Lease",
            name: self.identity().into(),
        }
    }

    /// The name a kube-apiserver on this machine has.
    fn identity(&self) -> String {
        let mut hash = Sha256::new();
        for part in [self.host.as_str(), "kube-apiserver"] {
            hash.update(u16::try_from(part.len()).unwrap_or(u16::MAX).to_be_bytes());
            hash.update(part);
        }
        format!("apiserver-{}", BASE32_NOPAD.encode(&hash.finalize()[..16]).to_lowercase())
    }
}

fn config_map(name: &'static str) -> ObjectPath<'static> {
    ObjectPath {
        collection: "/api/v1/namespaces/kube-system/configmaps",
        api_version: "v1",
        kind: "ConfigMap",
        name: name.into(),
    }
}

/// The value of a master lease as kube-apiserver stores it: an Endpoints object with only the address.
fn master_lease_value(address: IpAddr) -> Vec<u8> {
    let stored =
        json!({"kind": "Endpoints", "apiVersion": "v1", "subsets": [{"addresses": [{"ip": address}]}]});
    let Ok(Tree::Object(object)) = text::decode_any(&stored.to_string().into()) else {
        unreachable!("it is an object")
    };
    let schema = Schema::current();
    let id = schema.kind("", "v1", "Endpoints").expect("the schema has every kind of the core group");
    codec::encode(schema, Format::Protobuf, id, &object)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both were read from a kube-apiserver 1.37 and its etcd on a machine named `vm`.
    #[test]
    fn names_and_keys_are_those_of_a_kube_apiserver() {
        let presence = Registration {
            address: "192.0.2.1:6443".parse().unwrap(),
            host: "vm".to_owned(),
            trust: ClusterAuthenticationInfo::default(),
            reconciles_endpoints: true,
        };
        assert_eq!(presence.identity(), "apiserver-wlv32tlttr4jl3gtroqexyxapa");
        assert_eq!(presence.key(), "/registry/masterleases/192.0.2.1");
        let stored = master_lease_value(presence.address.ip());
        assert!(
            stored.starts_with(b"k8s\0") && stored.windows(9).any(|part| part == b"192.0.2.1"),
            "{stored:?}"
        );
    }
}
