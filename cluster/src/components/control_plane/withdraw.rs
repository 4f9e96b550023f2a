//! Releases what a lost or removed control-plane node holds, so that nobody waits for it to expire.

use crate::state::control_plane::Entry;
use k8s_openapi::api::coordination::v1::Lease;
use keelson_client::{Api, Client, ListParams};
use keelson_kvstore::Kv;
use keelson_proto::etcdserverpb::DeleteRangeRequest;
use keelson_stdx::failure::{Context, Result};

/// Removes the node from Service `kubernetes`. An API server that is alive adds itself again.
pub async fn endpoint(store: &Kv, master: &Entry) -> Result<()> {
    let request = DeleteRangeRequest {
        key: format!("/registry/masterleases/{}", master.api.ip()).into(),
        ..Default::default()
    };
    let deleted = store.delete_range(request).await;
    deleted
        .map(drop)
        .context(|| format!("take {} out of Service kubernetes", master.node))
}

/// Releases the Leases that the node holds. That is safe only once it is no longer a member, and therefore cannot
/// write.
pub async fn leases(admin: &Client, master: &Entry) -> Result<()> {
    let api = Api::<Lease>::namespaced(admin.clone(), "kube-system");
    for mut lease in api
        .list(&ListParams::default())
        .await
        .context(|| "list the Leases")?
        .items
    {
        let holder = &mut lease.spec.get_or_insert_default().holder_identity;
        if holder
            .take_if(|holder| *holder == super::election::identity(&master.node))
            .is_some()
        {
            let name = lease.metadata.name.clone().unwrap_or_default();
            api.replace(&name, &lease)
                .await
                .context(|| format!("release Lease {name}"))?;
        }
    }
    Ok(())
}
