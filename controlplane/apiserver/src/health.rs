//! Health checks: `/healthz`, `/livez`, `/readyz`.
//!
//! # Invariants
//! - A check probes its subject and assumes nothing.
//! - The reason of a failure goes to the log and to the check's own path, not to the public summary.
//!
//! Source: k8s.io/apiserver `server/healthz/healthz.go`, `server/healthz.go`, `server/options/etcd.go`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture, Either};
use http::StatusCode;
use keelson_schema::go::quoted;
use tokio::sync::watch;

use crate::request::Query;
use crate::response::{self, ApiResponse};
use crate::server::Ambient;
use crate::store::Store;

/// How long the store may take to answer a check, unless a flag says otherwise.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of the store's checks. A timeout of zero is the default, as upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreChecks {
    /// `--etcd-healthcheck-timeout`.
    pub health_timeout: Duration,
    /// `--etcd-readycheck-timeout`.
    pub ready_timeout: Duration,
    /// Whether Events have a store of their own, which is checked too.
    pub has_override: bool,
}

/// The result of a check: success, or the reason of its failure.
pub type CheckResult = BoxFuture<'static, Result<(), String>>;

/// A named health check.
pub struct Check {
    name: String,
    /// A second name, by which `exclude` covers several checks.
    group: &'static str,
    /// Whether it affects only readiness, not liveness.
    readiness_only: bool,
    run: Box<dyn Fn() -> CheckResult + Send + Sync>,
}

impl Check {
    /// A check of all three pages, e.g. `poststarthook/rbac/bootstrap-roles`.
    pub fn new(name: impl Into<String>, find: impl Fn() -> CheckResult + Send + Sync + 'static) -> Check {
        Check { name: name.into(), group: "", readiness_only: false, run: Box::new(find) }
    }

    /// The same for `/readyz` alone.
    #[must_use]
    pub fn readiness_only(mut self) -> Check {
        self.readiness_only = true;
        self
    }

    fn in_group(mut self, group: &'static str) -> Check {
        self.group = group;
        self
    }

    fn applies_to(&self, page: &str) -> bool {
        page == "readyz" || !self.readiness_only
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Check").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The checks of a server, in the order of the output.
#[derive(Debug)]
pub(crate) struct Health {
    checks: Vec<Check>,
    /// Stands last, whatever is added.
    shutdown: Check,
}

impl Health {
    /// The default checks: ping, the store, shutdown.
    pub(crate) fn new(
        store: &Arc<dyn Store>,
        ambient: &Arc<dyn Ambient>,
        shutting_down: watch::Receiver<bool>,
    ) -> Health {
        let ping = Check::new("ping", || Box::pin(future::ready(Ok(()))));
        let shutdown = Check::new("shutdown", move || {
            let leaves = *shutting_down.borrow();
            let found = if leaves { Err("process is shutting down".to_owned()) } else { Ok(()) };
            Box::pin(future::ready(found))
        });
        let mut health = Health { checks: vec![ping], shutdown: shutdown.readiness_only() };
        health.set_store_checks(store, ambient, StoreChecks::default());
        health
    }

    /// Replaces the checks of the store, which follow `ping` and are the only ones in groups.
    pub(crate) fn set_store_checks(
        &mut self,
        store: &Arc<dyn Store>,
        ambient: &Arc<dyn Ambient>,
        settings: StoreChecks,
    ) {
        let ask = |name, key, timeout| {
            let (store, ambient) = (Arc::clone(store), Arc::clone(ambient));
            Check::new(name, move || check_store(Arc::clone(&store), key, timeout, &ambient))
        };
        let both = |health, readiness, key| {
            let readiness = ask(readiness, key, settings.ready_timeout).in_group("etcd-readiness");
            [ask(health, key, settings.health_timeout).in_group("etcd"), readiness.readiness_only()]
        };
        let mut checks = Vec::from(both("etcd", "etcd-readiness", "/registry/health"));
        if settings.has_override {
            checks.extend(both("etcd-override-0", "etcd-override-readiness-0", "/registry/events/health"));
        }
        self.checks.retain(|check| check.group.is_empty());
        self.checks.splice(1..1, checks);
    }

    pub(crate) fn add(&mut self, check: Check) {
        self.checks.push(check);
    }

    fn checks_of<'a>(&'a self, page: &'a str) -> impl Iterator<Item = &'a Check> {
        self.checks.iter().chain([&self.shutdown]).filter(move |check| check.applies_to(page))
    }

    /// All health paths.
    pub(crate) fn paths(&self) -> Vec<String> {
        let subresource = |page| self.checks_of(page).map(move |check| format!("/{page}/{}", check.name));
        ["healthz", "livez", "readyz"]
            .into_iter()
            .flat_map(|page| std::iter::once(format!("/{page}")).chain(subresource(page)))
            .collect()
    }

    /// One check.
    pub(crate) async fn run_check(&self, page: &str, name: &str) -> ApiResponse {
        let Some(check) = self.checks_of(page).find(|check| check.name == name) else {
            return response::page_not_found();
        };
        match (check.run)().await {
            Ok(()) => response::bytes(StatusCode::OK, "text/plain; charset=utf-8", "ok"),
            Err(why) => {
                response::text(StatusCode::INTERNAL_SERVER_ERROR, format!("internal server error: {why}\n"))
            }
        }
    }

    /// All checks of a page.
    pub(crate) async fn run_all(&self, page: &str, query: Query<'_>) -> ApiResponse {
        let mut excluded = query.all("exclude");
        excluded.sort_unstable();
        excluded.dedup();
        let mut unknown = excluded.clone();
        let (mut report, mut failed) = (String::new(), false);
        for check in self.checks_of(page) {
            let Check { name, group, .. } = check;
            if excluded.contains(name) {
                unknown.retain(|unknown| unknown != name);
                report += &format!("[+]{name} excluded: ok\n");
            } else if !group.is_empty() && excluded.iter().any(|excluded| excluded == group) {
                unknown.retain(|unknown| unknown != group);
                report += &format!("[+]{name} excluded with {group}: ok\n");
            } else if let Err(why) = (check.run)().await {
                tracing::warn!(page, check = name, %why, "a health check failed");
                failed = true;
                report += &format!("[-]{name} failed: reason withheld\n");
            } else {
                report += &format!("[+]{name} ok\n");
            }
        }
        if !unknown.is_empty() {
            let unknown: Vec<_> = unknown.iter().map(|name| quoted(name)).collect();
            let unknown = unknown.join(",");
            report += &format!("warn: some health checks cannot be excluded: no matches for {unknown}\n");
        }
        match (failed, query.first("verbose")) {
            (true, _) => {
                response::text(StatusCode::INTERNAL_SERVER_ERROR, format!("{report}{page} check failed\n"))
            }
            (false, None) => response::text(StatusCode::OK, "ok"),
            (false, Some(_)) => response::text(StatusCode::OK, format!("{report}{page} check passed\n")),
        }
    }
}

/// Whether the store answers in time.
fn check_store(
    store: Arc<dyn Store>,
    key: &'static str,
    timeout: Duration,
    ambient: &Arc<dyn Ambient>,
) -> CheckResult {
    let late = ambient.sleep(if timeout.is_zero() { STORE_TIMEOUT } else { timeout });
    Box::pin(async move {
        match future::select(store.get(key), late).await {
            Either::Left((Ok(_), _)) => Ok(()),
            Either::Left((Err(error), _)) => Err(format!("error getting data from etcd: {error}")),
            Either::Right(_) => Err("error getting data from etcd: context deadline exceeded".to_owned()),
        }
    })
}
