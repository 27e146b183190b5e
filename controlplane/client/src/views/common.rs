//! Types that several views share: conditions, resource lists and label selectors.
//!
//! Source: k8s.io/api `core/v1`, k8s.io/apimachinery `apis/meta/v1`.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_schema::resource::Quantity;
use keelson_schema::selector::label_selector;
use keelson_schema::selector::labels::{Operator, Requirement, Selector};
use serde::{Deserialize, Deserializer};

use crate::clock::Timestamp;
use crate::interned::{intern, interned, name};

/// A status condition without its message. Type, status and reason are interned together.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "RawCondition")]
pub struct Condition {
    state: Arc<State>,
    pub last_transition_time: Option<Timestamp>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct State {
    kind: Arc<str>,
    status: Arc<str>,
    reason: Arc<str>,
}

interned!(State, Selector, ResourceList);

/// A condition in its JSON form.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RawCondition {
    #[serde(rename = "type", deserialize_with = "name")]
    pub(super) kind: Arc<str>,
    #[serde(default, deserialize_with = "name")]
    status: Arc<str>,
    #[serde(default, deserialize_with = "name")]
    reason: Arc<str>,
    #[serde(default)]
    last_transition_time: Option<Timestamp>,
    /// Only in node conditions.
    #[serde(default)]
    pub(super) last_heartbeat_time: Option<Timestamp>,
}

impl From<RawCondition> for Condition {
    fn from(RawCondition { kind, status, reason, last_transition_time, .. }: RawCondition) -> Condition {
        Condition { state: intern(State { kind, status, reason }), last_transition_time }
    }
}

impl Condition {
    /// Its type, such as `Ready`.
    pub fn kind(&self) -> &str {
        &self.state.kind
    }

    /// `True`, `False` or `Unknown`.
    pub fn status(&self) -> &str {
        &self.state.status
    }

    pub fn reason(&self) -> &str {
        &self.state.reason
    }

    /// Whether its status is `True`.
    pub fn is_true(&self) -> bool {
        self.status() == "True"
    }
}

/// Decodes a list that may be null, as Go writes an empty one without `omitempty`.
pub(super) fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Box<[T]>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// The condition of a type, if it is there.
pub fn condition<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.kind() == kind)
}

/// Amounts of resources by their names, in whole numbers: `cpu` in thousandths, all others as they are, rounded up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(from = "BTreeMap<Arc<str>, ParsedQuantity>")]
pub struct ResourceList(Box<[(Arc<str>, i64)]>);

struct ParsedQuantity(Quantity);

impl<'de> Deserialize<'de> for ParsedQuantity {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<ParsedQuantity, D::Error> {
        crate::interned::text(from, |text| Quantity::parse(text).map(ParsedQuantity))
    }
}

impl From<BTreeMap<Arc<str>, ParsedQuantity>> for ResourceList {
    fn from(amounts: BTreeMap<Arc<str>, ParsedQuantity>) -> ResourceList {
        let whole = |name: &str, amount: Quantity| match name {
            "cpu" => amount.milli_value(),
            _ => amount.value(),
        };
        let entry = |(name, ParsedQuantity(amount)): (Arc<str>, ParsedQuantity)| {
            let whole = i64::try_from(whole(&name, amount)).unwrap_or(i64::MAX);
            (intern::<str>(&*name), whole)
        };
        ResourceList(amounts.into_iter().map(entry).collect())
    }
}

impl ResourceList {
    /// The amount of a resource, if it is named.
    pub fn get(&self, name: &str) -> Option<i64> {
        let at = self.0.binary_search_by(|(held, _)| (**held).cmp(name)).ok()?;
        Some(self.0[at].1)
    }

    /// All of them, in order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, i64)> {
        self.0.iter().map(|(name, amount)| (name, *amount))
    }
}

/// A `LabelSelector`: none where it is absent or cannot be used, and then it matches nothing.
pub(crate) fn selector<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Arc<Selector>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct LabelSelector {
        #[serde(default)]
        match_labels: BTreeMap<String, String>,
        #[serde(default)]
        match_expressions: Vec<Expression>,
    }
    #[derive(Deserialize)]
    struct Expression {
        key: String,
        operator: String,
        #[serde(default)]
        values: Vec<String>,
    }
    let Some(LabelSelector { match_labels, match_expressions }) = Option::deserialize(from)? else {
        return Ok(None);
    };
    let expressions = match_expressions
        .into_iter()
        .map(|Expression { key, operator, values }| label_selector::of_expression(key, &operator, values));
    let all: Result<Vec<_>, _> = requirements(match_labels).chain(expressions).collect();
    Ok(all.ok().map(|all| intern(Selector::of(all))))
}

/// A selector that is a map of labels, with the same rule.
pub(crate) fn label_map<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Arc<Selector>>, D::Error> {
    let Some(labels) = Option::<BTreeMap<String, String>>::deserialize(from)? else { return Ok(None) };
    let all: Result<Vec<_>, _> = requirements(labels).collect();
    Ok(all.ok().map(|all| intern(Selector::of(all))))
}

fn requirements(labels: BTreeMap<String, String>) -> impl Iterator<Item = Result<Requirement, String>> {
    labels.into_iter().map(|(key, value)| Requirement::new(key, Operator::Equals, vec![value]))
}
