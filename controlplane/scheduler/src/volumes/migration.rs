//! CSI migration: the driver, the handle and the node affinity that a volume of an in-tree type has under CSI.
//!
//! # Invariants
//! - A volume that cannot be translated has no handle, and counts against no limit.
//!
//! Source: k8s.io/csi-translation-lib `plugins`.

use std::collections::BTreeSet;

use keelson_client::views::{
    AzureDiskSource, CSINode, Disk, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume,
};

use crate::plugins::volume_zone::{BETA_REGION, BETA_ZONE, REGION, SEPARATOR, ZONE};

/// On a CSINode: the in-tree plugins whose volumes its node hands to CSI drivers.
const MIGRATED_PLUGINS: &str = "storage.alpha.kubernetes.io/migrated-plugins";

/// An in-tree plugin, and the driver that replaces it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct InTree {
    name: &'static str,
    pub(crate) driver: &'static str,
    /// The driver's label for a zone; none if node affinity stays as it is.
    zone_key: Option<&'static str>,
}

const AWS: InTree = InTree {
    name: "kubernetes.io/aws-ebs",
    driver: "ebs.csi.aws.com",
    zone_key: Some("topology.ebs.csi.aws.com/zone"),
};
const AZURE: InTree =
    InTree { name: "kubernetes.io/azure-disk", driver: "disk.csi.azure.com", zone_key: None };
const CINDER: InTree = InTree {
    name: "kubernetes.io/cinder",
    driver: "cinder.csi.openstack.org",
    zone_key: Some("topology.cinder.csi.openstack.org/zone"),
};
const GCE: InTree = InTree {
    name: "kubernetes.io/gce-pd",
    driver: "pd.csi.storage.gke.io",
    zone_key: Some("topology.gke.io/zone"),
};
const PORTWORX: InTree =
    InTree { name: "kubernetes.io/portworx-volume", driver: "pxd.portworx.com", zone_key: None };

/// In-tree provisioners that have a driver, but whose volumes upstream does not count.
pub(crate) const UNCOUNTED: [&str; 2] = ["kubernetes.io/azure-file", "kubernetes.io/vsphere-volume"];

impl InTree {
    /// The plugin of a StorageClass's provisioner.
    pub(crate) fn named(provisioner: &str) -> Option<&'static InTree> {
        [&AWS, &AZURE, &CINDER, &GCE, &PORTWORX].into_iter().find(|plugin| plugin.name == provisioner)
    }

    /// Whether a node uses the driver in its place.
    pub(crate) fn is_migrated_on(&self, node: &CSINode) -> bool {
        let names = node.metadata.annotations.get(MIGRATED_PLUGINS).unwrap_or_default();
        names.split(',').any(|name| name == self.name)
    }

    /// The nodes that reach a volume of this plugin through the driver; none if they are those of its own node affinity.
    pub(crate) fn nodes(&self, volume: &PersistentVolume) -> Option<NodeSelector> {
        let zone_key = self.zone_key?;
        let (written, labels) = (volume.required_nodes().map(|nodes| &**nodes), &volume.metadata.labels);
        let mut terms = written.map(|nodes| nodes.node_selector_terms.clone()).unwrap_or_default();
        let rules = |key: &'static str| {
            let terms = written.into_iter().flat_map(|nodes| &nodes.node_selector_terms);
            terms.flat_map(|term| &term.match_expressions).filter(move |rule| *rule.key == *key)
        };
        let in_affinity = [ZONE, BETA_ZONE].into_iter().find(|key| rules(key).next().is_some());
        let zone =
            in_affinity.or_else(|| [ZONE, BETA_ZONE].into_iter().find(|key| labels.get(key).is_some()))?;
        let has_values = |key: &'static str| rules(key).any(|rule| !rule.values.is_empty());
        if has_values(zone) {
            rename(&mut terms, zone, zone_key);
        } else {
            let zones = labels.get(zone).unwrap_or_default().split(SEPARATOR).map(str::trim);
            let zones: BTreeSet<Box<str>> = zones.filter(|zone| !zone.is_empty()).map(Box::from).collect();
            if !zones.is_empty() {
                let values = zones.into_iter().collect();
                let rule = NodeSelectorRequirement { key: zone_key.into(), operator: "In".into(), values };
                terms.resize_with(terms.len().max(1), NodeSelectorTerm::default);
                terms.iter_mut().for_each(|term| term.match_expressions.push(rule.clone()));
            }
        }
        if zone == BETA_ZONE && has_values(BETA_REGION) {
            rename(&mut terms, BETA_REGION, REGION);
        }
        (!terms.is_empty()).then_some(NodeSelector { node_selector_terms: terms })
    }
}

fn rename(terms: &mut [NodeSelectorTerm], old: &str, new: &str) {
    let rules = terms.iter_mut().flat_map(|term| &mut term.match_expressions);
    rules.filter(|rule| *rule.key == *old).for_each(|rule| rule.key = new.into());
}

/// The plugin and the handle of a disk in a pod's spec.
pub(crate) fn of_disk(disk: &Disk) -> Option<(&'static InTree, Box<str>)> {
    match disk {
        Disk::AwsElasticBlockStore(source) => Some((&AWS, aws_handle(&source.volume_id)?)),
        Disk::AzureDisk(source) => Some((&AZURE, azure_handle(source)?)),
        Disk::Cinder(source) => Some((&CINDER, source.volume_id.clone())),
        Disk::GcePersistentDisk(source) => Some((&GCE, gce_handle(&source.pd_name, "")?)),
        Disk::Portworx(source) => Some((&PORTWORX, source.volume_id.clone())),
        Disk::Iscsi(_) | Disk::Rbd(_) => None,
    }
}

