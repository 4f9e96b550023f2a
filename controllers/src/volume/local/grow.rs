//! Grows a volume to its claim's request: first the directory's limit, then the volume, then the claim's status.

use super::{Claims, Provisioner, RETRY, plan};
use crate::common::Outcome;
use crate::common::keyed::done;
use keelson_client::{Api, ObjectExt, Patch, PatchParams};
use keelson_volumes::{Claim, ClaimExt, storage};
use serde_json::json;

/// Whether the claim is bound to a volume that was provisioned for it, and requests more than it has.
pub fn is_wanted(claim: &Claim) -> bool {
    let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref());
    capacity.is_some() && claim.request() > storage(capacity) && claim.volume_name() == Some(&plan::volume_name(claim))
}

impl Provisioner {
    pub(super) async fn grow(&self, name: &str) -> Outcome {
        let claim = self
            .claims
            .by_index(super::BY_VOLUME, name)
            .pop()
            .filter(|claim| is_wanted(claim));
        let volume = self
            .volumes
            .get(name)
            .filter(|volume| volume.annotation(plan::NODE).is_some());
        let Some((claim, volume)) = claim.zip(volume) else {
            return Ok(None);
        };
        let (capacity, params) = (Some(&volume.spec.capacity), PatchParams::default());
        if storage(capacity) >= claim.request() {
            // A worker may not write a claim that none of its pods uses.
            if self.served == Claims::Placed {
                return Ok(None);
            }
            let patch = json!({"metadata": {"resourceVersion": claim.metadata.resource_version}, "status": {"capacity": capacity}});
            let claims = Api::<Claim>::namespaced(
                self.ctx.client.clone(),
                claim.metadata.namespace.as_deref().unwrap_or_default(),
            );
            return done(
                claims
                    .patch_status(claim.name(), &params, &Patch::Merge(patch))
                    .await
                    .map(drop),
            );
        }
        if volume.annotation(plan::NODE) != Some(&self.node) {
            return Ok(None);
        }
        let (from, to) = (storage(capacity).value(), claim.request().value());
        if let Err(error) = self
            .on_disk(name, move |directories, name| directories.grow(name, from, to))
            .await
        {
            self.ctx
                .event(&*claim, "Warning", "VolumeResizeFailed", error.to_string());
            return Ok(Some(RETRY));
        }
        let size = claim
            .spec()
            .resources
            .as_ref()
            .and_then(|resources| resources.requests.as_ref()?.get("storage"));
        self.api()
            .patch(
                name,
                &params,
                &Patch::Merge(json!({"spec": {"capacity": {"storage": size}}})),
            )
            .await?;
        self.ctx.event(
            &*claim,
            "Normal",
            "VolumeResizeSuccessful",
            "Resize volume succeeded".to_owned(),
        );
        Ok(None)
    }
}
