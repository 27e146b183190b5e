//! Validation of projected volumes.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateProjectionSources`), `names.go`.

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::selectors;
use super::super::signers;
use super::super::volume_sources::VolumeContext;
use super::volumes::{field_to_path, key_to_path};

const TOKEN_SECONDS_MIN: i64 = 600;
const TOKEN_SECONDS_MAX: i64 = 1 << 32;
const CERTIFICATE_SECONDS_MIN: i64 = 3600;
/// 91 days, and a day for the signers of Kubernetes.
const CERTIFICATE_SECONDS_MAX: i64 = 91 * 86400;
const KUBERNETES_CERTIFICATE_SECONDS_MAX: i64 = 86400;
const KEYS: [&str; 6] = ["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];

/// The paths in use. Upstream reports a duplicate at the volume.
struct Paths<'a, 'p, 'v> {
    volume: &'a FieldRef<'p, 'v>,
    taken: BTreeSet<&'v str>,
}

impl<'v> Paths<'_, '_, 'v> {
    fn take(&mut self, out: &mut ErrorList, path: &'v str, shown: &str) {
        if !self.taken.insert(path) {
            out.invalid_str(self.volume, shown, "conflicting duplicate paths");
        }
    }
}

pub(super) fn all(out: &mut ErrorList, volume: &FieldRef, context: VolumeContext) {
    out.mode_if_set(&volume.get("defaultMode"));
    out.id_if_set(&volume.get("defaultUser"));
    let mut paths = Paths { volume, taken: BTreeSet::new() };
    for source in volume.get("sources").items() {
        let mut given = 0;
        for name in [
            "secret",
            "configMap",
            "downwardAPI",
            "serviceAccountToken",
            "clusterTrustBundle",
            "podCertificate",
        ] {
            let part = source.get(name);
            if !part.is_set() {
                continue;
            }
            given += 1;
            match name {
                "secret" | "configMap" => keys(out, &part, &mut paths),
                "downwardAPI" => fields(out, &part, &mut paths),
                "serviceAccountToken" => token(out, &part, volume, context.options.token_paths),
                "clusterTrustBundle" => bundle(out, &part, &mut paths),
                _ => certificate(out, &part, &mut paths),
            }
        }
        if given > 1 {
            out.forbidden(&source, "may not specify more than 1 volume type per source");
        }
    }
}

fn keys<'v>(out: &mut ErrorList, source: &FieldRef<'_, 'v>, paths: &mut Paths<'_, '_, 'v>) {
    out.require(&source.get("name"));
    for item in source.get("items").items() {
        key_to_path(out, &item);
        if !item.get("path").is_empty() {
            paths.take(out, item.get("path").str(), source.get("name").str());
        }
    }
}

fn fields<'v>(out: &mut ErrorList, source: &FieldRef<'_, 'v>, paths: &mut Paths<'_, '_, 'v>) {
    for item in source.get("items").items() {
        field_to_path(out, source, &item);
        let path = item.get("path").str();
        if !path.is_empty() {
            paths.take(out, path, path);
        }
    }
}

fn token(out: &mut ErrorList, source: &FieldRef, volume: &FieldRef, relaxed: bool) {
    let (seconds, path) = (source.get("expirationSeconds"), source.get("path"));
    let number = seconds.number();
    if !seconds.is_set() {
        out.required(&seconds, "");
    } else if number < TOKEN_SECONDS_MIN {
        out.invalid_value(&seconds, number, "may not specify a duration less than 10 minutes");
    } else if number > TOKEN_SECONDS_MAX {
        out.invalid_value(&seconds, number, "may not specify a duration larger than 2^32 seconds");
    }
    let reported = volume.named("path", path.value);
    if out.require(&reported) && !relaxed {
        out.local_non_reserved_path(&reported);
    }
    out.id_if_set(&source.get("user"));
}

fn bundle<'v>(out: &mut ErrorList, source: &FieldRef<'_, 'v>, paths: &mut Paths<'_, '_, 'v>) {
    let (name, signer, selector) =
        (source.get("name"), source.get("signerName"), source.get("labelSelector"));
    match (name.is_set(), signer.is_set()) {
        (true, true) => {
            let why = "only one of name and signerName may be used";
            out.invalid_as(source, "core.ClusterTrustBundleProjection", why);
        }
        (true, false) => {
            if name.is_empty() {
                out.required(&name, "must be a valid object name");
            }
            for why in signers::bundle_name(name.str()) {
                out.invalid(&name, format!("not a valid clustertrustbundlename: {why}"));
            }
            if selector.is_set() {
                let why = "labelSelector must be unset if name is specified";
                out.invalid_as(&selector, "meta.LabelSelector", why);
            }
        }
        (false, true) => {
            if signer.is_empty() {
                out.required(&signer, "must be a valid signer name");
            }
            signers::name(out, &signer);
            selectors::label_selector(out, &selector, false);
        }
        (false, false) => out.required(source, "either name or signerName must be specified"),
    }
    let path = source.get("path");
    out.require(&path);
    out.id_if_set(&source.get("user"));
    out.local_non_reserved_path(&path);
    paths.take(out, path.str(), path.str());
}

fn certificate<'v>(out: &mut ErrorList, source: &FieldRef<'_, 'v>, paths: &mut Paths<'_, '_, 'v>) {
    let signer = source.get("signerName");
    signers::name(out, &signer);
    signers::annotations(out, &source.get("userAnnotations"));
    out.id_if_set(&source.get("user"));
    out.one_of(&source.get("keyType"), &KEYS);
    let seconds = source.get("maxExpirationSeconds");
    if seconds.is_set() {
        let number = seconds.number();
        if number < CERTIFICATE_SECONDS_MIN {
            out.invalid_value(&seconds, number, "if provided, maxExpirationSeconds must be >= 3600");
        }
        let most = match signers::is_kubernetes(signer.str()) {
            true => KUBERNETES_CERTIFICATE_SECONDS_MAX,
            false => CERTIFICATE_SECONDS_MAX,
        };
        if number > most {
            let why = format!("if provided, maxExpirationSeconds must be <= {most}");
            out.invalid_value(&seconds, number, why);
        }
    }
    let mut given = 0;
    for name in ["credentialBundlePath", "keyPath", "certificateChainPath"] {
        let path = source.get(name);
        if !path.is_empty() {
            given += 1;
            out.local_non_reserved_path(&path);
            paths.take(out, path.str(), path.str());
        }
    }
    if given == 0 {
        let why = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath";
        out.required(source, why);
    }
}
