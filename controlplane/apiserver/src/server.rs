//! The API server and its handler chain.
//!
//! # Invariants
//! - No IO of its own.
//! - The steps are upstream's, in its order: request info, authentication, authorization, handler.
//! - No body is decoded before the request is authorized.
//!
//! Source: k8s.io/apiserver `server/config.go` (`DefaultBuildHandlerChain`).

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Extensions, HeaderMap, Method, Request, StatusCode, header};
use keelson_openapi::Publisher;
use keelson_schema::Schema;
use keelson_schema::go::quoted;
use parking_lot::RwLock;

use crate::StatusError;
use crate::access::authenticate::{Authenticator, Issuer, Settings};
use crate::access::authorize::{self, Authorizer, Roles};
use crate::access::{Access, Identity};
use crate::addresses::PortRange;
use crate::admission::{self, Admission};
use crate::aggregation::{self, Aggregation, ExtensionRequest};
use crate::audit::{Audit, AuditContext};
use crate::behavior::Behavior;
use crate::cached_lists::ListCache;
use crate::canonical_cache::CanonicalCache;
use crate::catalog::{Catalog, ServedResource, Version};
use crate::crd::CrdRegistry;
use crate::deprecation;
use crate::event_cache::EventCache;
use crate::health::{Check, Health, StoreChecks};
use crate::metadata;
use crate::metrics::Metrics;
use crate::offload::Offload;
use crate::openapi;
use crate::outgoing::{self, Credentials, IsSimulated, Network, Outgoing};
use crate::request::negotiation::{self, ResponseKind};
use crate::request::{Query, RequestInfo};
use crate::request_head::RequestHead;
use crate::response::{self, ApiResponse, Negotiated};
use crate::rest::{self, EventEncoding, ListKey, SharedWatches};
use crate::routes;
use crate::selector::terms::Terms;
use crate::served_versions::ServedVersions;
use crate::shutdown::Shutdown;
use crate::store::{Leases, Store};
use crate::streams::{self, Streams};

/// The served versions and advertised identity of a server.
#[derive(Clone, Debug)]
pub struct Options {
    /// Which versions are served.
    pub served_versions: ServedVersions,
    /// Host and port at which clients reach it.
    pub address: String,
    /// The document of `/version`.
    pub version: Bytes,
}

/// Completes when a time is over.
pub type Sleep = BoxFuture<'static, ()>;

/// The server's clock and source of randomness.
pub trait Ambient: Send + Sync {
    /// The time, as RFC 3339 in UTC and whole seconds.
    fn now(&self) -> String;
    /// The same to the microsecond.
    fn now_micros(&self) -> String {
        self.now().replace('Z', ".000000Z")
    }
    /// A monotonic clock, for measuring durations.
    fn uptime(&self) -> Duration;
    /// Waits.
    fn sleep(&self, time: Duration) -> Sleep;
    /// Fills `bytes` with randomness.
    fn random(&self, bytes: &mut [u8]);
}

pub struct Server {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) ambient: Arc<dyn Ambient>,
    pub(crate) catalog: Catalog,
    pub(crate) crds: CrdRegistry,
    /// The groups that extension servers serve.
    pub(crate) aggregation: Aggregation,
    /// The index terms for selectors.
    pub(crate) terms: Arc<Terms>,
    /// Stored values that can be served without decoding.
    pub(crate) canonical: Arc<CanonicalCache>,
    /// Store leases for objects with a TTL.
    pub(crate) leases: Leases,
    pub(crate) event_cache: Arc<EventCache<EventEncoding>>,
    pub(crate) shared_watches: Arc<SharedWatches>,
    pub(crate) list_cache: Arc<ListCache<ListKey>>,
    pub(crate) address: String,
    pub(crate) version: Bytes,
    pub(crate) openapi: Arc<Publisher>,
    /// The threads that decode large bodies.
    pub(crate) offload: Offload,
    pub(crate) health: Health,
    pub(crate) metrics: Metrics,
    pub(crate) access: Access,
    pub(crate) audit: Option<Arc<Audit>>,
    /// Connections to kubelets, pods and services.
    pub(crate) streams: Streams,
    /// The client for webhooks and token issuers.
    pub(crate) outgoing: Arc<Outgoing>,
    /// Recognizes simulated nodes, which cannot be dialed.
    pub(crate) is_simulated: IsSimulated,
    pub(crate) admission: Admission,
    /// The node port range of services.
    pub(crate) node_ports: PortRange,
    /// Client credentials for admission webhooks.
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) behavior: Behavior,
    pub(crate) shutdown: Shutdown,
}

