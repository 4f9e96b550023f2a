//! Problems that only an Event reports, of objects whose status looks well.

use super::event_index::{EventIndex, IndexedEvent};
use super::{Action, Evidence, Layer, NextStep, Problem, Severity, Subject, Survey};
use crate::Result;
use jiff::Timestamp;
use keelson_machinery::tree::{items, text};
use std::collections::HashSet;

/// The kind that Events give a file in one of a node's watched directories.
pub const FILE: &str = "File";
/// The time for which an Event counts, if its component repeats it with each retry. The longest pause is ten minutes.
const REPEAT_SECONDS: i64 = 11 * 60;
/// Fewer failures of a write may be lost races.
const REPEATS_MIN: u64 = 3;

/// How long an Event stands for a problem. None does after its object has been edited.
#[derive(Clone, Copy, PartialEq)]
enum Validity {
    /// The component reports it once.
    UntilExpiry,
    /// The component reports it with each retry, and then writes a status if it succeeds.
    WhileRepeated,
    /// It is about something that is no object, or no longer one.
    WithoutObject,
}

/// The problem that some reasons of Events lead to.
pub struct Row {
    pub event_reasons: &'static [&'static str],
    pub reason: &'static str,
    severity: Severity,
    validity: Validity,
    predicate: &'static str,
    advice: &'static str,
    action: fn(&Subject) -> Action,
}

pub static ROWS: [Row; 16] = [
    Row {
        event_reasons: &["ApplyManifestFailed"],
        reason: "ManifestNotApplied",
        severity: Severity::Warning,
        validity: Validity::WithoutObject,
        predicate: "is not applied",
        advice: "Correct or remove the file. Its node logs each attempt",
        action: |_| Action::on_node("logs"),
    },
    Row {
        event_reasons: &["ImportImagesFailed"],
        reason: "ImagesNotImported",
        severity: Severity::Warning,
        validity: Validity::WithoutObject,
        predicate: "is not imported",
        advice: "Replace or remove the file. Its node logs each attempt",
        action: |_| Action::on_node("logs"),
    },
    Row {
        event_reasons: &["ReleaseRemains"],
        reason: "ReleaseRemains",
        severity: Severity::Warning,
        validity: Validity::WithoutObject,
        predicate: "was deleted, but its release could not be uninstalled",
        advice: "Uninstall the release with Helm. The history has its name and namespace",
        action: Subject::history,
    },
    Row {
        event_reasons: &[
            "InvalidAnnotation",
            "UnsupportedAnnotation",
            "InvalidSetting",
            "InvalidPath",
            "InvalidKind",
            "CanaryIgnored",
            "PassthroughIgnored",
            "HostOfAnotherNamespace",
        ],
        reason: "IngressSettingInvalid",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "has a setting that the ingress does not follow",
        advice: "Correct or remove it",
        action: Subject::edit,
    },
    Row {
        event_reasons: &["IgnoredSetting"],
        reason: "IngressSettingIgnored",
        severity: Severity::Info,
        validity: Validity::UntilExpiry,
        predicate: "has a setting without effect",
        advice: "Remove it",
        action: Subject::edit,
    },
    Row {
        event_reasons: &["InvalidCorefile", "FailedListen", "ForwardingLoop"],
        reason: "DNSConfigurationInvalid",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "has a configuration that the DNS server cannot use",
        advice: "Correct it",
        action: Subject::edit,
    },
    Row {
        event_reasons: &["DNSConfigForming", "MissingClusterDNS"],
        reason: "PodDNSIncomplete",
        severity: Severity::Info,
        validity: Validity::UntilExpiry,
        predicate: "does not get all of its DNS settings",
        advice: "Compare dnsPolicy and dnsConfig with the node's resolv.conf",
        action: Subject::describe,
    },
    Row {
        event_reasons: &["LimitExceeded", "PolicyTooLarge", "TooManyAddressesToMirror"],
        reason: "LimitExceeded",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "is past a limit",
        advice: "Make it smaller, or split it",
        action: Subject::edit,
    },
    Row {
        event_reasons: &["SelectingAll", "InvalidIPAddress", "Unreadable"],
        reason: "ObjectIgnored",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "is not acted on",
        advice: "Correct it",
        action: Subject::edit,
    },
    Row {
        event_reasons: &[
            "ClusterIPOutOfRange",
            "ClusterIPAlreadyAllocated",
            "PortOutOfRange",
            "PortAlreadyAllocated",
        ],
        reason: "ServiceAddressInvalid",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "has an address or a node port that it cannot keep",
        advice: "Replace the Service without that value",
        action: Subject::manifest,
    },
    Row {
        event_reasons: &["FailedToStartServiceHealthcheck", "PortUnavailable"],
        reason: "PortTaken",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "cannot get a port on a node",
        advice: "End the program that listens on it there",
        action: Subject::describe,
    },
    Row {
        event_reasons: &[
            "FailedToCreateEndpoint",
            "FailedToUpdateEndpoint",
            "FailedToUpdateEndpointSlices",
            "FailedDelete",
            "FailedUpdate",
            "FailedRescale",
            "FailedUpdateStatus",
            "FailedResourceClaimCreation",
            "VolumeFailedDelete",
        ],
        reason: "ControllerFailing",
        severity: Severity::Warning,
        validity: Validity::WhileRepeated,
        predicate: "has a controller that keeps failing",
        advice: "Remove what refuses the request, such as a webhook or a quota",
        action: Subject::describe,
    },
    Row {
        event_reasons: &["FailedMount", "VolumeResizeFailed", "FileSystemResizeFailed"],
        reason: "VolumeNotUpdated",
        severity: Severity::Warning,
        validity: Validity::WhileRepeated,
        predicate: "has a volume that cannot be updated",
        advice: "Restore the volume's source, or give its node more room",
        action: Subject::describe,
    },
    Row {
        event_reasons: &["ResizeInfeasible", "ResizeDeferred", "ResizeError"],
        reason: "ResizeFailing",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "does not get its new resources",
        advice: "Request less, or make room on its node",
        action: Subject::describe,
    },
    Row {
        event_reasons: &["FailedValidation", "KubeletSetupFailed"],
        reason: "NodeConfigurationInvalid",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "has a file or a setting that its kubelet cannot use",
        advice: "Correct it on the node, and read the log there",
        action: |_| Action::on_node("logs"),
    },
    Row {
        event_reasons: &["CIDRNotAvailable"],
        reason: "NodeWithoutPodRange",
        severity: Severity::Warning,
        validity: Validity::UntilExpiry,
        predicate: "has no pod range, because the cluster's range is used up",
        advice: "Delete the Nodes that are gone",
        action: |_| Action::list("Node", "", ""),
    },
];

