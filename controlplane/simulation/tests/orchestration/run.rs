//! One run: user actions under faults, then a phase without faults in which the cluster must converge.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{self, BoxFuture, Either};
use futures::stream::FuturesUnordered;
use keelson_apiserver::store::{Keys, Store, StoreEvent};
use keelson_client::Clock;
use keelson_simulation::{Cluster, World, object};
use parking_lot::Mutex;
use serde_json::json;

use crate::invariants::{self, Invariant};
use crate::lead::OneLeads;
use crate::network::{Faults, Network};
use crate::observed::Observed;
use crate::planted::Bug;
use crate::processes::{EVERY_CONTROLLER, FEWER_CONTROLLERS, run_nodes, run_server};
use crate::random::Random;
use crate::settled::unsettled;
use crate::subjects::{NewSubject, Subject};
use crate::user::{DesiredState, User};

/// By then all is as it was asked for: nodes that were silent are back, pods that were thrown off them are elsewhere.
const SETTLED_BY: Duration = Duration::from_secs(1800);
/// For so long nothing happens then.
const QUIET: Duration = Duration::from_secs(60);
/// Requests in that time: each node renews its Lease six times, and may show its status, which it reads first; two leaders and
/// two others look at their Leases every five seconds.
fn requests_max(nodes: u32) -> u64 {
    u64::from(nodes) * (6 + 2) + 4 * 12 * 2
}
/// So many writes for each node never happen at one moment.
const AT_ONCE_MAX: u32 = 200;

/// The cluster of a run.
#[derive(Clone, Copy)]
pub(crate) struct Setup<'a> {
    pub(crate) nodes: u32,
    /// The number of the user's actions.
    pub(crate) actions: u32,
    /// The user's concerns beside Deployments, ReplicaSets, Services and nodes.
    pub(crate) subjects: &'a [NewSubject],
    pub(crate) planted: Option<Planted>,
}

/// What is to be found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Planted {
    pub(crate) bug: Bug,
    /// The only invariant that is checked.
    pub(crate) invariant: &'static str,
}

/// The writes of a run: the time, the key and a hash of the value.
pub(crate) type History = Vec<(Duration, Bytes, u64)>;

/// Runs a cluster from a seed.
///
/// # Errors
/// What was wrong, and when.
pub(crate) fn run(seed: u64, setup: Setup<'_>) -> Result<History, String> {
    let (result, history) = (&Mutex::new(Ok(())), &Mutex::default());
    Cluster::run_in(World::with_seed(seed), |cluster| async move {
        let world = Arc::clone(&cluster.world);
        let done = story(cluster, seed, setup, history).await;
        *result.lock() = done.map_err(|error| format!("after {:?}: {error}", world.uptime()));
    });
    result.lock().clone().map(|()| std::mem::take(&mut *history.lock()))
}

async fn story(
    cluster: Cluster,
    seed: u64,
    setup: Setup<'_>,
    history: &Mutex<History>,
) -> Result<(), String> {
    let Setup { nodes, actions, subjects, planted } = setup;
    let subjects: Vec<Box<dyn Subject>> = subjects.iter().map(|new| new()).collect();
    cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
    let mut range = object("networking.k8s.io/v1", "ServiceCIDR", "kubernetes");
    range["spec"] = json!({ "cidrs": ["10.96.0.0/24"] });
    cluster.create("/apis/networking.k8s.io/v1/servicecidrs", range).await;
    let (faults, wire) = Faults::new(&cluster.world, Random::new(seed), planted.map(|planted| planted.bug));
    let observed = Arc::new(Mutex::new(Observed::default()));
    let mut invariants = invariants::all();
    invariants.push(Box::new(OneLeads::new(Arc::clone(&faults))));
    invariants.extend(subjects.iter().flat_map(|subject| subject.invariants()));
    invariants.retain(|one| planted.is_none_or(|planted| planted.invariant == one.name()));
    let judge = check_invariants(
        cluster.clone(),
        Arc::clone(&faults),
        Arc::clone(&observed),
        invariants,
        nodes,
        history,
    );
    let processes: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    processes.push(wire);
    let enabled = if planted.is_some() { FEWER_CONTROLLERS } else { EVERY_CONTROLLER };
    for name in ["one", "two"] {
        processes.push(run_server(cluster.clone(), Arc::clone(&faults), name, enabled));
    }
    if let Some(Planted { bug, .. }) = planted {
        let network = Network { api: cluster.api(), faults: Arc::clone(&faults), process: "bug".to_owned() };
        processes.push(Box::pin(bug.run(cluster.clone(), network)));
    }
    processes.push(run_nodes(cluster.clone(), Arc::clone(&faults), nodes));
    let user = User { cluster, faults, observed, desired: DesiredState { nodes, ..DesiredState::default() } };
    let asked = future::select(
        Box::pin(drive_user(user, actions, subjects, planted)),
        Box::pin(processes.collect::<()>()),
    );
    match future::select(Box::pin(judge), Box::pin(asked)).await {
        Either::Left((found, _)) => Err(found),
        Either::Right((Either::Left((done, _)), _)) => done,
        Either::Right(_) => Err("the processes have ended".to_owned()),
    }
}

