//! `OwnerReferencesPermissionEnforcement`: changing owner references requires `delete` on the object, and setting
//! `blockOwnerDeletion` requires `update` on the owner's `finalizers`.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/gc`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::access::authorize::{Attributes, AuthzResult, authorize};
use crate::admission::tree::{is_true, list, structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};

const OWNERS: [&str; 2] = ["metadata", "ownerReferences"];

pub(super) struct OwnerReferences;

#[async_trait]
impl Plugin for OwnerReferences {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        // The status of pods is written so often that upstream leaves it out.
        matches!(attributes.operation, Operation::Create | Operation::Update)
            && !attributes.is_for("", "pods/status")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let held = old.map(|old| list(old, &OWNERS)).unwrap_or_default();
        if list(object, &OWNERS) == held {
            return Ok(());
        }
        let forbidden = |why: String| Err(attributes.forbidden(Some(object), &why));
        if old.is_some() {
            let asked = Attributes { verb: "delete".to_owned(), ..Attributes::of(attributes.info, "") };
            if let Err(why) = may(attributes, &asked).await {
                return forbidden(format!("cannot set an ownerRef on a resource you can't delete: {why}"));
            }
        }
        let blocks = |owner: &&Object| is_true(owner, &["blockOwnerDeletion"]);
        let is_new = |owner: &&Object| {
            let mut before = held.iter().filter_map(Value::as_object).filter(blocks);
            !before.any(|before| before.get("uid") == owner.get("uid"))
        };
        let blocking: Vec<&Object> = structs(object, &OWNERS).filter(blocks).filter(is_new).collect();
        if blocking.is_empty() || may(attributes, &finalizers("*", "*", "*")).await.is_ok() {
            return Ok(());
        }
        for owner in blocking {
            let (version, kind) = (text(owner, &["apiVersion"]), text(owner, &["kind"]));
            let Some(served) = attributes.resource_of(version, kind).await? else {
                return forbidden(format!(
                    "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion \
                     {version} Kind {kind}: no matches for kind \"{kind}\" in version \"{version}\""
                ));
            };
            let resource = served.qualified();
            let mut asked = finalizers(resource.group, resource.name, text(owner, &["name"]));
            if served.resource.namespaced {
                attributes.namespace().clone_into(&mut asked.namespace);
            }
            if let Err(why) = may(attributes, &asked).await {
                return forbidden(format!(
                    "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers \
                     on: {why}"
                ));
            }
        }
        Ok(())
    }
}

fn finalizers(group: &str, resource: &str, name: &str) -> Attributes {
    let subresource = "finalizers".to_owned();
    Attributes { subresource, ..Attributes::for_resource("update", group, resource, name) }
}

/// # Errors
/// The reason and the error, as Go shows them.
async fn may(attributes: &AdmissionAttributes<'_>, asked: &Attributes) -> Result<(), String> {
    match authorize(attributes.server, attributes.caller, asked).await {
        Ok(AuthzResult { allowed: true, .. }) => Ok(()),
        Ok(AuthzResult { reason, error, .. }) if error.is_empty() => Err(format!("{reason}, <nil>")),
        Ok(AuthzResult { reason, error, .. }) => Err(format!("{reason}, {error}")),
        Err(refusal) => Err(format!(", {}", refusal.message)),
    }
}
