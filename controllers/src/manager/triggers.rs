//! Waits for the first object of a resource, so that a controller of unused kinds costs one idle watch and no cache.
use crate::common::untyped::gvr;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, select_all};
use keelson_client::informer::{Change, follow_metadata};
use keelson_client::{Client, DynamicApi, GroupVersionResource, ListParams};
use std::collections::HashMap;
use tokio_util::sync::CancellationToken;

/// Controllers that wait for the same resource share a watch, which ends when none waits for it any more.
pub struct Triggers {
    client: Client,
    watches: HashMap<&'static str, Shared<BoxFuture<'static, ()>>>,
}

impl Triggers {
    pub fn new(client: Client) -> Self {
        Triggers {
            client,
            watches: HashMap::new(),
        }
    }

    /// Resolves when one of `triggers` has an object; at once if the list is empty.
    pub fn any(&mut self, triggers: &[&'static str]) -> BoxFuture<'static, ()> {
        if triggers.is_empty() {
            return std::future::ready(()).boxed();
        }
        let watches = triggers.iter().map(|&trigger| {
            let start = || first_object(self.client.clone(), trigger).boxed().shared();
            self.watches.entry(trigger).or_insert_with(start).clone()
        });
        select_all(watches).map(drop).boxed()
    }
}

/// Splits `[group/]version/resource[?field selector]`.
pub fn parse(trigger: &str) -> (GroupVersionResource, Option<&str>) {
    let (path, fields) = trigger.split_once('?').map_or((trigger, None), |(p, f)| (p, Some(f)));
    let mut parts = path.rsplit('/');
    let [resource, version, group] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    (gvr(group, version, resource), fields)
}

async fn first_object(client: Client, trigger: &'static str) {
    let (gvr, fields) = parse(trigger);
    let params = fields.map(ListParams::fields).unwrap_or_default();
    let found = CancellationToken::new();
    let signal = found.clone();
    let watch = follow_metadata(DynamicApi::new(client, gvr, None), params, move |change| {
        if !matches!(change, Change::Listed(all) if all.is_empty()) {
            signal.cancel();
        }
    });
    found.run_until_cancelled(watch).await;
}
