//! The task that keeps a node's network: it waits for changes of the objects or of the machine, and syncs.
//!
//! # Invariants
//! - Nothing is written before Services, EndpointSlices and the Node are all listed: half of the data would cut off traffic.
//! - The list of all Nodes is not waited for longer than a request: a node alone works without the right to it.
//! - Changes that arrive during a sync go into the next one together.
//! - When idle it wakes once a minute. The kernel notifies it of foreign changes to rules, routes, addresses and the CNI configuration.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use keelson_client::views::{EndpointSlice, Node, Object, Service, View};
use keelson_client::{
    Cache, Client, Clock, Event, EventRecorder, EventType, Informers, Selection, Subscription,
};
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use crate::cluster::Cluster;
use crate::dataplane::{Dataplane, Depth, Warning};
use crate::error::Error;
use crate::host::{Changes, Monitor};
use crate::nodes::confirm;
use crate::nodes::echo::Echo;
use crate::nodes::probe::{self, Finding};
use crate::options::{Options, Switch};
use crate::pods::conflist;
use crate::proxy::cluster_ips;
use crate::proxy::health::{HealthCheck, HealthServer};

/// For changes without a notification: kernel settings, legacy iptables, the end of a kube-proxy.
const MACHINE_PERIOD: Duration = Duration::from_secs(60);
/// Every element is verified once an hour, as by kube-proxy.
const PERIODS_PER_VERIFICATION: u64 = 60;
/// A firewall reloads in many transactions, and a program that undoes our changes must not make us spin.
const SETTLE_TIME: Duration = Duration::from_millis(200);
const RETRY_TIME: Duration = Duration::from_secs(2);
/// An API server that hangs must not hold up the repair of rules.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);
/// Events beyond these are only logged.
const WARNINGS_QUEUED_MAX: usize = 64;

/// The pod network and the service proxy of a node.
///
/// Its user must be allowed to list and watch Services, EndpointSlices and Nodes, to list ServiceCIDRs, to patch its Node, and to
/// create Events.
pub struct Network {
    client: Client,
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    options: Options,
    readiness: watch::Sender<Result<(), String>>,
    cluster: Cluster,
    /// The merge patch that the annotations of the own Node need.
    annotations: watch::Sender<Option<Value>>,
}

/// A cause of a sync.
enum Input {
    /// Of a Service or the own Node.
    Object(Event),
    /// With the revision of the EndpointSlices after it.
    Slice(Event, u64),
    /// Of the watch of all Nodes.
    Nodes(Event),
    Probe(Finding),
    /// An answer from an unconfirmed address.
    Echo(IpAddr),
}

impl Network {
    /// Removes the CNI configuration of an earlier boot, whose rules are gone. If the container runtime starts afterwards, it
    /// reports its network as ready only once Services work.
    pub fn new(
        client: &Client,
        informers: &Arc<Informers>,
        clock: Arc<dyn Clock>,
        options: Options,
    ) -> Network {
        // `run` meets the same errors, and reports them.
        if Changes::are_void(&options.paths.state_dir).unwrap_or(false) {
            drop(conflist::withdraw(&options.paths));
        }
        let readiness = watch::Sender::new(Err("Services and EndpointSlices are not listed yet".to_owned()));
        let has_services = options.service_proxy != Switch::Off || options.dns.is_some();
        let cluster = Cluster {
            echo: Arc::new(Echo::new()),
            clock: Arc::clone(&clock),
            nodes: informers.cache(),
            slices: has_services.then(|| informers.cache()),
        };
        let (client, informers, annotations) =
            (client.clone(), Arc::clone(informers), watch::Sender::default());
        Network { client, informers, clock, options, readiness, cluster, annotations }
    }

    /// A handle for the other parts of the agent, which works while this runs.
    pub fn cluster(&self) -> Cluster {
        self.cluster.clone()
    }

    /// The reason why pods cannot start yet, until the first complete sync; `Ok` from then on.
    pub fn readiness(&self) -> watch::Receiver<Result<(), String>> {
        self.readiness.subscribe()
    }

    /// Keeps the network, and drives the informers; never returns.
    ///
    /// # Cancel safety
    /// All rules stay in place. A sync that is under way ends on its own thread.
    pub fn run(self) -> impl Future<Output = ()> + Send {
        let (warnings, queued) = mpsc::channel(WARNINGS_QUEUED_MAX);
        // Bounded by the objects' own rate of change: each sync takes all of them.
        let (sender, inputs) = mpsc::unbounded_channel();
        async move {
            let Cluster { echo, nodes, .. } = &self.cluster;
            let report = |finding: Finding| {
                // A node that is not Ready says nothing about its link.
                let (Finding::Silent(peer) | Finding::Dropped(peer)) = &finding;
                if nodes.get("", &peer.name).is_some_and(|node| node.is_ready()) {
                    drop(sender.send(Input::Probe(finding)));
                }
            };
            let hear = |address| drop(sender.send(Input::Echo(address)));
            tokio::join!(
                self.informers.run(),
                self.keep(&sender, inputs, warnings),
                self.record(queued),
                self.annotate(),
                echo.serve(&*self.clock),
                probe::run(echo, &*self.clock, &report),
                confirm::run(echo, &*self.clock, &hear),
            );
        }
    }

