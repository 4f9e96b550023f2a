//! Binds claims to volumes, asks external provisioners for new volumes, and releases those whose claim is gone.
//!
//! A binding takes four writes: the volume's `claimRef`, its phase, the claim's `volumeName`, its phase. The first
//! decides, since it conflicts with any rival. After a crash the next reconcile makes the remaining ones.
mod claims;
mod plan;
#[cfg(test)]
mod tests;
mod volumes;

use super::{BY_CLAIM, claim_keys};
use crate::common::keyed::{enqueue, enqueue_later, enqueue_own, keys, serve};
use crate::common::{Context, key, pods};
use keelson_client::{Event, ObjectExt, WorkQueue};
use keelson_volumes::{Claim, ClaimExt, Volume};

/// Finds free volumes, and claims without a volume, by class.
const UNBOUND_BY_CLASS: &str = "unbound-class";
/// Finds claims by the volume that they name.
const BY_VOLUME: &str = "volume";

/// Runs the binder until it is dropped.
pub async fn run(ctx: Context) {
    let (claims, volumes, pods, classes) = tokio::join!(
        super::claims(&ctx),
        super::volumes(&ctx),
        super::pods(&ctx),
        super::classes(&ctx)
    );
    claims
        .store()
        .add_index(BY_VOLUME, |c| Vec::from_iter(c.volume_name().map(str::to_owned)));
    claims.store().add_index(UNBOUND_BY_CLASS, class_of_unbound_claim);
    volumes.store().add_index(UNBOUND_BY_CLASS, class_of_free_volume);

    let claim_queue = WorkQueue::new("claims");
    enqueue_own(&claims, &claim_queue);
    let store = claims.store();
    enqueue(&volumes, &claim_queue, move |v| {
        keys(store.by_index(BY_VOLUME, v.name()))
            .into_iter()
            .chain(v.claim_key())
    });
    let (store, queue) = (claims.store(), claim_queue.clone());
    volumes.on_event(move |event| {
        let volume = event.object();
        if volume.is_free() && !matches!(event, Event::Deleted(_)) {
            let waiting = store.by_index(UNBOUND_BY_CLASS, volume.class());
            waiting.iter().for_each(|claim| queue.add(key(&claim.metadata)));
        }
    });
    let store = claims.store();
    enqueue(&classes, &claim_queue, move |class| {
        // Claims without a class may have a default now.
        [class.name(), ""]
            .map(|name| keys(store.by_index(UNBOUND_BY_CLASS, name)))
            .concat()
    });
    enqueue_later(&pods, &claim_queue, |pod| match pods::node_name(pod) {
        "" => claim_keys(pod),
        _ => Vec::new(),
    });

    let volume_queue = WorkQueue::new("volumes");
    enqueue_own(&volumes, &volume_queue);
    let store = volumes.store();
    enqueue(&claims, &volume_queue, move |c| {
        keys(store.by_index(BY_CLAIM, &key(&c.metadata)))
    });

    let of_claims = claims::Claims {
        ctx: ctx.clone(),
        claims: claims.store(),
        volumes: volumes.store(),
        pods: pods.store(),
        classes: classes.store(),
    };
    let of_volumes = volumes::Volumes {
        ctx: ctx.clone(),
        claims: claims.store(),
        volumes: volumes.store(),
    };
    tokio::join!(
        serve(&ctx, &claim_queue, of_claims),
        serve(&ctx, &volume_queue, of_volumes)
    );
}

fn class_of_unbound_claim(claim: &Claim) -> Vec<String> {
    match claim.volume_name() {
        None => vec![claim.class().unwrap_or_default().to_owned()],
        Some(_) => Vec::new(),
    }
}

fn class_of_free_volume(volume: &Volume) -> Vec<String> {
    Vec::from_iter(volume.is_free().then(|| volume.class().to_owned()))
}
