//! Validation of CronJob.
//!
//! Source: k8s.io/kubernetes `pkg/apis/batch/validation` (`validateCronJobSpec`).

use super::cron;
use super::faults::Faults;
use super::jobs;
use super::metadata::{self, subdomain_name};
use super::place::Place;
use super::pods::Spared;
use crate::field::{Fault, FieldError};

/// The suffix that a Job's name adds to that of its CronJob.
const SUFFIX_BYTES: usize = 11;

pub(crate) fn created(out: &mut Faults, object: &Place) {
    let metadata = object.get("metadata");
    metadata::created(out, &metadata, true, subdomain_name);
    spec(out, &object.get("spec"), None, Spared::default());
    let name = metadata.get("name");
    let most = 63 - SUFFIX_BYTES;
    if name.len() > most {
        out.invalid(&name, format!("must be no more than {most} characters"));
    }
    out.need(&object.get("spec").get("schedule"));
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let old_spec = old.get("spec");
    let job = old_spec.get("jobTemplate");
    let inner = job.get("spec");
    let spared = Spared::by_template(&inner.get("template"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), Some(&old_spec), spared);
    out.need(&object.get("spec").get("schedule"));
}

fn spec(out: &mut Faults, spec: &Place, old: Option<&Place>, spared: Spared) {
    let (schedule, zone) = (spec.get("schedule"), spec.get("timeZone"));
    if !schedule.is_empty() {
        if let Err(why) = cron::parse(schedule.text()) {
            out.invalid(&schedule, why);
        }
        let had_zone = old.is_some_and(|old| old.get("schedule").text().contains("TZ"));
        if schedule.text().contains("TZ") && !had_zone {
            out.invalid(&schedule, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead");
        } else if schedule.text().contains("TZ") && zone.is_set() {
            out.invalid(&schedule, "cannot use both timeZone field and TZ or CRON_TZ in schedule");
        }
    }
    out.not_negative(&spec.get("startingDeadlineSeconds"));
    if zone.is_set() && old.is_none_or(|old| old.get("timeZone").value != zone.value) {
        cron::zone_faults(zone.text()).into_iter().for_each(|why| out.invalid(&zone, why));
    }
    out.need_one_of(&spec.get("concurrencyPolicy"), &["Allow", "Forbid", "Replace"]);
    let template = spec.get("jobTemplate");
    let job = template.get("spec");
    jobs::spec(out, &job, spared);
    if job.get("selector").is_set() {
        let why = "`selector` will be auto-generated";
        out.invalid_as(&job.get("selector"), "*meta.LabelSelector", why);
    }
    let manual = job.get("manualSelector");
    if manual.flag() {
        let why = "supported values: \"nil\", \"false\"";
        out.push(FieldError::of(Fault::NotSupported, manual.path.to_string(), true, why));
    }
    out.not_negative(&spec.get("successfulJobsHistoryLimit"));
    out.not_negative(&spec.get("failedJobsHistoryLimit"));
}
