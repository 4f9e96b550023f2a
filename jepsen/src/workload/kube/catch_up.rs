//! A client of the catch-up with which a standby takes over. An old list and its catch-up are recorded as one consistent list.

use super::api::{Access, Api};
use super::client::{Client, ListAsk, Page};
use super::object::{revision, seen};
use crate::history::Kind;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Upstream's server ignores the parameter, and never ends the stream.
const TIMEOUT: Duration = Duration::from_secs(2);

async fn catch_up(api: Api, path: &str, old: Page) -> Option<Value> {
    let path = format!(
        "{path}?watch=true&allowWatchBookmarks=true&keelson.io/catchUp=true&resourceVersion={}",
        old.rv
    );
    let mut objects = BTreeMap::from_iter(old.items.into_iter().map(|object| (object.name.clone(), object)));
    let mut lines = api.stream(&path).await.ok()?.ok()?;
    loop {
        let event = lines.next().await.ok()??;
        let object = &event["object"];
        match event["type"].as_str()? {
            "BOOKMARK" if object["metadata"]["annotations"]["k8s.io/initial-events-end"] == "true" => {
                let items = Vec::from_iter(objects.values());
                return Some(json!({"rv": revision(object)?, "items": items, "more": false, "remaining": null}));
            }
            "BOOKMARK" => {}
            "DELETED" => drop(objects.remove(&seen(object)?.name)),
            "ADDED" | "MODIFIED" => objects.extend(seen(object).map(|object| (object.name.clone(), object))),
            _ => return None,
        }
    }
}

/// Catches up at changing servers until the run stops.
pub async fn run(mut client: Client, access: Access) {
    let consistent = json!({"rv": "", "match": "", "color": "", "limit": 0, "token": "", "walk": 0, "page": 0});
    let cached = ListAsk {
        rv: "0".into(),
        ..ListAsk::default()
    };
    while client.next().await {
        let server = client.any();
        let Ok(old) = client.list(server, &cached).await else {
            continue;
        };
        client.env.rest(super::informer::RETRY).await;
        client.line(Kind::Invoke, server, "list", consistent.clone(), None);
        let path = client.config_maps();
        match tokio::time::timeout(TIMEOUT, catch_up(Api::new(&access, server), &path, old)).await {
            Ok(Some(content)) => client.line(Kind::Ok, server, "list", content, None),
            _ => client.line(
                Kind::Fail,
                server,
                "list",
                consistent.clone(),
                Some("the catch-up did not end".into()),
            ),
        }
    }
}
