//! The transport to the Kubernetes API: HTTP requests and responses, with a [`User`] and a [`Fence`] in the extensions.
//!
//! # Invariants
//! - Nothing here knows a server. In the same process one is behind an adapter; elsewhere it is reached with a kubeconfig.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use http::{Request, Response};

use crate::error::ApiError;

/// A transport to an API server.
#[async_trait]
pub trait Api: Send + Sync {
    /// Sends a request. Its extensions have a [`User`], and a [`Fence`] if only the leader may perform it.
    ///
    /// # Errors
    /// No response arrived. An error status is a response.
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError>;

    /// Posts an object in JSON, if the transport has a cheaper way for it now than [`Self::round_trip`]. That way carries neither
    /// a [`User`] nor a [`Fence`], so it is for remote servers only.
    fn try_post(&self, _path: &str, _user_agent: &str, _object: &[u8]) -> Option<BoxFuture<'static, Posted>> {
        None
    }
}

/// The outcome of [`Api::try_post`].
#[derive(Debug, PartialEq, Eq)]
pub enum Posted {
    /// A success, an error status, or no response.
    Done(Result<(), ApiError>),
    /// The server has not acted on the request, so it may be sent again.
    Unprocessed,
    /// The same, after the pause that the server has asked for. The transport has waited for it.
    Throttled(Duration),
}

/// A response body.
pub enum Body {
    Full(Bytes),
    /// A streamed body; it ends with the connection.
    Stream(BoxStream<'static, Bytes>),
}

impl Body {
    /// Reads the body to its end.
    pub async fn into_bytes(self) -> Bytes {
        match self {
            Body::Full(bytes) => bytes,
            Body::Stream(mut pieces) => {
                let mut all = BytesMut::new();
                while let Some(piece) = pieces.next().await {
                    all.extend_from_slice(&piece);
                }
                all.freeze()
            }
        }
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Body::Full(bytes) => bytes.fmt(out),
            Body::Stream(_) => out.write_str("Stream"),
        }
    }
}

/// The caller's identity, in a request's extensions. A remote server ignores it and authenticates the connection's certificate or
/// token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub name: Arc<str>,
    /// Groups besides `system:authenticated`.
    pub groups: Arc<[String]>,
}

impl User {
    pub fn new(name: &str, groups: impl IntoIterator<Item = String>) -> User {
        User { name: name.into(), groups: groups.into_iter().collect() }
    }

    pub fn service_account(namespace: &str, name: &str) -> User {
        let groups = ["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")];
        User::new(&format!("system:serviceaccount:{namespace}:{name}"), groups)
    }
}

/// A fencing token, in a request's extensions: the write succeeds only while a Lease of `kube-system` has this resource version.
/// So a write in flight during a leader change does nothing.
///
/// Other API servers ignore the token. With them, safety rests on the renew deadline and on preconditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The name of the Lease.
    pub lease: &'static str,
    /// Its `resourceVersion`.
    pub version: u64,
}