/// States that [`Server`] is `Send` and `Sync`, and has the compiler check that once. Left to itself, it walks all the server's types
/// again for each `async_trait` method that holds one, which doubles the time of checking this crate.
macro_rules! thread_safe_by_fields {
    ($($field:ident)*) => {
        // SAFETY: the function below compiles only if it names every field, and each is `Send` and `Sync`.
        unsafe impl Send for Server {}
        // SAFETY: as above.
        unsafe impl Sync for Server {}
        const _: fn(Server) -> Box<dyn Send + Sync> = |Server { $($field),* }| Box::new(($($field),*));
    };
}

thread_safe_by_fields! {
    store ambient catalog crds aggregation terms canonical leases event_cache shared_watches list_cache address version
    openapi offload health metrics access audit streams outgoing is_simulated admission node_ports credentials behavior
    shutdown
}

impl Server {
    /// A server of the kinds of a schema.
    pub fn new(schema: Schema, store: Arc<dyn Store>, ambient: Arc<dyn Ambient>, options: Options) -> Server {
        let Options { served_versions, address, version } = options;
        let shutdown = Shutdown::default();
        let health = Health::new(&store, &ambient, shutdown.announced.subscribe());
        let catalog = Catalog::new(schema, &served_versions);
        let openapi = Arc::new(openapi::publisher(&catalog, &version));
        let metrics = Metrics::default();
        let access = Access {
            roles: Roles::new(schema, Arc::clone(&store)),
            authorizers: RwLock::new(Authorizer::defaults().into()),
            authenticator: Authenticator::new(Settings::default()),
            node_connections: Default::default(),
        };
        let definitions = CrdRegistry::new(schema, Arc::clone(&store));
        let terms = Arc::new(Terms::new(&catalog));
        let (canonical, recent, lists, leases) =
            (Arc::default(), Arc::default(), Arc::default(), Leases::default());
        Server {
            store,
            ambient,
            catalog,
            crds: definitions,
            aggregation: Aggregation::default(),
            terms,
            canonical,
            leases,
            event_cache: recent,
            shared_watches: Arc::default(),
            list_cache: lists,
            address,
            version,
            openapi,
            offload: Offload::default(),
            health,
            metrics,
            access,
            audit: None,
            streams: Streams::default(),
            outgoing: Arc::default(),
            is_simulated: outgoing::never,
            admission: Admission::new(&admission::Settings::default()),
            node_ports: PortRange::default(),
            credentials: Arc::default(),
            behavior: Behavior::default(),
            shutdown,
        }
    }

    /// Configures authentication.
    #[must_use]
    pub fn with_authentication(mut self, settings: Settings) -> Server {
        self.access.authenticator = Authenticator::new(settings);
        self
    }

    /// Enables audit logging.
    #[must_use]
    pub fn with_audit(mut self, audit: Arc<Audit>) -> Server {
        self.audit = Some(audit);
        self
    }

    /// Configures connections to kubelets, pods and services.
    #[must_use]
    pub fn with_streams(mut self, streams: Streams) -> Server {
        self.streams = streams;
        self
    }

    /// Sets the authorizers, which are consulted in this order.
    #[must_use]
    pub fn with_authorization(self, authorizers: Vec<Authorizer>) -> Server {
        self.set_authorizers(authorizers);
        self
    }

    /// Replaces the authorizers at run time.
    pub fn set_authorizers(&self, authorizers: Vec<Authorizer>) {
        *self.access.authorizers.write() = authorizers.into();
    }

    /// Replaces the accepted JWT issuers at run time.
    pub fn set_issuers(&self, issuers: Vec<Arc<Issuer>>) {
        self.access.authenticator.set_issuers(issuers);
    }

    /// The anonymous access setting of the authentication configuration file, if it has one.
    pub fn anonymous_by_file(&self) -> Option<(bool, Vec<String>)> {
        self.access.authenticator.settings.anonymous_by_file.clone()
    }

