//! The way to the other members, with the planted bugs of a transport.
//!
//! The wrapper is used only in runs with such a bug.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, select};
use futures::stream::BoxStream;
use keelson_raftstore::MemberId;
use keelson_raftstore::net::message::{self, Kind};
use keelson_raftstore::net::{Answers, Frame, Peer, Route, Transport, TransportError};
use openraft::async_runtime::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;

use crate::planted::Bug;

/// `inner` with `bug`, if that is one of a transport.
pub(crate) fn transport(inner: Arc<dyn Transport>, bug: Option<Bug>) -> Arc<dyn Transport> {
    match bug {
        Some(bug @ (Bug::ProposalRetried | Bug::HeartbeatForged)) => {
            Arc::new(Planted { inner, bug, answered: Arc::default() })
        }
        _ => inner,
    }
}

/// How long a real answer is waited for before the last one is given again.
const FORGED_AFTER: Duration = Duration::from_millis(20);

struct Planted {
    inner: Arc<dyn Transport>,
    bug: Bug,
    /// The last answer to a heartbeat and to a question for confirmation, by member.
    answered: Arc<Mutex<BTreeMap<(MemberId, u8), Bytes>>>,
}

impl Transport for Planted {
    fn call(
        &self,
        to: &Peer,
        route: Route,
        request: Frame,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let kind = message::opened(request.clone().into_bytes()).map(|(_, kind, _)| kind);
        let (bug, to_id, answered) = (self.bug, to.id, self.answered.clone());
        let call = self.inner.call(to, route, request, timeout);
        let forged = bug == Bug::HeartbeatForged && route == Route::Heartbeat;
        async move {
            let known =
                kind.as_ref().ok().and_then(|kind| answered.lock().get(&(to_id, *kind as u8)).cloned());
            let result = match known.filter(|_| forged) {
                None => call.await,
                // Whoever forges does not wait for long.
                Some(known) => match select(call, pin!(SimRuntime::sleep(FORGED_AFTER))).await {
                    Either::Left((result, _)) => Ok(result.unwrap_or(known)),
                    Either::Right(_) => Ok(known),
                },
            };
            match (bug, kind, &result) {
                (Bug::ProposalRetried, Ok(Kind::Forward), Err(error)) => {
                    Err(TransportError::Unreachable(error.to_string()))
                }
                (Bug::HeartbeatForged, Ok(kind), Ok(answer)) if forged => {
                    answered.lock().insert((to_id, kind as u8), answer.clone());
                    result
                }
                _ => result,
            }
        }
        .boxed()
    }

    fn stream(
        &self,
        to: &Peer,
        route: Route,
        requests: BoxStream<'static, Frame>,
    ) -> BoxFuture<'static, Result<Answers, TransportError>> {
        self.inner.stream(to, route, requests)
    }

    fn upload(
        &self,
        to: &Peer,
        route: Route,
        chunks: BoxStream<'static, Frame>,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.inner.upload(to, route, chunks)
    }

    fn forget(&self, id: MemberId) {
        self.inner.forget(id);
    }
}
