//! Watches with projections and in batches, through the real informer.
use super::harness::{Cluster, User, until};
use futures::StreamExt;
use http_body_util::{BodyStream, StreamBody};
use k8s_openapi::api::core::v1::ConfigMap;
use keelson_client::informer::InformerHandle;
use keelson_client::transport::BoxError;
use keelson_client::{Api, Body, Client, Event, Informer, ListParams, ObjectExt, Transport};
use keelson_machinery::tree::items;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio_util::sync::CancellationToken;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Leads to one server at a time, and counts what passes.
#[derive(Default)]
struct Switch {
    server: tokio::sync::watch::Sender<Option<(Arc<dyn Transport>, CancellationToken)>>,
    lists: AtomicUsize,
    bytes: Arc<AtomicUsize>,
}

impl Switch {
    /// Ends the open watches. Without a server, new ones wait.
    fn lead_to(&self, user: Option<User>) {
        if let Some((_, open)) = self
            .server
            .send_replace(user.map(|user| (user.0, CancellationToken::new())))
        {
            open.cancel();
        }
    }

    async fn follow(self: &Arc<Self>, selector: &str, is_batched: bool) -> InformerHandle<ConfigMap> {
        const FIELDS: &str = "metadata(uid),data";
        let params = ListParams {
            label_selector: selector.into(),
            ..ListParams::default()
        };
        let informer = Informer::new(Api::namespaced(Client::new(self.clone(), "test"), "default"), params);
        let informer = if is_batched {
            informer.batched(FIELDS)
        } else {
            informer.with_fields(FIELDS)
        };
        let running = informer.run(CancellationToken::new());
        until("the list", async || running.has_synced()).await;
        running
    }
}

#[async_trait::async_trait]
impl Transport for Switch {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let (server, open) = self
            .server
            .subscribe()
            .wait_for(Option::is_some)
            .await?
            .clone()
            .ok_or("no server")?;
        self.lists
            .fetch_add(request.uri().to_string().contains("sendInitialEvents").into(), Relaxed);
        let bytes = self.bytes.clone();
        Ok(server.send(request).await?.map(|body| {
            let frames = BodyStream::new(body)
                .take_until(open.cancelled_owned())
                .inspect(move |frame| {
                    bytes.fetch_add(
                        frame
                            .iter()
                            .filter_map(|frame| frame.data_ref())
                            .map(|data| data.len())
                            .sum(),
                        Relaxed,
                    );
                });
            Body::new(StreamBody::new(frames))
        }))
    }
}

async fn change_at_random(admin: &User, rng: &mut StdRng, times: usize) {
    for _ in 0..times {
        let (name, colour) = (
            format!("m{}", rng.random_range(0..6)),
            ["red", "blue"][rng.random_range(0..2)],
        );
        let (path, key) = (
            format!("{MAPS}/{name}"),
            format!("a-long-key-{}", rng.random_range(0..4)),
        );
        let response = match rng.random_range(0..8) {
            0 => admin.delete(&path).await,
            1 | 2 => {
                admin
                    .post(MAPS, json!({"metadata": {"name": name, "labels": {"colour": colour}}}))
                    .await
            }
            3 => {
                admin
                    .patch(&path, "merge", json!({"metadata": {"labels": {"colour": colour}}}))
                    .await
            }
            _ => admin.patch(&path, "merge", json!({"data": {key: colour}})).await,
        };
        assert!([200, 201, 404, 409].contains(&response.code), "{}", response.text());
    }
}

