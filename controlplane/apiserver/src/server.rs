//! The server: a request in, an answer out.
//!
//! Owns [`Server`] and the order of the steps.
//!
//! # Invariants
//! - No IO of its own.
//! - The steps are those of upstream's handler chain in its order: what is asked, who asks, may they, do it.
//! - No body is looked at before it is known that its sender may send one.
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

/// How a server presents itself.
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

/// What a server takes from the world: time and randomness.
pub trait Ambient: Send + Sync {
    /// The time, as RFC 3339 in UTC and whole seconds.
    fn now(&self) -> String;
    /// The same to the microsecond.
    fn now_exactly(&self) -> String {
        self.now().replace('Z', ".000000Z")
    }
    /// The time since some moment in the past; never goes back. To measure with.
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
    /// What users have added to it.
    pub(crate) definitions: Definitions,
    /// Which groups extension servers serve.
    pub(crate) aggregation: Aggregation,
    /// What the store may find objects by.
    pub(crate) terms: Arc<Terms>,
    /// Which stored values are served as they are.
    pub(crate) marks: Arc<Marks>,
    /// Leases of what goes by itself.
    pub(crate) leases: Leases,
    /// What watches share.
    pub(crate) recent: Arc<Recent<Form>>,
    /// Watches that want the same.
    pub(crate) wishes: Arc<Wishes>,
    /// Long lists that are asked for again.
    pub(crate) lists: Arc<Lists<LongList>>,
    pub(crate) address: String,
    pub(crate) version: Bytes,
    pub(crate) openapi: Arc<Publisher>,
    /// Where long bodies are read.
    pub(crate) offload: Offload,
    pub(crate) health: Health,
    pub(crate) metrics: Metrics,
    pub(crate) access: Access,
    pub(crate) audit: Option<Arc<Audit>>,
    /// The way to those who answer in its place.
    pub(crate) streams: Streams,
    /// The way to webhooks and to those who issue tokens.
    pub(crate) outgoing: Arc<Outgoing>,
    /// Which nodes nobody can reach.
    pub(crate) is_simulated: IsSimulated,
    pub(crate) admission: Admission,
    /// Which ports of nodes services get.
    pub(crate) node_ports: PortRange,
    /// Who this server says it is to admission webhooks.
    pub(crate) credentials: Arc<Credentials>,
    /// Whether the server is on its way out.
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

    /// Says who is recognised, and how.
    #[must_use]
    pub fn with_authentication(mut self, settings: Settings) -> Server {
        self.access.tokens = Tokens::new(settings);
        self
    }

    /// Writes down who asks for what.
    #[must_use]
    pub fn with_audit(mut self, audit: Arc<Audit>) -> Server {
        self.audit = Some(audit);
        self
    }

    /// Says how kubelets, pods and services are reached.
    #[must_use]
    pub fn with_streams(mut self, streams: Streams) -> Server {
        self.streams = streams;
        self
    }

    /// Says who judges requests, in this order.
    #[must_use]
    pub fn with_authorization(self, authorizers: Vec<Authorizer>) -> Server {
        self.judge_by(authorizers);
        self
    }

    /// Has others judge from now on.
    pub fn judge_by(&self, authorizers: Vec<Authorizer>) {
        *self.access.authorizers.write() = authorizers.into();
    }

    /// Takes the tokens of these others from now on, and of no others.
    pub fn accept_issuers(&self, issuers: Vec<Arc<Issuer>>) {
        self.access.tokens.accept(issuers);
    }

    /// What a file said of those who show nothing, if one did.
    pub fn anonymous_by_file(&self) -> Option<(bool, Vec<String>)> {
        self.access.tokens.settings.anonymous_by_file.clone()
    }

    /// Gives the server a way to others: webhooks, and those who issue tokens.
    #[must_use]
    pub fn with_network(mut self, network: Arc<dyn Network>) -> Server {
        self.outgoing = Arc::new(Outgoing::new(network));
        self
    }

    /// Says which nodes only play their pods.
    #[must_use]
    pub fn with_simulated_nodes(mut self, is_simulated: IsSimulated) -> Server {
        self.is_simulated = is_simulated;
        self
    }

