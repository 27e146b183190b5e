//! Validation of the volume sources that pods and PersistentVolumes share.
//!
//! # Invariants
//! - The names in errors are upstream's, typos included.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validate*VolumeSource`).

use keelson_schema::Value;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::pods::PodOptions;
use crate::field::FieldError;
use crate::names;

const DRIVER_BYTES_MAX: usize = 63;
/// Characters of a name and a portal of iSCSI together.
const PORTAL_BYTES_MAX: usize = 64;

/// The volume that a source belongs to.
#[derive(Clone, Copy)]
pub(crate) struct VolumeContext<'a> {
    /// The volume, or the spec of a persistent one.
    pub(crate) volume: FieldRef<'a, 'a>,
    /// The name of the volume.
    pub(crate) name: &'a str,
    /// Whether it is a persistent volume, for which some rules differ.
    pub(crate) persistent: bool,
    /// The name of the pod, if it is known.
    pub(crate) pod: &'a str,
    pub(crate) options: PodOptions,
}

type Rule = fn(&mut ErrorList, &FieldRef, VolumeContext);

/// One type of volume source.
pub(crate) struct VolumeSource {
    /// The field.
    pub(crate) field: &'static str,
    /// Its name in the error for more than one volume type.
    forbidden_as: &'static str,
    /// Its name in the paths of other errors.
    reported_as: &'static str,
    /// Its required fields.
    required: &'static [&'static str],
    rule: Rule,
}