#[tokio::test]
async fn informers_agree_with_the_store_across_servers_and_restarts_without_a_second_list() {
    let (c, switch, rng) = (
        Cluster::start().await,
        Arc::new(Switch::default()),
        &mut StdRng::seed_from_u64(1),
    );
    let (admin, mut servers, mut informers) = (c.admin(), Vec::new(), Vec::new());
    switch.lead_to(Some(c.admin()));
    for round in 0..6 {
        for (selector, is_batched) in [("", true), ("colour=red", true), ("colour=blue", false)] {
            let (informer, ()) = tokio::join!(switch.follow(selector, is_batched), change_at_random(&admin, rng, 8));
            informers.push((selector, informer));
        }
        switch.lead_to(None);
        change_at_random(&admin, rng, 25).await;
        if round % 2 == 0 {
            // Its cache loads after these changes, as after a restart.
            let server = c.second_server().await;
            switch.lead_to(Some(User(server.transport("admin", &["system:masters"]))));
            servers.push(server);
        } else {
            switch.lead_to(Some(c.admin()));
        }
        change_at_random(&admin, rng, 3).await;
        for (selector, informer) in &informers {
            let list = admin.get(&format!("{MAPS}?labelSelector={selector}")).await.ok();
            let wanted = Vec::from_iter(
                items(&list["items"])
                    .iter()
                    .map(|map| json!([map["metadata"]["uid"], map["data"]])),
            );
            let held = || Vec::from_iter(informer.store().list().iter().map(|map| json!([map.uid(), map.data])));
            until(&format!("round {round}, {selector:?}"), async || held() == wanted).await;
        }
    }
    assert_eq!(switch.lists.load(Relaxed), informers.len());
}

#[tokio::test]
async fn a_batch_has_only_the_difference_and_a_compacted_past_ends_in_a_list() {
    let (c, switch) = (Cluster::start().await, Arc::new(Switch::default()));
    let (admin, path) = (c.admin(), format!("{MAPS}/a"));
    let data = serde_json::Map::from_iter((0..500).map(|n| (format!("key-{n}"), (n * 7919).to_string().into())));
    admin
        .create(MAPS, json!({"metadata": {"name": "a"}, "data": data}))
        .await;
    switch.lead_to(Some(c.admin()));
    let (informer, seen) = (switch.follow("", true).await, Arc::new(Mutex::new(String::new())));
    let log = seen.clone();
    informer.on_event(move |event| {
        log.lock().push(match event {
            Event::Added(_) => '+',
            Event::Updated(..) => '~',
            Event::Deleted(_) => '-',
        })
    });
    let sees = async |events: &str| until(events, async || *seen.lock() == events).await;

    switch.bytes.store(0, Relaxed);
    admin
        .merge(&path, json!({"metadata": {"labels": {"outside": "the-projection"}}}))
        .await;
    admin.merge(&path, json!({"data": {"key-250": "new"}})).await;
    sees("+~").await;
    assert!(switch.bytes.load(Relaxed) < 80, "{:?}", switch.bytes);

    switch.lead_to(None);
    admin.delete(&path).await.ok();
    admin.create(MAPS, json!({"metadata": {"name": "a"}})).await;
    switch.lead_to(Some(c.admin()));
    sees("+~-+").await;

    switch.lead_to(None);
    admin.delete(&path).await.ok();
    admin.create(MAPS, json!({"metadata": {"name": "b"}})).await;
    c.storage()
        .compact(c.storage().current_revision().await.unwrap())
        .await
        .unwrap();
    let second = c.second_server().await;
    switch.lead_to(Some(User(second.transport("admin", &["system:masters"]))));
    sees("+~-+-+").await;
    assert_eq!(switch.lists.load(Relaxed), 2);
}

#[tokio::test]
async fn projections_are_for_components_and_open_nothing() {
    let c = Cluster::start().await;
    let (admin, tenant) = (c.admin(), c.user("tenant", &[]));
    admin
        .create(MAPS, json!({"metadata": {"name": "a"}, "data": {"k": "v"}}))
        .await;
    let watch = |fields| format!("{MAPS}?watch=true&includeDamaged=true&keelson.io/fields={fields}");
    assert!(admin.watch(&watch("metadata")).await.next().await["object"]["data"].is_null());
    admin
        .get(&watch("date"))
        .await
        .assert_refused(400, "ConfigMap has no field \"date\"");
    let batches = format!("{},application/json", keelson_machinery::batch::MEDIA_TYPE);
    for user in [&tenant, &c.node("n")] {
        assert_eq!(user.get_as(&watch("data"), &batches).await.code, 403);
    }
    let binding = json!({"metadata": {"name": "t"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "tenant"}]});
    admin
        .create(
            "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings",
            binding,
        )
        .await;
    tenant.until_code(MAPS, 200).await;
    assert_eq!(
        tenant.watch(&watch("metadata")).await.next().await["object"]["data"]["k"],
        "v"
    );
}