    /// Says who this server is to admission webhooks.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> Server {
        self.credentials = Arc::new(credentials);
        self
    }

    /// Says which admission plugins are on.
    #[must_use]
    pub fn with_admission(mut self, settings: &admission::Settings) -> Server {
        self.admission = Admission::new(settings);
        self
    }

    /// Says which ports of nodes services get.
    #[must_use]
    pub fn with_node_ports(mut self, range: PortRange) -> Server {
        self.node_ports = range;
        self
    }

    /// Adds a condition without which the server is not ready, or not alive.
    #[must_use]
    pub fn with_check(mut self, check: Check) -> Server {
        self.health.add(check);
        self
    }

    /// Whether this server has a version of a group itself.
    pub fn serves(&self, group: &str, version: &str) -> bool {
        self.catalog.version(group, version).is_some()
    }

    /// What the server counts; whoever composes the program may add families of its own.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Says that the server goes: it is not ready any more, watches end, connections end with their last request.
    pub fn leave(&self) {
        self.leaving.send_replace(true);
    }

    pub(crate) fn is_leaving(&self) -> bool {
        *self.leaving.borrow()
    }

    /// Completes once the server goes.
    pub(crate) fn left(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut leaving = self.leaving.subscribe();
        async move {
            // The error is that the server is gone altogether.
            leaving.wait_for(|leaving| *leaving).await.ok();
        }
    }

    /// Answers a request. Who asks stands in its extensions ([`Identity`]); who does not is nobody known.
    ///
    /// A box, because the compiler would make all that is behind it again in each crate that asks.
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

    /// Who a request is done for, or what somebody is told who is not known.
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

    /// What somebody is told who may not do what they ask.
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

    /// Does what is asked, for somebody who may: the [`Identity`] in the extensions.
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
            // Of a custom resource the object is missed, not what is below it.
            Some(whole) if whole.custom.is_some() => Refusal::not_found(whole.qualified(), &info.name),
            _ => Refusal::no_resource(),
        })?;
        let warning = match &served.custom {
            Some(custom) => {
                // A definition from before schemas had to be structural may say what nobody can read.
                if custom.structure().is_none() {
                    return Err(Refusal::internal("error resolving resource"));
                }
                rest::is_custom_routed(served, info, request)?;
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

    /// Everything that is served now, with what users have defined, and what extension servers serve.
    pub(crate) async fn offered(&self) -> Result<Cow<'_, Catalog>, Refusal> {
        let defined = self.definitions.groups().await?;
        // The catalog is large: it is copied only where users have defined something, or others serve something.
        let here = match defined.is_empty() {
            true => Cow::Borrowed(&self.catalog),
            false => Cow::Owned(self.catalog.with(defined)),
        };
        Ok(if self.aggregation.is_used() { Cow::Owned(self.aggregation.joined(&here)) } else { here })
    }

    /// A refusal in the form the client accepts.
    pub(crate) fn refused(&self, refusal: &Refusal, headers: &HeaderMap, query: Query<'_>) -> Answer {
        let wanted = Wanted::new(headers, query, Choice::Plain).unwrap_or_else(|_| Wanted::fallback());
        answer::refusal(self.catalog.schema(), &wanted, refusal)
    }

    /// Answers a request for a resource that is served.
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

/// What upstream's router looks at before any handler: the method, and media types.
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

/// Whether a watch is asked for of what can only be listed.
fn is_unwatched(served: &Served, info: &RequestInfo) -> bool {
    let has = |verb| served.verbs().any(|known| known == verb);
    info.verb == "watch" && has("list") && !has("watch")
}

/// Whether there is such a path. Rights were judged in the namespace it names, so nothing that is in none may be reached
/// through one.
fn leads_to(info: &RequestInfo, served: &Served) -> bool {
    let is_collection = info.parts.len() == 1;
    let in_scope =
        if served.resource.namespaced { info.namespaced || is_collection } else { !info.namespaced };
    // Behind a proxy is a path of somebody else's.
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
