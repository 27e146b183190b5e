//! The store's side of joining and leaving: adding a server as a learner, and removing one.
//!
//! # Invariants
//! - No vote is given here: the quorum's monitor promotes learners.
//! - A member that has served is never admitted again under its ID, because it would have forgotten its votes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::delete;
use keelson_api::{AppState, members};
use keelson_controllers::signing::{ClusterSigner as _, SigningRequest};
use keelson_controlplane::certificates::{self, AUTHORITY_FILES};
use keelson_controlplane::signer::Signer;
use keelson_join::{Candidate, Error, Refusal, Servers};
use keelson_kinds::csr::CertificateRequest;
use keelson_raftstore::consensus::{MemberError, NewMember};

use crate::config::url::Url;
use crate::quorum;

const PROBE_TIME: Duration = Duration::from_secs(2);
const CHANGE_TIME: Duration = Duration::from_secs(10);
/// The store refuses changes while members have been connected for less than five seconds, and during another change.
const REMOVAL_TIME: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The member in this process, and its server's CAs.
pub(crate) struct Members {
    pub(crate) state: AppState,
    /// The folder of the certificates.
    pub(crate) certificates: PathBuf,
    /// The signer of the peers' CA.
    pub(crate) signer: Signer,
}

#[async_trait]
impl Servers for Members {
    async fn add(&self, candidate: &Candidate) -> Result<u64, Refusal> {
        const ANEW: &str = "remove this server's data folder, and join again with a new token";
        let (state, Candidate { id, peer_url, .. }) = (&self.state, candidate);
        let deny = |problem: String, remedy: &str| Err(Refusal::Denied(Error::new(problem, remedy)));
        let members = members::list(state);
        let own = members.iter().find(|member| member.id == *id);
        // A name is published by a member that has served.
        if own.is_some_and(|own| !own.name.is_empty()) {
            return deny(format!("the member {id:x} has served already, and has lost its data"), ANEW);
        }
        if let Some(old) = members.iter().find(|other| other.id != *id && other.peer_ur_ls.contains(peer_url))
        {
            if old.id == state.options.member_id || state.probe(old.id, PROBE_TIME).await {
                return deny(
                    format!("the server {} at {peer_url} is a member already", old.name),
                    "give this server another --advertise-address or --peer-port",
                );
            }
            let (member, name) = (format!("{:x}", old.id), &old.name);
            tracing::warn!(
                member,
                name,
                peer_url,
                "removing a member that does not answer: a new server has its address"
            );
            let removed = remove(state, old.id).await;
            removed
                .map_err(|why| Refusal::Pending(format!("cannot remove the old member {member}: {why}")))?;
        }
        let peer_urls = vec![peer_url.clone()];
        let changed = match own {
            Some(own) if own.peer_ur_ls == peer_urls => return Ok(state.options.cluster_id),
            Some(_) => state.consensus.update_member(*id, peer_urls, CHANGE_TIME).await,
            None => {
                state.consensus.add_member(NewMember { id: *id, peer_urls, learner: true }, CHANGE_TIME).await
            }
        };
        match changed {
            Ok(_) | Err(MemberError::Exists) => Ok(state.options.cluster_id),
            Err(MemberError::NotFound) => {
                deny(format!("the member {id:x} was removed from the cluster"), ANEW)
            }
            Err(error) => Err(Refusal::Pending(format!("the store does not add the member: {error}"))),
        }
    }

    fn hosts(&self) -> BTreeMap<u64, Vec<String>> {
        let mut hosts = BTreeMap::new();
        for member in members::list(&self.state) {
            let urls = member.peer_ur_ls.iter().filter_map(|url| Url::parse(url).ok());
            hosts.insert(member.id, urls.map(|url| url.host().to_owned()).chain([member.name]).collect());
        }
        hosts
    }

    fn authorities(&self) -> Result<BTreeMap<String, String>, String> {
        let read = |name: &str| {
            let path = self.certificates.join(name);
            let text = std::fs::read_to_string(&path)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
            Ok((name.to_owned(), text))
        };
        AUTHORITY_FILES.into_iter().map(read).collect()
    }

    fn sign(&self, request: &CertificateRequest, usages: &[String]) -> Result<String, String> {
        self.signer.sign_certificate(&SigningRequest { request, usages, lifetime: certificates::LIFETIME })
    }
}

/// `DELETE /members/ID` for the peer port: the call of `keelson leave`. The client port would not do, as a learner refuses such calls.
pub(crate) fn peer_routes(state: AppState) -> Router {
    Router::new().route("/members/{id}", delete(remove_by_request)).with_state(state)
}

async fn remove_by_request(State(state): State<AppState>, Path(id): Path<String>) -> (StatusCode, String) {
    let Ok(id) = u64::from_str_radix(&id, 16) else {
        return (StatusCode::BAD_REQUEST, format!("{id:?} is not a member ID"));
    };
    match remove(&state, id).await {
        Ok(()) => (StatusCode::OK, String::new()),
        Err(why) => (StatusCode::CONFLICT, why),
    }
}

/// Takes a member's vote away and removes it. One that is gone already is no error.
async fn remove(state: &AppState, id: u64) -> Result<(), String> {
    quorum::hand_over_vote(state, id).await?;
    let deadline = state.clock.now() + REMOVAL_TIME;
    loop {
        match state.consensus.remove_member(id, CHANGE_TIME).await {
            Ok(_) | Err(MemberError::NotFound) => return Ok(()),
            Err(MemberError::Unhealthy | MemberError::Timeout(_)) if state.clock.now() < deadline => {
                state.clock.sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error.to_string()),
        }
    }
}