    /// Sends the events of all watches, and returns when their first lists are complete.
    async fn subscribe(&self, sender: &mpsc::UnboundedSender<Input>) -> Vec<Subscription> {
        let forward = |wrap: fn(Event) -> Input| {
            let sender = sender.clone();
            move |event: &Event| drop(sender.send(wrap(event.clone())))
        };
        let own = Selection::one("", &self.options.node_name);
        let mut subscriptions = vec![self.informers.cache_of::<Node>(own).subscribe(forward(Input::Object))];
        if let Some(slices) = &self.cluster.slices {
            subscriptions.push(self.informers.cache::<Service>().subscribe(forward(Input::Object)));
            let (sender, cache): (_, Cache<EndpointSlice>) = (sender.clone(), slices.clone());
            let forward =
                move |event: &Event| drop(sender.send(Input::Slice(event.clone(), cache.revision())));
            subscriptions.push(slices.subscribe(forward));
        }
        let nodes = self.cluster.nodes.subscribe(forward(Input::Nodes));
        for subscription in &subscriptions {
            subscription.synced().await;
        }
        // So that the first pods get the MTU of the paths to other nodes.
        tokio::select! {
            () = nodes.synced() => {}
            () = self.await_refusal_of_nodes() => {}
            () = self.clock.sleep(REQUEST_TIME_MAX) => {}
        }
        subscriptions.push(nodes);
        subscriptions
    }

    /// Returns only if this node may not list Nodes.
    async fn await_refusal_of_nodes(&self) {
        if !self.client.list_metadata("/api/v1/nodes?limit=1").await.is_err_and(|error| error.code == 403) {
            std::future::pending().await
        }
    }

    async fn keep(
        &self,
        sender: &mpsc::UnboundedSender<Input>,
        mut receiver: mpsc::UnboundedReceiver<Input>,
        warnings: mpsc::Sender<Warning>,
    ) {
        let ((mut dataplane, monitor), _subscriptions) = tokio::join!(self.open(), self.subscribe(sender));

        let mut health = HealthServer::new(Arc::clone(&self.clock));
        let (mut period, mut periods) = (self.clock.sleep(MACHINE_PERIOD), 0_u64);
        let (mut events, mut lists_ranges, mut last_error) = (Vec::new(), true, String::new());
        let mut revision = 0;
        loop {
            events.extend(std::iter::from_fn(|| receiver.try_recv().ok()));
            for input in &events {
                if let Input::Slice(_, reached) = input {
                    revision = *reached;
                }
            }
            let ranges = dataplane.service_ranges();
            if lists_ranges || !ranges.is_empty() && events.iter().any(|event| is_outside(event, ranges)) {
                let listed = self.list_service_ranges().await;
                listed.into_iter().for_each(|ranges| dataplane.set_service_ranges(ranges));
            }
            let result;
            (dataplane, result) = sync(dataplane, std::mem::take(&mut events)).await;

            let (checks, addresses) = dataplane.health_checks();
            let failures = health.update(&checks, &addresses, result.is_ok());
            let failures = failures.into_iter().map(|(check, why)| {
                let (about, reason) = match check {
                    HealthCheck::Service { service, .. } => {
                        (Object::Service(service), "FailedToStartServiceHealthcheck")
                    }
                    HealthCheck::Proxy(node) => (Object::Node(node), "FailedToStartProxierHealthcheck"),
                };
                Warning { about, reason, message: format!("node {}: {why}", self.options.node_name) }
            });
            for warning in dataplane.take_warnings().into_iter().chain(failures) {
                tracing::warn!(object = %warning.about.metadata().key(), "{}", warning.message);
                drop(warnings.try_send(warning));
            }

            match result {
                Ok(obstacle) => {
                    self.publish(&dataplane, revision);
                    self.report(obstacle);
                }
                Err(error) => {
                    self.fail(&error, &mut last_error).await;
                    dataplane.require(Depth::Everything);
                    lists_ranges = false;
                    continue;
                }
            }
            last_error.clear();
            lists_ranges = false;
            tokio::select! {
                Some(event) = receiver.recv() => events.push(event),
                depth = monitor.changed() => {
                    self.clock.sleep(SETTLE_TIME).await;
                    dataplane.require(monitor.take().map_or(depth, |later| later.max(depth)));
                }
                () = &mut period => {
                    (period, periods) = (self.clock.sleep(MACHINE_PERIOD), periods + 1);
                    let verifies = periods.is_multiple_of(PERIODS_PER_VERIFICATION);
                    dataplane.end_period();
                    if verifies {
                        dataplane.require(Depth::Everything);
                    }
                    lists_ranges = verifies || dataplane.service_ranges().is_empty();
                    if periods % PERIODS_PER_VERIFICATION == 1 && !dataplane.nodes().is_listed() {
                        tracing::warn!("cannot list Nodes, so pods of other nodes have no routes; allow this node to list and watch them");
                    }
                }
            }
        }
    }

