//! Validation of PersistentVolume.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePersistentVolumeSpec`), `pkg/volume/validation`,
//! `pkg/api/persistentvolume`.

use keelson_schema::{Text, Value};

use super::amount::Amount;
use super::claims::access_modes;
use super::faults::Faults;
use super::internal;
use super::metadata::{self, subdomain_name};
use super::place::{Path, Place};
use super::pods::{Source, Spared, node_term_warnings};
use super::selectors;
use super::sources::{self, Around, gone, no_more};
use crate::names;

const SOURCES: [Source; 22] = [
    Source::new("hostPath", &[], sources::host_path),
    Source::new("gcePersistentDisk", &["pdName"], sources::partition)
        .called("gcePersistentDisk", "persistentDisk"),
    Source::new("awsElasticBlockStore", &["volumeID"], sources::partition),
    Source::new("glusterfs", &["endpoints", "path"], gluster),
    Source::new("flocker", &[], sources::flocker),
    Source::new("nfs", &["server", "path"], sources::nfs),
    Source::new("rbd", &["monitors", "image"], no_more),
    Source::new("quobyte", &[], sources::quobyte),
    Source::new("cephfs", &["monitors"], no_more).called("cephFS", "cephfs"),
    Source::new("iscsi", &["targetPortal"], sources::iscsi),
    Source::new("cinder", &["volumeID"], sources::secret_place),
    Source::new("fc", &[], sources::fibre_channel),
    Source::new("flexVolume", &["driver"], sources::flex),
    Source::new("azureFile", &["secretName", "shareName"], azure_file),
    Source::new("vsphereVolume", &["volumePath"], no_more),
    Source::new("photonPersistentDisk", &["pdID"], no_more),
    Source::new("portworxVolume", &["volumeID"], no_more),
    Source::new("azureDisk", &["diskName", "diskURI"], sources::azure_disk),
    Source::new("scaleIO", &["gateway", "system", "volumeName"], no_more),
    Source::new("local", &[], local),
    Source::new("storageos", &[], sources::storage_os),
    Source::new("csi", &[], csi),
];
/// Volume sources that support mount options.
const MOUNTED: [&str; 13] = [
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "nfs",
    "rbd",
    "quobyte",
    "iscsi",
    "cinder",
    "cephfs",
    "azureFile",
    "vsphereVolume",
    "azureDisk",
    "photonPersistentDisk",
];
const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";

fn gluster(out: &mut Faults, source: &Place, _: Around) {
    let namespace = source.get("endpointsNamespace");
    if namespace.is_set() && namespace.is_empty() {
        out.invalid(&namespace, "if the endpointnamespace is set, it must be a valid namespace name");
    }
    out.form_if_any(&namespace, names::dns_label);
}

fn azure_file(out: &mut Faults, source: &Place, _: Around) {
    if source.get("secretNamespace").is_set() {
        out.need(&source.get("secretNamespace"));
    }
}

fn local(out: &mut Faults, source: &Place, around: Around) {
    if out.need(&source.get("path")) {
        out.no_backsteps(&source.get("path"));
    }
    if !around.volume.get("nodeAffinity").is_set() {
        out.required(&around.volume.get("nodeAffinity"), "Local volume requires node affinity");
    }
}

fn csi(out: &mut Faults, source: &Place, _: Around) {
    sources::driver(out, &source.get("driver"));
    out.need(&source.get("volumeHandle"));
    for name in [
        "controllerPublishSecretRef",
        "controllerExpandSecretRef",
        "nodePublishSecretRef",
        "nodeExpandSecretRef",
    ] {
        let secret = source.get(name);
        if secret.is_set() {
            out.need_form(&secret.get("name"), names::dns_subdomain);
            out.need_form(&secret.get("namespace"), names::dns_label);
        }
    }
}

pub(crate) fn created(out: &mut Faults, volume: &Place) {
    whole(out, volume, false);
    options(out, volume);
}

fn whole(out: &mut Faults, volume: &Place, spare_nodes: bool) {
    let metadata = volume.get("metadata");
    metadata::created(out, &metadata, false, subdomain_name);
    spec(out, &volume.get("spec"), metadata.get("name").text(), spare_nodes);
}

