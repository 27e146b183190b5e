//! A REST client that acts as one user.
//!
//! # Invariants
//! - A leader's writes carry the resource version of its Lease ([`Fence`]).
//! - A fenced write waits for the next version and retries. That comes at once if the Lease was only renewed, and never if
//!   leadership is lost, in which case the leader elector cancels the work.
//!
//! Source: client-go `rest`, `metadata`.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, header};
use keelson_schema::{Object as Tree, Value as TreeValue, json as tree};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::api::{Api, Body, Fence, Posted, User};
use crate::error::{ApiError, IgnoreNotFound};
use crate::views::{Metadata, PartialObjectMetadata, Uid};
use crate::watched::Watched;

/// The media type of full objects.
pub(crate) const JSON: &str = "application/json";
/// The media type of metadata-only objects.
pub(crate) const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";

/// Cheap to clone.
#[derive(Clone)]
pub struct Client {
    api: Arc<dyn Api>,
    user: User,
    /// Program name and version. Servers take the part before the slash as the field manager.
    user_agent: &'static str,
    /// The leader lease of this process; none if writes need no leadership.
    fence: Option<Arc<Watched<Fence>>>,
}

impl Client {
    /// `agent` is the user agent, such as `kube-scheduler/v1.37.0`.
    pub fn new(api: Arc<dyn Api>, user: User, agent: &'static str) -> Client {
        Client { api, user, user_agent: agent, fence: None }
    }

    /// A client for a controller's service account in `kube-system`.
    #[must_use]
    pub fn as_service_account(&self, name: &str) -> Client {
        Client { user: User::service_account("kube-system", name), ..self.clone() }
    }

    /// A client whose writes are fenced by the latest version of a Lease.
    #[must_use]
    pub(crate) fn with_fence(&self, fence: Arc<Watched<Fence>>) -> Client {
        Client { fence: Some(fence), ..self.clone() }
    }

