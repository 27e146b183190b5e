//! Validation of PersistentVolume.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidatePersistentVolumeSpec`), `pkg/volume/validation`,
//! `pkg/api/persistentvolume`.

use keelson_schema::{Text, Value};

use super::error_list::ErrorList;
use super::field_ref::{FieldRef, Path};
use super::internal;
use super::metadata::{self, subdomain_name};
use super::pods::{PodOptions, VolumeSource, node_term_warnings};
use super::selectors;
use super::volume_claims::access_modes;
use super::volume_sources::{self, VolumeContext, deprecation_warnings, no_extra_checks};
use crate::names;
use crate::quota::Quantity;

const SOURCES: [VolumeSource; 22] = [
    VolumeSource::new("hostPath", &[], volume_sources::host_path),
    VolumeSource::new("gcePersistentDisk", &["pdName"], volume_sources::partition)
        .with_error_names("gcePersistentDisk", "persistentDisk"),
    VolumeSource::new("awsElasticBlockStore", &["volumeID"], volume_sources::partition),
    VolumeSource::new("glusterfs", &["endpoints", "path"], gluster),
    VolumeSource::new("flocker", &[], volume_sources::flocker),
    VolumeSource::new("nfs", &["server", "path"], volume_sources::nfs),
    VolumeSource::new("rbd", &["monitors", "image"], no_extra_checks),
    VolumeSource::new("quobyte", &[], volume_sources::quobyte),
    VolumeSource::new("cephfs", &["monitors"], no_extra_checks).with_error_names("cephFS", "cephfs"),
    VolumeSource::new("iscsi", &["targetPortal"], volume_sources::iscsi),
    VolumeSource::new("cinder", &["volumeID"], volume_sources::secret_reference),
    VolumeSource::new("fc", &[], volume_sources::fibre_channel),
    VolumeSource::new("flexVolume", &["driver"], volume_sources::flex),
    VolumeSource::new("azureFile", &["secretName", "shareName"], azure_file),
    VolumeSource::new("vsphereVolume", &["volumePath"], no_extra_checks),
    VolumeSource::new("photonPersistentDisk", &["pdID"], no_extra_checks),
    VolumeSource::new("portworxVolume", &["volumeID"], no_extra_checks),
    VolumeSource::new("azureDisk", &["diskName", "diskURI"], volume_sources::azure_disk),
    VolumeSource::new("scaleIO", &["gateway", "system", "volumeName"], no_extra_checks),
    VolumeSource::new("local", &[], local),
    VolumeSource::new("storageos", &[], volume_sources::storage_os),
    VolumeSource::new("csi", &[], csi),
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

fn gluster(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let namespace = source.get("endpointsNamespace");
    if namespace.is_set() && namespace.is_empty() {
        out.invalid(&namespace, "if the endpointnamespace is set, it must be a valid namespace name");
    }
    out.format_if_any(&namespace, names::dns_label);
}

fn azure_file(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    if source.get("secretNamespace").is_set() {
        out.require(&source.get("secretNamespace"));
    }
}

fn local(out: &mut ErrorList, source: &FieldRef, context: VolumeContext) {
    if out.require(&source.get("path")) {
        out.no_backsteps(&source.get("path"));
    }
    if !context.volume.get("nodeAffinity").is_set() {
        out.required(&context.volume.get("nodeAffinity"), "Local volume requires node affinity");
    }
}

fn csi(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    volume_sources::driver(out, &source.get("driver"));
    out.require(&source.get("volumeHandle"));
    for name in [
        "controllerPublishSecretRef",
        "controllerExpandSecretRef",
        "nodePublishSecretRef",
        "nodeExpandSecretRef",
    ] {
        let secret = source.get(name);
        if secret.is_set() {
            out.require_format(&secret.get("name"), names::dns_subdomain);
            out.require_format(&secret.get("namespace"), names::dns_label);
        }
    }
}

pub(crate) fn created(out: &mut ErrorList, volume: &FieldRef) {
    validate_common(out, volume, false);
    mount_options(out, volume);
}

fn validate_common(out: &mut ErrorList, volume: &FieldRef, spare_nodes: bool) {
    let metadata = volume.get("metadata");
    metadata::created(out, &metadata, false, subdomain_name);
    spec(out, &volume.get("spec"), metadata.get("name").str(), spare_nodes);
}

fn spec(out: &mut ErrorList, spec: &FieldRef, name: &str, spare_nodes: bool) {
    let (modes, capacity) = (spec.get("accessModes"), spec.get("capacity"));
    out.require(&modes);
    access_modes(out, &modes);
    out.require(&capacity);
    if !capacity.key("storage").is_set() || capacity.len() > 1 {
        out.not_supported_as(&capacity, "{}quantity", &["storage"]);
    }
    for (_, amount) in capacity.entries() {
        let number = Quantity::of(amount.value);
        if number.value() < 0 {
            out.invalid_value(&amount, number.value(), "must be a valid resource quantity");
        }
        if number <= Quantity::ZERO {
            out.invalid(&amount, "must be greater than zero");
        }
    }
    let (policy, affinity) = (spec.get("persistentVolumeReclaimPolicy"), spec.get("nodeAffinity"));
    if !policy.is_empty() {
        out.one_of(&policy, &["Delete", "Recycle", "Retain"]);
    }
    if affinity.is_set() {
        if affinity.get("required").is_set() {
            selectors::node_selector(out, &affinity.get("required"), spare_nodes);
        } else {
            out.required(&affinity.get("required"), "must specify required node constraints");
        }
    }
    let context =
        VolumeContext { volume: *spec, name, persistent: true, pod: "", options: PodOptions::default() };
    volume_sources::exactly_one(out, &SOURCES, context);
    let path = spec.get("hostPath").get("path").str();
    let is_root = path.starts_with('/') && path.split('/').all(|part| matches!(part, "" | "."));
    if is_root && policy.str() == "Recycle" {
        out.forbidden(&policy, "may not be 'recycle' for a hostPath mount of '/'");
    }
    out.format_if_any(&spec.get("storageClassName"), names::dns_subdomain);
    out.one_of_if_set(&spec.get("volumeMode"), &["Block", "Filesystem"]);
    let class = spec.get("volumeAttributesClassName");
    if class.is_set() {
        if class.is_empty() {
            out.required(&class, "an empty string is disallowed");
        }
        out.format_if_any(&class, names::dns_subdomain);
        if !spec.get("csi").is_set() {
            out.required(&spec.get("csi"), "has to be specified when using volumeAttributesClassName");
        }
    }
}

/// The `inlineVolumeSpec` of a VolumeAttachment.
pub(crate) fn inline(out: &mut ErrorList, spec: &FieldRef) {
    const WHERE: &str = "in the context of inline volumes";
    let (modes, policy, mode) =
        (spec.get("accessModes"), spec.get("persistentVolumeReclaimPolicy"), spec.get("volumeMode"));
    let mut reject = |name: &str| {
        if spec.get(name).is_set() {
            out.forbidden(&spec.get(name), &format!("may not be specified {WHERE}"));
        }
    };
    reject("claimRef");
    reject("capacity");
    if !spec.get("csi").is_set() {
        out.required(&spec.get("csi"), &format!("has to be specified {WHERE}"));
    }
    out.require(&modes);
    access_modes(out, &modes);
    if !policy.is_empty() && policy.str() != "Retain" {
        out.forbidden(&policy, &format!("may only be Retain {WHERE}"));
    }
    if spec.get("nodeAffinity").is_set() {
        out.forbidden(&spec.get("nodeAffinity"), &format!("may not be specified {WHERE}"));
    }
    let context =
        VolumeContext { volume: *spec, name: "", persistent: true, pod: "", options: PodOptions::default() };
    volume_sources::exactly_one(out, &SOURCES, context);
    if !spec.get("storageClassName").is_empty() {
        out.forbidden(&spec.get("storageClassName"), &format!("may not be specified {WHERE}"));
    }
    if mode.is_set() && mode.str() != "Filesystem" {
        out.forbidden(&mode, &format!("may not specify volumeMode other than Filesystem {WHERE}"));
    }
}

fn mount_options(out: &mut ErrorList, volume: &FieldRef) {
    let (metadata, spec) = (volume.get("metadata"), volume.get("spec"));
    let annotations = metadata.get("annotations");
    if annotations.key(MOUNT_OPTIONS).is_set() && !MOUNTED.iter().any(|name| spec.get(name).is_set()) {
        let why = "may not specify mount options for this volume type";
        out.forbidden(&annotations.get(MOUNT_OPTIONS), why);
    }
}

pub(crate) fn updated(out: &mut ErrorList, volume: &FieldRef, old: &FieldRef) {
    let (spec, old_spec) = (volume.get("spec"), old.get("spec"));
    let affinity = old_spec.get("nodeAffinity");
    let required = affinity.get("required");
    let spare_nodes = selectors::has_invalid_values(&required.get("nodeSelectorTerms"));
    validate_common(out, volume, spare_nodes);
    mount_options(out, volume);
    validate_common(out, volume, spare_nodes);
    // `controllerExpandSecretRef` may be added later.
    let mut new = spec.object().cloned().unwrap_or_default();
    if old_spec.get("csi").is_set()
        && !old_spec.get("csi").get("controllerExpandSecretRef").is_set()
        && let Some(csi) = new.get_mut("csi").and_then(Value::as_object_mut)
    {
        csi.remove("controllerExpandSecretRef");
    }
    let new = Value::Object(new);
    let shape = "core.PersistentVolumeSource";
    if !internal::semantic_equal(shape, Some(&new), old_spec.value) {
        let changes = internal::changes(shape, old_spec.value, Some(&new));
        let why = "spec.persistentvolumesource is immutable after creation";
        out.forbidden(&spec.named("persistentvolumesource", None), &format!("{why}\n{changes}"));
    }
    let top = |name: &'static str, value| FieldRef { path: Path::Name(&Path::Root, name), value };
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
fn same_nodes(affinity: &FieldRef, old: &FieldRef) -> bool {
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
    internal::semantic_equal("*core.VolumeNodeAffinity", affinity.value, renamed.as_ref())
}

pub(crate) fn status_updated(out: &mut ErrorList, volume: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &volume.get("metadata"), &old.get("metadata"));
}

pub(crate) fn warnings(volume: &FieldRef) -> Vec<String> {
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
    if policy.str() == "Recycle" {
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
    warnings.extend(deprecation_warnings(&spec, &old));
    warnings
}