impl VolumeSource {
    pub(crate) const fn new(field: &'static str, needs: &'static [&'static str], rule: Rule) -> VolumeSource {
        VolumeSource { field, forbidden_as: field, reported_as: field, required: needs, rule }
    }

    pub(crate) const fn with_error_names(
        self,
        forbidden_as: &'static str,
        reported_as: &'static str,
    ) -> VolumeSource {
        VolumeSource { forbidden_as, reported_as, ..self }
    }
}

pub(crate) fn no_extra_checks(_: &mut ErrorList, _: &FieldRef, _: VolumeContext) {}

/// Requires exactly one volume source, and validates it.
pub(crate) fn exactly_one(out: &mut ErrorList, sources: &[VolumeSource], context: VolumeContext) {
    let volume = &context.volume;
    let mut given = 0;
    for source in sources {
        let found = volume.get(source.field);
        if !found.is_set() {
            continue;
        }
        given += 1;
        // Upstream omits this check for a PersistentVolume's `flexVolume`.
        let asked = source.field != "flexVolume" || !context.persistent;
        if given > 1 && asked {
            out.forbidden(
                &volume.named(source.forbidden_as, None),
                "may not specify more than 1 volume type",
            );
        } else {
            let at = volume.named(source.reported_as, found.value);
            for name in source.required {
                out.require(&at.get(name));
            }
            (source.rule)(out, &at, context);
        }
    }
    if given == 0 {
        out.required(volume, "must specify a volume type");
    }
}

pub(crate) fn host_path(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let (path, kind) = (source.get("path"), source.get("type"));
    if out.require(&path) {
        out.no_backsteps(&path);
        let known = [
            "",
            "BlockDevice",
            "CharDevice",
            "Directory",
            "DirectoryOrCreate",
            "File",
            "FileOrCreate",
            "Socket",
        ];
        out.one_of_if_set(&kind, &known);
    }
}

pub(crate) fn partition(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let partition = source.get("partition");
    if !(0..=255).contains(&partition.number()) {
        out.invalid_value(&partition, partition.number(), "must be between 1 and 255, inclusive");
    }
}

pub(crate) fn nfs(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    if !source.get("path").str().starts_with('/') {
        out.invalid(&source.get("path"), "must be an absolute path");
    }
}

/// Whether a name is a valid iSCSI IQN, EUI or NAA.
fn is_qualified(name: &str) -> bool {
    let wide = |text: &str, characters: usize| {
        text.len() == characters && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    let after = |begin: &str| name.strip_prefix(begin).and_then(|rest| rest.get(1..)).unwrap_or_default();
    match name.get(..3) {
        Some("eui") => wide(after("eui"), 16),
        Some("naa") => wide(after("naa"), 32),
        // iqn.YYYY-MM.domain:name; the domain reaches as far as the last colon that fits.
        _ => name.match_indices("iqn.").any(|(at, begin)| {
            let rest = &name[at + begin.len()..];
            let date = rest.get(..8).is_some_and(|date| {
                date.bytes().enumerate().all(|(at, byte)| match at {
                    4 => byte == b'-',
                    7 => byte == b'.',
                    _ => byte.is_ascii_digit(),
                })
            });
            let named = |(domain, name): (&str, &str)| {
                let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
                let odd = |c: char| {
                    matches!(c, ',' | ';' | '*' | '&' | '$' | '|' | ' ' | '\t' | '\n' | '\r' | '\x0c')
                };
                !domain.is_empty() && domain.bytes().all(known) && !name.is_empty() && !name.contains(odd)
            };
            date && rest.get(8..).and_then(|rest| rest.split_once(':')).is_some_and(named)
        }),
    }
}

fn has_known_form(name: &str) -> bool {
    ["iqn", "eui", "naa"].iter().any(|begin| name.starts_with(begin))
}

pub(crate) fn iscsi(out: &mut ErrorList, source: &FieldRef, context: VolumeContext) {
    let persistent = context.persistent;
    if persistent {
        long_portal(out, &source.named("targetportal", source.get("targetPortal").value), source, context);
    }
    let unknown = if persistent {
        "must be valid format"
    } else {
        "must be valid format starting with iqn, eui, or naa"
    };
    let iqn = source.get("iqn");
    if out.require(&iqn) {
        if !has_known_form(iqn.str()) {
            out.invalid(&iqn, unknown);
        } else if !is_qualified(iqn.str()) {
            out.invalid(&iqn, "must be valid format");
        }
    }
    out.within(&source.get("lun"), 0, 255);
    let secret = source.get("secretRef");
    let asks = ["chapAuthDiscovery", "chapAuthSession"].iter().any(|name| source.get(name).flag());
    if asks && !secret.is_set() {
        out.required(&secret, "");
    }
    if persistent && secret.is_set() {
        out.require(&secret.get("name"));
    }
    let initiator = source.get("initiatorName");
    if initiator.is_set() {
        let at = source.named("initiatorname", initiator.value);
        if !has_known_form(initiator.str()) {
            out.invalid(&at, unknown);
        } else if !is_qualified(initiator.str()) {
            out.invalid(&at, "must be valid format");
        }
    }
    if !persistent {
        long_portal(out, &context.volume.get("name"), source, context);
    }
}

/// With an initiator of its own, name and portal share a field of the node.
fn long_portal(out: &mut ErrorList, at: &FieldRef, source: &FieldRef, context: VolumeContext) {
    let bytes = context.name.len() + 1 + source.get("targetPortal").len();
    if source.get("initiatorName").is_set() && bytes > PORTAL_BYTES_MAX {
        let why = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.";
        out.invalid(at, why);
    }
}

pub(crate) fn fibre_channel(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let (names, ids, lun) = (source.get("targetWWNs"), source.get("wwids"), source.get("lun"));
    if names.is_empty() && ids.is_empty() {
        out.required(&names, "must specify either targetWWNs or wwids, but not both");
    }
    if !names.is_empty() && !ids.is_empty() {
        out.invalid_as(&names, "[]string", "targetWWNs and wwids can not be specified simultaneously");
    }
    if !names.is_empty() {
        if lun.is_set() {
            out.within(&lun, 0, 255);
        } else {
            out.required(&lun, "lun is required if targetWWNs is specified");
        }
    }
}

pub(crate) fn flocker(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let (name, id) = (source.get("datasetName"), source.get("datasetUUID"));
    match (name.is_empty(), id.is_empty()) {
        (true, true) => out.required(source, "one of datasetName and datasetUUID is required"),
        (false, false) => {
            let why = "datasetName and datasetUUID can not be specified simultaneously";
            out.invalid_str(source, "resource", why);
        }
        _ => {}
    }
    if name.str().contains('/') {
        out.invalid(&name, "must not contain '/'");
    }
}

pub(crate) fn quobyte(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let (registry, tenant) = (source.get("registry"), source.get("tenant"));
    let why = "must be a host:port pair or multiple pairs separated by commas";
    if registry.is_empty() {
        out.required(&registry, why);
    } else if tenant.len() >= 65 {
        out.required(&tenant, "must be a UUID and may not exceed a length of 64 characters");
    } else {
        for pair in registry.str().split(',') {
            let bare = |host: &str| !host.contains([':', '[', ']']);
            let is_pair = pair.rsplit_once(':').is_some_and(|(host, port)| {
                let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
                !port.contains(['[', ']'])
                    && (bare(host) || inner.is_some_and(|host| !host.contains(['[', ']'])))
            });
            if !is_pair {
                out.invalid(&registry, why);
            }
        }
    }
    out.require(&source.get("volume"));
}

pub(crate) fn flex(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let options = source.get("options");
    for (key, option) in options.entries() {
        let domain = key.split_once('/').map_or(key, |(domain, _)| domain).to_lowercase();
        if [".kubernetes.io", ".k8s.io"].iter().any(|taken| format!(".{domain}").ends_with(taken)) {
            out.invalid_str(&option, key, "kubernetes.io and k8s.io namespaces are reserved");
        }
    }
}

pub(crate) fn azure_disk(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    let (kind, uri) = (source.get("kind"), source.get("diskURI"));
    out.one_of_if_set(&source.get("cachingMode"), &["None", "ReadOnly", "ReadWrite"]);
    out.one_of_if_set(&kind, &["Dedicated", "Managed", "Shared"]);
    let (begin, form) = match kind.str_if_set() {
        None => return,
        Some("Managed") => (
            "/subscriptions/",
            "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
        ),
        Some(_) => {
            ("https://", "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd")
        }
    };
    if !uri.str().starts_with(begin) {
        out.not_supported(&uri, &[form]);
    }
}

/// An optional `secretRef` needs a name.
pub(crate) fn secret_name(out: &mut ErrorList, source: &FieldRef, _: VolumeContext) {
    if source.get("secretRef").is_set() {
        out.require(&source.get("secretRef").get("name"));
    }
}

/// An optional `secretRef` needs a name and a namespace.
pub(crate) fn secret_reference(out: &mut ErrorList, source: &FieldRef, context: VolumeContext) {
    secret_name(out, source, context);
    if source.get("secretRef").is_set() {
        out.require(&source.get("secretRef").get("namespace"));
    }
}

pub(crate) fn storage_os(out: &mut ErrorList, source: &FieldRef, context: VolumeContext) {
    out.require_format(&source.get("volumeName"), names::dns_label);
    out.format_if_any(&source.get("volumeNamespace"), names::dns_label);
    if context.persistent {
        secret_reference(out, source, context)
    } else {
        secret_name(out, source, context)
    }
}

/// A CSI driver name.
pub(crate) fn driver(out: &mut ErrorList, driver: &FieldRef) {
    if !out.require(driver) {
        return;
    }
    if driver.len() > DRIVER_BYTES_MAX {
        out.too_long(driver, DRIVER_BYTES_MAX);
    }
    for why in names::dns_subdomain(&driver.str().to_lowercase()) {
        out.push(FieldError::of_str(
            crate::field::ErrorType::Invalid,
            driver.path.to_string(),
            driver.str(),
            why,
        ));
    }
}

pub(crate) fn deprecation_warnings(volume: &FieldRef, names: &[(&str, &str, &str)]) -> Vec<String> {
    let set =
        |name: &str| volume.object().and_then(|volume| volume.get(name)).is_some_and(|it| *it != Value::Null);
    let found = names.iter().filter(|(field, ..)| set(field));
    found.map(|(_, reported_as, why)| format!("{}: {why}", volume.named(reported_as, None).path)).collect()
}
