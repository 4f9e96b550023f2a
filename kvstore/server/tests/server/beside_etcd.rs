//! The same calls to a member of ours and to a real etcd, answers side by side.

use crate::beside;
use crate::common::etcd::{Etcd, connect};
use crate::common::{ours, requests};
use crate::script;

use beside::{Answer, BOUND, body, plain};
use keelson_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use script::{Call, Random};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

async fn call(channel: &Channel, call: Call) -> Answer {
    let mut kv = KvClient::new(channel.clone()).max_decoding_message_size(64 << 20);
    let mut lease = LeaseClient::new(channel.clone());
    match call {
        Call::Range(r) => plain(body(kv.range(r).await)),
        Call::RangeStream(r) => {
            let chunks: Result<Vec<_>, Status> = match kv.range_stream(r).await {
                Ok(stream) => stream.into_inner().collect().await,
                Err(status) => Err(status),
            };
            // How a range is cut into chunks depends on sizes; what it is, not.
            plain(chunks.map(|chunks| {
                let mut whole = pb::RangeResponse::default();
                for chunk in chunks.into_iter().filter_map(|c| c.range_response) {
                    whole.kvs.extend(chunk.kvs);
                    (whole.header, whole.more, whole.count) = (chunk.header, chunk.more, chunk.count);
                }
                whole
            }))
        }
        Call::Put(r) => plain(body(kv.put(r).await)),
        Call::Delete(r) => plain(body(kv.delete_range(r).await)),
        Call::Txn(r) => plain(body(kv.txn(r).await)),
        Call::Compact(r) => plain(body(kv.compact(r).await)),
        Call::Grant(r) => plain(body(lease.lease_grant(r).await)),
        Call::Revoke(r) => plain(body(lease.lease_revoke(r).await)),
        Call::TimeToLive(r) => plain(body(lease.lease_time_to_live(r).await).map(|mut r| {
            // A second may pass between the two.
            r.ttl = r.ttl.clamp(-1, 1);
            r.keys.sort();
            r
        })),
        Call::Leases => plain(body(lease.lease_leases(pb::LeaseLeasesRequest {}).await).map(|mut r| {
            r.leases.sort_by_key(|l| l.id);
            r
        })),
    }
}

/// All answers of a watch stream up to the answer to a refused creation at its end; events of one watcher joined,
/// because how they are cut into answers depends on the moment.
async fn watch(channel: &Channel, creates: &[pb::WatchCreateRequest]) -> Vec<String> {
    let mut seen = Vec::new();
    for create in creates {
        let (sender, receiver) = mpsc::channel(8);
        sender.send(requests::create(create.clone())).await.unwrap();
        let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(64 << 20);
        let mut answers = client.watch(ReceiverStream::new(receiver)).await.unwrap().into_inner();
        let mut events = Vec::new();
        let mut control = Vec::new();
        loop {
            let wait = if control.is_empty() {
                BOUND
            } else {
                Duration::from_millis(400)
            };
            let Ok(answer) = tokio::time::timeout(wait, answers.next()).await else {
                break;
            };
            let mut answer = answer.unwrap().unwrap();
            events.extend(std::mem::take(&mut answer.events));
            answer.fragment = false;
            if answer.created || answer.canceled {
                control.push(plain(Ok(answer)).unwrap());
            }
        }
        seen.push(format!("{create:?}: {control:#?} {events:#?}"));
    }
    seen
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn answers_are_those_of_a_real_etcd() {
    let etcd = Etcd::fresh(&[]);
    let (_dir, server) = ours::start().await;
    let theirs = connect(&etcd.url).await;
    let ours = connect(&ours::url(&server)).await;
    let mut random = Random::new(7);
    let mut calls = script::edges();
    calls.extend((0..script::random_request_count()).map(|_| script::random_call(&mut random)));
    let mut different = Vec::new();
    for (n, step) in calls.into_iter().enumerate() {
        let (a, b) = (call(&theirs, step.clone()).await, call(&ours, step.clone()).await);
        if a != b {
            different.push(format!("call {n}: {step:?}\n  etcd: {a:?}\n  ours: {b:?}"));
        }
        assert!(different.len() < 5, "{}", different.join("\n"));
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
    let read = KvClient::new(ours.clone()).range(requests::get("x")).await.unwrap();
    let now = read.into_inner().header.unwrap().revision;
    let creates = script::watches(now);
    let (a, b) = (watch(&theirs, &creates).await, watch(&ours, &creates).await);
    for (a, b) in a.iter().zip(&b) {
        assert_eq!(a, b, "left is etcd");
    }
    server.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn a_key_put_and_deleted_by_one_transaction_is_what_a_real_etcd_makes_of_it() {
    let etcd = Etcd::fresh(&[]);
    let (_dir, server) = ours::start().await;
    let theirs = connect(&etcd.url).await;
    let ours = connect(&ours::url(&server)).await;
    for step in script::overlaps() {
        let (a, b) = (call(&theirs, step.clone()).await, call(&ours, step.clone()).await);
        assert_eq!(a, b, "left is etcd: {step:?}");
    }
    let creates = [script::watcher_from(1)];
    let (a, b) = (watch(&theirs, &creates).await, watch(&ours, &creates).await);
    assert!(a[0].contains("k6"), "{a:?}");
    assert_eq!(a, b, "left is etcd");
    server.shutdown().await;
}
