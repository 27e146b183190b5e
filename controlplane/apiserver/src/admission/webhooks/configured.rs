//! Which webhooks there are.
//!
//! Owns [`Hook`], read from the objects that configure webhooks, and [`Configured`], which remembers how they read.
//!
//! # Invariants
//! - The list is that of the store when the write came, in the order of the names.
//! - What is remembered counts only for as long as its key has the same revision.
//!
//! Source: k8s.io/apiserver `admission/configuration` (`mutating_webhook_manager.go`), `admission/plugin/webhook/accessors.go`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::admission::Attempt;
use crate::admission::expressions::Conditions;
use crate::admission::matching::Matched;
use crate::catalog::Kind;
use crate::kept::{self, Readings};
use crate::outgoing::Target;
use crate::store::Kept;

/// Configurations whose reading is remembered at most.
const READ_MAX: usize = 1000;

/// Whether webhooks change, or only judge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Mutating,
    Validating,
}

/// One webhook of a configuration.
#[derive(Debug)]
pub(super) struct Hook {
    /// The configuration, the name, and which of that name it is there.
    pub(super) id: String,
    pub(super) configuration: String,
    pub(super) name: String,
    pub(super) side: Side,
    pub(super) place: Target,
    pub(super) authorities: Bytes,
    pub(super) matched: Matched,
    /// Whether it says in expressions what it wants to see.
    pub(super) conditions: Conditions,
    /// Whether nothing is written that it did not answer about.
    pub(super) must_answer: bool,
    /// Whether it may be asked where nothing is to be written.
    pub(super) is_harmless: bool,
    pub(super) timeout: Duration,
    /// The versions of reviews that it takes.
    pub(super) versions: Vec<String>,
    /// Whether it wants to see the object again when others changed it.
    pub(super) comes_again: bool,
}

#[derive(Debug)]
pub(super) struct Configured {
    side: Side,
    known: Readings<Arc<Vec<Hook>>>,
}

impl Configured {
    pub(super) fn new(side: Side) -> Configured {
        Configured { side, known: Readings::new(READ_MAX) }
    }

    /// The webhooks of every configuration.
    pub(super) async fn read(&self, attempt: &Attempt<'_>) -> Result<Vec<Arc<Vec<Hook>>>, Refusal> {
        let (place, kind) = match self.side {
            Side::Mutating => ("mutatingwebhookconfigurations", "MutatingWebhookConfiguration"),
            Side::Validating => ("validatingwebhookconfigurations", "ValidatingWebhookConfiguration"),
        };
        let kind = Kind { group: "admissionregistration.k8s.io", version: "v1", kind };
        let found = attempt.values(&format!("/registry/{place}/")).await?;
        let read = |kept: &Kept| {
            let object = kept::open(attempt.schema(), kept, kind);
            object.map(|object| Arc::new(hooks(&object, self.side)))
        };
        found.iter().map(|kept| self.known.get(kept, || read(kept))).collect()
    }
}

fn hooks(configuration: &Object, side: Side) -> Vec<Hook> {
    let name = configuration.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
    let mut seen: HashMap<&str, usize> = HashMap::new();
    let all = configuration.list("webhooks").iter().filter_map(Value::as_object);
    all.map(|found| {
        let own = found.str("name").unwrap_or_default();
        let count = seen.entry(own).or_default();
        let id = format!("{name}/{own}/{count}");
        *count += 1;
        hook(found, id, name, side)
    })
    .collect()
}

fn hook(found: &Object, id: String, configuration: &str, side: Side) -> Hook {
    let client = found.object("clientConfig").cloned().unwrap_or_default();
    let is = |name: &str, value: &str| found.str(name) == Some(value);
    let (place, authorities) = Target::read(&client);
    let seconds = found.get("timeoutSeconds").and_then(Value::as_i64).unwrap_or(10);
    let versions = found.list("admissionReviewVersions").iter().filter_map(Value::as_str);
    Hook {
        id,
        configuration: configuration.to_owned(),
        name: found.str("name").unwrap_or_default().to_owned(),
        side,
        place,
        authorities,
        matched: Matched::of_webhook(found),
        conditions: Conditions::of_webhook(found.list("matchConditions")),
        must_answer: !is("failurePolicy", "Ignore"),
        is_harmless: is("sideEffects", "None") || is("sideEffects", "NoneOnDryRun"),
        timeout: Duration::from_secs(u64::try_from(seconds).unwrap_or_default()),
        versions: versions.map(str::to_owned).collect(),
        comes_again: is("reinvocationPolicy", "IfNeeded"),
    }
}
