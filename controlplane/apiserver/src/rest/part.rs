//! What the strategy of a kind makes of an object that is created or changed.
//!
//! Owns the way from a request to its strategy.
//!
//! Source: k8s.io/apiserver `registry/rest/create.go`, `registry/rest/update.go`.

use keelson_kinds::strategy::{User, World};
use keelson_schema::codec::{self, Format};
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Value};

use super::Call;
use crate::access::Identity;
use crate::catalog::Kind;

impl Call<'_> {
    /// Makes an object one that begins.
    pub(super) fn begin(&self, object: &mut Object) {
        self.in_world(self.is_unlabelled(), |world| {
            self.strategy.create(self.schema, self.id, object, world);
        });
    }

    /// Takes from the old object what this request may not write.
    pub(super) fn keep_other_part(&self, object: &mut Object, old: &Object) {
        self.in_world(false, |world| {
            self.strategy.update(self.schema, self.id, self.part, object, old, world);
        });
    }

    /// Hands in the time, and who asks.
    fn in_world(&self, is_unlabelled: bool, then: impl FnOnce(World<'_>)) {
        let who = self.request.extensions().get::<Identity>().cloned().unwrap_or_default();
        let extra: Vec<_> = who.extra.into_iter().collect();
        let user = User { name: &who.user, uid: &who.uid, groups: &who.groups, extra: &extra };
        then(World { now: &self.server.ambient.now(), user, is_unlabelled });
    }

    /// Whether a job came without labels: its defaults hide that.
    fn is_unlabelled(&self) -> bool {
        let Kind { group, version, kind } = self.served.kind;
        if kind != "Job" {
            return false;
        }
        let default = TypeMeta { group: group.into(), version: version.into(), kind: kind.into() };
        // What is applied is YAML, whatever is said of it.
        let format = super::body_format(self.request).unwrap_or(Format::Yaml);
        let schema = self.schema;
        let sent = codec::decode(schema, format, self.request.body(), Some(&default), false);
        let labels = |sent: &Object| match sent.at(&["metadata", "labels"]) {
            Some(Value::Object(labels)) => labels.len(),
            _ => 0,
        };
        sent.is_ok_and(|sent| labels(&sent.object) == 0)
    }
}
