//! Admission webhooks, read from the stored webhook configurations.
//!
//! # Invariants
//! - The list reflects the store at the time of the request, sorted by name.
//! - A cached entry is valid only while its key has the same revision.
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

/// Limit on cached configurations.
const READ_MAX: usize = 1000;

/// The admission phase of a webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Mutating,
    Validating,
}

/// One webhook of a configuration.
#[derive(Debug)]
pub(super) struct Hook {
    /// Configuration, name, and index among the webhooks of that name.
    pub(super) id: String,
    pub(super) configuration: String,
    pub(super) name: String,
    pub(super) side: Side,
    pub(super) place: Target,
    pub(super) authorities: Bytes,
    pub(super) matched: Matched,
    pub(super) conditions: Conditions,
    /// Whether a failed call rejects the request (`failurePolicy: Fail`).
    pub(super) must_answer: bool,
    /// `sideEffects` is `None` or `NoneOnDryRun`.
    pub(super) is_harmless: bool,
    pub(super) timeout: Duration,
    /// `admissionReviewVersions`.
    pub(super) versions: Vec<String>,
    /// `reinvocationPolicy: IfNeeded`.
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
