//! Removes API servers whose identity Lease is gone from StorageVersions (KEP-2339). The API is alpha.
use crate::common::keyed::{Reconcile, done, enqueue_own, serve};
use crate::common::time::now;
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Outcome};
use keelson_client::{Client, DynamicObject, Event, ListParams, ObjectExt, Store, WorkQueue};
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};

const VERSIONS: Resource = Resource("internal.apiserver.k8s.io", "v1alpha1", "storageversions");
const LEASES: Resource = Resource("coordination.k8s.io", "v1", "leases");
const IDENTITIES: &str = "apiserver.kubernetes.io/identity=kube-apiserver";
const ALL_EQUAL: &str = "AllEncodingVersionsEqual";

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let leases = LEASES
        .filtered_informer(&ctx, "kube-system", ListParams::labels(IDENTITIES))
        .await;
    let versions = VERSIONS.informer(&ctx).await;
    let queue = WorkQueue::new("storage_version_garbage_collector_storageversions");
    enqueue_own(&versions, &queue);
    let (store, sender) = (versions.store(), queue.clone());
    leases.on_event(move |event| {
        if matches!(event, Event::Deleted(_)) {
            store.keys().iter().for_each(|name| sender.add(name.to_string()));
        }
    });
    let (client, versions) = (ctx.client.clone(), versions.store());
    serve(&ctx, &queue, Collector { client, versions }).await;
}

struct Collector {
    client: Client,
    versions: Store<DynamicObject>,
}

impl Reconcile for Collector {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(version) = self.versions.get(name) else {
            return Ok(None);
        };
        // A cache may lack the Lease of a server that has just started.
        let (leases, _) = LEASES
            .api(&self.client, "kube-system")
            .list(&ListParams::labels(IDENTITIES))
            .await?;
        let servers = items(&field(&version, "status")["storageVersions"]);
        let is_alive = |server: &&Value| leases.iter().any(|lease| lease.name() == text(&server["apiServerID"]));
        let alive: Vec<&Value> = servers.iter().filter(is_alive).collect();
        if alive.len() == servers.len() {
            Ok(None)
        } else if alive.is_empty() {
            done(
                VERSIONS
                    .api(&self.client, "")
                    .delete(name, &version.if_unchanged())
                    .await,
            )
        } else {
            done(
                VERSIONS
                    .replace_status(&self.client, &version, status(&version, &alive))
                    .await,
            )
        }
    }
}

/// The status of `version` with only these servers.
fn status(version: &DynamicObject, servers: &[&Value]) -> Value {
    let mut encodings = servers.iter().map(|server| &server["encodingVersion"]);
    let common = encodings.next().filter(|first| encodings.all(|other| other == *first));
    let (state, reason, message) = match common {
        Some(_) => ("True", "CommonEncodingVersionSet", "Common encoding version set"),
        None => ("False", "CommonEncodingVersionUnset", "Common encoding version unset"),
    };
    let mut conditions = items(&field(version, "status")["conditions"]).to_vec();
    if !conditions
        .iter()
        .any(|c| c["type"] == ALL_EQUAL && c["status"] == state)
    {
        conditions.retain(|c| c["type"] != ALL_EQUAL);
        conditions.push(
            json!({"type": ALL_EQUAL, "status": state, "reason": reason, "message": message,
            "observedGeneration": version.metadata.generation, "lastTransitionTime": now()}),
        );
    }
    json!({"storageVersions": servers, "commonEncodingVersion": common, "conditions": conditions})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_version_is_set_when_the_remaining_servers_agree() {
        let (v1, v2) = (json!({"encodingVersion": "v1"}), json!({"encodingVersion": "v2"}));
        for (servers, common, state) in [([&v1, &v1], Some("v1"), "True"), ([&v1, &v2], None, "False")] {
            let status = status(&DynamicObject::default(), &servers);
            assert_eq!(status["commonEncodingVersion"].as_str(), common);
            assert_eq!(status["conditions"][0]["status"], state);
        }
    }
}