fn spec(out: &mut Faults, spec: &Place, name: &str, spare_nodes: bool) {
    let (modes, capacity) = (spec.get("accessModes"), spec.get("capacity"));
    out.need(&modes);
    access_modes(out, &modes);
    out.need(&capacity);
    if !capacity.key("storage").is_set() || capacity.len() > 1 {
        out.not_supported_as(&capacity, "{}quantity", &["storage"]);
    }
    for (_, amount) in capacity.entries() {
        let number = Amount::of(amount.value);
        if number.whole() < 0 {
            out.invalid_shown(&amount, number.whole(), "must be a valid resource quantity");
        }
        if number <= Amount::ZERO {
            out.invalid(&amount, "must be greater than zero");
        }
    }
    let (policy, affinity) = (spec.get("persistentVolumeReclaimPolicy"), spec.get("nodeAffinity"));
    if !policy.is_empty() {
        out.one_of(&policy, &["Delete", "Recycle", "Retain"]);
    }
    if affinity.is_set() {
        if affinity.get("required").is_set() {
            selectors::by_nodes(out, &affinity.get("required"), spare_nodes);
        } else {
            out.required(&affinity.get("required"), "must specify required node constraints");
        }
    }
    let around = Around { volume: *spec, name, persistent: true, pod: "", spared: Spared::default() };
    sources::one(out, &SOURCES, around);
    let path = spec.get("hostPath").get("path").text();
    let is_root = path.starts_with('/') && path.split('/').all(|part| matches!(part, "" | "."));
    if is_root && policy.text() == "Recycle" {
        out.forbidden(&policy, "may not be 'recycle' for a hostPath mount of '/'");
    }
    out.form_if_any(&spec.get("storageClassName"), names::dns_subdomain);
    out.one_of_if_set(&spec.get("volumeMode"), &["Block", "Filesystem"]);
    let class = spec.get("volumeAttributesClassName");
    if class.is_set() {
        if class.is_empty() {
            out.required(&class, "an empty string is disallowed");
        }
        out.form_if_any(&class, names::dns_subdomain);
        if !spec.get("csi").is_set() {
            out.required(&spec.get("csi"), "has to be specified when using volumeAttributesClassName");
        }
    }
}

/// The `inlineVolumeSpec` of a VolumeAttachment.
pub(crate) fn inline(out: &mut Faults, spec: &Place) {
    const WHERE: &str = "in the context of inline volumes";
    let (modes, policy, mode) =
        (spec.get("accessModes"), spec.get("persistentVolumeReclaimPolicy"), spec.get("volumeMode"));
    let mut refuse = |name: &str| {
        if spec.get(name).is_set() {
            out.forbidden(&spec.get(name), &format!("may not be specified {WHERE}"));
        }
    };
    refuse("claimRef");
    refuse("capacity");
    if !spec.get("csi").is_set() {
        out.required(&spec.get("csi"), &format!("has to be specified {WHERE}"));
    }
    out.need(&modes);
    access_modes(out, &modes);
    if !policy.is_empty() && policy.text() != "Retain" {
        out.forbidden(&policy, &format!("may only be Retain {WHERE}"));
    }
    if spec.get("nodeAffinity").is_set() {
        out.forbidden(&spec.get("nodeAffinity"), &format!("may not be specified {WHERE}"));
    }
    let around = Around { volume: *spec, name: "", persistent: true, pod: "", spared: Spared::default() };
    sources::one(out, &SOURCES, around);
    if !spec.get("storageClassName").is_empty() {
        out.forbidden(&spec.get("storageClassName"), &format!("may not be specified {WHERE}"));
    }
    if mode.is_set() && mode.text() != "Filesystem" {
        out.forbidden(&mode, &format!("may not specify volumeMode other than Filesystem {WHERE}"));
    }
}

fn options(out: &mut Faults, volume: &Place) {
    let (metadata, spec) = (volume.get("metadata"), volume.get("spec"));
    let annotations = metadata.get("annotations");
    if annotations.key(MOUNT_OPTIONS).is_set() && !MOUNTED.iter().any(|name| spec.get(name).is_set()) {
        let why = "may not specify mount options for this volume type";
        out.forbidden(&annotations.get(MOUNT_OPTIONS), why);
    }
}

