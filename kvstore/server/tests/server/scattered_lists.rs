//! Lists of keys whose records lie all over the disk are the same with the value cache and without it.

use crate::common::ours::{connect, options};
use crate::common::requests::{everything, put, txn};
use keelson_kvstore::{Server, Tuning};
use keelson_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use pb::request_op::Request;
use std::path::Path;
use tokio_stream::StreamExt;

const KEYS: usize = 12_000;
const KEYS_PER_TRANSACTION: usize = 100;
/// Steps of this prime visit each key once, in no order.
const STRIDE: usize = 7919;

fn key(number: usize) -> String {
    format!("key-{number:05}")
}

fn value(number: usize) -> String {
    format!("{number:05}").repeat(100 + number % 300)
}

async fn start(dir: &Path, value_cache_bytes: usize) -> Server {
    let mut tuning = Tuning::default();
    tuning.value_cache_bytes = Some(value_cache_bytes);
    Server::start_with_tuning(options(dir), tuning).await.unwrap()
}

async fn check_lists(server: &Server) {
    let mut client = KvClient::new(connect(server).await).max_decoding_message_size(usize::MAX);
    for limit in [0, 500, 7000] {
        let request = pb::RangeRequest { limit, ..everything() };
        let whole = client.range(request.clone()).await.unwrap().into_inner();
        assert_eq!(whole.kvs.len(), if limit == 0 { KEYS } else { limit as usize });
        for (number, kv) in whole.kvs.iter().enumerate() {
            assert!(kv.key == key(number) && kv.value == value(number), "key {number}");
        }
        let stream = client.range_stream(request).await.unwrap().into_inner();
        let chunks: Vec<_> = stream
            .map(|chunk| chunk.unwrap().range_response.unwrap())
            .collect()
            .await;
        let last = chunks.last().unwrap();
        assert_eq!(
            (last.header, last.count, last.more),
            (whole.header, whole.count, whole.more)
        );
        assert!(chunks.iter().flat_map(|chunk| &chunk.kvs).eq(&whole.kvs));
    }
}

#[tokio::test]
async fn they_are_whole_with_no_cache_a_small_one_and_an_ample_one() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), 0).await;
    let mut client = KvClient::new(connect(&server).await);
    let order: Vec<usize> = (0..KEYS).map(|step| step * STRIDE % KEYS).collect();
    for numbers in order.chunks(KEYS_PER_TRANSACTION) {
        let puts = numbers
            .iter()
            .map(|number| Request::RequestPut(put(&key(*number), value(*number))));
        client.txn(txn(Vec::new(), puts.collect(), Vec::new())).await.unwrap();
    }
    server.shutdown().await;
    for value_cache_bytes in [0, 6 << 20, 64 << 20] {
        let server = start(dir.path(), value_cache_bytes).await;
        check_lists(&server).await;
        server.shutdown().await;
    }
}
