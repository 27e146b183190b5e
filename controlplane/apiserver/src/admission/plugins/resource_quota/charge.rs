//! What an object takes of the quotas of its namespace.
//!
//! # Invariants
//! - A pure function.
//! - Only what grows is charged, and what shrinks is given back by the controller that counts.
//!
//! Source: k8s.io/apiserver `admission/plugin/resourcequota/controller.go` (`CheckRequest`).

use keelson_kinds::quota::{Amount, Amounts, Around, Evaluator, Scope};
use keelson_schema::Object;

use super::limited::Wanted;
use crate::admission::tree::text;

/// What is about to be written.
pub(super) struct Subject<'a> {
    pub(super) evaluator: &'a Evaluator,
    pub(super) object: &'a Object,
    /// What it follows.
    pub(super) old: Option<&'a Object>,
    /// Empty for the object itself.
    pub(super) subresource: &'a str,
    pub(super) around: Around<'a>,
}

/// What one quota has given out afterwards.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Charge {
    /// Which one.
    pub(super) at: usize,
    pub(super) used: Amounts,
}

/// Why it may not be written.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Forbidden(String),
    /// Upstream gives no reason for it.
    Other(String),
}

impl Subject<'_> {
    /// Charges the quotas that it concerns. Those that do not change are left out.
    ///
    /// # Errors
    /// A quota that is full, one that cannot say what is used, something that needs a quota and has none.
    pub(super) fn charge(&self, quotas: &[&Object], wanted: &Wanted<'_>) -> Result<Vec<Charge>, Fault> {
        let (evaluator, object) = (self.evaluator, self.object);
        let mut concerned = Vec::new();
        for (at, quota) in quotas.iter().enumerate() {
            if evaluator.concerns(quota, object, self.around) {
                concerned.push(self.concerned(at, quota).map_err(Fault::Forbidden)?);
            }
        }
        let usage = evaluator.usage(object, self.around);
        let negative: Vec<&str> =
            usage.iter().filter(|(_, amount)| *amount < Amount::ZERO).map(|(name, _)| name).collect();
        if !negative.is_empty() {
            let why = format!("quota usage is negative for resource(s): {}", negative.join(","));
            return Err(Fault::Forbidden(why));
        }
        let grown = self.grown(&usage);
        let grows: Vec<Amounts> =
            concerned.iter().map(|one| self.taken(quotas[one.at], &usage, &grown)).collect();
        let is_idle =
            if concerned.is_empty() { grown.is_empty() } else { grows.iter().all(Amounts::is_empty) };
        if is_idle {
            return Ok(Vec::new());
        }
        self.check_covered(quotas, wanted, &usage, &concerned)?;
        let mut charges = Vec::new();
        for (one, taken) in concerned.iter().zip(grows) {
            let name = text(quotas[one.at], &["metadata", "name"]);
            let used = self
                .used(one, taken)
                .map_err(|why| Fault::Forbidden(format!("exceeded quota: {name}, {why}")))?;
            charges.extend(used.map(|used| Charge { at: one.at, used }));
        }
        Ok(charges)
    }

    /// A quota that concerns the object, if it can be held against it.
    fn concerned(&self, at: usize, quota: &Object) -> Result<Concerned, String> {
        let read = |field| Amounts::read(quota.at(&["status", field]));
        let (hard, used) = (read("hard"), read("used"));
        let name = text(quota, &["metadata", "name"]);
        let tracked: Vec<String> = {
            let tracked = hard.names().filter(|name| self.evaluator.tracks(name, self.around));
            tracked.map(str::to_owned).collect()
        };
        let limited: Vec<&str> = tracked.iter().map(String::as_str).collect();
        if let Some(why) = self.evaluator.lacks(&limited, self.object) {
            return Err(format!("failed quota: {name}: {why}"));
        }
        if limited.iter().any(|resource| used.get(resource).is_none()) {
            return Err(format!("status unknown for quota: {name}, resources: {}", limited.join(",")));
        }
        Ok(Concerned { at, hard, used, tracked })
    }

    /// What it counts for beyond what was there.
    fn grown(&self, usage: &Amounts) -> Amounts {
        let mut grown = usage.clone();
        if let Some(old) = self.old {
            grown.subtract(&self.evaluator.usage(old, self.around));
        }
        positive(grown, usage)
    }

    /// What a quota is charged: all of it if what was there was none of its concern.
    fn taken(&self, quota: &Object, usage: &Amounts, grown: &Amounts) -> Amounts {
        let had = self.old.is_none_or(|old| self.evaluator.concerns(quota, old, self.around));
        if had { grown.clone() } else { positive(usage.clone(), usage) }
    }

    /// What a quota has given out afterwards; none if that is what it had.
    fn used(&self, quota: &Concerned, mut taken: Amounts) -> Result<Option<Amounts>, String> {
        taken.keep(|name| quota.hard.get(name).is_some());
        if taken.is_empty() {
            return Ok(None);
        }
        let mut used = quota.used.clone();
        used.add(&taken);
        let mut changed = used.clone();
        changed.keep(|name| taken.get(name).is_some());
        let above = changed.above(&quota.hard);
        // What the system says of an object has happened already.
        if above.is_empty() || self.subresource == "status" {
            return Ok(Some(used));
        }
        let shown = |amounts: &Amounts| {
            let of = |name: &&str| amounts.get(name).map(|amount| format!("{name}={}", amount.text()));
            above.iter().filter_map(of).collect::<Vec<_>>().join(",")
        };
        let (requested, used, limited) = (shown(&taken), shown(&quota.used), shown(&quota.hard));
        Err(format!("requested: {requested}, used: {used}, limited: {limited}"))
    }

    /// Refuses what the configuration wants to be counted and no quota counts.
    fn check_covered(
        &self,
        quotas: &[&Object],
        wanted: &Wanted<'_>,
        usage: &Amounts,
        concerned: &[Concerned],
    ) -> Result<(), Fault> {
        let is_tracked = |name: &String| concerned.iter().any(|one| one.tracked.contains(name));
        let uncovered: Vec<String> =
            wanted.names(usage).into_iter().filter(|name| !is_tracked(name)).collect();
        if !uncovered.is_empty() {
            let why = format!("insufficient quota to consume: {}", uncovered.join(","));
            return Err(Fault::Forbidden(why));
        }
        let met = quotas.iter().flat_map(|quota| Scope::of_quota(quota));
        let met: Vec<Scope> = met.filter(|scope| self.evaluator.is_in(scope, self.object)).collect();
        let scopes = wanted.scopes(self.evaluator, self.object);
        let is_uncovered = |scope: &&&Scope| !met.iter().any(|met| met.name == scope.name);
        let shown: Vec<String> = scopes.iter().filter(is_uncovered).map(|scope| shown(scope)).collect();
        if shown.is_empty() {
            return Ok(());
        }
        Err(Fault::Other(format!("insufficient quota to match these scopes: [{}]", shown.join(" "))))
    }
}

