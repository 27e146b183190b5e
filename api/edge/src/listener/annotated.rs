//! The metadata of a connection in each of its requests.

use std::sync::Arc;
use std::task::{Context, Poll};

use http::{Extensions, Request};
use hyper::body::Incoming;
use hyper_util::service::{TowerToHyperService, TowerToHyperServiceFuture};

use super::connection::ConnectionInfo;
use super::hangup::Hangup;
use super::supervisor::Supervisor;

/// A service whose requests carry the metadata of their connection.
pub(crate) struct Annotated<S> {
    pub(super) service: S,
    pub(super) info: Arc<ConnectionInfo>,
    pub(super) supervisor: Option<Arc<dyn Supervisor>>,
    pub(super) hangup: Option<Arc<Hangup>>,
}

impl<S> Annotated<S> {
    fn annotate(&self, extensions: &mut Extensions) {
        if let Some(identity) = &self.info.identity {
            extensions.insert(Arc::clone(identity));
        }
        if let Some(hangup) = &self.hangup {
            extensions.insert(Arc::clone(hangup));
        }
        extensions.insert(Arc::clone(&self.info));
        if let Some(supervisor) = &self.supervisor {
            supervisor.annotate(extensions);
        }
    }

    /// The same as hyper calls it. A request is annotated when it is read, not when its task begins.
    pub(super) fn into_hyper(self) -> Annotated<TowerToHyperService<S>> {
        let Annotated { service, info, supervisor, hangup } = self;
        Annotated { service: TowerToHyperService::new(service), info, supervisor, hangup }
    }
}

impl<S: Clone + tower::Service<Request<Incoming>>> hyper::service::Service<Request<Incoming>>
    for Annotated<TowerToHyperService<S>>
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = TowerToHyperServiceFuture<S, Request<Incoming>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        self.annotate(request.extensions_mut());
        self.service.call(request)
    }
}

impl<S: tower::Service<Request<I>>, I> tower::Service<Request<I>> for Annotated<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<I>) -> S::Future {
        self.annotate(request.extensions_mut());
        self.service.call(request)
    }
}
