//! The API as a client sees it: requests and answers of HTTP.
//!
//! Owns [`Api`], a port, and what travels with a request: as whom it is sent ([`User`]) and under which lead ([`Fence`]).
//!
//! # Invariants
//! - Nothing here knows a server. In the same process one is behind an adapter; elsewhere it is reached with a kubeconfig.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use http::{Request, Response};

use crate::error::ApiError;

/// Something that answers requests of the Kubernetes API.
#[async_trait]
pub trait Api: Send + Sync {
    /// Answers a request. Its extensions have a [`User`], and a [`Fence`] if only the leader may do it.
    ///
    /// # Errors
    /// There is no answer. Whatever the server refuses is one.
    async fn answer(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError>;
}

/// The body of an answer.
pub enum Body {
    /// All of it.
    Whole(Bytes),
    /// What comes little by little; it ends where the connection does.
    Stream(BoxStream<'static, Bytes>),
}

impl Body {
    /// All bytes, once there are no more.
    pub async fn collected(self) -> Bytes {
        match self {
            Body::Whole(bytes) => bytes,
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
            Body::Whole(bytes) => bytes.fmt(out),
            Body::Stream(_) => out.write_str("Stream"),
        }
    }
}

/// In a request's extensions: as whom it is sent. A server elsewhere knows that by the certificate or token of the connection, and
/// this is for nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Its name.
    pub name: Arc<str>,
    /// Its groups, besides that of everybody who is known.
    pub groups: Arc<[String]>,
}

impl User {
    /// A user of some groups.
    pub fn new(name: &str, groups: impl IntoIterator<Item = String>) -> User {
        User { name: name.into(), groups: groups.into_iter().collect() }
    }

    /// A service account.
    pub fn service_account(namespace: &str, name: &str) -> User {
        let groups = ["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")];
        User::new(&format!("system:serviceaccount:{namespace}:{name}"), groups)
    }
}

/// In a request's extensions: it may only write while a Lease of `kube-system` has this version. So a write that is under way
/// when another takes the lead does nothing.
///
/// A server that does not know this takes the write. What is sent to such a one rests on the time for which a lead is renewed, and
/// on preconditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The name of the Lease.
    pub lease: &'static str,
    /// Its `resourceVersion`.
    pub version: u64,
}
