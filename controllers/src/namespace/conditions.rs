//! What a namespace says while it goes.
use crate::common::time::truncate;
use k8s_openapi::api::core::v1::{NamespaceCondition, NamespaceStatus};
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeMap;

/// What is left and what went wrong.
#[derive(Debug, Default)]
pub struct Findings {
    /// Objects by `resource.group`.
    pub remaining: BTreeMap<String, usize>,
    pub finalizers: BTreeMap<String, usize>,
    pub errors: Vec<String>,
    /// Why some kinds are unknown.
    pub discovery: Option<String>,
}

impl Findings {
    pub fn add(&mut self, resource: &str, count: usize, finalizers: Vec<String>) {
        if count > 0 {
            self.remaining.insert(resource.to_owned(), count);
        }
        for f in finalizers {
            *self.finalizers.entry(f).or_default() += 1;
        }
    }
    /// Notes the group versions whose server does not answer: they may hold objects.
    pub fn add_stale(&mut self, stale: &[(String, String)]) {
        let describe = |(g, v): &(String, String)| format!("{g}/{v}: stale GroupVersion discovery: {g}/{v}");
        let mut each: Vec<String> = stale.iter().map(describe).collect();
        each.sort();
        if !each.is_empty() {
            let cause = format!(
                "unable to retrieve the complete list of server APIs: {}",
                each.join(", ")
            );
            self.discovery = Some(format!(
                "Discovery failed for some groups, {} failing: {cause}",
                each.len()
            ));
        }
    }
    pub fn is_clean(&self) -> bool {
        self.remaining.is_empty() && self.errors.is_empty() && self.discovery.is_none()
    }
}

fn wanted(f: &Findings) -> [(&'static str, bool, &'static str, String); 5] {
    let list = |m: &BTreeMap<String, usize>, what: &str, verb: &str| {
        let lines = m.iter().map(|(k, n)| format!("{k} {verb} {n} resource instances"));
        (!m.is_empty()).then(|| format!("{what} remaining: {}", Vec::from_iter(lines).join(", ")))
    };
    let mut errors = f.errors.clone();
    errors.sort();
    let (count, errors) = (errors.len(), errors.join(", "));
    let errors = (count > 0).then(|| format!("Failed to delete all resource types, {count} remaining: {errors}"));
    let remaining = list(&f.remaining, "Some resources are", "has");
    let finalizers = list(&f.finalizers, "Some content in the namespace has finalizers", "in");
    // Each has its type, the reason and message of a problem, and those for when there is none.
    let all = [
        (
            "NamespaceDeletionDiscoveryFailure",
            f.discovery.clone().map(|why| ("DiscoveryFailed", why)),
            ("ResourcesDiscovered", "All resources successfully discovered"),
        ),
        (
            "NamespaceDeletionGroupVersionParsingFailure",
            None,
            ("ParsedGroupVersions", "All legacy kube types successfully parsed"),
        ),
        (
            "NamespaceDeletionContentFailure",
            errors.map(|why| ("ContentDeletionFailed", why)),
            (
                "ContentDeleted",
                "All content successfully deleted, may be waiting on finalization",
            ),
        ),
        (
            "NamespaceContentRemaining",
            remaining.map(|why| ("SomeResourcesRemain", why)),
            ("ContentRemoved", "All content successfully removed"),
        ),
        (
            "NamespaceFinalizersRemaining",
            finalizers.map(|why| ("SomeFinalizersRemain", why)),
            ("ContentHasNoFinalizers", "All content-preserving finalizers finished"),
        ),
    ];
    all.map(|(kind, problem, (reason, message))| match problem {
        Some((reason, message)) => (kind, true, reason, message),
        None => (kind, false, reason, message.to_owned()),
    })
}

pub fn update(status: &mut NamespaceStatus, findings: &Findings, now: Timestamp) {
    let list = status.conditions.get_or_insert_default();
    for (kind, bad, reason, message) in wanted(findings) {
        let text = if bad { "True" } else { "False" };
        let new = NamespaceCondition {
            type_: kind.into(),
            status: text.into(),
            reason: Some(reason.into()),
            message: Some(message),
            last_transition_time: Some(truncate(now)),
        };
        match list.iter_mut().find(|c| c.type_ == kind) {
            Some(old) if old.status == text && old.last_transition_time.is_some() => {
                (old.reason, old.message) = (new.reason, new.message);
            }
            Some(old) => *old = new,
            None => list.push(new),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn conditions_say_what_remains() {
        let mut f = Findings::default();
        f.add("pods.", 2, vec!["x/y".into(), "x/y".into()]);
        let mut s = NamespaceStatus::default();
        update(&mut s, &f, Timestamp::UNIX_EPOCH);
        let lines: Vec<String> = s
            .conditions
            .iter()
            .flatten()
            .map(|c| format!("{}={} {}", c.type_, c.status, c.message.clone().unwrap_or_default()))
            .collect();
        expect![[r#"
            NamespaceDeletionDiscoveryFailure=False All resources successfully discovered
            NamespaceDeletionGroupVersionParsingFailure=False All legacy kube types successfully parsed
            NamespaceDeletionContentFailure=False All content successfully deleted, may be waiting on finalization
            NamespaceContentRemaining=True Some resources are remaining: pods. has 2 resource instances
            NamespaceFinalizersRemaining=True Some content in the namespace has finalizers remaining: x/y in 2 resource instances"#]]
        .assert_eq(&lines.join("\n"));
    }
}
