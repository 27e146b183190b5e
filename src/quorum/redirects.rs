//! The addresses that members have announced and the membership does not hold yet, and the transport that uses them.
//!
//! Storing an address takes a quorum, and the quorum may need the member that has moved.
//!
//! # Invariants
//! - A redirect lives in memory and expires unless its member repeats it, so the membership has the last word.
//! - A wrong redirect harms no data: every message names its receiver's ID, and any other member refuses it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use keelson_edge::clock;
use keelson_raftstore::MemberId;
use keelson_raftstore::net::{Answers, Frame, Peer, Route, Transport, TransportError};
use parking_lot::RwLock;

/// Several rounds of announcements, each of which may wait for addresses that do not answer.
const LIFETIME: Duration = Duration::from_secs(20);

/// The announced peer URLs by member, each with its expiry. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Redirects(Arc<RwLock<BTreeMap<MemberId, Redirect>>>);

#[derive(Debug)]
struct Redirect {
    peer_urls: Vec<String>,
    until: Instant,
}

impl Redirects {
    /// Notes the URLs that a member has given as its own.
    pub(super) fn set(&self, id: MemberId, peer_urls: Vec<String>, now: Instant) {
        self.0.write().insert(id, Redirect { peer_urls, until: now + LIFETIME });
    }

    /// Forgets the redirects that have expired.
    pub(super) fn expire(&self, now: Instant) {
        self.0.write().retain(|_, redirect| now < redirect.until);
    }

    /// All announced URLs.
    pub(super) fn urls(&self) -> Vec<String> {
        self.0.read().values().flat_map(|redirect| redirect.peer_urls.clone()).collect()
    }

    /// A transport that sends to the announced address of a member, if there is one.
    pub(crate) fn around(&self, inner: Arc<dyn Transport>) -> Arc<dyn Transport> {
        Arc::new(Redirected { inner, redirects: self.clone() })
    }

    /// On the path of every message: without a redirect it neither allocates nor reads the clock.
    fn resolve<'a>(&self, to: &'a Peer) -> Cow<'a, Peer> {
        match self.0.read().get(&to.id) {
            Some(redirect) if clock::now() < redirect.until => {
                Cow::Owned(Peer { id: to.id, urls: redirect.peer_urls.clone() })
            }
            _ => Cow::Borrowed(to),
        }
    }
}

struct Redirected {
    inner: Arc<dyn Transport>,
    redirects: Redirects,
}

impl Transport for Redirected {
    fn call(
        &self,
        to: &Peer,
        route: Route,
        request: Frame,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.inner.call(&self.redirects.resolve(to), route, request, timeout)
    }

    fn stream(
        &self,
        to: &Peer,
        route: Route,
        requests: BoxStream<'static, Frame>,
    ) -> BoxFuture<'static, Result<Answers, TransportError>> {
        self.inner.stream(&self.redirects.resolve(to), route, requests)
    }

    fn upload(
        &self,
        to: &Peer,
        route: Route,
        chunks: BoxStream<'static, Frame>,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.inner.upload(&self.redirects.resolve(to), route, chunks)
    }

    fn forget(&self, id: MemberId) {
        self.inner.forget(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_holds_for_one_member_until_it_expires() {
        let peer = |id, url: &str| Peer { id, urls: vec![url.to_owned()] };
        let (redirects, later) = (Redirects::default(), clock::now() + Duration::from_secs(3600));
        redirects.set(2, vec!["https://new:2380".to_owned()], later);
        redirects.expire(later + LIFETIME / 2);
        assert_eq!(*redirects.resolve(&peer(2, "https://old:2380")), peer(2, "https://new:2380"));
        assert_eq!(*redirects.resolve(&peer(3, "https://old:2380")), peer(3, "https://old:2380"));
        redirects.expire(later + LIFETIME);
        assert_eq!(*redirects.resolve(&peer(2, "https://old:2380")), peer(2, "https://old:2380"));
    }
}
