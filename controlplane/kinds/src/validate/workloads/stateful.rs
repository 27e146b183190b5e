//! Validation of StatefulSet.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateStatefulSet`).

use keelson_schema::{Object, Text, Value};

use super::{amount, at_most_all, number_or_percent, refuse, runs_always, selector, selects};
use crate::names;
use crate::validate::claims;
use crate::validate::faults::Faults;
use crate::validate::metadata::{self, label_name};
use crate::validate::place::Place;
use crate::validate::pods::{Spared, template};

/// Checks that an update skips.
#[derive(Clone, Copy, Default)]
struct Known {
    is_old: bool,
    skip_template: bool,
}

pub(crate) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, label_name);
    spec(out, &object.get("spec"), Spared::default(), Known::default());
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let (new, old_spec) = (object.get("spec"), old.get("spec"));
    let spared = Spared::by_template(&old_spec.get("template"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let mut before = Faults::default();
    spec(&mut before, &old_spec, spared, Known { is_old: true, skip_template: false });
    spec(out, &new, spared, Known { is_old: true, skip_template: before.len() > 0 });
    for (name, shape) in [
        ("selector", "*meta.LabelSelector"),
        ("volumeClaimTemplates", "[]core.PersistentVolumeClaim"),
        ("serviceName", "string"),
        ("podManagementPolicy", "string"),
    ] {
        out.immutable(&new.get(name), &old_spec.get(name), shape);
    }
}

fn spec(out: &mut Faults, spec: &Place, spared: Spared, known: Known) {
    let management = spec.get("podManagementPolicy");
    match management.text() {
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
            claims::spec(out, &claim.get("spec"), claims::Spared::default());
        }
    }
    out.not_negative(&spec.get("replicas"));
    out.not_negative(&spec.get("minReadySeconds"));
    let start = spec.get("ordinals").get("start").value;
    out.not_negative(&spec.named("ordinals.start", start));
    if !known.is_old {
        out.form_if_any(&spec.get("serviceName"), names::dns_label);
    }
    selector(out, &spec.get("selector"), "statefulset");
    if selects(out, spec, "") {
        let made = with_claims(spec);
        let template = spec.named("template", Some(&made));
        if !known.skip_template {
            template::all(out, &template, spared);
        }
        template::labels_and_annotations(out, &template, spared);
    }
    runs_always(out, &spec.get("template"), "StatefulSet");
}

/// The template as the controller completes it: with a volume for each claim, and names of its own.
fn with_claims(spec: &Place) -> Value {
    let mut template = spec.get("template").inside().cloned().unwrap_or_default();
    let claims = spec.get("volumeClaimTemplates");
    let names: std::collections::BTreeSet<_> =
        claims.items().map(|claim| claim.get("metadata").get("name").text().to_owned()).collect();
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

fn strategy(out: &mut Faults, strategy: &Place) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").text() {
        "" => out.required(strategy, ""),
        "OnDelete" if rolling.is_set() => {
            let why = "only allowed for updateStrategy 'RollingUpdate'";
            out.invalid_as(&rolling, "*apps.RollingUpdateStatefulSetStrategy", why);
        }
        "OnDelete" => {}
        "RollingUpdate" => {
            let gone = rolling.get("maxUnavailable");
            out.not_negative(&rolling.get("partition"));
            if gone.is_set() {
                number_or_percent(out, &gone);
                if amount(&gone) == 0 {
                    refuse(out, &gone, "cannot be 0");
                }
                at_most_all(out, &gone);
            }
        }
        _ => {
            let why = "must be 'RollingUpdate' or 'OnDelete'";
            out.invalid_as(strategy, "apps.StatefulSetUpdateStrategy", why);
        }
    }
}

pub(crate) fn warnings(object: &Place, is_update: bool) -> Vec<String> {
    let spec = object.get("spec");
    let mut warnings = Vec::new();
    for claim in spec.get("volumeClaimTemplates").items() {
        // Upstream leaves out the field, or spells it so.
        let inner = claim.get("spec").value;
        let told =
            if is_update { claim.named("Spec", inner) } else { Place { path: claim.path, value: inner } };
        warnings.extend(claims::spec_warnings(&told));
    }
    if spec.get("revisionHistoryLimit").number() < 0 {
        let why = "a negative value retains all historical revisions; a value >= 0 is recommended";
        warnings.push(format!("spec.revisionHistoryLimit: {why}"));
    }
    warnings
}
