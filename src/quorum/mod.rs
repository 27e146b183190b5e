//! The quorum of a cluster's servers: the choice of its voters, their addresses, and its state.
//!
//! - `policy` chooses the voters from the `survey` of the members, and `voters` carries that out.
//! - [`address`] notices a move of this machine, `announce` tells the others, and `redirects` reaches a member that has moved.
//! - `report` is the answer to `keelson status`.
//!
//! # Invariants
//! - Nothing is stored but the membership itself. Observations live in memory, on every member.
//! - With `--voters=manual`, and in a store without an API server, questions are answered and nothing is changed.

pub mod address;
mod announce;
mod policy;
mod redirects;
mod report;
mod survey;
mod voters;

pub(crate) use policy::voter_count;
pub(crate) use redirects::Redirects;
pub(crate) use report::Report;
pub use voters::hand_over_vote;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use keelson_api::AppState;
use keelson_ctl::Settings;
use keelson_edge::tls::PeerConnector;
use keelson_raftstore::{CallHandler, MemberId};
use parking_lot::Mutex;

use crate::config::EffectiveConfig;
use crate::config::quorum::Quorum;
use crate::config::url::Url;
use announce::Greeting;
use report::Seen;
use survey::Absences;

/// The route of the [`Report`], on the client port of a server's store.
const STATUS_PATH: &str = "/keelson/v1/status";

/// One member's watch over the quorum.
pub(crate) struct Monitor {
    state: AppState,
    /// None if the membership is the operator's business.
    settings: Option<Quorum>,
    /// Whether an API server runs beside the member, whose client port then admits only administrators.
    is_server: bool,
    /// The advertised peer URLs at the start.
    peer_urls: Vec<Url>,
    redirects: Redirects,
    /// Tells this process from another with the same member ID.
    incarnation: u64,
    record: Mutex<Record>,
}

/// The observations of a member.
struct Record {
    /// The committed index of at least a second ago; a member that has applied it has caught up.
    committed_index: u64,
    absences: Absences,
    /// The members that are about to be removed, each with the end of that mark on the member's clock.
    leaving_until: BTreeMap<MemberId, Duration>,
}

impl Monitor {
    /// The monitor of a member whose transport follows `redirects`.
    pub(crate) fn new(config: &EffectiveConfig, state: AppState, redirects: Redirects) -> Arc<Monitor> {
        let committed_index = state.consensus.status().committed_index;
        Arc::new(Monitor {
            settings: config.api_server.as_ref().and_then(|api| api.quorum.clone()),
            is_server: config.api_server.is_some(),
            peer_urls: config.cluster.advertise_peer_urls.clone(),
            state,
            redirects,
            incarnation: rand::random(),
            record: Mutex::new(Record {
                committed_index,
                absences: Absences::default(),
                leaving_until: BTreeMap::new(),
            }),
        })
    }

    /// Watches until the member stops. It must run before the member is ready, which may take the quorum that it finds.
    pub(crate) async fn run(self: Arc<Self>, connector: PeerConnector) {
        if !self.is_server {
            return;
        }
        let mut tasks = vec![voters::run(&self).boxed()];
        if let Some(settings) = &self.settings {
            tasks.push(announce::run(&self, settings, &connector).boxed());
            let advertised = self.peer_urls.first().and_then(|url| url.host().parse().ok());
            tasks.extend(settings.follows_address.then(|| address::follow(advertised).boxed()));
        }
        let mut lifecycle = self.state.lifecycle();
        tokio::select! {
            biased;
            _ = lifecycle.wait_for(|now| now.stopping) => {}
            _ = futures::future::join_all(tasks) => {}
        }
    }

    /// The routes for the peer port.
    pub(crate) fn peer_routes(self: &Arc<Self>) -> Router {
        if self.settings.is_none() {
            return Router::new();
        }
        Router::new().route(announce::PATH, post(greet)).with_state(Arc::clone(self))
    }

    /// The route of `keelson status`; none in a store, whose list of members may need a login.
    pub(crate) fn client_routes(self: &Arc<Self>) -> Option<Router> {
        self.is_server.then(|| Router::new().route(STATUS_PATH, get(status)).with_state(Arc::clone(self)))
    }

    /// The published name of a member; empty before its first start.
    fn name(&self, id: MemberId) -> String {
        keelson_api::members::attributes(&*self.state.view(), id).name
    }

    /// The names of members, for the log.
    fn names(&self, ids: &BTreeSet<MemberId>) -> String {
        let names: BTreeSet<String> = ids.iter().map(|id| format!("{} ({id:x})", self.name(*id))).collect();
        names.into_iter().collect::<Vec<_>>().join(", ")
    }
}

/// Answers the peer calls of the quorum, and passes the others to the services.
impl CallHandler for Monitor {
    fn call(&self, from: MemberId, kind: u8, body: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        match kind {
            survey::KIND_STANDING => ready(Ok(survey::standing(&self.state))).boxed(),
            voters::KIND_LEAVING => ready(voters::mark_leaving(self, &body)).boxed(),
            _ => CallHandler::call(&self.state, from, kind, body),
        }
    }
}

async fn greet(
    State(monitor): State<Arc<Monitor>>,
    Json(theirs): Json<Greeting>,
) -> Result<Json<Greeting>, (StatusCode, &'static str)> {
    announce::answer(&monitor, &theirs).map(Json)
}

/// Asks the members anew, so that a server that has just failed is not reported as ready.
async fn status(State(monitor): State<Arc<Monitor>>) -> Json<Report> {
    let committed_index = monitor.record.lock().committed_index;
    let round = survey::ask(&monitor.state, committed_index).await;
    let absences = monitor.record.lock().absences.clone();
    let seen = round.into_iter().map(|(member, health)| Seen {
        name: monitor.name(member.id),
        absence: absences.of(member.id),
        member,
        health,
    });
    Json(Report::new(seen.collect(), monitor.state.consensus.leader(), monitor.settings.as_ref()))
}

/// Fetches the report of the server whose store is at `endpoint`.
///
/// # Errors
/// A sentence that says why there is none.
pub(crate) async fn fetch(settings: &Settings, endpoint: &str) -> Result<Report, String> {
    let page = keelson_ctl::inspect::page(settings, endpoint, STATUS_PATH).await;
    let page = page.map_err(|_| format!("no server answers at {endpoint}"))?;
    if page.status() != Some(200) {
        return Err(format!(
            "{endpoint} has no status: it is a store without an API server, or an earlier release"
        ));
    }
    serde_json::from_str(&page.body)
        .map_err(|error| format!("the status of {endpoint} is malformed: {error}"))
}
