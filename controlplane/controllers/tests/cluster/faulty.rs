//! Transports with one fault each, for controllers under test.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, future};
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The API to a process that dies after some writes of workloads.
pub(crate) struct Mortal {
    pub(crate) api: Arc<dyn Api>,
    pub(crate) writes_left: Mutex<usize>,
}

#[async_trait]
impl Api for Mortal {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let path = request.uri().path();
        let is_counted = request.method() != Method::GET
            && ["/pods", "/apis/apps/", "/apis/batch/"].iter().any(|name| path.contains(name));
        let is_dead = {
            let mut left = self.writes_left.lock();
            let is_dead = *left == 0;
            *left = left.saturating_sub(usize::from(is_counted));
            is_dead
        };
        if is_dead {
            return future::pending().await;
        }
        self.api.round_trip(request).await
    }
}

/// The API to somebody who is told nothing of pods while it is closed.
pub(crate) struct Held {
    pub(crate) api: Arc<dyn Api>,
    pub(crate) is_open: watch::Receiver<bool>,
}

#[async_trait]
impl Api for Held {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let is_held = request.uri().path() == "/api/v1/pods";
        let answer = self.api.round_trip(request).await?;
        let is_open = self.is_open.clone();
        Ok(answer.map(|body| match body {
            Body::Stream(pieces) if is_held => {
                let wait = move |piece| {
                    let mut is_open = is_open.clone();
                    async move {
                        is_open.wait_for(|is_open| *is_open).await.expect("the story goes on");
                        piece
                    }
                };
                Body::Stream(pieces.then(wait).boxed())
            }
            body => body,
        }))
    }
}
