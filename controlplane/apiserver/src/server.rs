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
use tokio::sync::watch;

use crate::Refusal;
use crate::access::authenticate::{Issuer, Settings, Tokens};
use crate::access::authorize::{self, Authorizer, Roles};
use crate::access::{Access, Identity};
use crate::addresses::PortRange;
use crate::admission::{self, Admission};
use crate::aggregation::{self, Aggregation};
use crate::answer::{self, Answer, Wanted};
use crate::asked::Asked;
use crate::audit::{Audit, Trail};
use crate::catalog::{Catalog, Served, Version};
use crate::definitions::Definitions;
use crate::health::{Check, Health};
use crate::lifecycle;
use crate::lists::Lists;
use crate::marks::Marks;
use crate::metadata;
use crate::metrics::Metrics;
use crate::offer::Offer;
use crate::offload::Offload;
use crate::openapi;
use crate::outgoing::{self, Credentials, IsSimulated, Network, Outgoing};
use crate::recent::Recent;
use crate::request::media::{self, Choice};
use crate::request::{Query, RequestInfo};
use crate::rest::{self, Form, LongList, Wishes};
use crate::routes;
use crate::selector::terms::Terms;
use crate::store::{Leases, Store};
use crate::streams::{self, Streams};

/// The served versions and advertised identity of a server.
#[derive(Clone, Debug)]
pub struct Options {
    /// Which versions are served.
    pub offer: Offer,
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
    fn now_exactly(&self) -> String {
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
    pub(crate) definitions: Definitions,
    /// The groups that extension servers serve.
    pub(crate) aggregation: Aggregation,
    /// The index terms for selectors.
    pub(crate) terms: Arc<Terms>,
    /// Stored values that can be served without decoding.
    pub(crate) marks: Arc<Marks>,
    /// Store leases for objects with a TTL.
    pub(crate) leases: Leases,
    pub(crate) recent: Arc<Recent<Form>>,
    pub(crate) wishes: Arc<Wishes>,
    pub(crate) lists: Arc<Lists<LongList>>,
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
    leaving: watch::Sender<bool>,
}

impl Server {
    /// A server of the kinds of a schema.
    pub fn new(schema: Schema, store: Arc<dyn Store>, ambient: Arc<dyn Ambient>, options: Options) -> Server {
        let Options { offer, address, version } = options;
        let leaving = watch::Sender::new(false);
        let health = Health::new(&store, &ambient, leaving.subscribe());
        let catalog = Catalog::new(schema, &offer);
        let openapi = Arc::new(openapi::publisher(&catalog, &version));
        let metrics = Metrics::default();
        let access = Access {
            roles: Roles::new(schema, Arc::clone(&store)),
            authorizers: RwLock::new(Authorizer::usual().into()),
            tokens: Tokens::new(Settings::default()),
        };
        let definitions = Definitions::new(schema, Arc::clone(&store));
        let terms = Arc::new(Terms::new(&catalog));
        let (marks, recent, lists, leases) =
            (Arc::default(), Arc::default(), Arc::default(), Leases::default());
        Server {
            store,
            ambient,
            catalog,
            definitions,
            aggregation: Aggregation::default(),
            terms,
            marks,
            leases,
            recent,
            wishes: Arc::default(),
            lists,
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
            leaving,
        }
    }

    /// Configures authentication.
    #[must_use]
    pub fn with_authentication(mut self, settings: Settings) -> Server {
        self.access.tokens = Tokens::new(settings);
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
        self.judge_by(authorizers);
        self
    }

    /// Replaces the authorizers at run time.
    pub fn judge_by(&self, authorizers: Vec<Authorizer>) {
        *self.access.authorizers.write() = authorizers.into();
    }

    /// Replaces the accepted JWT issuers at run time.
    pub fn accept_issuers(&self, issuers: Vec<Arc<Issuer>>) {
        self.access.tokens.accept(issuers);
    }

