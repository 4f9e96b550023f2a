//! The status of a Job, whose controllers may be others than the one that is shipped
//! (upstream: ValidateJobStatusUpdate, getStatusValidationOptions).
use super::super::field::{Errors, Field};
use super::indexes;
use super::spec::is_indexed;
use keelson_machinery::tree::{items, same, text};
use serde_json::Value;
use std::collections::HashSet;

const COUNTS: [&str; 5] = ["active", "succeeded", "failed", "ready", "terminating"];

/// What a status says, and whether an update changed it.
struct Status<'v> {
    job: &'v Value,
    old: &'v Value,
}

fn is_true(job: &Value, condition: &str) -> bool {
    let conditions = items(&job["status"]["conditions"]);
    conditions
        .iter()
        .any(|c| c["type"] == condition && c["status"] == "True")
}

impl Status<'_> {
    fn is(&self, condition: &str) -> bool {
        is_true(self.job, condition)
    }
    fn was(&self, condition: &str) -> bool {
        is_true(self.old, condition)
    }
    fn is_finished(&self) -> bool {
        self.is("Complete") || self.is("Failed")
    }
    /// Whether one of the conditions or fields changed.
    fn changed(&self, conditions: &[&str], fields: &[&str]) -> bool {
        let differs = |field: &&str| !same(&self.job["status"][*field], &self.old["status"][*field]);
        conditions.iter().any(|c| self.is(c) != self.was(c)) || fields.iter().any(differs)
    }
    fn finished_changed(&self, fields: &[&str]) -> bool {
        self.is_finished() != (self.was("Complete") || self.was("Failed")) || self.changed(&[], fields)
    }
}

pub fn validate(root: &Field, old: &Value, e: &mut Errors) {
    let (status, s) = (root.at("status"), Status { job: root.value, old });
    status.not_negative_fields(&COUNTS, e);
    uncounted(&status.at("uncountedTerminatedPods"), e);
    conditions(&status.at("conditions"), &s, e);
    times(&status, &s, e);
    counts(&status, &s, e);
    lists(&status, &s, e);
}

fn uncounted(pods: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for list in ["succeeded", "failed"] {
        for uid in pods.at(list).items() {
            if uid.text().is_empty() {
                uid.invalid("must not be empty", errors);
            } else if !seen.insert(uid.text()) {
                uid.duplicate(errors);
            }
        }
    }
}

fn conditions(list: &Field, s: &Status, errors: &mut Errors) {
    let mut refuse = |wrong: bool, why: &str| {
        if wrong {
            list.wrong(why, errors);
        }
    };
    let (complete, failed) = (s.is("Complete"), s.is("Failed"));
    let (met, target) = (s.is("SuccessCriteriaMet"), s.is("FailureTarget"));
    refuse(
        complete && failed && s.changed(&["Complete", "Failed"], &[]),
        "cannot set Complete=True and Failed=true conditions",
    );
    refuse(
        complete && target && s.changed(&["Complete", "FailureTarget"], &[]),
        "cannot set Complete=True and FailureTarget=true conditions",
    );
    refuse(
        failed && !target && s.changed(&["Failed"], &["failedIndexes"]),
        "cannot set Failed=True condition without the FailureTarget=true condition",
    );
    refuse(
        complete && !met && s.changed(&["Complete", "SuccessCriteriaMet"], &[]),
        "cannot set Complete=True condition without the SuccessCriteriaMet=true condition",
    );
    refuse(
        met && failed,
        "cannot set SuccessCriteriaMet=True and Failed=true conditions",
    );
    refuse(
        met && target,
        "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions",
    );
    refuse(
        complete && !met && !s.job["spec"]["successPolicy"].is_null(),
        "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True",
    );
    for condition in ["Failed", "Complete", "FailureTarget"] {
        let why = format!("cannot disable the terminal {condition}=True condition");
        refuse(s.was(condition) && !s.is(condition), &why);
    }
    refuse(
        s.was("SuccessCriteriaMet") && !met,
        "cannot disable the SuccessCriteriaMet=True condition",
    );
    refuse(
        s.was("Complete") && !s.was("SuccessCriteriaMet") && met,
        "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions",
    );
}