    /// Sets the network for calls to webhooks and token issuers.
    #[must_use]
    pub fn with_network(mut self, network: Arc<dyn Network>) -> Server {
        self.outgoing = Arc::new(Outgoing::new(network));
        self
    }

    /// Sets the test for simulated nodes.
    #[must_use]
    pub fn with_simulated_nodes(mut self, is_simulated: IsSimulated) -> Server {
        self.is_simulated = is_simulated;
        self
    }

    /// Sets the client credentials for admission webhooks.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> Server {
        self.credentials = Arc::new(credentials);
        self
    }

    /// Configures the admission plugins.
    #[must_use]
    pub fn with_admission(mut self, settings: &admission::Settings) -> Server {
        self.admission = Admission::new(settings);
        self
    }

    /// Sets the node port range of services.
    #[must_use]
    pub fn with_node_ports(mut self, range: PortRange) -> Server {
        self.node_ports = range;
        self
    }

    /// Configures the health checks of the store.
    #[must_use]
    pub fn with_store_checks(mut self, settings: StoreChecks) -> Server {
        self.health.set_store_checks(&self.store, &self.ambient, settings);
        self
    }

    /// Configures the handlers.
    #[must_use]
    pub fn with_behavior(mut self, behavior: Behavior) -> Server {
        self.behavior = behavior;
        self
    }

    /// Adds a health check.
    #[must_use]
    pub fn with_check(mut self, check: Check) -> Server {
        self.health.add(check);
        self
    }

    /// Whether this server has a version of a group itself.
    pub fn serves(&self, group: &str, version: &str) -> bool {
        self.catalog.version(group, version).is_some()
    }

    /// The server's metrics, to which other components may add theirs.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Lets readiness fail, so that load balancers turn to other servers; requests are served as before.
    pub fn announce_shutdown(&self) {
        self.shutdown.announced.send_replace(true);
    }

    /// Begins a graceful shutdown: readiness fails, watches end, connections close after their next request.
    pub fn begin_shutdown(&self) {
        self.shutdown.begin(Duration::ZERO);
    }

    /// Handles a request. The caller's [`Identity`] is in its extensions; without one the caller is unauthenticated.
    ///
    /// Boxed, or the compiler would generate the whole future again in each calling crate.
    #[inline(never)]
    pub fn handle<'a>(&'a self, request: &'a Request<Bytes>) -> BoxFuture<'a, ApiResponse> {
        Box::pin(self.handle_audited(request))
    }

    async fn handle_audited(&self, request: &Request<Bytes>) -> ApiResponse {
        let Some(audit) = &self.audit else { return self.run_handler_chain(request).await };
        let audit_context = AuditContext::begin(audit, request, &metadata::new_uid(&*self.ambient));
        let mut request = request.clone();
        request.extensions_mut().insert(audit_context.clone());
        let response = audit_context.log_response(self.run_handler_chain(&request).await);
        audit_context.delivered().await;
        response
    }

    async fn run_handler_chain(&self, request: &Request<Bytes>) -> ApiResponse {
        let head = match RequestHead::new(request) {
            Ok(head) => head,
            Err(why) => return response::text(StatusCode::INTERNAL_SERVER_ERROR, why),
        };
        if let Err(error) = head.timeout() {
            return self.error_response(&error, request.headers(), head.query());
        }
        let user = match self.require_authenticated(&head, request.headers(), request.extensions()).await {
            Ok(user) => user,
            Err(response) => return response,
        };
        if let Err(response) =
            self.require_authorized(&user, &head, request.headers(), request.extensions()).await
        {
            return response;
        }
        if request.extensions().get() == Some(&user) {
            return self.dispatch(&head, request).await;
        }
        let mut request = request.clone();
        request.extensions_mut().insert(user);
        self.dispatch(&head, &request).await
    }

    /// The effective user of a request, or the error response.
    pub(crate) async fn require_authenticated(
        &self,
        head: &RequestHead,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Identity, ApiResponse> {
        let user = self.authenticate_and_impersonate(head, headers, extensions).await;
        let user = user.map_err(|error| self.access_error_response(&error, head, headers))?;
        match extensions.get::<AuditContext>() {
            Some(audit_context) if !audit_context.delivered().await => {
                let why = format!(
                    "Internal Server Error: {}: failed to store audit event\n",
                    quoted(&audit_context.uri())
                );
                Err(response::text(StatusCode::INTERNAL_SERVER_ERROR, why))
            }
            _ => Ok(user),
        }
    }

    /// The error response if the request is not authorized.
    pub(crate) async fn require_authorized(
        &self,
        user: &Identity,
        head: &RequestHead,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<(), ApiResponse> {
        let decision = authorize::check(self, user, head, extensions.get()).await;
        decision.map_err(|error| self.access_error_response(&error, head, headers))
    }

    fn access_error_response(
        &self,
        error: &StatusError,
        head: &RequestHead,
        headers: &HeaderMap,
    ) -> ApiResponse {
        let mut response = self.error_response(error, headers, head.query());
        if error.code != 401 {
            response::forbid_sniffing(&mut response);
        }
        response
    }

    /// Routes an authorized request; the [`Identity`] is in its extensions.
    pub(crate) async fn dispatch(&self, head: &RequestHead, request: &Request<Bytes>) -> ApiResponse {
        if let Some(remote) = self.aggregation.find(head) {
            return aggregation::forward(self, &remote, head, request).await;
        }
        let response = self.dispatch_local(head, request).await;
        response.unwrap_or_else(|error| self.error_response(&error, request.headers(), head.query()))
    }

    async fn dispatch_local(
        &self,
        head: &RequestHead,
        request: &Request<Bytes>,
    ) -> Result<ApiResponse, StatusError> {
        let RequestHead { path, info, .. } = head;
        if !info.is_resource {
            return routes::handle(self, request.method(), path, request.headers(), head.query()).await;
        }
        if let Some(extension) = self.aggregation.extension(&info.group, &info.version) {
            let (query, headers) = (head.query(), request.headers());
            return extension.handle(ExtensionRequest { server: self, info, query, headers }).await;
        }
        let defined = match self.catalog.version(&info.group, &info.version) {
            Some(_) => None,
            None => self.crds.find(info).await?,
        };
        let group = self.catalog.group(&info.group);
        let versions = match &defined {
            Some(definition) => definition.versions.as_slice(),
            None => group.map(|group| group.versions.as_slice()).unwrap_or_default(),
        };
        let Some(version) = versions.iter().find(|version| version.name == info.version) else {
            return if group.is_some() {
                Err(StatusError::no_resource())
            } else {
                Ok(response::page_not_found())
            };
        };
        let served = version.find(&head.resource()).filter(|served| path_exists(info, served));
        let served = served.ok_or_else(|| match version.resources.first() {
            // For a custom resource, upstream reports the object as missing, not the subresource.
            Some(whole) if whole.custom.is_some() => StatusError::not_found(whole.qualified(), &info.name),
            _ => StatusError::no_resource(),
        })?;
        let warning = match &served.custom {
            Some(custom) => {
                // A CRD from before schemas had to be structural may have an unreadable one.
                if custom.structure().is_none() {
                    return Err(StatusError::internal("error resolving resource"));
                }
                rest::check_custom_route(served, info, request)?;
                custom.warning.clone()
            }
            None => {
                check_route(served, info, request)?;
                deprecation::warning(self.catalog.schema(), served)
            }
        };
        let is_deprecated = warning.is_some() && served.custom.is_none();
        if let Some(audit_context) = request.extensions().get::<AuditContext>().filter(|_| is_deprecated) {
            audit_context.annotate("k8s.io/deprecated", "true");
            if let Some(release) = served.resource.attribute("removed") {
                audit_context.annotate("k8s.io/removed-release", release);
            }
        }
        let response = self.handle_resource(versions, served, info, head.query(), request).await;
        let response =
            response.unwrap_or_else(|error| self.error_response(&error, request.headers(), head.query()));
        Ok(response::with_first_warning(response, warning.as_deref()))
    }

    /// The catalog with the groups of CRDs and extension servers. With `only`, the CRDs of other groups are left out.
    pub(crate) async fn current_catalog(&self, only: Option<&str>) -> Result<Cow<'_, Catalog>, StatusError> {
        let defined = self.crds.groups(only).await?;
        // The catalog is large: it is copied only if there are CRDs or extensions.
        let here = match defined.is_empty() {
            true => Cow::Borrowed(&self.catalog),
            false => Cow::Owned(self.catalog.with_crd_groups(defined)),
        };
        let merged = if self.aggregation.is_used() {
            Cow::Owned(self.aggregation.merged_catalog(&here))
        } else {
            here
        };
        Ok(match self.aggregation.in_process(only) {
            Some(found) => Cow::Owned(merged.with_crd_groups(vec![found.group.clone()])),
            None => merged,
        })
    }

    /// An error in the negotiated format.
    pub(crate) fn error_response(
        &self,
        error: &StatusError,
        headers: &HeaderMap,
        query: Query<'_>,
    ) -> ApiResponse {
        let negotiated =
            Negotiated::new(headers, query, ResponseKind::Plain).unwrap_or_else(|_| Negotiated::fallback());
        response::error(self.catalog.schema(), &negotiated, error)
    }

    async fn handle_resource(
        &self,
        versions: &[Version],
        served: &ServedResource,
        info: &RequestInfo,
        query: Query<'_>,
        request: &Request<Bytes>,
    ) -> Result<ApiResponse, StatusError> {
        if is_unsupported_watch(served, info) {
            return Err(StatusError::method_not_supported(served.qualified(), "watch"));
        }
        if streams::is_stream(&info.subresource) {
            return streams::handle(self, served, info, query, request).await;
        }
        rest::handle(self, versions, served, info, query, request).await
    }
}

