//! Bugs that are planted, to see that each invariant finds the one that breaks it.
//!
//! # Invariants
//! - The product stays as it is.
//! - A bug changes what is under way between its parts, or an object in the store.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request};
use keelson_apiserver::store::{Keys, Range, Store};
use keelson_client::{Api, Clock, Fence, User};
use keelson_schema::codec::{self, Format};
use keelson_schema::{Schema, proto};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::network::Network;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Bug {
    /// A pod moves to another node.
    Moves,
    /// A pod that runs is pending again.
    GoesBack,
    /// The scheduler takes the first node for everything.
    OneNode,
    /// All pods want the same port, and the scheduler takes the first node for them.
    OnePort,
    /// Each pod is made twice.
    Twice,
    /// New ReplicaSets grow to three times their size at once.
    Surges,
    /// ReplicaSets say that all their pods are available.
    Boasts,
    /// A pod has the address of another.
    OneAddress,
    /// A Service has the address of another.
    OneClusterIp,
    /// Endpoints name a pod that never was.
    Ghost,
    /// Writes do not say under which Lease they are meant.
    NoFence,
    /// Somebody writes the same object for ever.
    Restless,
    /// Somebody reads the same object for ever.
    Polls,
    /// Somebody writes without a pause.
    Spins,
    /// The writes of the controller with this service account are dropped.
    Idle(&'static str),
    /// A function changes every request of controllers, scheduler and nodes.
    OnRequest(fn(&mut Request<Bytes>)),
    /// The requests that a function selects are sent twice.
    Doubles(fn(&Request<Bytes>) -> bool),
    /// A function changes the stored objects of a resource in turn; the first for which it returns true is written back.
    OnStore(&'static str, fn(&mut Value) -> bool),
}

impl Bug {
    /// Changes what is sent.
    pub(crate) fn on_request(self, request: &mut Request<Bytes>) {
        let path = request.uri().path().to_owned();
        let is_write = request.method() != Method::GET;
        let by =
            |name: &str| request.extensions().get::<User>().is_some_and(|user| user.name.ends_with(name));
        match self {
            Bug::OnRequest(change) => change(request),
            Bug::NoFence => drop(request.extensions_mut().remove::<Fence>()),
            Bug::OnePort if request.method() == Method::POST && path.ends_with("/pods") => {
                change(request, |pod| {
                    pod["spec"]["containers"][0]["ports"] =
                        json!([{ "containerPort": 80, "hostPort": 8080 }]);
                });
            }
            Bug::OneNode | Bug::OnePort if path.ends_with("/binding") => {
                change(request, |binding| binding["target"]["name"] = "simulated-1".into());
            }
            Bug::Surges if is_write && path.contains("/replicasets") && by(":deployment-controller") => {
                change(request, |set| {
                    if let Some(replicas) = set["spec"]["replicas"].as_u64() {
                        set["spec"]["replicas"] = (3 * replicas).into();
                    }
                });
            }
            Bug::Boasts if is_write && path.contains("/replicasets/") && path.ends_with("/status") => {
                change(request, |set| {
                    let replicas = set["status"]["replicas"].as_u64().unwrap_or_default();
                    for name in ["readyReplicas", "availableReplicas"] {
                        set["status"][name] = replicas.into();
                    }
                });
            }
            Bug::Idle(account) if is_write && by(account) => *request.method_mut() = Method::GET,
            _ => {}
        }
    }

    /// What goes on beside the cluster; never returns.
    pub(crate) async fn run(self, cluster: Cluster, network: Network) {
        let path = "/api/v1/namespaces/default";
        for count in 0.. {
            let pause = match self {
                Bug::Spins => Duration::ZERO,
                Bug::Polls => Duration::from_millis(100),
                _ => Duration::from_secs(20),
            };
            cluster.world.sleep(pause).await;
            match self {
                Bug::Restless | Bug::Spins => {
                    let annotations = json!({ "count": count.to_string() });
                    cluster.patch(path, json!({ "metadata": { "annotations": annotations } })).await;
                }
                Bug::Polls => {
                    let request = Request::get(path).body(Bytes::new()).expect("a path");
                    drop(network.round_trip(request).await);
                }
                _ => {}
            }
        }
    }

    /// Whether a request is sent once more.
    pub(crate) fn doubles(self, request: &Request<Bytes>) -> bool {
        match self {
            Bug::Twice => request.method() == Method::POST && request.uri().path().ends_with("/pods"),
            Bug::Doubles(is_doubled) => is_doubled(request),
            _ => false,
        }
    }

    /// Changes what is stored; returns whether there was something to change.
    pub(crate) async fn on_store(self, cluster: &Cluster) -> bool {
        match self {
            Bug::Moves => {
                rewrite(cluster, "pods", |pod| {
                    let is_bound = pod["spec"]["nodeName"].is_string();
                    pod["spec"]["nodeName"] = "simulated-0".into();
                    is_bound
                })
                .await
            }
            Bug::GoesBack => {
                rewrite(cluster, "pods", |pod| {
                    let runs = pod["status"]["phase"] == "Running";
                    pod["status"]["phase"] = "Pending".into();
                    runs
                })
                .await
            }
            Bug::OneAddress => {
                let mut address = None;
                rewrite(cluster, "pods", |pod| {
                    let own = pod["status"]["podIP"].as_str().map(str::to_owned);
                    let is_second = own.is_some() && address.is_some() && pod["status"]["phase"] == "Running";
                    if let Some(address) = address.clone().filter(|_| is_second) {
                        pod["status"]["podIP"] = Value::from(address);
                    }
                    address = address.take().or(own.filter(|_| pod["status"]["phase"] == "Running"));
                    is_second
                })
                .await
            }
            Bug::OneClusterIp => {
                let mut service = object("v1", "Service", "twin");
                service["spec"] = json!({ "ports": [{ "port": 80 }] });
                cluster.create("/api/v1/namespaces/default/services", service).await;
                let mut first = None;
                rewrite(cluster, "services/specs", |service| {
                    let addresses = &mut service["spec"]["clusterIPs"];
                    let is_second = first.is_some();
                    *addresses = first.get_or_insert_with(|| addresses.clone()).clone();
                    is_second
                })
                .await
            }
            Bug::Ghost => {
                rewrite(cluster, "endpointslices", |slice| {
                    let is_filled = slice["endpoints"][0]["targetRef"].is_object();
                    if is_filled {
                        slice["endpoints"][0]["targetRef"]["uid"] = json!("ghost");
                    }
                    is_filled
                })
                .await
            }
            Bug::OnStore(resource, change) => rewrite(cluster, resource, change).await,
            _ => true,
        }
    }
}

/// Changes the JSON body of a request.
pub(crate) fn change(request: &mut Request<Bytes>, change: impl FnOnce(&mut Value)) {
    if let Ok(mut body) = serde_json::from_slice::<Value>(request.body()) {
        change(&mut body);
        *request.body_mut() = body.to_string().into();
    }
}

/// Puts a changed object in the place of the first that `change` accepts.
async fn rewrite(cluster: &Cluster, kind: &str, mut change: impl FnMut(&mut Value) -> bool) -> bool {
    let all = Range::of(Keys::Prefix(format!("/registry/{kind}/")));
    for kept in cluster.store.list(all).await.expect("it is in memory").found.items {
        let mut object = crate::observed::json(&kept.value);
        if !change(&mut object) {
            continue;
        }
        let text = object.to_string().into();
        let changed =
            codec::decode(Schema::current(), Format::Json, &text, None, false).expect("it is an object");
        let value = proto::encode(Schema::current(), changed.id, &changed.object).into();
        let key = std::str::from_utf8(&kept.key).expect("keys are text");
        cluster.store.put(key, kept.revision, value).await.expect("nobody wrote it in between");
        return true;
    }
    false
}
