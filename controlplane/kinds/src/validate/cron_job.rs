//! Validation of CronJob.
//!
//! Source: k8s.io/kubernetes `pkg/apis/batch/validation` (`validateCronJobSpec`).

use super::cron;
use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::jobs;
use super::metadata::{self, subdomain_name};
use super::pods::PodOptions;
use crate::field::{ErrorType, FieldError};

/// The suffix that a Job's name adds to that of its CronJob.
const SUFFIX_BYTES: usize = 11;

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    let metadata = object.get("metadata");
    metadata::created(out, &metadata, true, subdomain_name);
    spec(out, &object.get("spec"), None, PodOptions::default());
    let name = metadata.get("name");
    let most = 63 - SUFFIX_BYTES;
    if name.len() > most {
        out.invalid(&name, format!("must be no more than {most} characters"));
    }
    out.require(&object.get("spec").get("schedule"));
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let old_spec = old.get("spec");
    let job = old_spec.get("jobTemplate");
    let inner = job.get("spec");
    let options = PodOptions::from_old_template(&inner.get("template"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), Some(&old_spec), options);
    out.require(&object.get("spec").get("schedule"));
}

fn spec(out: &mut ErrorList, spec: &FieldRef, old: Option<&FieldRef>, options: PodOptions) {
    let (schedule, zone) = (spec.get("schedule"), spec.get("timeZone"));
    if !schedule.is_empty() {
        if let Err(why) = cron::parse(schedule.str()) {
            out.invalid(&schedule, why);
        }
        let had_zone = old.is_some_and(|old| old.get("schedule").str().contains("TZ"));
        if schedule.str().contains("TZ") && !had_zone {
            out.invalid(&schedule, "cannot use TZ or CRON_TZ in schedule, use timeZone field instead");
        } else if schedule.str().contains("TZ") && zone.is_set() {
            out.invalid(&schedule, "cannot use both timeZone field and TZ or CRON_TZ in schedule");
        }
    }
    out.not_negative(&spec.get("startingDeadlineSeconds"));
    if zone.is_set() && old.is_none_or(|old| old.get("timeZone").value != zone.value) {
        cron::time_zone_errors(zone.str()).into_iter().for_each(|why| out.invalid(&zone, why));
    }
    out.require_one_of(&spec.get("concurrencyPolicy"), &["Allow", "Forbid", "Replace"]);
    let template = spec.get("jobTemplate");
    let job = template.get("spec");
    jobs::spec(out, &job, options);
    if job.get("selector").is_set() {
        let why = "`selector` will be auto-generated";
        out.invalid_as(&job.get("selector"), "*meta.LabelSelector", why);
    }
    let manual = job.get("manualSelector");
    if manual.flag() {
        let why = "supported values: \"nil\", \"false\"";
        out.push(FieldError::of(ErrorType::NotSupported, manual.path.to_string(), true, why));
    }
    out.not_negative(&spec.get("successfulJobsHistoryLimit"));
    out.not_negative(&spec.get("failedJobsHistoryLimit"));
}