/// The plugin and the handle of a PersistentVolume.
pub(crate) fn of_volume(volume: &PersistentVolume) -> Option<(&'static InTree, Box<str>)> {
    let (spec, labels) = (&volume.spec, &volume.metadata.labels);
    if let Some(source) = &spec.aws_elastic_block_store {
        Some((&AWS, aws_handle(&source.volume_id)?))
    } else if let Some(source) = &spec.azure_disk {
        Some((&AZURE, azure_handle(source)?))
    } else if let Some(source) = &spec.cinder {
        Some((&CINDER, source.volume_id.clone()))
    } else if let Some(source) = &spec.gce_persistent_disk {
        let zones = labels.get(BETA_ZONE).filter(|zones| !zones.is_empty()).or_else(|| labels.get(ZONE));
        Some((&GCE, gce_handle(&source.pd_name, zones.unwrap_or_default())?))
    } else {
        spec.portworx_volume.as_ref().map(|source| (&PORTWORX, source.volume_id.clone()))
    }
}

/// The id in `aws://ZONE/ID`; any other text is an id already.
fn aws_handle(id: &str) -> Option<Box<str>> {
    let Some(address) = id.strip_prefix("aws://") else { return Some(id.into()) };
    let id = address.split_once('/')?.1.trim_matches('/');
    (id.starts_with("vol-") && !id.contains('/')).then(|| id.into())
}

fn azure_handle(source: &AzureDiskSource) -> Option<Box<str>> {
    let is_managed = source.kind.as_ref().is_none_or(|kind| kind.eq_ignore_ascii_case("managed"));
    is_managed.then(|| source.disk_uri.clone())
}

/// A disk in several zones is regional; they must be of one region.
fn gce_handle(name: &str, zones: &str) -> Option<Box<str>> {
    let place = if zones.contains(SEPARATOR) {
        let mut regions = zones.split(SEPARATOR).map(|zone| {
            zone.rsplit_once('-').map(|(region, _)| region).filter(|_| zone.split('-').count() == 3)
        });
        let first = regions.next()??;
        regions.all(|region| region == Some(first)).then(|| format!("regions/{first}"))?
    } else {
        format!("zones/{}", if zones.is_empty() { "UNSPECIFIED" } else { zones })
    };
    Some(format!("projects/UNSPECIFIED/{place}/disks/{name}").into())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn volume(labels: &Value, spec: &Value) -> PersistentVolume {
        from_value(json!({ "metadata": { "labels": labels }, "spec": spec })).unwrap()
    }

    #[test]
    fn handles_are_those_of_the_drivers() {
        let aws = |id: &str| json!({ "awsElasticBlockStore": { "volumeID": id } });
        let azure = |kind: &str| json!({ "azureDisk": { "diskURI": "uri", "kind": kind } });
        let gce = json!({ "gcePersistentDisk": { "pdName": "d" } });
        for (zones, spec, handle) in [
            ("", aws("vol-1"), Some("vol-1")),
            ("", aws("aws://us-east-1a/vol-1"), Some("vol-1")),
            ("", aws("aws:///vol-1"), Some("vol-1")),
            ("", aws("aws://us-east-1a/other"), None),
            ("", azure("Managed"), Some("uri")),
            ("", azure("Shared"), None),
            ("", gce.clone(), Some("projects/UNSPECIFIED/zones/UNSPECIFIED/disks/d")),
            ("us-east1-a", gce.clone(), Some("projects/UNSPECIFIED/zones/us-east1-a/disks/d")),
            ("us-east1-a__us-east1-b", gce.clone(), Some("projects/UNSPECIFIED/regions/us-east1/disks/d")),
            ("us-east1-a__us-west1-a", gce, None),
            ("", json!({ "iscsi": {} }), None),
        ] {
            let found = of_volume(&volume(&json!({ ZONE: zones }), &spec));
            assert_eq!(found.as_ref().map(|(_, handle)| &**handle), handle, "{spec} in {zones:?}");
        }
    }

    #[test]
    fn zones_move_to_the_label_of_the_driver() {
        let rule = |key: &str, values: &[&str]| json!({ "key": key, "operator": "In", "values": values });
        let nodes = |rules: &[Value]| json!({ "nodeSelectorTerms": [{ "matchExpressions": rules }] });
        let required = json!({ "required": nodes(&[rule(BETA_ZONE, &["a"]), rule(BETA_REGION, &["x"])]) });
        let key = "topology.gke.io/zone";
        assert_eq!(
            GCE.nodes(&volume(&json!({ ZONE: "b" }), &json!({ "nodeAffinity": required }))),
            from_value(nodes(&[rule(key, &["a"]), rule(REGION, &["x"])])).unwrap()
        );
        let labelled = volume(&json!({ ZONE: "b__a" }), &json!({}));
        assert_eq!(GCE.nodes(&labelled), from_value(nodes(&[rule(key, &["a", "b"])])).unwrap());
        assert_eq!((AZURE.nodes(&labelled), GCE.nodes(&volume(&json!({}), &json!({})))), (None, None));
    }
}
