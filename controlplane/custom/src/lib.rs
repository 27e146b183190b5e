//! What the schema of a custom resource means for its objects.
//!
//! Owns [`Structure`], one version of a definition as its objects meet it: which fields there are, what they are if nobody says
//! so, and what they may be; [`faults_of_definition`], whether a schema fits itself.
//!
//! # Invariants
//! - Pure functions of plain trees, without IO and clock.
//! - Work grows with the object, and what rules may cost has a limit. Upstream walks maps in the order of chance; here errors
//!   stand in the order of keys.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema`, `pkg/apiserver/validation`, `pkg/registry/customresource`;
//! k8s.io/kube-openapi `pkg/validation`.

mod check;
mod columns;
mod complete;
mod definition;
mod embedded;
mod forms;
mod jsonpath;
mod node;
mod owners;
mod prune;
mod read;
mod rules;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keelson_kinds::field::FieldError;
use keelson_kinds::validate::Findings;
use keelson_merge::apply::{Entries, Form, Is};
use keelson_schema::Object;

pub use check::past::Clock;
use check::past::Sameness;
pub use columns::Printed;
pub use definition::faults as faults_of_definition;
use node::{Kind, Node};
use rules::Sight;

/// What a version of a CustomResourceDefinition says of its objects. Clones share it.
///
/// Objects are plain trees, as `keelson_schema::json::decode_untyped` gives them: nothing is absent for being zero, and the
/// entries of every object are sorted.
#[derive(Clone, Debug)]
pub struct Structure {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    root: Node,
    /// Whether fields that the schema does not have are kept everywhere.
    keeps_unknown: bool,
    /// The schema as its rules see it, once an object needs it.
    sight: OnceLock<Sight>,
    /// The schema as applies see it, once somebody writes an object.
    form: OnceLock<Arc<Form>>,
}

/// What a definition says of its objects beside their schema.
#[derive(Clone, Copy, Debug)]
pub struct Terms<'a> {
    /// Group and version, as objects of this version say them: `example.com/v1`.
    pub api_version: &'a str,
    /// The kind.
    pub kind: &'a str,
    /// Whether objects are in namespaces.
    pub namespaced: bool,
    /// Where the numbers for `scale` are, if there is such a subresource.
    pub scale: Option<&'a Scale>,
    /// Whether the status is written, and nothing else.
    pub status_alone: bool,
}

/// Where `scale` reads and writes, as a definition says it: `.spec.replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scale {
    /// How many are wanted.
    pub spec_replicas: String,
    /// How many there are.
    pub status_replicas: String,
    /// Which objects are counted, as text; not every kind says it.
    pub label_selector: Option<String>,
}

impl Structure {
    /// Reads the schema of a version.
    ///
    /// `schema`: the tree of `openAPIV3Schema` as keelson-schema decodes a definition, none if the version has none.
    /// `keeps_unknown`: the definition's `preserveUnknownFields`.
    ///
    /// # Errors
    /// Why the schema cannot be read, in upstream's words. A definition that was checked has no such schema.
    pub fn read(schema: Option<&Object>, keeps_unknown: bool) -> Result<Structure, String> {
        let mut root = schema.map(read::node).transpose()?.unwrap_or_default();
        if !keeps_unknown {
            read::defaults::settle(&mut root);
        }
        Ok(Structure {
            inner: Arc::new(Inner { root, keeps_unknown, sight: OnceLock::new(), form: OnceLock::new() }),
        })
    }

    /// Makes of an object that was read, or came of a conversion, what a server may look at: what it does not know is dropped, and
    /// metadata say what a client of Go would read, in embedded objects too. Gives the paths of what was dropped, as strict
    /// decoding names them. Defaults come later.
    ///
    /// `lenient`: metadata of the wrong type are dropped instead of refused, as for objects that were kept.
    ///
    /// # Errors
    /// Upstream's text for what has the wrong type. The object is half done then.
    /// Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`unstructuredSchemaCoercer`).
    pub fn admit(&self, object: &mut Object, lenient: bool) -> Result<Vec<String>, String> {
        let metadata = object.get("metadata").map(|held| embedded::metadata(held, lenient)).transpose()?;
        let (metadata, unknown) =
            metadata.map_or((None, Vec::new()), |(held, unknown)| (Some(held), unknown));
        let mut dropped: Vec<String> = unknown.iter().map(|name| format!("metadata.{name}")).collect();
        dropped.extend(self.prune(object));
        dropped
            .extend(embedded::coerce(&self.inner.root, object, lenient).map_err(|error| error.to_string())?);
        metadata.into_iter().for_each(|metadata| object.set("metadata", metadata));
        Ok(dropped)
    }

    /// Drops the fields that the schema does not have, and nulls where there can be none; gives the sorted paths of those fields,
    /// as strict decoding names them. What identifies the object and its metadata are left alone.
    pub fn prune(&self, object: &mut Object) -> Vec<String> {
        if self.inner.keeps_unknown {
            return Vec::new();
        }
        let unknown = prune::unknown(&self.inner.root, object);
        complete::drop_nulls(&self.inner.root, object);
        unknown
    }

    /// Gives fields that are missing their defaults, and those that are null without being allowed to.
    pub fn complete(&self, object: &mut Object) {
        object.sort();
        complete::defaults(&self.inner.root, object);
    }

    /// How objects merge: with that, applies know who owns which part of them.
    pub fn form(&self) -> Arc<Form> {
        let make = || {
            let is_untyped = self.inner.root.kind == Kind::Any;
            // Of a version without a schema nothing is known, not even what all objects say.
            let whole = Form { is: Is::Map, entries: Entries::Any, ..Form::default() };
            let form = if is_untyped {
                whole
            } else {
                owners::form(&self.inner.root, true, self.inner.keeps_unknown)
            };
            Arc::new(form)
        };
        Arc::clone(self.inner.form.get_or_init(make))
    }

    /// All that is wrong with an object, in upstream's words and order; `old` is the one that it follows.
    pub fn check(&self, object: &Object, old: Option<&Object>, terms: &Terms) -> Vec<FieldError> {
        self.judge(object, old, terms).errors
    }

    /// As [`Structure::check`], with warnings: about rules that are broken as they were before, and about finalizers.
    pub fn judge(&self, object: &Object, old: Option<&Object>, terms: &Terms) -> Findings {
        check::all(&self.inner, object, old, terms, &mut Sameness::default())
    }

    /// The same, and how long it took to find out what is unchanged, by a clock of the caller.
    pub fn judge_timed(
        &self,
        object: &Object,
        old: Option<&Object>,
        terms: &Terms,
        clock: Clock,
    ) -> (Findings, Duration) {
        let mut same = Sameness::timed(clock);
        (check::all(&self.inner, object, old, terms, &mut same), same.spent)
    }
}
