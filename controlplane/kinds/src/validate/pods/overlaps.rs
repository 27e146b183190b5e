//! Warnings about overlapping file paths within a volume.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/warnings.go` (`warningsForOverlappingVirtualPaths`).

use keelson_schema::go::quoted;

use super::super::field_ref::FieldRef;

/// A path and a description of its source, which is empty if all files have the same one.
type Named = (String, String);

pub(super) fn of_volume(out: &mut Vec<String>, volume: &FieldRef) {
    let name = quoted(volume.get("name").str());
    for (field, title, named_by) in [("configMap", "ConfigMap", "name"), ("secret", "Secret", "secretName")] {
        let source = volume.get(field);
        let title = format!("{title} {}", quoted(source.get(named_by).str()));
        overlaps(out, &name, &title, &items(&source, ""));
    }
    overlaps(out, &name, "DownwardAPI", &items(&volume.get("downwardAPI"), ""));
    let projected = volume.get("projected");
    let mut all = Vec::new();
    for source in projected.get("sources").items() {
        if source.is_empty() {
            out.push(format!("volume {name} (Projected) has no sources provided"));
        } else {
            all.extend(of_source(&source));
        }
    }
    overlaps(out, &name, "Projected", &all);
}

fn items(source: &FieldRef, from: &str) -> Vec<Named> {
    source.get("items").items().map(|item| (item.get("path").str().to_owned(), from.to_owned())).collect()
}

/// The files of the first source that has some.
fn of_source(source: &FieldRef) -> Vec<Named> {
    let text = |place: FieldRef| place.str().to_owned();
    for (field, title) in [("configMap", "ConfigMap"), ("secret", "Secret")] {
        let part = source.get(field);
        if part.get("items").is_set() {
            return items(&part, &format!("{title} {}", quoted(part.get("name").str())));
        }
    }
    let (fields, token) = (source.get("downwardAPI"), source.get("serviceAccountToken"));
    let (bundle, certificate) = (source.get("clusterTrustBundle"), source.get("podCertificate"));
    if fields.get("items").is_set() {
        return items(&fields, "DownwardAPI");
    }
    if token.is_set() {
        return vec![(text(token.get("path")), "ServiceAccountToken".to_owned())];
    }
    if bundle.is_set() {
        let (name, signer) = (bundle.get("name"), bundle.get("signerName"));
        let name = if name.is_set() { name.str() } else { signer.str() };
        return vec![(text(bundle.get("path")), format!("ClusterTrustBundle {}", quoted(name)))];
    }
    let parts = [
        ("certificateChainPath", "chain"),
        ("keyPath", "key"),
        ("credentialBundlePath", "credential bundle"),
    ];
    let given = parts.into_iter().filter(|(field, _)| !certificate.get(field).is_empty());
    given.map(|(field, what)| (text(certificate.get(field)), format!("PodCertificate {what}"))).collect()
}

fn overlaps(out: &mut Vec<String>, volume: &str, title: &str, files: &[Named]) {
    let shown = |(path, from): &Named| {
        let path = quoted(path.trim_end_matches('/'));
        if from.is_empty() { path } else { format!("{path} ({from})") }
    };
    let folder = |(path, _): &Named| format!("{}/", path.trim_end_matches('/'));
    for (at, new) in files.iter().enumerate() {
        let one = folder(new);
        for old in &files[..at] {
            let other = folder(old);
            if one != "/" && other != "/" && (one.starts_with(&other) || other.starts_with(&one)) {
                let both = format!("{} with {}", shown(new), shown(old));
                out.push(format!("volume {volume} ({title}): overlapping paths: {both}"));
            }
        }
    }
}
