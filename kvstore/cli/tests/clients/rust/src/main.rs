//! The workload of `blackbox/other_clients.rs` for the crate etcd-client. The arguments are endpoints, as `HOST:PORT`.

use etcd_client::{Client, Compare, CompareOp, ConnectOptions, Error, PutOptions, ResponseHeader};
use etcd_client::{Txn, TxnOp, WatchOptions};
use std::time::Duration;
use tokio::time::sleep;

const LEASE_SECONDS: i64 = 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.expect("every response has a header").revision()
}

/// Reports a failure, if there was one, and waits before the next attempt.
async fn pause_after(result: Result<(), Error>) {
    if let Err(error) = result {
        println!("failed {:?}", error.to_string());
    }
    sleep(PAUSE).await;
}

/// Renews the lease until the stream ends.
async fn keep_lease_alive(mut client: Client, lease_id: i64) -> Result<(), Error> {
    let (mut keeper, mut responses) = client.lease_keep_alive(lease_id).await?;
    keeper.keep_alive().await?;
    while let Some(response) = responses.message().await? {
        println!("renewed {}", response.ttl());
        sleep(RENEWAL_INTERVAL).await;
        keeper.keep_alive().await?;
    }
    Ok(())
}

/// Reports events until the stream ends, and advances `start_revision` past each.
async fn watch_keys(mut client: Client, start_revision: &mut i64) -> Result<(), Error> {
    let options = WatchOptions::new().with_prefix().with_start_revision(*start_revision);
    let mut stream = client.watch("keys/", Some(options)).await?;
    while let Some(response) = stream.message().await? {
        for pair in response.events().iter().filter_map(|event| event.kv()) {
            println!("event {} {}", pair.key_str()?, pair.mod_revision());
            *start_revision = pair.mod_revision() + 1;
        }
    }
    Ok(())
}

/// Puts a key, reads it, and puts another in a transaction that depends on the first.
async fn write_and_read(mut client: Client, number: u64) -> Result<(), Error> {
    let key = format!("keys/put-{number}");
    let put = client.put(key.as_str(), key.as_str(), None).await?;
    println!("put {key} {}", revision(put.header()));

    let found = client.get(key.as_str(), None).await?;
    let value = found.kvs().first().map_or(Ok("missing"), |pair| pair.value_str())?;
    println!("get {key} {value}");

    let dependent_key = format!("keys/txn-{number}");
    let request = Txn::new()
        .when([Compare::value(key.as_str(), CompareOp::Equal, key.as_str())])
        .and_then([TxnOp::put(dependent_key.as_str(), "", None)]);
    let transaction = client.txn(request).await?;
    let succeeded = transaction.succeeded();
    println!("txn {dependent_key} {} {succeeded}", revision(transaction.header()));
    Ok(())
}

/// Runs until it is killed.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let endpoints: Vec<String> = std::env::args().skip(1).collect();
    let options = ConnectOptions::new().with_timeout(REQUEST_TIMEOUT);
    let mut client = Client::connect(endpoints, Some(options)).await?;
    let lease_id = client.lease_grant(LEASE_SECONDS, None).await?.id();
    let with_lease = PutOptions::new().with_lease(lease_id);
    let leased = client.put("leased", "", Some(with_lease)).await?;
    println!("started {}", revision(leased.header()));

    let renewals = async {
        loop {
            pause_after(keep_lease_alive(client.clone(), lease_id).await).await;
        }
    };
    let events = async {
        let mut start_revision = revision(leased.header()) + 1;
        loop {
            pause_after(watch_keys(client.clone(), &mut start_revision).await).await;
        }
    };
    let writes = async {
        for number in 0.. {
            pause_after(write_and_read(client.clone(), number).await).await;
        }
    };
    tokio::join!(renewals, events, writes);
    Ok(())
}
