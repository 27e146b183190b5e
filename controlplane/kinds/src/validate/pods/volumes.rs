//! Validation of a pod's volumes.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateVolumes`, `validateVolumeSource`).

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::volume_claims;
pub(crate) use super::super::volume_sources::VolumeSource;
use super::super::volume_sources::{self, VolumeContext, no_extra_checks};
use super::{PodOptions, containers, env, projected};
use crate::names;
use crate::quota::Quantity;

/// The pod fields that a downward API file can expose.
pub(super) const FILE_FIELDS: [&str; 5] =
    ["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];

const SOURCES: [VolumeSource; 30] = [
    VolumeSource::new("emptyDir", &[], empty),
    VolumeSource::new("hostPath", &[], volume_sources::host_path),
    VolumeSource::new("gitRepo", &["repository"], git),
    VolumeSource::new("gcePersistentDisk", &["pdName"], volume_sources::partition)
        .with_error_names("gcePersistentDisk", "persistentDisk"),
    VolumeSource::new("awsElasticBlockStore", &["volumeID"], volume_sources::partition),
    VolumeSource::new("secret", &["secretName"], keys),
    VolumeSource::new("nfs", &["server", "path"], volume_sources::nfs),
    VolumeSource::new("iscsi", &["targetPortal"], volume_sources::iscsi),
    VolumeSource::new("glusterfs", &["endpoints", "path"], no_extra_checks),
    VolumeSource::new("flocker", &[], volume_sources::flocker),
    VolumeSource::new("persistentVolumeClaim", &["claimName"], no_extra_checks),
    VolumeSource::new("rbd", &["monitors", "image"], no_extra_checks),
    VolumeSource::new("cinder", &["volumeID"], volume_sources::secret_name),
    VolumeSource::new("cephfs", &["monitors"], no_extra_checks).with_error_names("cephFS", "cephfs"),
    VolumeSource::new("quobyte", &[], volume_sources::quobyte),
    VolumeSource::new("downwardAPI", &[], downward).with_error_names("downwarAPI", "downwardAPI"),
    VolumeSource::new("fc", &[], volume_sources::fibre_channel),
    VolumeSource::new("flexVolume", &["driver"], volume_sources::flex),
    VolumeSource::new("configMap", &["name"], keys),
    VolumeSource::new("azureFile", &["secretName", "shareName"], no_extra_checks),
    VolumeSource::new("vsphereVolume", &["volumePath"], no_extra_checks),
    VolumeSource::new("photonPersistentDisk", &["pdID"], no_extra_checks),
    VolumeSource::new("portworxVolume", &["volumeID"], no_extra_checks),
    VolumeSource::new("azureDisk", &["diskName", "diskURI"], volume_sources::azure_disk),
    VolumeSource::new("storageos", &[], volume_sources::storage_os),
    VolumeSource::new("projected", &[], projected::all),
    VolumeSource::new("scaleIO", &["gateway", "system", "volumeName"], no_extra_checks),
    VolumeSource::new("csi", &[], csi),
    VolumeSource::new("ephemeral", &[], ephemeral),
    VolumeSource::new("image", &[], image),
];

/// Validates all volumes; returns the valid ones.
pub(super) fn all<'v>(
    out: &mut ErrorList,
    volumes: &FieldRef<'_, 'v>,
    metadata: Option<&FieldRef>,
    options: PodOptions,
) -> BTreeMap<&'v str, &'v Object> {
    let pod = metadata.map(|metadata| metadata.get("name").str()).unwrap_or_default();
    let made = volumes.items().filter(|volume| !pod.is_empty() && volume.get("ephemeral").is_set());
    let made: BTreeSet<_> = made.map(|volume| format!("{pod}-{}", volume.get("name").str())).collect();
    let mut sound = BTreeMap::new();
    for volume in volumes.items() {
        let name = volume.get("name");
        let mut own = ErrorList::default();
        let context = VolumeContext { volume, name: name.str(), persistent: false, pod, options };
        volume_sources::exactly_one(&mut own, &SOURCES, context);
        own.require_format(&name, names::dns_label);
        if sound.contains_key(name.str()) {
            own.duplicate(&name, name.str());
        }
        if let (0, Some(inside)) = (own.len(), volume.object()) {
            sound.insert(name.str(), inside);
        }
        out.append(own);
        let source = volume.get("persistentVolumeClaim");
        let claim = source.get("claimName");
        if made.contains(claim.str()) {
            out.invalid(&claim, "must not reference a PVC that gets created for an ephemeral volume");
        }
    }
    sound
}

