//! The loopback transport: [`InProcess`] implements the client's API trait by calling the server in the same process.
//!
//! # Invariants
//! - A request takes the same path as a remote client's, except for sockets and certificates.
//! - Responses are not copied.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::ready;
use futures::stream;
use http::{Request, Response};
use keelson_apiserver::Fence as ServerFence;
use keelson_apiserver::access::Identity;
use keelson_apiserver::response::Payload;
use keelson_apiserver::server::Server;
use keelson_client::{Api, ApiError, Body, Fence, User};

pub struct InProcess(pub Arc<Server>);

#[async_trait]
impl Api for InProcess {
    async fn round_trip(&self, mut request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let extensions = request.extensions_mut();
        if let Some(User { name, groups }) = extensions.remove() {
            extensions.insert(Identity::new(&*name, groups.iter().cloned()));
        }
        if let Some(Fence { lease, version }) = extensions.remove() {
            extensions.insert(ServerFence { lease, version });
        }
        Ok(self.0.handle(&request).await.map(body))
    }
}

fn body(payload: Payload) -> Body {
    match payload {
        Payload::Full(bytes) => Body::Full(bytes),
        Payload::Events(events) => Body::Stream(events),
        Payload::Chunks(parts) | Payload::Proxied(parts) => {
            let parts = parts.take_while(|part| ready(part.is_ok())).filter_map(|part| ready(part.ok()));
            Body::Stream(parts.boxed())
        }
        Payload::Shared(parts) => Body::Stream(stream::iter(parts).map(|part| part.plain().clone()).boxed()),
    }
}
