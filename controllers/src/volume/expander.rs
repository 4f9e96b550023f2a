//! Reports that a grown claim waits for its driver's resizer. There is no built-in plugin that could expand a volume.
use crate::common::Context;
use keelson_client::Event;
use keelson_client::events::object_ref;
use keelson_machinery::quantity::Quantity;
use keelson_volumes::{Claim, ClaimExt, storage};

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let claims = super::claims(&ctx).await;
    let events = ctx.events.clone();
    claims.on_event(move |event| {
        let (before, claim) = match event {
            Event::Added(claim) => (None, claim),
            Event::Updated(old, claim) => (awaited_size(old), claim),
            Event::Deleted(_) => return,
        };
        if awaited_size(claim) > before {
            let message = "waiting for an external controller to expand this PVC";
            events.event(&object_ref(&**claim), "Normal", "ExternalExpanding", message.into());
        }
    });
    std::future::pending().await
}

/// The request of a bound claim, if it exceeds the capacity.
fn awaited_size(claim: &Claim) -> Option<Quantity> {
    let capacity = storage(claim.status.as_ref()?.capacity.as_ref());
    Some(claim.request()).filter(|request| claim.phase() == "Bound" && *request > capacity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;
    use serde_json::json;

    #[test]
    fn only_a_bound_claim_below_its_request_awaits_expansion() {
        for (phase, size, awaits) in [
            ("Bound", "1G", true),
            ("Bound", "1024Mi", false),
            ("Pending", "0", false),
        ] {
            let status = json!({"status": {"phase": phase, "capacity": {"storage": size}}});
            let claim = patched(
                json!({"spec": {"resources": {"requests": {"storage": "1Gi"}}}}),
                &status,
            );
            assert_eq!(awaited_size(&claim).is_some(), awaits, "{status}");
        }
    }
}
