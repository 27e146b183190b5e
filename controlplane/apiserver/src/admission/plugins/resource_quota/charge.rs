//! The usage that a write adds to the quotas of its namespace, as a pure function.
//!
//! # Invariants
//! - Only increases are charged; the quota controller accounts for decreases.
//!
//! Source: k8s.io/apiserver `admission/plugin/resourcequota/controller.go` (`CheckRequest`).

use keelson_kinds::quota::{Evaluator, Quantity, ResourceList, Scope, UsageContext};
use keelson_schema::Object;

use super::limited::LimitedResources;
use crate::admission::tree::text;

/// The object being written.
pub(super) struct Subject<'a> {
    pub(super) evaluator: &'a Evaluator,
    pub(super) object: &'a Object,
    /// The stored object, on update.
    pub(super) old: Option<&'a Object>,
    /// Empty for the object itself.
    pub(super) subresource: &'a str,
    pub(super) around: UsageContext<'a>,
}

/// The new usage of one quota.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Charge {
    /// Index of the quota.
    pub(super) at: usize,
    pub(super) used: ResourceList,
}

/// The reason for a rejection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum QuotaError {
    Forbidden(String),
    /// An error without a status reason, as upstream's.
    Other(String),
}

impl Subject<'_> {
    /// Charges the matching quotas. Unchanged ones are left out.
    ///
    /// # Errors
    /// A quota is exceeded or its usage is unknown, or a limited resource has no covering quota.
    pub(super) fn charge(
        &self,
        quotas: &[&Object],
        wanted: &LimitedResources<'_>,
    ) -> Result<Vec<Charge>, QuotaError> {
        let (evaluator, object) = (self.evaluator, self.object);
        let mut concerned = Vec::new();
        for (at, quota) in quotas.iter().enumerate() {
            if evaluator.matches(quota, object, self.around) {
                concerned.push(self.matching_quota(at, quota).map_err(QuotaError::Forbidden)?);
            }
        }
        let usage = evaluator.usage(object, self.around);
        let negative: Vec<&str> =
            usage.iter().filter(|(_, amount)| *amount < Quantity::ZERO).map(|(name, _)| name).collect();
        if !negative.is_empty() {
            let why = format!("quota usage is negative for resource(s): {}", negative.join(","));
            return Err(QuotaError::Forbidden(why));
        }
        let grown = self.delta(&usage);
        let grows: Vec<ResourceList> =
            concerned.iter().map(|one| self.taken(quotas[one.at], &usage, &grown)).collect();
        let is_idle =
            if concerned.is_empty() { grown.is_empty() } else { grows.iter().all(ResourceList::is_empty) };
        if is_idle {
            return Ok(Vec::new());
        }
        self.check_covered(quotas, wanted, &usage, &concerned)?;
        let mut charges = Vec::new();
        for (one, taken) in concerned.iter().zip(grows) {
            let name = text(quotas[one.at], &["metadata", "name"]);
            let used = self
                .used(one, taken)
                .map_err(|why| QuotaError::Forbidden(format!("exceeded quota: {name}, {why}")))?;
            charges.extend(used.map(|used| Charge { at: one.at, used }));
        }
        Ok(charges)
    }

    /// Checks that the object meets a matching quota's constraints, and that the quota's usage is known.
    fn matching_quota(&self, at: usize, quota: &Object) -> Result<MatchingQuota, String> {
        let read = |field| ResourceList::read(quota.at(&["status", field]));
        let (hard, used) = (read("hard"), read("used"));
        let name = text(quota, &["metadata", "name"]);
        let tracked: Vec<String> = {
            let tracked = hard.names().filter(|name| self.evaluator.tracks(name, self.around));
            tracked.map(str::to_owned).collect()
        };
        let limited: Vec<&str> = tracked.iter().map(String::as_str).collect();
        if let Some(why) = self.evaluator.constraints(&limited, self.object) {
            return Err(format!("failed quota: {name}: {why}"));
        }
        if limited.iter().any(|resource| used.get(resource).is_none()) {
            return Err(format!("status unknown for quota: {name}, resources: {}", limited.join(",")));
        }
        Ok(MatchingQuota { at, hard, used, tracked })
    }

    /// The increase in usage over the old object.
    fn delta(&self, usage: &ResourceList) -> ResourceList {
        let mut grown = usage.clone();
        if let Some(old) = self.old {
            grown.subtract(&self.evaluator.usage(old, self.around));
        }
        positive(grown, usage)
    }

    /// The charge to a quota: the full usage if the old object did not match it.
    fn taken(&self, quota: &Object, usage: &ResourceList, grown: &ResourceList) -> ResourceList {
        let had = self.old.is_none_or(|old| self.evaluator.matches(quota, old, self.around));
        if had { grown.clone() } else { positive(usage.clone(), usage) }
    }

    /// A quota's new usage; `None` if unchanged.
    fn used(&self, quota: &MatchingQuota, mut taken: ResourceList) -> Result<Option<ResourceList>, String> {
        taken.retain(|name| quota.hard.get(name).is_some());
        if taken.is_empty() {
            return Ok(None);
        }
        let mut used = quota.used.clone();
        used.add(&taken);
        let mut changed = used.clone();
        changed.retain(|name| taken.get(name).is_some());
        let above = changed.exceeding(&quota.hard);
        // A status update reports what has already happened.
        if above.is_empty() || self.subresource == "status" {
            return Ok(Some(used));
        }
        let shown = |amounts: &ResourceList| {
            let of = |name: &&str| amounts.get(name).map(|amount| format!("{name}={}", amount.text()));
            above.iter().filter_map(of).collect::<Vec<_>>().join(",")
        };
        let (requested, used, limited) = (shown(&taken), shown(&quota.used), shown(&quota.hard));
        Err(format!("requested: {requested}, used: {used}, limited: {limited}"))
    }

    /// Rejects limited resources and scopes that no quota covers.
    fn check_covered(
        &self,
        quotas: &[&Object],
        wanted: &LimitedResources<'_>,
        usage: &ResourceList,
        concerned: &[MatchingQuota],
    ) -> Result<(), QuotaError> {
        let is_tracked = |name: &String| concerned.iter().any(|one| one.tracked.contains(name));
        let uncovered: Vec<String> =
            wanted.names(usage).into_iter().filter(|name| !is_tracked(name)).collect();
        if !uncovered.is_empty() {
            let why = format!("insufficient quota to consume: {}", uncovered.join(","));
            return Err(QuotaError::Forbidden(why));
        }
        let met = quotas.iter().flat_map(|quota| Scope::of_quota(quota));
        let met: Vec<Scope> = met.filter(|scope| self.evaluator.matches_scope(scope, self.object)).collect();
        let scopes = wanted.scopes(self.evaluator, self.object);
        let is_uncovered = |scope: &&&Scope| !met.iter().any(|met| met.name == scope.name);
        let shown: Vec<String> = scopes.iter().filter(is_uncovered).map(|scope| shown(scope)).collect();
        if shown.is_empty() {
            return Ok(());
        }
        Err(QuotaError::Other(format!("insufficient quota to match these scopes: [{}]", shown.join(" "))))
    }
}