pub(crate) fn updated(out: &mut Faults, volume: &Place, old: &Place) {
    let (spec, old_spec) = (volume.get("spec"), old.get("spec"));
    let affinity = old_spec.get("nodeAffinity");
    let required = affinity.get("required");
    let spare_nodes = selectors::has_odd_values(&required.get("nodeSelectorTerms"));
    whole(out, volume, spare_nodes);
    options(out, volume);
    whole(out, volume, spare_nodes);
    // `controllerExpandSecretRef` may be added later.
    let mut new = spec.inside().cloned().unwrap_or_default();
    if old_spec.get("csi").is_set()
        && !old_spec.get("csi").get("controllerExpandSecretRef").is_set()
        && let Some(csi) = new.get_mut("csi").and_then(Value::as_object_mut)
    {
        csi.remove("controllerExpandSecretRef");
    }
    let new = Value::Object(new);
    let shape = "core.PersistentVolumeSource";
    if !internal::same(shape, Some(&new), old_spec.value) {
        let changes = internal::changes(shape, old_spec.value, Some(&new));
        let why = "spec.persistentvolumesource is immutable after creation";
        out.forbidden(&spec.named("persistentvolumesource", None), &format!("{why}\n{changes}"));
    }
    let top = |name: &'static str, value| Place { path: Path::Name(&Path::Root, name), value };
    let (mode, old_mode) = (spec.get("volumeMode"), old_spec.get("volumeMode"));
    out.immutable(&top("volumeMode", mode.value), &old_mode, "*string");
    if affinity.is_set() && !same_nodes(&spec.get("nodeAffinity"), &affinity) {
        let why = "field is immutable, except for updating from beta label to GA";
        out.invalid_as(&top("nodeAffinity", spec.get("nodeAffinity").value), "*core.VolumeNodeAffinity", why);
    }
    let class = spec.get("volumeAttributesClassName");
    if !class.is_set() && old_spec.get("volumeAttributesClassName").is_set() {
        out.forbidden(&class, "update from non-nil value to nil is forbidden");
    }
}

/// Beta node labels and their GA names.
const RENAMED: [(&str, &str); 5] = [
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"),
];

/// Whether node affinity is unchanged, apart from beta labels updated to GA.
fn same_nodes(affinity: &Place, old: &Place) -> bool {
    let mut renamed = old.value.cloned();
    let terms = |value: &Value| -> Vec<Value> {
        let terms = value.as_object().and_then(|it| it.at(&["required", "nodeSelectorTerms"]));
        if let Some(Value::List(terms)) = terms { terms.clone() } else { Vec::new() }
    };
    let new = affinity.value.map(terms).unwrap_or_default();
    let required = renamed.as_mut().and_then(Value::as_object_mut).and_then(|it| it.get_mut("required"));
    let required = required.and_then(Value::as_object_mut);
    if let Some(Value::List(held)) = required.and_then(|it| it.get_mut("nodeSelectorTerms")) {
        for (term, new) in held.iter_mut().filter_map(Value::as_object_mut).zip(&new) {
            let new = new.as_object().map(|term| term.list("matchExpressions").to_vec()).unwrap_or_default();
            let Some(Value::List(rules)) = term.get_mut("matchExpressions") else { continue };
            for (rule, new) in rules.iter_mut().filter_map(Value::as_object_mut).zip(&new) {
                let key = new.as_object().and_then(|rule| rule.str("key")).unwrap_or_default();
                if RENAMED.contains(&(rule.str("key").unwrap_or_default(), key)) {
                    rule.set(Text::fixed("key"), Value::from(key));
                }
            }
        }
    }
    internal::same("*core.VolumeNodeAffinity", affinity.value, renamed.as_ref())
}

pub(crate) fn status_updated(out: &mut Faults, volume: &Place, old: &Place) {
    metadata::updated(out, &volume.get("metadata"), &old.get("metadata"));
}

pub(crate) fn warnings(volume: &Place) -> Vec<String> {
    let (metadata, spec) = (volume.get("metadata"), volume.get("spec"));
    let annotations = metadata.get("annotations");
    let mut warnings = Vec::new();
    for (key, why) in [
        (
            "volume.beta.kubernetes.io/storage-class",
            "deprecated since v1.8; use \"storageClassName\" attribute instead",
        ),
        (MOUNT_OPTIONS, "deprecated since v1.31; use \"mountOptions\" attribute instead"),
    ] {
        if annotations.key(key).is_set() {
            warnings.push(format!("{}: {why}", annotations.key(key).path));
        }
    }
    let policy = spec.get("persistentVolumeReclaimPolicy");
    if policy.text() == "Recycle" {
        let why = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.";
        warnings.push(format!("{}: {why}", policy.path));
    }
    let affinity = spec.get("nodeAffinity");
    let required = affinity.get("required");
    for term in required.get("nodeSelectorTerms").items() {
        warnings.extend(node_term_warnings(&term, false));
    }
    let since_31 = "deprecated in v1.28, non-functional in v1.31+";
    let old = [
        ("cephfs", "cephfs", since_31),
        ("photonPersistentDisk", "photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
        ("scaleIO", "scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
        ("storageos", "storageOS", "deprecated in v1.22, non-functional in v1.25+"),
        ("glusterfs", "glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
        ("rbd", "rbd", since_31),
    ];
    warnings.extend(gone(&spec, &old));
    warnings
}
