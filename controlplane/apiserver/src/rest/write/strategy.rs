//! Runs the kind's strategy on an object that is created or updated.
//!
//! Source: k8s.io/apiserver `registry/rest/create.go`, `registry/rest/update.go`.

use keelson_kinds::strategy::{StrategyContext, User};
use keelson_schema::codec::{self, Format};
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Value};

use crate::access::Identity;
use crate::catalog::Kind;
use crate::rest::{Call, body_format};

impl Call<'_> {
    pub(in crate::rest) fn prepare_for_create(&self, object: &mut Object) {
        self.with_context(self.is_unlabelled(), |context| {
            self.strategy.prepare_for_create(self.schema, self.id, object, context);
        });
    }

    /// Restores from the old object the fields that this request may not write.
    pub(super) fn prepare_for_update(&self, object: &mut Object, old: &Object) {
        self.with_context(false, |context| {
            self.strategy.prepare_for_update(self.schema, self.id, self.part, object, old, context);
        });
    }

    /// Supplies the time and the caller.
    fn with_context(&self, is_unlabelled: bool, then: impl FnOnce(StrategyContext<'_>)) {
        let who = self.request.extensions().get::<Identity>().cloned().unwrap_or_default();
        let extra: Vec<_> = who.extra.into_iter().collect();
        let user = User { name: &who.user, uid: &who.uid, groups: &who.groups, extra: &extra };
        then(StrategyContext { now: &self.server.ambient.now(), user, is_unlabelled });
    }

    /// Whether an object that shares its template's labels was sent without labels: defaulting hides that.
    fn is_unlabelled(&self) -> bool {
        let Kind { group, version, kind } = self.served.kind;
        if !self.strategy.shares_template_labels {
            return false;
        }
        let default = TypeMeta { group: group.into(), version: version.into(), kind: kind.into() };
        // An apply patch is YAML, under a media type of its own.
        let format = body_format(self.request).unwrap_or(Format::Yaml);
        let schema = self.schema;
        let sent = codec::decode(schema, format, self.request.body(), Some(&default), false);
        let labels = |sent: &Object| match sent.at(&["metadata", "labels"]) {
            Some(Value::Object(labels)) => labels.len(),
            _ => 0,
        };
        sent.is_ok_and(|sent| labels(&sent.object) == 0)
    }
}