fn empty(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let (size, mode) = (source.get("sizeLimit"), source.get("mode"));
    if Quantity::of(size.value) < Quantity::ZERO {
        out.forbidden(&size, "SizeLimit field must be a valid resource quantity");
    }
    if !(0..=0o1777).contains(&mode.number()) {
        out.invalid_value(
            &mode,
            mode.number(),
            "must be a number between 0 and 01777 (octal), both inclusive",
        );
    }
}

fn git(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    out.local_path(&source.get("directory"));
}

/// A Secret or ConfigMap volume.
fn keys(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    out.mode_if_set(&source.get("defaultMode"));
    out.id_if_set(&source.get("defaultUser"));
    source.get("items").items().for_each(|item| key_to_path(out, &item));
}

pub(super) fn key_to_path(out: &mut ErrorList, item: &FieldRef) {
    out.require(&item.get("key"));
    out.require(&item.get("path"));
    out.local_non_reserved_path(&item.get("path"));
    out.mode_if_set(&item.get("mode"));
    out.id_if_set(&item.get("user"));
}

fn downward(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    out.mode_if_set(&source.get("defaultMode"));
    out.id_if_set(&source.get("defaultUser"));
    source.get("items").items().for_each(|item| field_to_path(out, source, &item));
}

/// A downward API file. Upstream reports it without its index.
pub(super) fn field_to_path(out: &mut ErrorList, at: &FieldRef, item: &FieldRef) {
    let reported = FieldRef { path: at.path, value: item.value };
    let (field, amount) = (reported.get("fieldRef"), reported.get("resourceFieldRef"));
    out.require(&reported.get("path"));
    out.local_non_reserved_path(&reported.get("path"));
    if field.is_set() {
        env::field(out, &field, &FILE_FIELDS);
        if amount.is_set() {
            let why = "fieldRef and resourceFieldRef can not be specified simultaneously";
            out.invalid_str(&reported, "resource", why);
        }
    } else if amount.is_set() {
        env::resource_field(out, &amount, true);
    } else {
        out.required(&reported, "one of fieldRef and resourceFieldRef is required");
    }
    out.mode_if_set(&reported.get("mode"));
    out.id_if_set(&reported.get("user"));
}

fn csi(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    volume_sources::driver(out, &source.get("driver"));
    let secret = source.get("nodePublishSecretRef");
    if secret.is_set() && out.require(&secret.get("name")) {
        out.format_of(&source.named("name", None), secret.get("name").str(), names::dns_subdomain);
    }
}

fn ephemeral(out: &mut ErrorList, source: &FieldRef, context: VolumeContext) {
    let template = source.get("volumeClaimTemplate");
    if template.is_set() {
        volume_claims::template(out, &template);
    } else {
        out.required(&template, "");
    }
    if !context.pod.is_empty() && !context.name.is_empty() {
        let claim = format!("{}-{}", context.pod, context.name);
        for why in names::dns_subdomain(&claim) {
            out.invalid(&context.volume.get("name"), format!("PVC name {}: {why}", quoted(&claim)));
        }
    }
}

fn image(out: &mut ErrorList, source: &FieldRef, context: VolumeContext) {
    if !context.options.image_references {
        out.require(&source.get("reference"));
    }
    containers::pull_policy(out, &source.get("pullPolicy"));
}
