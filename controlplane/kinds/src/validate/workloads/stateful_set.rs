//! Validation of StatefulSet.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateStatefulSet`).

use keelson_schema::{Object, Text, Value};

use super::{
    amount, at_most_100_percent, invalid_int_or_string, number_or_percent, runs_always, selector, selects,
};
use crate::names;
use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata::{self, label_name};
use crate::validate::pods::{PodOptions, template};
use crate::validate::volume_claims;

/// Checks that an update skips.
#[derive(Clone, Copy, Default)]
struct StatefulSetOptions {
    is_old: bool,
    skip_template: bool,
}

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, label_name);
    spec(out, &object.get("spec"), PodOptions::default(), StatefulSetOptions::default());
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (new, old_spec) = (object.get("spec"), old.get("spec"));
    let options = PodOptions::from_old_template(&old_spec.get("template"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let mut before = ErrorList::default();
    before.forbids_privileged = out.forbids_privileged;
    spec(&mut before, &old_spec, options, StatefulSetOptions { is_old: true, skip_template: false });
    spec(out, &new, options, StatefulSetOptions { is_old: true, skip_template: before.len() > 0 });
    for (name, shape) in [
        ("selector", "*meta.LabelSelector"),
        ("volumeClaimTemplates", "[]core.PersistentVolumeClaim"),
        ("serviceName", "string"),
        ("podManagementPolicy", "string"),
    ] {
        out.immutable(&new.get(name), &old_spec.get(name), shape);
    }
}

fn spec(out: &mut ErrorList, spec: &FieldRef, options: PodOptions, known: StatefulSetOptions) {
    let management = spec.get("podManagementPolicy");
    match management.str() {
        "OrderedReady" | "Parallel" => {}
        "" => out.required(&management, ""),
        _ => out.invalid(&management, "must be 'OrderedReady' or 'Parallel'"),
    }
    strategy(out, &spec.get("updateStrategy"));
    let retention = spec.get("persistentVolumeClaimRetentionPolicy");
    for name in ["whenDeleted", "whenScaled"].iter().filter(|_| retention.is_set()) {
        out.one_of(&retention.get(name), &["Retain", "Delete"]);
    }
    if !known.is_old {
        for claim in spec.get("volumeClaimTemplates").items() {
            volume_claims::spec(out, &claim.get("spec"), volume_claims::ClaimOptions::default());
        }
    }
    out.not_negative(&spec.get("replicas"));
    out.not_negative(&spec.get("minReadySeconds"));
    let start = spec.get("ordinals").get("start").value;
    out.not_negative(&spec.named("ordinals.start", start));
    if !known.is_old {
        out.format_if_any(&spec.get("serviceName"), names::dns_label);
    }
    selector(out, &spec.get("selector"), "statefulset");
    if selects(out, spec, "") {
        let made = with_claims(spec);
        let template = spec.named("template", Some(&made));
        if !known.skip_template {
            template::all(out, &template, options);
        }
        template::labels_and_annotations(out, &template, options);
    }
    runs_always(out, &spec.get("template"), "StatefulSet");
}

/// The template as the controller completes it: with a volume for each claim, and names of its own.
fn with_claims(spec: &FieldRef) -> Value {
    let mut template = spec.get("template").object().cloned().unwrap_or_default();
    let claims = spec.get("volumeClaimTemplates");
    let names: std::collections::BTreeSet<_> =
        claims.items().map(|claim| claim.get("metadata").get("name").str().to_owned()).collect();
    let inner = template.child("spec");
    inner.remove("subdomain");
    inner.remove("hostname");
    if !names.is_empty() {
        let volume = |name: &String| {
            let (mut volume, mut source) = (Object::new(), Object::new());
            source.set(Text::fixed("claimName"), Value::from(name.as_str()));
            volume.set(Text::fixed("name"), Value::from(name.as_str()));
            volume.set(Text::fixed("persistentVolumeClaim"), Value::Object(source));
            Value::Object(volume)
        };
        let mut volumes: Vec<_> = names.iter().map(volume).collect();
        let own = inner.list("volumes").iter().filter(|volume| {
            let name = volume.as_object().and_then(|volume| volume.str("name")).unwrap_or_default();
            !names.contains(name)
        });
        volumes.extend(own.cloned());
        inner.set(Text::fixed("volumes"), Value::List(volumes));
    }
    Value::Object(template)
}

fn strategy(out: &mut ErrorList, strategy: &FieldRef) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").str() {
        "" => out.required(strategy, ""),
        "OnDelete" if rolling.is_set() => {
            let why = "only allowed for updateStrategy 'RollingUpdate'";
            out.invalid_as(&rolling, "*apps.RollingUpdateStatefulSetStrategy", why);
        }
        "OnDelete" => {}
        "RollingUpdate" => {
            let unavailable = rolling.get("maxUnavailable");
            out.not_negative(&rolling.get("partition"));
            if unavailable.is_set() {
                number_or_percent(out, &unavailable);
                if amount(&unavailable) == 0 {
                    invalid_int_or_string(out, &unavailable, "cannot be 0");
                }
                at_most_100_percent(out, &unavailable);
            }
        }
        _ => {
            let why = "must be 'RollingUpdate' or 'OnDelete'";
            out.invalid_as(strategy, "apps.StatefulSetUpdateStrategy", why);
        }
    }
}

pub(crate) fn warnings(object: &FieldRef, is_update: bool) -> Vec<String> {
    let spec = object.get("spec");
    let mut warnings = Vec::new();
    for claim in spec.get("volumeClaimTemplates").items() {
        // Upstream leaves out the field, or spells it so.
        let inner = claim.get("spec").value;
        let reported =
            if is_update { claim.named("Spec", inner) } else { FieldRef { path: claim.path, value: inner } };
        warnings.extend(volume_claims::spec_warnings(&reported));
    }
    if spec.get("revisionHistoryLimit").number() < 0 {
        let why = "a negative value retains all historical revisions; a value >= 0 is recommended";
        warnings.push(format!("spec.revisionHistoryLimit: {why}"));
    }
    warnings
}
