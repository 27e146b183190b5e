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

use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::admission::expressions::MatchConditions;
use crate::admission::matching::Matcher;
use crate::catalog::Kind;
use crate::outgoing::Target;
use crate::storage_codec::{self, ParseCache};
use crate::store::StoredObject;

/// Limit on cached configurations.
const CACHED_MAX: usize = 1000;

/// The admission phase of a webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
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
    pub(super) phase: Phase,
    pub(super) target: Target,
    pub(super) ca_bundle: Bytes,
    pub(super) matcher: Matcher,
    pub(super) conditions: MatchConditions,
    /// Whether a failed call rejects the request (`failurePolicy: Fail`).
    pub(super) fails_closed: bool,
    /// `sideEffects` is `None` or `NoneOnDryRun`.
    pub(super) supports_dry_run: bool,
    pub(super) timeout: Duration,
    /// `admissionReviewVersions`.
    pub(super) versions: Vec<String>,
    /// `reinvocationPolicy: IfNeeded`.
    pub(super) reinvoke_if_needed: bool,
}

#[derive(Debug)]
pub(super) struct HookSource {
    phase: Phase,
    cache: ParseCache<Arc<Vec<Hook>>>,
}

impl HookSource {
    pub(super) fn new(phase: Phase) -> HookSource {
        HookSource { phase, cache: ParseCache::new(CACHED_MAX) }
    }

    /// The webhooks of every configuration.
    pub(super) async fn read(
        &self,
        attributes: &AdmissionAttributes<'_>,
    ) -> Result<Vec<Arc<Vec<Hook>>>, StatusError> {
        let (place, kind) = match self.phase {
            Phase::Mutating => ("mutatingwebhookconfigurations", "MutatingWebhookConfiguration"),
            Phase::Validating => ("validatingwebhookconfigurations", "ValidatingWebhookConfiguration"),
        };
        let kind = Kind { group: "admissionregistration.k8s.io", version: "v1", kind };
        let found = attributes.values(&format!("/registry/{place}/")).await?;
        let read = |kept: &StoredObject| {
            let object = storage_codec::decode(attributes.schema(), kept, kind);
            object.map(|object| Arc::new(hooks(&object, self.phase)))
        };
        found.iter().map(|kept| self.cache.get(kept, || read(kept))).collect()
    }
}

fn hooks(configuration: &Object, phase: Phase) -> Vec<Hook> {
    let name = configuration.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
    let mut seen: HashMap<&str, usize> = HashMap::new();
    let all = configuration.list("webhooks").iter().filter_map(Value::as_object);
    all.map(|found| {
        let own = found.str("name").unwrap_or_default();
        let count = seen.entry(own).or_default();
        let id = format!("{name}/{own}/{count}");
        *count += 1;
        hook(found, id, name, phase)
    })
    .collect()
}

fn hook(found: &Object, id: String, configuration: &str, phase: Phase) -> Hook {
    let client = found.object("clientConfig").cloned().unwrap_or_default();
    let is = |name: &str, value: &str| found.str(name) == Some(value);
    let (place, authorities) = Target::read(&client);
    let seconds = found.get("timeoutSeconds").and_then(Value::as_i64).unwrap_or(10);
    let versions = found.list("admissionReviewVersions").iter().filter_map(Value::as_str);
    Hook {
        id,
        configuration: configuration.to_owned(),
        name: found.str("name").unwrap_or_default().to_owned(),
        phase,
        target: place,
        ca_bundle: authorities,
        matcher: Matcher::of_webhook(found),
        conditions: MatchConditions::of_webhook(found.list("matchConditions")),
        fails_closed: !is("failurePolicy", "Ignore"),
        supports_dry_run: is("sideEffects", "None") || is("sideEffects", "NoneOnDryRun"),
        timeout: Duration::from_secs(u64::try_from(seconds).unwrap_or_default()),
        versions: versions.map(str::to_owned).collect(),
        reinvoke_if_needed: is("reinvocationPolicy", "IfNeeded"),
    }
}