    /// Reads an object. `T` is a view, or [`Value`] for the whole tree.
    ///
    /// # Errors
    /// Not found or forbidden; likewise in the methods below.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        self.get_as(path, JSON).await
    }

    /// Like [`Self::get`], with `None` for 404.
    pub async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, ApiError> {
        self.get(path).await.ignore_not_found()
    }

    /// Reads a document in the form that `accept` names.
    pub async fn get_as<T: DeserializeOwned>(&self, path: &str, accept: &str) -> Result<T, ApiError> {
        decode(path, &self.get_bytes(path, accept).await?)
    }

    pub(crate) async fn get_bytes(&self, path: &str, accept: &str) -> Result<Bytes, ApiError> {
        self.send(RequestParts { accept, ..RequestParts::get(path) }).await
    }

    /// The metadata of an object of any kind.
    pub async fn get_metadata(&self, path: &str) -> Result<Metadata, ApiError> {
        Ok(self.get_as::<PartialObjectMetadata>(path, METADATA).await?.metadata)
    }

    /// The metadata of all objects at a path.
    pub async fn list_metadata(&self, path: &str) -> Result<Vec<Metadata>, ApiError> {
        let accept = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
        let List { items }: List<PartialObjectMetadata> = self.get_as(path, accept).await?;
        Ok(items.into_iter().map(|item| item.metadata).collect())
    }

    /// All objects at a path, which may have selectors. Prefer a cache if there is one.
    pub async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, ApiError> {
        Ok(self.get::<List<T>>(path).await?.items)
    }

    /// Reads one object through a list, for users who may `list` but not `get`.
    pub async fn find_listed(&self, all: &str, name: &str) -> Result<Option<Value>, ApiError> {
        let mut list: Value = self.get(&list_path_for_name(all, name)).await?;
        let Some(mut found) = list["items"].as_array_mut().and_then(Vec::pop) else { return Ok(None) };
        found["kind"] = list["kind"].as_str().unwrap_or_default().trim_end_matches("List").into();
        found["apiVersion"] = list["apiVersion"].take();
        Ok(Some(found))
    }

    /// The same as the tree that strategies and evaluators of `keelson_kinds` read.
    pub async fn find_tree_listed(&self, all: &str, name: &str) -> Result<Option<Tree>, ApiError> {
        let mut list = self.get_tree(&list_path_for_name(all, name)).await?;
        let Some(TreeValue::List(mut items)) = list.remove("items") else { return Ok(None) };
        let Some(TreeValue::Object(mut found)) = items.pop() else { return Ok(None) };
        found.set("kind", TreeValue::from(list.kind().trim_end_matches("List")));
        found.set("apiVersion", TreeValue::from(list.api_version()));
        Ok(Some(found))
    }

    /// An object, or a list of some, as such a tree.
    pub async fn get_tree(&self, path: &str) -> Result<Tree, ApiError> {
        match tree::decode_any(&self.send(RequestParts::get(path)).await?) {
            Ok(TreeValue::Object(object)) => Ok(object),
            _ => Err(ApiError::new(format!("the response from {path} is not an object"))),
        }
    }

    /// Creates an object in the collection at a path; returns the stored object.
    pub async fn create(&self, path: &str, object: &Value) -> Result<Value, ApiError> {
        self.create_encoded(path, object.to_string().into_bytes()).await
    }

    /// The same for an object in JSON, whose raw fields are stored as they are spelled.
    pub async fn create_encoded(&self, path: &str, object: Vec<u8>) -> Result<Value, ApiError> {
        let parts = RequestParts { method: Method::POST, body: object.into(), ..RequestParts::get(path) };
        decode(path, &self.send(parts).await?)
    }

    /// The same without decoding the response.
    pub async fn post(&self, path: &str, object: Bytes) -> Result<(), ApiError> {
        if let Some(posted) = self.api.try_post(path, self.user_agent, &object)
            && let Posted::Done(result) = posted.await
        {
            return result;
        }
        // Boxed, so that the futures of the cheaper way stay small.
        let parts = RequestParts { method: Method::POST, body: object, ..RequestParts::get(path) };
        Box::pin(self.send(parts)).await.map(drop)
    }

    /// Replaces an object; returns the stored object.
    pub async fn update(&self, path: &str, object: &Value) -> Result<Value, ApiError> {
        let response = self.send(RequestParts {
            method: Method::PUT,
            body: object.to_string().into(),
            ..RequestParts::get(path)
        });
        decode(path, &response.await?)
    }

    /// The same for an object that was read as a tree.
    pub async fn update_tree(&self, path: &str, object: Tree) -> Result<(), ApiError> {
        let body = tree::encode_any(&TreeValue::Object(object)).into();
        self.send(RequestParts { method: Method::PUT, accept: METADATA, body, ..RequestParts::get(path) })
            .await
            .map(drop)
    }

    /// Sends a strategic merge patch.
    pub async fn patch(&self, path: &str, patch: &Value) -> Result<(), ApiError> {
        self.send_patch(path, "application/strategic-merge-patch+json", patch.to_string().into()).await
    }

    /// Changes the metadata of an object of any kind, by a merge patch (RFC 7386).
    pub async fn patch_metadata(&self, path: &str, metadata: Value) -> Result<(), ApiError> {
        let patch = json!({ "metadata": metadata }).to_string();
        self.send_patch(path, "application/merge-patch+json", patch.into()).await
    }

    /// Server-side apply as a field manager, forcing conflicts.
    pub async fn apply(&self, path: &str, manager: &str, object: Vec<u8>) -> Result<(), ApiError> {
        let path = format!("{path}?fieldManager={manager}&force=true");
        self.send_patch(&path, "application/apply-patch+yaml", object.into()).await
    }

    async fn send_patch(&self, path: &str, media_type: &str, body: Bytes) -> Result<(), ApiError> {
        let parts = RequestParts {
            method: Method::PATCH,
            accept: METADATA,
            media_type,
            body,
            ..RequestParts::get(path)
        };
        self.send(parts).await.map(drop)
    }

    /// Deletes an object, or those of a whole collection.
    pub async fn delete(&self, path: &str, options: &DeleteOptions) -> Result<(), ApiError> {
        let mut body = json!({ "kind": "DeleteOptions", "apiVersion": "v1" });
        if !options.propagation_policy.is_empty() {
            body["propagationPolicy"] = options.propagation_policy.into();
        }
        if let Some(seconds) = options.grace_period_seconds {
            body["gracePeriodSeconds"] = seconds.into();
        }
        if let Some(uid) = &options.uid {
            body["preconditions"]["uid"] = uid.to_string().into();
        }
        if let Some(version) = options.resource_version {
            body["preconditions"]["resourceVersion"] = version.to_string().into();
        }
        let body = body.to_string().into();
        self.send(RequestParts { method: Method::DELETE, body, ..RequestParts::get(path) }).await.map(drop)
    }

    /// Opens a watch.
    pub(crate) async fn watch(&self, path: &str, accept: &str) -> Result<Body, ApiError> {
        let response =
            self.api.round_trip(self.request(&RequestParts { accept, ..RequestParts::get(path) })).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response.into_body());
        }
        Err(ApiError::from_response(status.as_u16(), &response.into_body().into_bytes().await))
    }

    async fn send(&self, parts: RequestParts<'_>) -> Result<Bytes, ApiError> {
        let lease = self.fence.as_ref().filter(|_| parts.method != Method::GET);
        loop {
            let mut request = self.request(&parts);
            let fence = lease.map(|lease| lease.get());
            if let Some(fence) = fence {
                request.extensions_mut().insert(fence);
            }
            let response = self.api.round_trip(request).await?;
            let status = response.status();
            let body = response.into_body().into_bytes().await;
            if status.is_success() {
                return Ok(body);
            }
            let error = ApiError::from_response(status.as_u16(), &body);
            let refused =
                fence.filter(|fence| error.is_conflict() && *error.details == ["leases", fence.lease]);
            let Some((lease, refused)) = lease.zip(refused) else { return Err(error) };
            lease.until(move |fence| fence.version != refused.version).await;
        }
    }

    fn request(&self, parts: &RequestParts<'_>) -> Request<Bytes> {
        Request::builder()
            .method(parts.method.clone())
            .uri(parts.path)
            .header(header::ACCEPT, header_value(parts.accept))
            .header(header::CONTENT_TYPE, header_value(parts.media_type))
            .header(header::USER_AGENT, HeaderValue::from_static(self.user_agent))
            .extension(self.user.clone())
            .body(parts.body.clone())
            .expect("paths are of names that the server has checked")
    }
}