/// Checks the invariants at each revision; returns at the first violation.
async fn check_invariants(
    cluster: Cluster,
    faults: Arc<Faults>,
    observed: Arc<Mutex<Observed>>,
    mut invariants: Vec<Box<dyn Invariant>>,
    nodes: u32,
    history: &Mutex<History>,
) -> String {
    let mut watch =
        cluster.store.watch(Keys::Prefix("/registry/".to_owned()), 0).await.expect("all is there");
    let (mut moment, mut count) = (Duration::ZERO, 0);
    while let Some(told) = watch.changes.next().await {
        let Ok(StoreEvent::Change(change)) = told else { continue };
        // No time passes while something goes on.
        if moment != cluster.world.uptime() {
            (moment, count) = (cluster.world.uptime(), 0);
        }
        count += 1;
        if count > AT_ONCE_MAX * nodes.max(20) {
            return format!("is quiet: {count} writes at once, the last of {:?}", change.key());
        }
        let value = change.now.as_ref().map(|kept| &kept.value);
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(value);
        history.lock().push((moment, change.key().clone(), hash));
        let mut observed = observed.lock();
        faults.reached(change.revision);
        let Some(change) = observed.note(&change, cluster.world.uptime()) else { continue };
        for invariant in &mut invariants {
            if let Err(why) = invariant.check(&observed, &change) {
                return format!("{}: revision {}: {why}", invariant.name(), change.revision);
            }
        }
    }
    "the store has ended".to_owned()
}

/// Performs the user's actions, then stops.
async fn drive_user(
    mut user: User,
    actions: u32,
    mut subjects: Vec<Box<dyn Subject>>,
    planted: Option<Planted>,
) -> Result<(), String> {
    let world = Arc::clone(&user.cluster.world);
    world.sleep(Duration::from_secs(5)).await;
    user.begin().await;
    for subject in &mut subjects {
        subject.begin(&user).await;
    }
    world.sleep(Duration::from_secs(10)).await;
    let mut is_planted = planted.is_none();
    for _ in 0..actions {
        for subject in &mut subjects {
            if user.faults.random.permille(500) {
                subject.act(&user).await;
            }
        }
        user.act().await;
        if let Some(Planted { bug, .. }) = planted.filter(|_| !is_planted) {
            is_planted = bug.on_store(&user.cluster).await;
        }
    }
    user.faults.end();
    user.relent().await;
    for subject in &mut subjects {
        subject.relent(&user).await;
    }
    let patience = match planted {
        None => SETTLED_BY,
        Some(_) if subjects.is_empty() => SETTLED_BY / 20,
        // The back-offs and windows of the subjects' controllers take minutes.
        Some(_) => SETTLED_BY / 8,
    };
    let until = world.uptime() + patience;
    while let Some(why) = any_unsettled(&user, &subjects) {
        if world.uptime() > until {
            return Err(format!("settles: {why}"));
        }
        world.sleep(Duration::from_secs(5)).await;
    }
    quiet(&user, &subjects).await
}

/// The first thing that is not as the user asked.
fn any_unsettled(user: &User, subjects: &[Box<dyn Subject>]) -> Option<String> {
    let observed = user.observed.lock();
    subjects.iter().find_map(|one| one.unsettled(&observed)).or_else(|| unsettled(&observed, &user.desired))
}

/// Nothing moves any more.
async fn quiet(user: &User, subjects: &[Box<dyn Subject>]) -> Result<(), String> {
    // The last Events and statuses are written.
    user.cluster.world.sleep(Duration::from_secs(30)).await;
    let before = user.observed.lock().writes;
    user.faults.take_requests();
    user.cluster.world.sleep(QUIET).await;
    let asked = user.faults.take_requests();
    let observed = user.observed.lock();
    if observed.writes > before {
        return Err(format!(
            "is quiet: {} writes, the last of {}; {asked:?}",
            observed.writes - before,
            observed.last
        ));
    }
    let most =
        requests_max(user.desired.nodes) + subjects.iter().map(|one| one.idle_requests_max()).sum::<u64>();
    if asked.values().sum::<u64>() > most {
        return Err(format!("is quiet: more than {most} requests: {asked:?}"));
    }
    drop(observed);
    match any_unsettled(user, subjects) {
        Some(why) => Err(format!("is quiet: {why}")),
        None => Ok(()),
    }
}
