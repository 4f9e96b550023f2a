//! CronJobs.
use super::super::field::{Errors, Field};
use super::super::workloads::{is_news, name_warning};
use super::super::{Context, Strategy, pod, standard};
use super::spec;
use jiff::tz::TimeZone;
use keelson_cron::Schedule;
use keelson_machinery::tree::text;
use serde_json::Value;

/// CronJob names become Job names with eleven characters more.
const NAME_LENGTH_MAX: usize = 52;
const POD_SPEC: [&str; 5] = ["spec", "jobTemplate", "spec", "template", "spec"];

pub struct CronJob;

impl Strategy for CronJob {
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        pod::prepare::align_account_names(object, None, &POD_SPEC);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        if c.subresource.is_empty() {
            pod::prepare::align_account_names(object, Some(old), &POD_SPEC);
        }
        standard::prepare_for_update(c, object, old);
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        validate(root, None, errors);
        let metadata = root.at("metadata");
        let name = metadata.at("name");
        if name.text().len() > NAME_LENGTH_MAX {
            let why = format!("must be no more than {NAME_LENGTH_MAX} characters");
            name.invalid(&why, errors);
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        if c.subresource.is_empty() {
            validate(root, Some(old), errors);
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let mut found = Vec::new();
        if old.is_none() {
            name_warning(object, &mut found);
        }
        if is_news(c, object, old) {
            let root = Field::root(object);
            spec::warnings(&root.at("spec").at("jobTemplate").at("spec"), &mut found);
        }
        if old.is_some() && c.subresource.is_empty() && text(&object["spec"]["schedule"]).contains("TZ") {
            found.push("cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details".into());
        }
        found
    }
}

fn validate(root: &Field, old: Option<&Value>, e: &mut Errors) {
    let spec = root.at("spec");
    let zone = spec.at("timeZone");
    schedule(&spec.at("schedule"), zone.is_set(), old, e);
    spec.at("startingDeadlineSeconds").not_negative(e);
    if zone.is_set() && old.is_none_or(|old| old["spec"]["timeZone"] != *zone.value) {
        time_zone(&zone, e);
    }
    spec.at("concurrencyPolicy").one_of(&["Allow", "Forbid", "Replace"], e);
    let template = spec.at("jobTemplate");
    let job = template.at("spec");
    spec::validate(&job, e);
    if job.at("selector").is_set() {
        job.at("selector").invalid("`selector` will be auto-generated", e);
    }
    if job.at("manualSelector").is_true() {
        job.at("manualSelector").not_supported(&["nil", "false"], e);
    }
    spec.not_negative_fields(&["successfulJobsHistoryLimit", "failedJobsHistoryLimit"], e);
}

fn schedule(schedule: &Field, has_zone: bool, old: Option<&Value>, errors: &mut Errors) {
    if schedule.text().is_empty() {
        return schedule.required("", errors);
    }
    if let Err(why) = Schedule::parse(schedule.text(), TimeZone::UTC) {
        schedule.invalid(&why, errors);
    }
    let had_zone = old.is_some_and(|old| text(&old["spec"]["schedule"]).contains("TZ"));
    let why = match (schedule.text().contains("TZ"), had_zone) {
        (true, false) => "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
        (true, true) if has_zone => "cannot use both timeZone field and TZ or CRON_TZ in schedule",
        _ => return,
    };
    schedule.invalid(why, errors);
}

fn time_zone(zone: &Field, errors: &mut Errors) {
    let name = zone.text();
    if name.is_empty() {
        zone.invalid("timeZone must be nil or non-empty string", errors);
    } else if name.eq_ignore_ascii_case("local") {
        let why = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        zone.invalid(why, errors);
    } else if keelson_cron::time_zone(name).is_none() {
        zone.invalid(&format!("unknown time zone {name}"), errors);
    }
}
