//! Controllers at work in a cluster in memory.

use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use keelson_client::{Api, Clock, Informers};
use keelson_controllers::signing::{ClusterSigner, SigningRequest};
use keelson_controllers::{Controllers, Options, client};
use keelson_simulation::Cluster;
use serde_json::Value;

/// An arbitrary certificate: validation accepts nothing else.
const CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----\n\
MIIBdjCCARugAwIBAgIUONP/WqhDL4edyLz/upBqjtBHWhkwCgYIKoZIzj0EAwIw\n\
DzENMAsGA1UEAwwEdGVzdDAgFw0yNjEyMTcyMTQ1NDFaGA8yMTI2MTEyMzIxNDU0\n\
MVowDzENMAsGA1UEAwwEdGVzdDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABEGx\n\
bRPV9PlI7ZAW1t7avj0Z+DLPauaPipFDDOHDSN11KzO8uVFofx2DFT8qnNhuB5Gl\n\
8uDZxgEpVAxv+SjJzwejUzBRMB0GA1UdDgQWBBSdL/HZekKHkubWp+UBjahCAsTA\n\
CTAfBgNVHSMEGDAWgBSdL/HZekKHkubWp+UBjahCAsTACTAPBgNVHRMBAf8EBTAD\n\
AQH/MAoGCCqGSM49BAMCA0kAMEYCIQD5J0mPZY8pWfs+Z9viNF11SnIWfSHH5q8R\n\
nn+HSF6s6AIhAJjeetKkbNe3jJdB5sykY1ehiAiuC+GUO+2mI9dr8xMJ\n\
-----END CERTIFICATE-----\n";

/// Signs without a key.
struct FakeSigner;

#[async_trait]
impl ClusterSigner for FakeSigner {
    fn ca_bundle(&self) -> &str {
        "CERTIFICATE"
    }

    fn sign_certificate(&self, _: &SigningRequest<'_>) -> Result<String, String> {
        Ok(CERTIFICATE.to_owned())
    }

    async fn sign_token(&self, claims: &Value) -> Result<String, String> {
        Ok(claims["sub"].to_string())
    }
}

/// Every controller there is.
const ALL: [&str; 3] = ["*", "bootstrapsigner", "tokencleaner"];

/// Runs a scenario in a new cluster, in which one server has controllers.
pub(crate) fn run_scenario<F: Future<Output = ()>>(scenario: impl FnOnce(Cluster) -> F) {
    run_scenario_without(&[], scenario);
}

/// The same without some of them.
pub(crate) fn run_scenario_without<F: Future<Output = ()>>(
    left_out: &[&str],
    scenario: impl FnOnce(Cluster) -> F,
) {
    let left_out: Vec<String> = left_out.iter().map(|name| format!("-{name}")).collect();
    Cluster::run(|cluster| async move {
        let enabled: Vec<&str> = left_out.iter().map(String::as_str).chain(ALL).collect();
        let controllers = controllers_at(&cluster, cluster.api(), "one", &enabled);
        beside(&controllers, &cluster, scenario).await;
    });
}

/// The same with some of them alone, and with ranges that are soon used up.
pub(crate) fn run_scenario_with_only<F: Future<Output = ()>>(
    enabled: &[&str],
    scenario: impl FnOnce(Cluster) -> F,
) {
    Cluster::run(|cluster| async move {
        let cidrs = ["10.244.0.0/22", "fd00:10:244::/62"].map(str::to_owned).into();
        let options = Options { cluster_cidrs: cidrs, ..options("one", enabled) };
        let controllers = controllers_with(&cluster, cluster.api(), options);
        beside(&controllers, &cluster, scenario).await;
    });
}

/// Runs a scenario once the controllers have started.
async fn beside<F: Future<Output = ()>>(
    controllers: &Controllers,
    cluster: &Cluster,
    scenario: impl FnOnce(Cluster) -> F,
) {
    let running = pin!(controllers.run());
    let scenario = pin!(async {
        cluster.advance(1).await;
        scenario(cluster.clone()).await;
    });
    futures::future::select(running, scenario).await;
}

pub(crate) fn controllers(cluster: &Cluster, identity: &str) -> Controllers {
    controllers_at(cluster, cluster.api(), identity, &ALL)
}

/// Some controllers, which reach the API in their own way.
pub(crate) fn controllers_at(
    cluster: &Cluster,
    api: Arc<dyn Api>,
    identity: &str,
    enabled: &[&str],
) -> Controllers {
    controllers_with(cluster, api, options(identity, enabled))
}

fn options(identity: &str, enabled: &[&str]) -> Options {
    Options {
        identity: identity.to_owned(),
        signer: Arc::new(FakeSigner),
        enabled: enabled.iter().map(|name| (*name).to_owned()).collect(),
        cluster_cidrs: vec!["10.244.0.0/16".to_owned()],
    }
}

fn controllers_with(cluster: &Cluster, api: Arc<dyn Api>, options: Options) -> Controllers {
    let (client, clock): (_, Arc<dyn Clock>) = (client(api), cluster.world.clone());
    let informers = Informers::new(client.clone(), Arc::clone(&clock));
    Controllers::new(client, informers, clock, options)
}
