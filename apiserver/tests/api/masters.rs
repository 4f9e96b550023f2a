//! Several servers as the endpoints of Service `kubernetes`, and one that takes over from another.
use super::allocation::erase;
use super::harness::{Cluster, Store, User, WAIT_MAX, until};
use super::*;
use http_body_util::BodyExt;
use keelson_apiserver::Server;
use keelson_client::transport::{BoxError, empty};
use std::net::TcpListener;
use std::time::Duration;

pub async fn await_endpoints(user: &User, wanted: &[&str]) {
    let lists = |list: &Value, pointer: &str| {
        let entries = list.as_array().into_iter().flatten();
        entries.map(|entry| entry.pointer(pointer).unwrap()).eq(wanted)
    };
    until(&format!("the endpoints are {wanted:?}"), async || {
        let endpoints = user.get("/api/v1/namespaces/default/endpoints/kubernetes").await.ok();
        let slice = user
            .get("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
            .await
            .ok();
        lists(&endpoints["subsets"][0]["addresses"], "/ip") && lists(&slice["endpoints"], "/addresses/0")
    })
    .await;
}

#[tokio::test]
async fn the_endpoints_follow_the_leases() {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Remote, |_| {}).await;
    let start = async |host: u8, ttl_seconds: Option<u64>| {
        c.second_server_with(|options| {
            options.advertise = ([192, 0, 2, host], 6443).into();
            options.master_lease_ttl = ttl_seconds.map(Duration::from_secs);
        })
        .await
    };
    let (stopping, lost, _unlisted) = tokio::join!(start(2, Some(600)), start(3, Some(2)), start(4, None));
    await_endpoints(&c.admin(), &["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    erase(&*c.storage(), "/registry/masterleases/192.0.2.1").await;
    drop(lost);
    await_endpoints(&c.admin(), &["192.0.2.1", "192.0.2.2"]).await;
    stopping.shutdown().await;
    await_endpoints(&c.admin(), &["192.0.2.1"]).await;
}

#[tokio::test]
async fn servers_start_together_on_an_empty_store() {
    let c = Cluster::start().await;
    c.server.shutdown().await;
    erase(&*c.storage(), "/registry/").await;
    let start = |host| {
        c.server_with(c.storage(), move |options| {
            options.advertise = ([192, 0, 2, host], 6443).into()
        })
    };
    let servers = futures::future::try_join_all([1, 2, 3].map(start)).await.unwrap();
    let admin = identity_mocks::admin_of(&servers[0]);
    await_endpoints(&admin, &["192.0.2.1", "192.0.2.2", "192.0.2.3"]).await;
    admin.get(&format!("{}/10.96.0.1", allocation::ADDRESSES)).await.ok();
}

#[tokio::test]
async fn a_server_finishes_its_requests_and_hands_its_listener_over() {
    let (c, listener) = (Cluster::start().await, TcpListener::bind("127.0.0.1:0").unwrap());
    let start = || Server::start_on(c.options.clone(), c.storage(), listener.try_clone().unwrap());
    let first = start().await.unwrap();
    let client = User::remote_admin(c.dir.path(), first.local_addr());
    let watch = http::Request::get(format!("{PODS}?watch=1")).body(empty()).unwrap();
    let watch = client.0.send(watch).await.unwrap().into_body();
    // The body of this request arrives only after the drain has ended the watch.
    let body = futures::stream::once(async {
        watch.collect().await?;
        Ok::<_, BoxError>(http_body::Frame::data(config_map("slow", json!({})).to_string().into()))
    });
    let slow = http::Request::post(CONFIG_MAPS).header("content-type", harness::JSON);
    let slow = client
        .0
        .send(slow.body(http_body_util::StreamBody::new(body).boxed()).unwrap());
    let drain = async {
        until("the request is in flight", async || {
            let page = client.metrics().await;
            page.contains("apiserver_current_inflight_requests{request_kind=\"mutating\"} 1")
        })
        .await;
        first.drain().await;
    };
    let (answer, ()) = tokio::join!(tokio::time::timeout(WAIT_MAX, slow), drain);
    assert_eq!(answer.unwrap().unwrap().status(), 201);

    let (waiting, path) = (
        User::remote_admin(c.dir.path(), first.local_addr()),
        format!("{CONFIG_MAPS}/slow"),
    );
    let (answer, _second) = tokio::join!(waiting.get(&path), start());
    answer.ok();
}