struct MatchingQuota {
    at: usize,
    hard: ResourceList,
    used: ResourceList,
    /// The quota's resource names that apply to this kind.
    tracked: Vec<String>,
}

/// The positive amounts among those named in `usage`.
fn positive(mut amounts: ResourceList, usage: &ResourceList) -> ResourceList {
    let kept: Vec<String> = amounts
        .iter()
        .filter(|(name, amount)| *amount > Quantity::ZERO && usage.get(name).is_some())
        .map(|(name, _)| name.to_owned())
        .collect();
    amounts.retain(|name| kept.iter().any(|kept| kept == name));
    amounts
}

/// A scope requirement as Go prints it.
fn shown(scope: &Scope) -> String {
    format!("{{{} {} [{}]}}", scope.name, scope.operator, scope.values.join(" "))
}

#[cfg(test)]
mod tests {
    use keelson_schema::json;

    use super::*;
    use crate::status_error::Qualified;

    fn object(text: &str) -> Object {
        json::decode_untyped(&text.to_owned().into(), false).unwrap().object
    }

    /// Charges one ConfigMap to a quota.
    fn charge(quota: &str, old: Option<&Object>) -> Result<Vec<Charge>, QuotaError> {
        let evaluator = Evaluator::of("", "configmaps").unwrap();
        let new = object(r#"{"metadata":{"name":"a"}}"#);
        let subject = Subject {
            evaluator: &evaluator,
            object: &new,
            old,
            subresource: "",
            around: UsageContext::default(),
        };
        let wanted = LimitedResources { all: &[], resource: Qualified { group: "", name: "configmaps" } };
        subject.charge(&[&object(quota)], &wanted)
    }

    #[test]
    fn a_quota_is_charged_until_it_is_full() {
        let quota = |used: &str| {
            format!(
                r#"{{"metadata":{{"name":"q"}},"status":{{"hard":{{"configmaps":"2"}},"used":{{"configmaps":"{used}"}}}}}}"#
            )
        };
        let charged = charge(&quota("1"), None).unwrap();
        assert_eq!(charged[0].used.get("configmaps").unwrap().text(), "2");
        let why = "exceeded quota: q, requested: configmaps=1, used: configmaps=2, limited: configmaps=2";
        assert_eq!(charge(&quota("2"), None), Err(QuotaError::Forbidden(why.to_owned())));
        assert_eq!(charge(&quota("2"), Some(&object("{}"))), Ok(Vec::new()));
    }

    #[test]
    fn a_quota_that_was_not_counted_lets_nothing_pass() {
        let quota = r#"{"metadata":{"name":"q"},"status":{"hard":{"configmaps":"2"}}}"#;
        let why = "status unknown for quota: q, resources: configmaps";
        assert_eq!(charge(quota, None), Err(QuotaError::Forbidden(why.to_owned())));
        assert_eq!(
            charge(r#"{"metadata":{"name":"q"},"spec":{"hard":{"configmaps":"0"}}}"#, None),
            Ok(Vec::new())
        );
    }
}