    /// Shows the result of a sync to the other nodes. The rules have reached `revision` of the EndpointSlices.
    fn publish(&self, dataplane: &Dataplane, revision: u64) {
        let (echo, topology) = (&self.cluster.echo, dataplane.nodes().topology());
        echo.applied.send_replace(dataplane.has_proxy().then_some(revision));
        echo.topology.send_if_modified(|known| {
            !Arc::ptr_eq(&std::mem::replace(known, Arc::clone(topology)), topology)
        });
        self.annotations.send_replace(dataplane.annotations());
    }

    /// Writes the annotations of the own Node; never returns.
    async fn annotate(&self) {
        let (mut wanted, mut last_error) = (self.annotations.subscribe(), String::new());
        let path = Node::path("", &self.options.node_name);
        loop {
            let patch = wanted.borrow_and_update().clone();
            if let Some(annotations) = patch {
                let result = tokio::select! {
                    result = self.client.patch_metadata(&path, json!({ "annotations": annotations })) => result.map_err(|error| error.message),
                    () = self.clock.sleep(REQUEST_TIME_MAX) => Err("the API server did not answer in time".to_owned()),
                };
                if let Err(error) = result {
                    if error != last_error {
                        tracing::warn!(
                            error,
                            "cannot annotate the Node for other nodes to route to it; retrying"
                        );
                    }
                    last_error = error;
                    self.clock.sleep(RETRY_TIME).await;
                    continue;
                }
                last_error.clear();
                // The watch brings the patched Node meanwhile.
                self.clock.sleep(SETTLE_TIME).await;
            }
            _ = wanted.changed().await;
        }
    }

    async fn open(&self) -> (Dataplane, Monitor) {
        let mut last_error = String::new();
        loop {
            let opened = Dataplane::open(self.options.clone()).and_then(|dataplane| {
                Monitor::open(&self.options, dataplane.ports()).map(|monitor| (dataplane, monitor))
            });
            match opened {
                Ok(opened) => return opened,
                Err(error) => self.fail(&error, &mut last_error).await,
            }
        }
    }

    /// Reports an error unless it is the last one again, and waits before the next attempt.
    async fn fail(&self, error: &Error, last: &mut String) {
        let text = error.to_string();
        if text != *last {
            tracing::error!(%error, "cannot sync the node's network; retrying");
            self.report(Some(text.clone()));
            *last = text;
        }
        self.clock.sleep(RETRY_TIME).await;
    }

    fn report(&self, obstacle: Option<String>) {
        let new = obstacle.map_or(Ok(()), Err);
        self.readiness.send_if_modified(|known| {
            let is_news = known.is_err() && *known != new;
            if is_news {
                match &new {
                    Ok(()) => tracing::info!("the node's network is ready"),
                    Err(reason) => tracing::info!(reason, "the node's network is not ready"),
                }
                *known = new;
            }
            is_news
        });
    }

    /// None if they are unknown, as before Kubernetes 1.33.
    async fn list_service_ranges(&self) -> Option<Vec<IpNet>> {
        if self.options.service_proxy == Switch::Off {
            return None;
        }
        let listed = tokio::select! {
            listed = self.client.list::<Value>("/apis/networking.k8s.io/v1/servicecidrs") => listed,
            () = self.clock.sleep(REQUEST_TIME_MAX) => return None,
        };
        let objects = listed.inspect_err(|error| tracing::debug!(%error, "cannot list ServiceCIDRs")).ok()?;
        let texts = objects.iter().filter_map(|object| object["spec"]["cidrs"].as_array()).flatten();
        Some(IpNet::aggregate(&texts.filter_map(|text| text.as_str()?.parse().ok()).collect()))
    }

    async fn record(&self, mut queued: mpsc::Receiver<Warning>) {
        let recorder = EventRecorder::new(&self.client, &self.clock, "kube-proxy");
        while let Some(Warning { about, reason, message }) = queued.recv().await {
            match about {
                Object::Service(service) => {
                    recorder.event(&*service, EventType::Warning, reason, &message).await
                }
                Object::Node(node) => recorder.event(&*node, EventType::Warning, reason, &message).await,
                _ => {}
            }
        }
    }
}

/// Whether an event shows that a ServiceCIDR was added.
fn is_outside(input: &Input, ranges: &[IpNet]) -> bool {
    let Input::Object(Event::Applied { new: Object::Service(service), .. }) = input else { return false };
    cluster_ips(service).any(|address| !ranges.iter().any(|range| range.contains(&address)))
}

async fn sync(mut dataplane: Dataplane, inputs: Vec<Input>) -> (Dataplane, Result<Option<String>, Error>) {
    let task = tokio::task::spawn_blocking(move || {
        for input in &inputs {
            match input {
                Input::Object(event) | Input::Slice(event, _) => dataplane.observe(event),
                Input::Nodes(event) => dataplane.observe_nodes(event),
                Input::Probe(finding) => dataplane.learn(finding),
                Input::Echo(address) => dataplane.hear(*address),
            }
        }
        let result = dataplane.sync();
        (dataplane, result)
    });
    match task.await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}
