//! The processes of the cluster: two servers, each with controllers and a scheduler, and one that plays the nodes.
//!
//! # Invariants
//! - What runs in one process shares its caches, as in the program.
//! - A process that dies takes them with it and begins anew under its old name.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::{self, BoxFuture};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::server::{Options as ServerOptions, Server};
use keelson_client::{Api, Clock, Informers};
use keelson_controllers::signing::{ClusterSigner, SigningRequest};
use keelson_controllers::{Controllers, Options as ControllerOptions};
use keelson_inprocess::InProcess;
use keelson_node::{Options as NodeOptions, SimulatedNodes};
use keelson_resource_metrics::ResourceMetrics;
use keelson_scheduler::{Options as SchedulerOptions, Scheduler};
use keelson_schema::Schema;
use keelson_simulation::Cluster;
use serde_json::Value;

use crate::network::{Faults, Network};

/// What each node has: few cores, so that capacity matters.
const CPU: u32 = 4;
/// All controllers, those that are off by default included.
pub(crate) const EVERY_CONTROLLER: &[&str] = &["*", "bootstrapsigner", "tokencleaner"];
/// Without those that have nothing to do with the user's actions, or need keys.
pub(crate) const FEWER_CONTROLLERS: &[&str] =
    &["-csrsigning", "-serviceaccount-token", "-root-ca-cert-publisher", "-clusterrole-aggregation", "*"];
/// Room for 4,096 nodes.
const CLUSTER_CIDR: &str = "10.240.0.0/12";

/// Nobody signs anything here.
struct NoSigner;

#[async_trait]
impl ClusterSigner for NoSigner {
    fn ca_bundle(&self) -> &str {
        ""
    }

    async fn sign_token(&self, _: &Value) -> Result<String, String> {
        Err("there is no key".to_owned())
    }

    fn sign_certificate(&self, _: &SigningRequest<'_>) -> Result<String, String> {
        Err("there is no key".to_owned())
    }
}

/// An API server of the cluster.
fn server(cluster: &Cluster) -> Arc<Server> {
    let settings = Settings { enabled: vec!["NodeRestriction".to_owned()], ..Settings::default() };
    let options = ServerOptions {
        served_versions: Default::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: bytes::Bytes::from_static(b"{}"),
    };
    let store = Arc::new(cluster.store.clone());
    let server = Server::new(Schema::current(), store, cluster.world.clone(), options);
    server.set_extension(Arc::new(ResourceMetrics::new(cluster.world.clone())));
    Arc::new(server.with_admission(&settings))
}

/// A server, with controllers and a scheduler; ends never, but dies at times while there are faults.
pub(crate) fn run_server(
    cluster: Cluster,
    faults: Arc<Faults>,
    name: &'static str,
    enabled: &'static [&'static str],
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let api: Arc<dyn Api> = Arc::new(Network {
                api: Arc::new(InProcess(server(&cluster))),
                faults: Arc::clone(&faults),
                process: name.to_owned(),
            });
            let clock: Arc<dyn Clock> = cluster.world.clone();
            let client = keelson_controllers::client(Arc::clone(&api));
            let informers = Informers::new(client.clone(), Arc::clone(&clock));
            let options = ControllerOptions {
                identity: name.to_owned(),
                signer: Arc::new(NoSigner),
                enabled: enabled.iter().map(|name| (*name).to_owned()).collect(),
                cluster_cidrs: vec![CLUSTER_CIDR.to_owned()],
            };
            let controllers = Controllers::new(client, Arc::clone(&informers), Arc::clone(&clock), options);
            let options = SchedulerOptions { informers: Some(informers), ..SchedulerOptions::new(name) };
            let scheduler = Scheduler::new(api, clock, options);
            let work = future::join(controllers.run(), scheduler.run());
            future::select(Box::pin(work), Box::pin(life(&cluster, &faults, 20, 200))).await;
            if faults.random.permille(500) {
                future::join(controllers.release_lease(), scheduler.release_lease()).await;
            }
            cluster.world.sleep(faults.random.seconds(0, 30)).await;
        }
    })
}

/// The process that plays the nodes.
pub(crate) fn run_nodes(cluster: Cluster, faults: Arc<Faults>, count: u32) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let api = Network {
                api: Arc::new(InProcess(server(&cluster))),
                faults: Arc::clone(&faults),
                process: "nodes".to_owned(),
            };
            let options = NodeOptions { count, cpu: CPU, ..NodeOptions::default() };
            let nodes = SimulatedNodes::new(Arc::new(api), cluster.world.clone(), options);
            future::select(nodes.run(), Box::pin(life(&cluster, &faults, 60, 300))).await;
            drop(nodes);
            cluster.world.sleep(faults.random.seconds(0, 60)).await;
        }
    })
}

/// How long a process lives: once there are no faults any more, for ever.
async fn life(cluster: &Cluster, faults: &Faults, least: u64, most: u64) {
    cluster.world.sleep(faults.random.seconds(least, most)).await;
    if faults.are_over() {
        future::pending::<()>().await;
    }
}
