//! A worker and Events. `kubectl describe`, the history and the problems show an Event as a fact about its object.

use super::{Restriction, Write};
use crate::core_object;
use keelson_machinery::meta;
use keelson_machinery::patch::merge_patch;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use serde_json::{Value, json};

/// Returns the machines that an Event of either API group names as its source.
fn source_hosts(event: &Value) -> impl Iterator<Item = &str> {
    let fields = [
        &event["source"]["host"],
        &event["deprecatedSource"]["host"],
        &event["reportingInstance"],
    ];
    fields.into_iter().map(text).filter(|host| !host.is_empty())
}

/// Returns the reference to the object that an Event of either API group is about.
fn subject(event: &Value) -> &Value {
    event.get("involvedObject").unwrap_or(&event["regarding"])
}

/// Names a worker as the source of an Event that names none, so that it does not pass for one of the control plane.
pub(super) fn name_source(event: &mut Value, node: &str) {
    if source_hosts(event).next().is_none() {
        let field = if event.get("involvedObject").is_some() {
            "source"
        } else {
            "deprecatedSource"
        };
        merge_patch(event, &json!({field: {"host": node}}));
    }
}

impl Restriction {
    /// Refuses an Event that poses as another's, or that is about another node or one of its pods.
    pub(super) async fn event(&self, write: &Write<'_>) -> Result<(), ApiError> {
        if !write.old.is_null() && !source_hosts(write.old).any(|host| host == write.node) {
            return write.refuse("change an Event that it has not written");
        }
        if source_hosts(write.new).next().is_none() {
            return write.refuse("remove its name from an Event");
        }
        if let Some(host) = source_hosts(write.new).find(|host| *host != write.node) {
            return write.refuse(format!("write an Event in the name of {host:?}"));
        }

        let subject = subject(write.new);
        let name = text(&subject["name"]);
        let namespace = write.request.namespace;
        let uid = text(&subject["uid"]);
        match text(&subject["kind"]) {
            "Node" if name != write.node => write.refuse(format!("write an Event about node {name:?}")),
            "Pod" if !self.objects.is_pod_known_on_node(namespace, name, uid, write.node) => {
                let pod = core_object(&self.objects, "pods", namespace, name).await?;
                // The kubelet's last Events come after the pod's deletion, and its name may belong to a new pod by then.
                let pod = pod.filter(|pod| uid.is_empty() || uid == meta::uid(pod));
                match pod {
                    Some(pod) if pod["spec"]["nodeName"] != write.node => {
                        write.refuse(format!("write an Event about pod {name:?}, which is not on it"))
                    }
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}
