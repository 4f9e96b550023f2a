//! Writes events of `events.k8s.io/v1`. When too many wait, the sender waits; none is dropped for lack of room.
use crate::framework::PodInfo;
use crate::request;
use futures::StreamExt;
use http::Method;
use jiff::Timestamp;
use keelson_client::Client;
use keelson_machinery::time::format_micro;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::mpsc;

const WAITING_MAX: usize = 50_000;
/// Far fewer than bindings, so that a burst of pods is bound first and reported afterwards.
const IN_FLIGHT_MAX: usize = 16;
const NOTE_BYTES_MAX: usize = 1024;
const NAME_PREFIX_BYTES_MAX: usize = 230;
const INSTANCE_BYTES_MAX: usize = 128;

#[derive(Clone)]
pub struct Event {
    pod: Arc<PodInfo>,
    preemptor: Option<Arc<PodInfo>>,
    /// Type, reason and action.
    kind: [&'static str; 3],
    pub(super) note: String,
    time: Timestamp,
    /// Above 1, the event continues a series.
    pub(super) count: i32,
}

fn reference(pod: &PodInfo) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "namespace": pod.namespace(), "name": pod.name(), "uid": pod.uid()})
}

fn prefix(text: &str, bytes: usize) -> &str {
    (0..=bytes.min(text.len()))
        .rev()
        .find_map(|end| text.get(..end))
        .unwrap_or_default()
}

impl Event {
    fn new(pod: &Arc<PodInfo>, kind: [&'static str; 3], note: String) -> Self {
        Event {
            pod: pod.clone(),
            preemptor: None,
            kind,
            note,
            time: Timestamp::now(),
            count: 1,
        }
    }

    pub fn scheduled(pod: &Arc<PodInfo>, node: &str) -> Self {
        let note = format!("Successfully assigned {}/{} to {node}", pod.namespace(), pod.name());
        Self::new(pod, ["Normal", "Scheduled", "Binding"], note)
    }

    /// Returns the event of a pod whose binding waits for the conditions of its devices.
    pub fn waits_for_devices(pod: &PodInfo, node: &str) -> Self {
        let note = format!("waiting for binding conditions for device on node {node}");
        Self::new(
            &Arc::new(pod.clone()),
            ["Normal", "BindingConditionsPending", "Scheduling"],
            note,
        )
    }

    pub(super) fn failed(pod: &Arc<PodInfo>, message: &str) -> Self {
        Self::new(pod, ["Warning", "FailedScheduling", "Scheduling"], message.into())
    }

    pub fn preempted(victim: &Arc<PodInfo>, preemptor: &Arc<PodInfo>, node: &str) -> Self {
        let note = format!("Preempted by pod {} on node {node}", preemptor.uid());
        Event {
            preemptor: Some(preemptor.clone()),
            ..Self::new(victim, ["Normal", "Preempted", "Preempting"], note)
        }
    }

    async fn write(&self, client: &Client, host: &str) -> keelson_client::Result<()> {
        let path = format!("/apis/events.k8s.io/v1/namespaces/{}/events", self.pod.namespace());
        let name = prefix(self.pod.name(), NAME_PREFIX_BYTES_MAX).trim_end_matches(['-', '.']);
        let name = format!("{name}.{:x}", self.time.as_nanosecond());
        let controller = &self.preemptor.as_ref().unwrap_or(&self.pod).class.scheduler_name;
        let note = match self.note.len() {
            ..=NOTE_BYTES_MAX => self.note.clone(),
            _ => format!("{} ...", prefix(&self.note, NOTE_BYTES_MAX - 4)),
        };
        let mut body = json!({
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": {"name": name},
            "eventTime": format_micro(self.time),
            "reportingController": controller,
            "reportingInstance": prefix(&format!("{controller}-{host}"), INSTANCE_BYTES_MAX),
            "type": self.kind[0],
            "reason": self.kind[1],
            "action": self.kind[2],
            "note": note,
        });
        body["regarding"] = reference(&self.pod);
        if let Some(preemptor) = &self.preemptor {
            body["related"] = reference(preemptor);
        }
        if self.count > 1 {
            body["series"] = json!({"count": self.count, "lastObservedTime": format_micro(Timestamp::now())});
        }
        // The first event of a series may have expired, or may still be on its way.
        match request::send_patiently(client, Method::POST, &path, &body).await {
            Err(error) if error.is_already_exists() && self.count > 1 => {
                let patch = json!({"series": body["series"]});
                request::send_patiently(client, Method::PATCH, &format!("{path}/{name}"), &patch).await
            }
            result => result,
        }
    }
}

#[derive(Clone)]
pub struct Events(mpsc::Sender<Event>);

impl Events {
    /// The handle, and the task that writes.
    pub fn new(client: Client) -> (Self, impl Future<Output = ()>) {
        let (sender, mut waiting) = mpsc::channel::<Event>(WAITING_MAX);
        let writer = async move {
            let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_else(|_| "unknown".into());
            let (client, host) = (&client, host.trim());
            let write = |event: Event| async move {
                // The namespace may be gone or terminating, and a repeated request may have succeeded before.
                if let Err(error) = event.write(client, host).await
                    && !matches!(error.code(), 404 | 409)
                    && !error.to_string().contains("being terminated")
                {
                    tracing::warn!(pod = event.pod.key(), %error, "write an event");
                }
            };
            futures::stream::poll_fn(|context| waiting.poll_recv(context))
                .for_each_concurrent(IN_FLIGHT_MAX, write)
                .await;
        };
        (Events(sender), writer)
    }

    pub async fn record(&self, event: Event) {
        // The writer is gone only when the scheduler stops.
        let _ = self.0.send(event).await;
    }
}
