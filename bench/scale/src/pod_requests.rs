//! The requests that a kubelet sends for a pod beside its status: one for a token, and Events.

use crate::connection::Write;
use crate::stream::after;
use jiff::Timestamp;
use serde_json::json;

/// The reasons and messages of the Events of a container's start.
pub const START_EVENTS: [(&str, &str); 3] = [
    ("Pulled", "The container's image is already on the machine"),
    ("Created", "Created container: web"),
    ("Started", "Started container web"),
];
pub const STOP_EVENT: (&str, &str) = ("Killing", "Stopping container web");
/// The lifetime that the token volume of a pod asks for.
const TOKEN_SECONDS: u64 = 3607;

/// What identifies a pod.
#[derive(Clone)]
pub struct PodReference {
    pub namespace: String,
    pub name: String,
    uid: String,
}

impl PodReference {
    /// Reads it from a watch event, where the pod's own fields come before those of its owner.
    pub fn from_event(line: &str) -> PodReference {
        let field = |mark| after(line, mark).unwrap_or_default().to_owned();
        PodReference {
            namespace: field("\"namespace\":\""),
            name: field("\"name\":\""),
            uid: field("\"uid\":\""),
        }
    }

    pub fn path(&self) -> String {
        format!("/api/v1/namespaces/{}/pods/{}", self.namespace, self.name)
    }

    pub fn token_request(&self) -> Write {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "name": self.name, "uid": self.uid});
        Write::create(
            format!("/api/v1/namespaces/{}/serviceaccounts/default/token", self.namespace),
            &json!({"spec": {"expirationSeconds": TOKEN_SECONDS, "boundObjectRef": pod}}),
        )
    }

    pub fn event(&self, node: &str, (reason, message): (&str, &str)) -> Write {
        let now = format!("{:.0}", Timestamp::now());
        let event = json!({
            "metadata": {"name": format!("{}.{:016x}", self.name, rand::random::<u64>())},
            "involvedObject": {
                "apiVersion": "v1", "kind": "Pod", "namespace": self.namespace, "name": self.name, "uid": self.uid,
                "fieldPath": "spec.containers{web}",
            },
            "type": "Normal", "reason": reason, "message": message,
            "source": {"component": "kubelet", "host": node},
            "reportingComponent": "kubelet", "reportingInstance": node,
            "firstTimestamp": now, "lastTimestamp": now, "count": 1,
        });
        Write::create(format!("/api/v1/namespaces/{}/events", self.namespace), &event)
    }
}