/// A quota that concerns an object.
struct Concerned {
    at: usize,
    hard: Amounts,
    used: Amounts,
    /// What it limits of such objects.
    tracked: Vec<String>,
}

/// What is more than nothing, of those that are named in `usage`.
fn positive(mut amounts: Amounts, usage: &Amounts) -> Amounts {
    let kept: Vec<String> = amounts
        .iter()
        .filter(|(name, amount)| *amount > Amount::ZERO && usage.get(name).is_some())
        .map(|(name, _)| name.to_owned())
        .collect();
    amounts.keep(|name| kept.iter().any(|kept| kept == name));
    amounts
}

/// A condition as Go shows it.
fn shown(scope: &Scope) -> String {
    format!("{{{} {} [{}]}}", scope.name, scope.operator, scope.values.join(" "))
}

#[cfg(test)]
mod tests {
    use keelson_schema::json;

    use super::*;
    use crate::refusal::Qualified;

    fn object(text: &str) -> Object {
        json::decode_untyped(&text.to_owned().into(), false).unwrap().object
    }

    /// What a quota of two config maps, of which one is used, says to one more.
    fn charge(quota: &str, old: Option<&Object>) -> Result<Vec<Charge>, Fault> {
        let evaluator = Evaluator::of("", "configmaps").unwrap();
        let new = object(r#"{"metadata":{"name":"a"}}"#);
        let subject =
            Subject { evaluator: &evaluator, object: &new, old, subresource: "", around: Around::default() };
        let wanted = Wanted { all: &[], resource: Qualified { group: "", name: "configmaps" } };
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
        assert_eq!(charge(&quota("2"), None), Err(Fault::Forbidden(why.to_owned())));
        assert_eq!(charge(&quota("2"), Some(&object("{}"))), Ok(Vec::new()));
    }

    #[test]
    fn a_quota_that_was_not_counted_lets_nothing_pass() {
        let quota = r#"{"metadata":{"name":"q"},"status":{"hard":{"configmaps":"2"}}}"#;
        let why = "status unknown for quota: q, resources: configmaps";
        assert_eq!(charge(quota, None), Err(Fault::Forbidden(why.to_owned())));
        assert_eq!(
            charge(r#"{"metadata":{"name":"q"},"spec":{"hard":{"configmaps":"0"}}}"#, None),
            Ok(Vec::new())
        );
    }
}