/// The checks of upstream's router, before any handler: the method and media types.
fn check_route(
    served: &ServedResource,
    info: &RequestInfo,
    request: &Request<Bytes>,
) -> Result<(), StatusError> {
    if streams::is_stream(&info.subresource) {
        let is_taken = info.parts.len() >= 3 && streams::allows_method(&info.subresource, request.method());
        return if is_taken { Ok(()) } else { Err(StatusError::method_not_allowed()) };
    }
    if !allows_method(served, info, request.method()) && !is_unsupported_watch(served, info) {
        return Err(StatusError::method_not_allowed());
    }
    let events = matches!(info.verb.as_str(), "list" | "watch");
    negotiation::check_route_accepts(
        response::header_value(request.headers(), header::ACCEPT.as_str()),
        events,
    )?;
    if info.verb == "patch" { rest::check_patch_type(request.headers()) } else { Ok(()) }
}

/// Whether this is a watch of a resource that can only be listed.
fn is_unsupported_watch(served: &ServedResource, info: &RequestInfo) -> bool {
    let has = |verb| served.verbs().any(|known| known == verb);
    info.verb == "watch" && has("list") && !has("watch")
}

/// The request was authorized in the namespace of its path, so a cluster-scoped object must not be reachable through a namespace.
fn path_exists(info: &RequestInfo, served: &ServedResource) -> bool {
    let is_collection = info.parts.len() == 1;
    let in_scope =
        if served.resource.namespaced { info.namespaced || is_collection } else { !info.namespaced };
    // The path after `proxy` belongs to the backend.
    let ends = info.parts.len() <= 3 || info.subresource == "proxy";
    let has_verb = match info.verb.as_str() {
        "watch" => info.subresource.is_empty(),
        verb => verb != "proxy",
    };
    in_scope && ends && has_verb
}

/// Whether a path takes a method: one object can be read, replaced, patched and deleted; of a collection in all
/// namespaces there is only the list.
fn allows_method(served: &ServedResource, info: &RequestInfo, method: &Method) -> bool {
    let named = info.parts.len() > 1;
    let fits = match info.verb.as_str() {
        "list" | "watch" => !named || info.verb == "watch",
        "create" => named != info.subresource.is_empty(),
        "deletecollection" => !named,
        _ => named,
    };
    let everywhere = served.resource.namespaced && !info.namespaced;
    let allowed = !everywhere || matches!(info.verb.as_str(), "list" | "watch");
    let is_read = *method == Method::GET || info.verb != "watch";
    *method != Method::HEAD && is_read && fits && allowed && served.verbs().any(|verb| verb == info.verb)
}

impl fmt::Debug for Server {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}
