//! A kubelet may request tokens only for pods on its node, and for audiences that those pods reference.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction` (`admitServiceAccount`, `podReferencesAudience`);
//! k8s.io/csi-translation-lib `plugins`.

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::NodeRequest;
use super::pods::PODS;
use crate::StatusError;
use crate::access::authorize::Attributes;
use crate::admission::Operation;
use crate::admission::tree::{list, structs, text};
use crate::status_error::Qualified;

/// In-tree volume types and the CSI drivers that they migrated to.
const DRIVERS: [(&str, &str); 7] = [
    ("awsElasticBlockStore", "ebs.csi.aws.com"),
    ("azureDisk", "disk.csi.azure.com"),
    ("azureFile", "file.csi.azure.com"),
    ("cinder", "cinder.csi.openstack.org"),
    ("gcePersistentDisk", "pd.csi.storage.gke.io"),
    ("portworxVolume", "pxd.portworx.com"),
    ("vsphereVolume", "csi.vsphere.vmware.com"),
];

impl NodeRequest<'_, '_> {
    pub(super) async fn token(&self) -> Result<(), StatusError> {
        let is_token = self.is(Operation::Create) && self.attributes.subresource() == "token";
        let Some(asked) = self.object.filter(|_| is_token) else { return Ok(()) };
        let bound = asked.at(&["spec", "boundObjectRef"]).and_then(keelson_schema::Value::as_object);
        let is_pod = |bound: &&Object| {
            text(bound, &["apiVersion"]) == "v1"
                && text(bound, &["kind"]) == "Pod"
                && !text(bound, &["name"]).is_empty()
        };
        let Some(bound) = bound.filter(is_pod) else {
            return self.forbid("node requested token not bound to a pod");
        };
        let (name, uid) = (text(bound, &["name"]), text(bound, &["uid"]));
        if uid.is_empty() {
            return self.forbid("node requested token with a pod binding without a uid");
        }
        let found = self.attributes.get(PODS, self.attributes.namespace(), name).await?;
        let pod = found.ok_or_else(|| StatusError::not_found(PODS, name))?.object;
        if text(&pod, &["metadata", "uid"]) != uid {
            return self.forbid(&format!(
                "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have \
                 been deleted and then recreated"
            ));
        }
        if text(&pod, &["spec", "nodeName"]) != self.node {
            return self.forbid("node requested token bound to a pod scheduled on a different node");
        }
        self.audience(asked, &pod).await
    }

    /// The pod must reference the audience, unless an authorizer allows the request.
    async fn audience(&self, asked: &Object, pod: &Object) -> Result<(), StatusError> {
        let audience = match list(asked, &["spec", "audiences"]) {
            [] => "",
            [audience] => audience.as_str().unwrap_or_default(),
            _ => return self.forbid("node may only request 0 or 1 audiences"),
        };
        for volume in structs(pod, &["spec", "volumes"]) {
            let is_it = |source: &Object| {
                source.get("serviceAccountToken").is_some()
                    && text(source, &["serviceAccountToken", "audience"]) == audience
            };
            if structs(volume, &["projected", "sources"]).any(is_it) {
                return Ok(());
            }
            let Some(driver) = self.driver(pod, volume).await? else { continue };
            let of = Qualified { group: "storage.k8s.io", name: "csidrivers" };
            let driver = self.attributes.get(of, "", &driver).await?;
            let wants = |driver: &Object| {
                structs(driver, &["spec", "tokenRequests"]).any(|one| text(one, &["audience"]) == audience)
            };
            if driver.is_some_and(|driver| wants(&driver.object)) {
                return Ok(());
            }
        }
        let verb = "request-serviceaccounts-token-audience";
        let mut right = Attributes::for_resource(verb, "", audience, self.name());
        self.attributes.namespace().clone_into(&mut right.namespace);
        if self.attributes.is_authorized(&right).await {
            return Ok(());
        }
        let (user, audience) = (&self.attributes.caller.user, quoted(audience));
        self.forbid(&format!("{user} is not authorized to request tokens for audience {audience}"))
    }

    /// The driver of a volume, if it has one.
    async fn driver(&self, pod: &Object, volume: &Object) -> Result<Option<String>, StatusError> {
        let own = text(volume, &["csi", "driver"]);
        let claim = if volume.at(&["ephemeral", "volumeClaimTemplate"]).is_some() {
            format!("{}-{}", text(pod, &["metadata", "name"]), text(volume, &["name"]))
        } else {
            text(volume, &["persistentVolumeClaim", "claimName"]).to_owned()
        };
        if claim.is_empty() {
            return Ok(Some(own.to_owned())
                .filter(|own| !own.is_empty())
                .or_else(|| migrated_driver(volume)));
        }
        let of = |name| Qualified { group: "", name };
        let namespace = self.attributes.namespace();
        let claim = self.attributes.get(of("persistentvolumeclaims"), namespace, &claim).await?;
        let Some(claim) = claim else { return Ok(None) };
        let name = text(&claim.object, &["spec", "volumeName"]);
        let volume = self.attributes.get(of("persistentvolumes"), "", name).await?;
        Ok(volume.and_then(|volume| {
            let spec = volume.object.object("spec")?;
            Some(text(spec, &["csi", "driver"]).to_owned())
                .filter(|own| !own.is_empty())
                .or_else(|| migrated_driver(spec))
        }))
    }
}

fn migrated_driver(volume: &Object) -> Option<String> {
    DRIVERS.iter().find(|(field, _)| volume.get(field).is_some()).map(|(_, driver)| (*driver).to_owned())
}