    /// The anonymous access setting of the authentication configuration file, if it has one.
    pub fn anonymous_by_file(&self) -> Option<(bool, Vec<String>)> {
        self.access.tokens.settings.anonymous_by_file.clone()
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

    /// Begins a graceful shutdown: readiness fails, watches end, connections close after their last request.
    pub fn leave(&self) {
        self.leaving.send_replace(true);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        *self.leaving.borrow()
    }

    /// Completes when shutdown begins.
    pub(crate) fn left(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut leaving = self.leaving.subscribe();
        async move {
            // An error means that the server was dropped.
            leaving.wait_for(|leaving| *leaving).await.ok();
        }
    }

    /// Handles a request. The caller's [`Identity`] is in its extensions; without one the caller is unauthenticated.
    ///
    /// Boxed, or the compiler would generate the whole future again in each calling crate.
    #[inline(never)]
    pub fn answer<'a>(&'a self, request: &'a Request<Bytes>) -> BoxFuture<'a, Answer> {
        Box::pin(self.answer_seen(request))
    }

    async fn answer_seen(&self, request: &Request<Bytes>) -> Answer {
        let Some(audit) = &self.audit else { return self.answer_unseen(request).await };
        let trail = Trail::begin(audit, request, &metadata::new_uid(&*self.ambient));
        let mut request = request.clone();
        request.extensions_mut().insert(trail.clone());
        let answer = trail.answered(self.answer_unseen(&request).await);
        trail.delivered().await;
        answer
    }

    async fn answer_unseen(&self, request: &Request<Bytes>) -> Answer {
        let asked = match Asked::new(request) {
            Ok(asked) => asked,
            Err(why) => return answer::text(StatusCode::INTERNAL_SERVER_ERROR, why),
        };
        if let Err(refusal) = asked.timeout() {
            return self.refused(&refusal, request.headers(), asked.query());
        }
        let who = match self.known(&asked, request.headers(), request.extensions()).await {
            Ok(who) => who,
            Err(answer) => return answer,
        };
        if let Err(answer) = self.permitted(&who, &asked, request.headers(), request.extensions()).await {
            return answer;
        }
        if request.extensions().get() == Some(&who) {
            return self.act(&asked, request).await;
        }
        let mut request = request.clone();
        request.extensions_mut().insert(who);
        self.act(&asked, &request).await
    }

    /// The effective user of a request, or the error response.
    pub(crate) async fn known(
        &self,
        asked: &Asked,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Identity, Answer> {
        let who = self.recognised(asked, headers, extensions).await;
        let who = who.map_err(|refusal| self.turned_away(&refusal, asked, headers))?;
        match extensions.get::<Trail>() {
            Some(trail) if !trail.delivered().await => {
                let why =
                    format!("Internal Server Error: {}: failed to store audit event\n", quoted(&trail.uri()));
                Err(answer::text(StatusCode::INTERNAL_SERVER_ERROR, why))
            }
            _ => Ok(who),
        }
    }

    /// The error response if the request is not authorized.
    pub(crate) async fn permitted(
        &self,
        who: &Identity,
        asked: &Asked,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<(), Answer> {
        let judged = authorize::check(self, who, asked, extensions.get()).await;
        judged.map_err(|refusal| self.turned_away(&refusal, asked, headers))
    }

    fn turned_away(&self, refusal: &Refusal, asked: &Asked, headers: &HeaderMap) -> Answer {
        let mut answer = self.refused(refusal, headers, asked.query());
        if refusal.code != 401 {
            answer::forbid_sniffing(&mut answer);
        }
        answer
    }

    /// Routes an authorized request; the [`Identity`] is in its extensions.
    pub(crate) async fn act(&self, asked: &Asked, request: &Request<Bytes>) -> Answer {
        if let Some(remote) = self.aggregation.find(asked) {
            return aggregation::pass(self, &remote, asked, request).await;
        }
        let answer = self.acted(asked, request).await;
        answer.unwrap_or_else(|refusal| self.refused(&refusal, request.headers(), asked.query()))
    }

    async fn acted(&self, asked: &Asked, request: &Request<Bytes>) -> Result<Answer, Refusal> {
        let Asked { path, info, .. } = asked;
        if !info.is_resource {
            return routes::answer(self, request.method(), path, request.headers(), asked.query()).await;
        }
        let defined = match self.catalog.version(&info.group, &info.version) {
            Some(_) => None,
            None => self.definitions.find(info).await?,
        };
        let group = self.catalog.group(&info.group);
        let versions = match &defined {
            Some(definition) => definition.versions.as_slice(),
            None => group.map(|group| group.versions.as_slice()).unwrap_or_default(),
        };
        let Some(version) = versions.iter().find(|version| version.name == info.version) else {
            return if group.is_some() { Err(Refusal::no_resource()) } else { Ok(answer::no_page()) };
        };
        let served = version.find(&asked.resource()).filter(|served| leads_to(info, served));
        let served = served.ok_or_else(|| match version.resources.first() {
            // For a custom resource, upstream reports the object as missing, not the subresource.
            Some(whole) if whole.custom.is_some() => Refusal::not_found(whole.qualified(), &info.name),
            _ => Refusal::no_resource(),
        })?;
        let warning = match &served.custom {
            Some(custom) => {
                // A CRD from before schemas had to be structural may have an unreadable one.
                if custom.structure().is_none() {
                    return Err(Refusal::internal("error resolving resource"));
                }
                rest::check_custom_route(served, info, request)?;
                custom.warning.clone()
            }
            None => {
                is_routed(served, info, request)?;
                lifecycle::warning(self.catalog.schema(), served)
            }
        };
        let goes = warning.is_some() && served.custom.is_none();
        if let Some(trail) = request.extensions().get::<Trail>().filter(|_| goes) {
            trail.remark("k8s.io/deprecated", "true");
            if let Some(release) = served.resource.word("removed") {
                trail.remark("k8s.io/removed-release", release);
            }
        }
        let answer = self.of_resource(versions, served, info, asked.query(), request).await;
        let answer =
            answer.unwrap_or_else(|refusal| self.refused(&refusal, request.headers(), asked.query()));
        Ok(answer::with_first_warning(answer, warning.as_deref()))
    }

    /// The catalog with the groups of CRDs and extension servers.
    pub(crate) async fn offered(&self) -> Result<Cow<'_, Catalog>, Refusal> {
        let defined = self.definitions.groups().await?;
        // The catalog is large: it is copied only if there are CRDs or extension servers.
        let here = match defined.is_empty() {
            true => Cow::Borrowed(&self.catalog),
            false => Cow::Owned(self.catalog.with(defined)),
        };
        Ok(if self.aggregation.is_used() { Cow::Owned(self.aggregation.joined(&here)) } else { here })
    }

    /// An error in the negotiated format.
    pub(crate) fn refused(&self, refusal: &Refusal, headers: &HeaderMap, query: Query<'_>) -> Answer {
        let wanted = Wanted::new(headers, query, Choice::Plain).unwrap_or_else(|_| Wanted::fallback());
        answer::refusal(self.catalog.schema(), &wanted, refusal)
    }

    async fn of_resource(
        &self,
        versions: &[Version],
        served: &Served,
        info: &RequestInfo,
        query: Query<'_>,
        request: &Request<Bytes>,
    ) -> Result<Answer, Refusal> {
        if is_unwatched(served, info) {
            return Err(Refusal::method_not_supported(served.qualified(), "watch"));
        }
        if streams::is_stream(&info.subresource) {
            return streams::answer(self, served, info, query, request).await;
        }
        rest::answer(self, versions, served, info, query, request).await
    }
}

/// The checks of upstream's router, before any handler: the method and media types.
fn is_routed(served: &Served, info: &RequestInfo, request: &Request<Bytes>) -> Result<(), Refusal> {
    if streams::is_stream(&info.subresource) {
        let is_taken = info.parts.len() >= 3 && streams::takes(&info.subresource, request.method());
        return if is_taken { Ok(()) } else { Err(Refusal::method_not_allowed()) };
    }
    if !takes(served, info, request.method()) && !is_unwatched(served, info) {
        return Err(Refusal::method_not_allowed());
    }
    let events = matches!(info.verb.as_str(), "list" | "watch");
    media::routed(answer::word(request.headers(), header::ACCEPT.as_str()), events)?;
    if info.verb == "patch" { rest::is_patch(request.headers()) } else { Ok(()) }
}

/// Whether this is a watch of a resource that can only be listed.
fn is_unwatched(served: &Served, info: &RequestInfo) -> bool {
    let has = |verb| served.verbs().any(|known| known == verb);
    info.verb == "watch" && has("list") && !has("watch")
}

/// The request was authorized in the namespace of its path, so a cluster-scoped object must not be reachable through a namespace.
fn leads_to(info: &RequestInfo, served: &Served) -> bool {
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
fn takes(served: &Served, info: &RequestInfo, method: &Method) -> bool {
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