struct RequestParts<'a> {
    method: Method,
    path: &'a str,
    accept: &'a str,
    media_type: &'a str,
    body: Bytes,
}

impl<'a> RequestParts<'a> {
    fn get(path: &'a str) -> RequestParts<'a> {
        RequestParts { method: Method::GET, path, accept: JSON, media_type: JSON, body: Bytes::new() }
    }
}

/// A media type as a header; the usual one needs no copy.
fn header_value(media_type: &str) -> HeaderValue {
    match media_type {
        JSON => HeaderValue::from_static(JSON),
        other => HeaderValue::from_str(other).expect("media types are constants"),
    }
}

fn decode<T: DeserializeOwned>(path: &str, response: &[u8]) -> Result<T, ApiError> {
    let read = serde_json::from_slice(response);
    read.map_err(|error| ApiError::new(format!("cannot decode the response from {path}: {error}")))
}

/// The path of the list in which only the object of a name is.
fn list_path_for_name(all: &str, name: &str) -> String {
    format!("{all}?fieldSelector=metadata.name%3D{name}")
}

#[derive(Clone, Debug, Default)]
pub struct DeleteOptions {
    /// `Background`, `Foreground` or `Orphan`; empty for the kind's default.
    pub propagation_policy: &'static str,
    /// A precondition.
    pub uid: Option<Uid>,
    /// A precondition.
    pub resource_version: Option<u64>,
    /// None for the object's own grace period.
    pub grace_period_seconds: Option<u32>,
}

#[derive(Deserialize)]
#[serde(bound(deserialize = "T: Deserialize<'de>"))]
struct List<T> {
    #[serde(default = "Vec::new", deserialize_with = "null_as_empty")]
    items: Vec<T>,
}

/// Decodes a list that may be null, as extension servers in Go write an empty one.
pub(crate) fn null_as_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
