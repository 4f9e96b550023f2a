//! The node's heartbeat: a Lease in `kube-node-lease` (KEP-589).
use crate::Result;
use crate::agent::Agent;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta, OwnerReference};
use keelson_client::{Api, Patch, PatchParams};
use keelson_stdx::Backoff;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

const NAMESPACE: &str = "kube-node-lease";
const RETRY_AFTER: Duration = Duration::from_millis(200);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7);

/// Renews for ever; the caller aborts the task.
pub async fn keep(agent: Arc<Agent>) {
    let mut backoff = Backoff::new(RETRY_AFTER, RETRY_AFTER_MAX);
    loop {
        let wait = match renew(&agent).await {
            Ok(()) => {
                backoff.reset();
                Duration::from_secs(agent.options.registration.lease_seconds.into()) / 4
            }
            Err(e) => {
                tracing::warn!(error = %e, "renew the node's Lease");
                backoff.next_pause()
            }
        };
        tokio::time::sleep(wait).await;
    }
}

async fn renew(agent: &Agent) -> Result<()> {
    let api = Api::<Lease>::namespaced(agent.client.clone(), NAMESPACE);
    let name = &agent.options.node_name;
    let now = MicroTime(Timestamp::now());
    let spec = LeaseSpec {
        holder_identity: Some(name.clone()),
        lease_duration_seconds: Some(agent.options.registration.lease_seconds.into()),
        renew_time: Some(now),
        ..Default::default()
    };
    let patch = Patch::Merge(json!({ "spec": spec }));
    match api.patch(name, &PatchParams::default(), &patch).await {
        Ok(_) => return Ok(()),
        Err(e) if e.is_not_found() => {}
        Err(e) => return Err(e.into()),
    }
    // The Node may have been replaced, and the garbage collector deletes a Lease whose owner is gone.
    let Some(node) = Api::<Node>::all(agent.client.clone()).get_opt(name).await? else {
        return Ok(());
    };
    let lease = Lease {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            namespace: Some(NAMESPACE.to_owned()),
            owner_references: Some(vec![OwnerReference {
                api_version: "v1".to_owned(),
                kind: "Node".to_owned(),
                name: name.clone(),
                uid: node.metadata.uid.unwrap_or_default(),
                ..Default::default()
            }]),
            ..Default::default()
        },
        spec: Some(spec),
    };
    api.create(&lease).await?;
    Ok(())
}
