//! Pod templates, reduced to their labels and a digest for comparison.
//!
//! # Invariants
//! - A template is hashed while it is decoded, not cached: a Deployment has eleven of them, and pod creation reads the full
//!   object.
//! - Equality ignores the order of fields and the spelling of quantities.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment/util` (`EqualIgnoreHash`).

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use keelson_schema::resource::Quantity;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::metadata::Labels;
use crate::interned::shared;

/// The label by which the ReplicaSets of a Deployment differ, and their pods.
const HASH_LABEL: &str = "pod-template-hash";

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "RawTemplate")]
pub struct PodTemplate {
    pub labels: Arc<Labels>,
    /// A digest of all other fields.
    rest: u64,
}

impl PodTemplate {
    /// Whether two templates are equal apart from the label `pod-template-hash`.
    pub fn is_same_without_hash(&self, other: &PodTemplate) -> bool {
        let own = |template: &PodTemplate| -> Labels {
            template.labels.iter().filter(|(name, _)| *name != HASH_LABEL).collect()
        };
        self.rest == other.rest && (self.labels == other.labels || own(self) == own(other))
    }
}

#[derive(Deserialize)]
struct RawTemplate {
    #[serde(default)]
    metadata: TemplateMetadata,
    #[serde(default)]
    spec: Digest,
}

#[derive(Default, Deserialize)]
struct TemplateMetadata {
    #[serde(default, deserialize_with = "shared")]
    labels: Arc<Labels>,
    #[serde(flatten)]
    others: Digest,
}

impl From<RawTemplate> for PodTemplate {
    fn from(RawTemplate { metadata, spec }: RawTemplate) -> PodTemplate {
        PodTemplate { labels: metadata.labels, rest: digest((metadata.others.0, spec.0)) }
    }
}

/// The hash of a value; 0 if it is absent or null.
#[derive(Clone, Copy, Default)]
struct Digest(u64);

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Digest, D::Error> {
        from.deserialize_any(DigestVisitor { is_quantity: false }).map(Digest)
    }
}

fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Reads a part of a template.
#[derive(Clone, Copy)]
struct DigestVisitor {
    /// Whether its texts are quantities: `1Gi` is `1024Mi`.
    is_quantity: bool,
}

impl<'de> DeserializeSeed<'de> for DigestVisitor {
    type Value = u64;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<u64, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for DigestVisitor {
    type Value = u64;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a part of a template")
    }

    fn visit_unit<E: Error>(self) -> Result<u64, E> {
        Ok(0)
    }

    fn visit_none<E: Error>(self) -> Result<u64, E> {
        Ok(0)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<u64, D::Error> {
        from.deserialize_any(self)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<u64, E> {
        Ok(digest(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<u64, E> {
        Ok(digest(("number", i128::from(value))))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<u64, E> {
        Ok(digest(("number", i128::from(value))))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<u64, E> {
        Ok(digest(("fraction", value.to_bits())))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        let amount = Some(text).filter(|_| self.is_quantity).and_then(Quantity::parse);
        Ok(match amount {
            Some(amount) => digest(("quantity", amount.milli_value())),
            None => digest(("text", text)),
        })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<u64, A::Error> {
        let mut sum = digest("list");
        while let Some(item) = items.next_element_seed(self)? {
            sum = digest((sum, item));
        }
        Ok(sum)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<u64, A::Error> {
        // Added up, since fields come in any order.
        let mut sum = digest("fields");
        while let Some(name) = fields.next_key::<String>()? {
            let has_quantities =
                matches!(&*name, "requests" | "limits" | "overhead" | "sizeLimit" | "divisor");
            let value =
                fields.next_value_seed(DigestVisitor { is_quantity: self.is_quantity || has_quantities })?;
            if value != 0 {
                sum = sum.wrapping_add(digest((name, value)));
            }
        }
        Ok(sum)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn template(more: Value) -> PodTemplate {
        let mut template = json!({
            "metadata": { "labels": { "app": "x" }, "annotations": { "a": "b" } },
            "spec": { "containers": [{ "name": "c", "resources": { "limits": { "memory": "1Gi" } } }] },
        });
        merge(&mut template, more);
        serde_json::from_str(&template.to_string()).unwrap()
    }

    /// RFC 7386, without removals.
    fn merge(to: &mut Value, patch: Value) {
        match patch {
            Value::Object(fields) => {
                if !to.is_object() {
                    *to = json!({});
                }
                fields.into_iter().for_each(|(name, value)| merge(&mut to[name.as_str()], value));
            }
            value => *to = value,
        }
    }

    #[test]
    fn templates_are_the_same_that_mean_the_same() {
        let base = template(json!({}));
        let memory =
            |text: &str| json!([{ "resources": { "limits": { "memory": text } }, "name": "c", "env": null }]);
        let same = [
            json!({ "metadata": { "labels": { "pod-template-hash": "5d8" } } }),
            json!({ "metadata": { "creationTimestamp": null } }),
            json!({ "spec": { "containers": memory("1024Mi") } }),
            json!({ "spec": { "containers": memory("1073741824") } }),
        ];
        for more in same {
            assert!(base.is_same_without_hash(&template(more.clone())), "{more}");
        }
        let others = [
            json!({ "metadata": { "labels": { "app": "y" } } }),
            json!({ "metadata": { "annotations": { "a": "c" } } }),
            json!({ "spec": { "containers": memory("2Gi") } }),
            json!({ "spec": { "affinity": {} } }),
            json!({ "spec": { "hostNetwork": false } }),
            json!({ "spec": { "containers": [] } }),
        ];
        for more in others {
            assert!(!base.is_same_without_hash(&template(more.clone())), "{more}");
        }
    }
}
