//! The answers of plugins, and how they add up to the message a user reads.
use super::Slot;
use smallvec::{SmallVec, smallvec};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Why a plugin says no.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize)]
pub enum Code {
    /// Removing other pods might help.
    Unschedulable,
    /// No removal of pods helps.
    UnschedulableAndUnresolvable,
    /// The pod waits for something outside. A hint wakes it without backoff.
    Pending,
    /// The plugin itself failed; the pod is retried with backoff.
    Error,
}

/// A refusal. Agreement is the `Ok` of [`Verdict`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rejection {
    pub code: Code,
    pub plugin: &'static str,
    pub reasons: SmallVec<[Cow<'static, str>; 2]>,
}

/// A plugin's answer.
pub type Verdict = Result<(), Rejection>;

impl Rejection {
    /// A rejection for one reason.
    pub fn new(code: Code, plugin: &'static str, reason: impl Into<Cow<'static, str>>) -> Self {
        Rejection {
            code,
            plugin,
            reasons: smallvec![reason.into()],
        }
    }

    /// A rejection that preemption may overcome.
    pub fn unschedulable(plugin: &'static str, reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::Unschedulable, plugin, reason)
    }

    /// A rejection that preemption cannot overcome.
    pub fn unresolvable(plugin: &'static str, reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Code::UnschedulableAndUnresolvable, plugin, reason)
    }

    /// All reasons in one line.
    pub fn message(&self) -> String {
        self.reasons.join(", ")
    }
}

/// Why no node fits one pod. It counts nodes and does not list them, so its size does not grow with the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Diagnosis {
    pub nodes_total: usize,
    /// Nodes by reason.
    pub reasons: BTreeMap<Cow<'static, str>, usize>,
    /// Nodes that were rejected with [`Code::Unschedulable`].
    pub resolvable: usize,
    /// The rejections of extenders, which preemption cannot compute again.
    pub by_extenders: BTreeMap<Slot, Code>,
    /// Set when PreFilter rejected all nodes.
    pub pre_filter: Option<Rejection>,
    /// The plugins that rejected. Only their hints wake the pod.
    pub plugins: BTreeSet<&'static str>,
    /// Whether one of them answered [`Code::Pending`].
    pub pending: bool,
    pub post_filter: String,
}

/// `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.`
pub fn histogram_message(nodes_total: usize, reasons: &BTreeMap<Cow<'static, str>, usize>) -> String {
    let mut lines: Vec<String> = reasons.iter().map(|(r, n)| format!("{n} {r}")).collect();
    // Upstream sorts the finished strings, count first, as text.
    lines.sort();
    match lines.is_empty() {
        true => format!("0/{nodes_total} nodes are available:"),
        false => format!("0/{nodes_total} nodes are available: {}.", lines.join(", ")),
    }
}

impl Diagnosis {
    /// Records that `nodes` nodes were rejected so.
    pub fn count(&mut self, rejection: &Rejection, nodes: usize) {
        if nodes == 0 {
            return;
        }
        for reason in &rejection.reasons {
            *self.reasons.entry(reason.clone()).or_default() += nodes;
        }
        self.plugins.insert(rejection.plugin);
        self.pending |= rejection.code == Code::Pending;
        if rejection.code == Code::Unschedulable {
            self.resolvable += nodes;
        }
    }

    /// The message of upstream's FitError.
    pub fn message(&self) -> String {
        let message = match &self.pre_filter {
            Some(r) => format!("0/{} nodes are available: {}.", self.nodes_total, r.message()),
            None => histogram_message(self.nodes_total, &self.reasons),
        };
        match self.post_filter.as_str() {
            "" => message,
            more => format!("{message} {more}"),
        }
    }
}