fn times(status: &Field, s: &Status, errors: &mut Errors) {
    let (start, end) = (status.at("startTime"), status.at("completionTime"));
    let complete = s.is("Complete");
    if s.changed(&["Complete"], &["completionTime"]) && end.is_set() != complete {
        if complete {
            end.required("completionTime is required for Complete jobs", errors);
        } else {
            let why = "cannot set completionTime when there is no Complete=True condition";
            end.invalid(why, errors);
        }
    }
    let time = |field: &Field| field.text().parse::<jiff::Timestamp>().ok();
    if let (Some(first), Some(last)) = (time(&start), time(&end))
        && last < first
        && s.changed(&[], &["startTime", "completionTime"])
    {
        end.invalid("must be equal to or after `startTime`", errors);
    }
    let before = &s.old["status"];
    if end.is_set() && !before["completionTime"].is_null() && *end.value != before["completionTime"] {
        end.invalid("field is immutable", errors);
    }
    let spec = &s.job["spec"];
    let suspended = spec["suspend"] == true;
    let never_started = suspended && spec["completions"] == 0;
    if s.is_finished() && !start.is_set() && s.finished_changed(&["startTime"]) && !never_started {
        start.required("startTime is required for finished job", errors);
    }
    let says = |job: &Value, value: &str| {
        let conditions = items(&job["status"]["conditions"]);
        conditions
            .iter()
            .any(|c| c["type"] == "Suspended" && c["status"] == value)
    };
    let resumes = says(s.old, "True") && says(s.job, "False");
    if !before["startTime"].is_null() && *start.value != before["startTime"] && !suspended && !resumes {
        start.required("startTime cannot be removed for unsuspended job", errors);
    }
}

fn counts(status: &Field, s: &Status, errors: &mut Errors) {
    let number = |key: &str| status.at(key).int().unwrap_or(0);
    if s.is_finished() {
        for key in ["active", "terminating"] {
            if number(key) > 0 && s.finished_changed(&[key]) {
                let why = format!("{key}>0 is invalid for finished job");
                status.at(key).invalid(&why, errors);
            }
        }
        let pods = status.at("uncountedTerminatedPods");
        let left = pods.at("succeeded").len() + pods.at("failed").len();
        if left > 0 && s.finished_changed(&["uncountedTerminatedPods"]) {
            pods.invalid("must be empty for finished job", errors);
        }
    }
    if status.at("ready").is_set() && number("ready") > number("active") && s.changed(&[], &["ready", "active"]) {
        status
            .at("ready")
            .invalid("cannot set more ready pods than active", errors);
    }
    let spec = &s.job["spec"];
    // An elastic job, which counts by its completions, may shrink.
    let elastic = is_indexed(spec) && spec["completions"] == spec["parallelism"];
    for (key, may_shrink) in [("failed", false), ("succeeded", elastic)] {
        if number(key) < s.old["status"][key].as_i64().unwrap_or(0) && !may_shrink {
            let why = format!("cannot decrease the {key} counter");
            status.at(key).invalid_as(&number(key).into(), &why, errors);
        }
    }
}

fn lists(status: &Field, s: &Status, errors: &mut Errors) {
    let spec = &s.job["spec"];
    let (completed, failed) = (status.at("completedIndexes"), status.at("failedIndexes"));
    let per_index = !spec["backoffLimitPerIndex"].is_null();
    if s.changed(&[], &["completedIndexes"]) && !completed.text().is_empty() && !is_indexed(spec) {
        let why = "cannot set non-empty completedIndexes when non-indexed completion mode";
        completed.invalid(why, errors);
    }
    if s.changed(&[], &["failedIndexes"]) && failed.is_set() && !per_index {
        let why = "cannot set non-null failedIndexes when backoffLimitPerIndex is null";
        failed.invalid(why, errors);
    }
    let Some(completions) = spec["completions"].as_i64() else {
        return;
    };
    let mut intervals = Vec::new();
    for (field, key) in [(&completed, "completedIndexes"), (&failed, "failedIndexes")] {
        match indexes::parse(text(field.value), completions) {
            Ok(list) => intervals.push(list),
            Err(why)
                if s.changed(&[], &[key]) && (key != "failedIndexes" || !spec["backoffLimitPerIndex"].is_null()) =>
            {
                field.invalid(&format!("error parsing {key}: {why}"), errors);
            }
            Err(_) => {}
        }
    }
    if let [completed, broken] = intervals.as_slice()
        && let Some(index) = indexes::overlap(completed, broken)
        && s.changed(&[], &["completedIndexes", "failedIndexes"])
    {
        let why = format!("failedIndexes and completedIndexes overlap at index: {index}");
        failed.invalid(&why, errors);
    }
}
