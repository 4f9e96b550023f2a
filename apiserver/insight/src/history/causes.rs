//! Finds the edits that may have caused problems, in one bounded pass over the journal.

use super::changes::{Reader, change};
use super::entry::{EDIT, Entry};
use super::{Journal, differences};
use crate::view::View;
use crate::{Request, Result};
use jiff::Timestamp;
use keelson_machinery::tree::{entries, text};
use keelson_storage::Revision;
use serde_json::Value;
use std::collections::HashMap;

/// The number of edits whose content is read for one response.
const EDITS_MAX: usize = 100;
/// How much of each ring is searched, counted in entries. See [`Reader::search_budget`].
const SEARCH_BUDGET: usize = 20_000;
const DIFF_LINES_MAX: usize = 40;
const DIFF_LINE_CHARS_MAX: usize = 200;
/// Two versions that take more memory are not compared for a problem.
const COMPARED_BYTES_MAX: usize = 1 << 20;

/// The annotation of a pod template that `kubectl rollout restart` sets.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// An object whose edits in a period may have caused a problem.
pub struct Suspect {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub from: Timestamp,
    pub until: Timestamp,
    /// Whether an edit of a workload counts only if it changes the pod template.
    pub is_template_only: bool,
    /// The revision that created the pod in trouble. A later edit of a workload has not reached it, and may be the repair.
    pub pod_revision: Revision,
}

impl Suspect {
    fn covers(&self, entry: &Entry) -> bool {
        (self.from.as_microsecond()..=self.until.as_microsecond()).contains(&entry.time_micros)
    }
}

/// Returns for each list of suspects the newest `count` edits of them that the reader may see.
pub async fn recent_edits(
    journal: &Journal,
    view: &View,
    lists: &[Vec<Suspect>],
    count: usize,
) -> Result<Vec<Vec<Value>>> {
    let mut edits = vec![Vec::new(); lists.len()];
    let mut by_object = HashMap::<[&str; 3], Vec<(usize, &Suspect)>>::new();
    for (index, list) in lists.iter().enumerate() {
        for suspect in list {
            let key = [&suspect.kind, &suspect.namespace, &suspect.name].map(String::as_str);
            by_object.entry(key).or_default().push((index, suspect));
        }
    }
    let Some(since) = lists.iter().flatten().map(|suspect| suspect.from).min() else {
        return Ok(edits);
    };
    let interested = |entry: &Entry| -> Vec<(usize, &Suspect)> {
        let key = [&entry.kind, &entry.namespace, &entry.name].map(String::as_str);
        let mut covering = by_object.get(&key).cloned().unwrap_or_default();
        covering.retain(|(_, suspect)| suspect.covers(entry));
        covering.dedup_by_key(|(index, _)| *index);
        covering
    };
    let request = Request::for_all_changes(view);
    let mut reader = Reader::new(journal, view, &request)?;
    reader.namespace = "";
    reader.classes = vec![EDIT];
    reader.since = Some(since);
    reader.search_budget = SEARCH_BUDGET;
    let is_wanted = |entry: &Entry| !entry.is_unconfirmed && !interested(entry).is_empty();
    for found in reader.find(EDITS_MAX, (u64::MAX, i64::MAX), &is_wanted).await? {
        let mut waiting = interested(&found.entry);
        waiting.retain(|(index, _)| edits[*index].len() < count);
        if waiting.is_empty() {
            continue;
        }
        let versions = reader.versions(&found).await?;
        let [before, after] = &versions.trees;
        let keeps_template = template(before).is_some() && template(before) == template(after);
        waiting.retain(|(_, suspect)| !(suspect.is_template_only && keeps_template));
        waiting.retain(|(_, suspect)| template(after).is_none() || found.entry.revision < suspect.pod_revision);
        if waiting.is_empty() || is_restart(before, after) {
            continue;
        }
        // A new object would be one long difference that shows no cause.
        let diff = if before.is_null() || versions.size_bytes > COMPARED_BYTES_MAX {
            String::new()
        } else {
            shortened(&differences::unified(before, after))
        };
        let mut edit = change(&found.entry, versions, false);
        edit["diff"] = diff.into();
        let is_idle = edit["action"] == "update" && text(&edit["summary"]).is_empty();
        for (index, _) in waiting.into_iter().filter(|_| !is_idle) {
            edits[index].push(view.keep(edit.clone())?);
        }
    }
    Ok(edits)
}

fn template(workload: &Value) -> Option<&Value> {
    let spec = &workload["spec"];
    spec.get("template").or(spec.get("jobTemplate"))
}

/// Returns whether an edit only restarts a workload. That brings an earlier change to light, and undoing it repairs nothing.
fn is_restart(before: &Value, after: &Value) -> bool {
    let (Some(before), Some(after)) = (template(before), template(after)) else {
        return false;
    };
    let other_annotations = |template| {
        let annotations = entries(Value::pointer(template, "/metadata/annotations").unwrap_or(&Value::Null));
        Vec::from_iter(annotations.filter(|(name, _)| *name != RESTARTED_AT))
    };
    before != after
        && before["spec"] == after["spec"]
        && before["metadata"]["labels"] == after["metadata"]["labels"]
        && other_annotations(before) == other_annotations(after)
}

fn shortened(diff: &str) -> String {
    let mut lines = diff.lines();
    let mut kept = String::new();
    for line in lines.by_ref().take(DIFF_LINES_MAX) {
        kept.extend(line.chars().take(DIFF_LINE_CHARS_MAX));
        kept.push('\n');
    }
    if lines.next().is_some() {
        kept += "@@ the history has the rest @@\n";
    }
    kept
}
