//! Validation of a pod's volumes.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateVolumes`, `validateVolumeSource`).

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::super::amount::Amount;
use super::super::claims;
use super::super::faults::Faults;
use super::super::place::Place;
pub(crate) use super::super::sources::Source;
use super::super::sources::{self, Around, no_more};
use super::{Spared, containers, environment, projected};
use crate::names;

/// The pod fields that a downward API file can expose.
pub(super) const FILE_FIELDS: [&str; 5] =
    ["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];

const SOURCES: [Source; 30] = [
    Source::new("emptyDir", &[], empty),
    Source::new("hostPath", &[], sources::host_path),
    Source::new("gitRepo", &["repository"], git),
    Source::new("gcePersistentDisk", &["pdName"], sources::partition)
        .called("gcePersistentDisk", "persistentDisk"),
    Source::new("awsElasticBlockStore", &["volumeID"], sources::partition),
    Source::new("secret", &["secretName"], keys),
    Source::new("nfs", &["server", "path"], sources::nfs),
    Source::new("iscsi", &["targetPortal"], sources::iscsi),
    Source::new("glusterfs", &["endpoints", "path"], no_more),
    Source::new("flocker", &[], sources::flocker),
    Source::new("persistentVolumeClaim", &["claimName"], no_more),
    Source::new("rbd", &["monitors", "image"], no_more),
    Source::new("cinder", &["volumeID"], sources::secret_name),
    Source::new("cephfs", &["monitors"], no_more).called("cephFS", "cephfs"),
    Source::new("quobyte", &[], sources::quobyte),
    Source::new("downwardAPI", &[], downward).called("downwarAPI", "downwardAPI"),
    Source::new("fc", &[], sources::fibre_channel),
    Source::new("flexVolume", &["driver"], sources::flex),
    Source::new("configMap", &["name"], keys),
    Source::new("azureFile", &["secretName", "shareName"], no_more),
    Source::new("vsphereVolume", &["volumePath"], no_more),
    Source::new("photonPersistentDisk", &["pdID"], no_more),
    Source::new("portworxVolume", &["volumeID"], no_more),
    Source::new("azureDisk", &["diskName", "diskURI"], sources::azure_disk),
    Source::new("storageos", &[], sources::storage_os),
    Source::new("projected", &[], projected::all),
    Source::new("scaleIO", &["gateway", "system", "volumeName"], no_more),
    Source::new("csi", &[], csi),
    Source::new("ephemeral", &[], ephemeral),
    Source::new("image", &[], image),
];

/// Validates all volumes; returns the valid ones.
pub(super) fn all<'v>(
    out: &mut Faults,
    volumes: &Place<'_, 'v>,
    metadata: Option<&Place>,
    spared: Spared,
) -> BTreeMap<&'v str, &'v Object> {
    let pod = metadata.map(|metadata| metadata.get("name").text()).unwrap_or_default();
    let made = volumes.items().filter(|volume| !pod.is_empty() && volume.get("ephemeral").is_set());
    let made: BTreeSet<_> = made.map(|volume| format!("{pod}-{}", volume.get("name").text())).collect();
    let mut sound = BTreeMap::new();
    for volume in volumes.items() {
        let name = volume.get("name");
        let mut own = Faults::default();
        let around = Around { volume, name: name.text(), persistent: false, pod, spared };
        sources::one(&mut own, &SOURCES, around);
        own.need_form(&name, names::dns_label);
        if sound.contains_key(name.text()) {
            own.duplicate(&name, name.text());
        }
        if let (0, Some(inside)) = (own.len(), volume.inside()) {
            sound.insert(name.text(), inside);
        }
        out.append(own);
        let source = volume.get("persistentVolumeClaim");
        let claim = source.get("claimName");
        if made.contains(claim.text()) {
            out.invalid(&claim, "must not reference a PVC that gets created for an ephemeral volume");
        }
    }
    sound
}

fn empty(out: &mut Faults, source: &Place, _: Around) {
    let (size, mode) = (source.get("sizeLimit"), source.get("mode"));
    if Amount::of(size.value) < Amount::ZERO {
        out.forbidden(&size, "SizeLimit field must be a valid resource quantity");
    }
    if !(0..=0o1777).contains(&mode.number()) {
        out.invalid_shown(
            &mode,
            mode.number(),
            "must be a number between 0 and 01777 (octal), both inclusive",
        );
    }
}

fn git(out: &mut Faults, source: &Place, _: Around) {
    out.local_path(&source.get("directory"));
}

/// A Secret or ConfigMap volume.
fn keys(out: &mut Faults, source: &Place, _: Around) {
    out.mode_if_set(&source.get("defaultMode"));
    out.id_if_set(&source.get("defaultUser"));
    source.get("items").items().for_each(|item| key_to_path(out, &item));
}

pub(super) fn key_to_path(out: &mut Faults, item: &Place) {
    out.need(&item.get("key"));
    out.need(&item.get("path"));
    out.free_local_path(&item.get("path"));
    out.mode_if_set(&item.get("mode"));
    out.id_if_set(&item.get("user"));
}

fn downward(out: &mut Faults, source: &Place, _: Around) {
    out.mode_if_set(&source.get("defaultMode"));
    out.id_if_set(&source.get("defaultUser"));
    source.get("items").items().for_each(|item| field_to_path(out, source, &item));
}

/// A downward API file. Upstream reports it without its index.
pub(super) fn field_to_path(out: &mut Faults, at: &Place, item: &Place) {
    let told = Place { path: at.path, value: item.value };
    let (field, amount) = (told.get("fieldRef"), told.get("resourceFieldRef"));
    out.need(&told.get("path"));
    out.free_local_path(&told.get("path"));
    if field.is_set() {
        environment::field(out, &field, &FILE_FIELDS);
        if amount.is_set() {
            let why = "fieldRef and resourceFieldRef can not be specified simultaneously";
            out.invalid_text(&told, "resource", why);
        }
    } else if amount.is_set() {
        environment::amount(out, &amount, true);
    } else {
        out.required(&told, "one of fieldRef and resourceFieldRef is required");
    }
    out.mode_if_set(&told.get("mode"));
    out.id_if_set(&told.get("user"));
}

fn csi(out: &mut Faults, source: &Place, _: Around) {
    sources::driver(out, &source.get("driver"));
    let secret = source.get("nodePublishSecretRef");
    if secret.is_set() && out.need(&secret.get("name")) {
        out.form_of(&source.named("name", None), secret.get("name").text(), names::dns_subdomain);
    }
}

fn ephemeral(out: &mut Faults, source: &Place, around: Around) {
    let template = source.get("volumeClaimTemplate");
    if template.is_set() {
        claims::template(out, &template);
    } else {
        out.required(&template, "");
    }
    if !around.pod.is_empty() && !around.name.is_empty() {
        let claim = format!("{}-{}", around.pod, around.name);
        for why in names::dns_subdomain(&claim) {
            out.invalid(&around.volume.get("name"), format!("PVC name {}: {why}", quoted(&claim)));
        }
    }
}

fn image(out: &mut Faults, source: &Place, around: Around) {
    if !around.spared.image_references {
        out.need(&source.get("reference"));
    }
    containers::pull_policy(out, &source.get("pullPolicy"));
}