fn row_of(reason: &[u8]) -> Option<&'static Row> {
    ROWS.iter()
        .find(|row| row.event_reasons.iter().any(|known| known.as_bytes() == reason))
}

/// Returns whether Events with this reason may be problems by themselves.
pub fn is_known_reason(reason: &[u8]) -> bool {
    row_of(reason).is_some()
}

impl Survey<'_> {
    pub(super) async fn reported(&mut self, index: &EventIndex) -> Result<()> {
        let Some(mut events) = index.read().await else {
            let warning = "the Events are still being read, so some problems may be missing";
            self.view.warn(warning.into());
            return Ok(());
        };
        events.sort_by_key(|event| std::cmp::Reverse(event.revision));
        let mut seen_files = HashSet::new();
        for event in &events {
            let object = &event.object;
            // Only the last Event of a file counts, which may be its success.
            let is_outdated = object.kind == FILE && !seen_files.insert((&event.host, object));
            let home = if object.namespace.is_empty() {
                "default"
            } else {
                &object.namespace
            };
            let is_in_scope = self.view.namespace.is_empty() || self.view.namespace == object.namespace;
            if !is_outdated
                && is_in_scope
                && event.namespace == home
                && (event.is_warning || object.kind == "Node")
                && let Some(row) = row_of(event.reason.as_bytes())
                && self.view.may_list("", "events", &event.namespace).await
                && let Some(subject) = self.current_subject(row, event).await?
                && !self.explained.contains_key(&subject)
            {
                self.add(problem(row, event, &subject));
            }
        }
        Ok(())
    }

    /// Returns the object of an Event, or the workload of its pod, unless the Event no longer holds.
    async fn current_subject(&self, row: &Row, event: &IndexedEvent) -> Result<Option<Subject>> {
        let subject = &event.object;
        let is_recent = self.now.duration_since(event.time).as_secs() < REPEAT_SECONDS;
        match row.validity {
            Validity::WithoutObject => return Ok(is_recent.then(|| subject.clone())),
            Validity::WhileRepeated if !is_recent || event.count < REPEATS_MIN => return Ok(None),
            _ => {}
        }
        let Some(kind) = self.kinds.iter().find(|kind| kind.kind == *subject.kind) else {
            return Ok(None);
        };
        if kind.namespaced == subject.namespace.is_empty()
            || subject.name.is_empty()
            || !self.view.may_list(&kind.group, &kind.plural, &subject.namespace).await
        {
            return Ok(None);
        }
        let found = self.view.unchecked().objects(kind, &subject.namespace, &subject.name);
        let Some(object) = found.await?.pop() else {
            return Ok(None);
        };
        // The Events of a Node have its name as their uid.
        let is_same = [&*object.meta.uid, &*object.meta.name].contains(&event.uid.as_str()) || event.uid.is_empty();
        if !is_same || object.meta.deletion_timestamp {
            return Ok(None);
        }
        keelson_machinery::work::step(object.value.len() / 8);
        let tree = object.tree(kind)?;
        let is_later = |time| text(time).parse().is_ok_and(|time: Timestamp| time > event.time);
        let is_superseded = items(&tree["metadata"]["managedFields"]).iter().any(|write| {
            let counts = write["subresource"] != "status" || row.validity == Validity::WhileRepeated;
            counts && is_later(&write["time"])
        });
        let is_resized = row.reason == "ResizeFailing"
            && !items(&tree["status"]["conditions"])
                .iter()
                .any(|condition| text(&condition["type"]).starts_with("PodResize"));
        if is_superseded || is_resized {
            return Ok(None);
        }
        if kind.is("", "pods") {
            return Ok(object.digest.is_well.then(|| super::pods::workload(&object)));
        }
        Ok(Some(subject.clone()))
    }
}

fn problem(row: &Row, event: &IndexedEvent, subject: &Subject) -> Problem {
    let place = match event.host.as_str() {
        host if subject.kind == FILE && !host.is_empty() => format!(" on node {host}"),
        _ => String::new(),
    };
    let predicate = format!("{}{place}: {}", row.predicate, event.message);
    let next_step = NextStep::new(row.advice, (row.action)(&event.object));
    let evidence = Evidence::Event {
        reason: event.reason.clone(),
        message: event.message.clone(),
        time: Some(event.time),
    };
    Problem {
        severity: row.severity,
        reported_revision: (row.validity == Validity::UntilExpiry).then_some(event.revision),
        ..subject.warning(row.reason, predicate, next_step)
    }
    .at(Layer::Network)
    .shown_by(evidence)
}
