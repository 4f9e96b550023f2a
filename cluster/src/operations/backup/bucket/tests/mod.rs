//! The bucket against a server that fails in each way that S3 documents.

mod server;

use super::*;
use crate::operations::backup::s3;
use server::{Fault, Server};
use std::io::{Read, Seek};

const TRANSIENT_FAULTS: [Fault; 12] = [
    Fault::Error(500, "InternalError"),
    Fault::Error(502, "BadGateway"),
    Fault::Error(503, "SlowDown"),
    Fault::Error(504, "GatewayTimeout"),
    Fault::Error(429, "TooManyRequests"),
    Fault::Error(400, "RequestTimeout"),
    Fault::Error(400, "IncompleteBody"),
    Fault::LostRequest,
    Fault::LostResponse,
    Fault::CutResponse,
    Fault::StalledResponse,
    Fault::DamagedPart,
];
const DIRECTORY: &str = "my cluster/a+b";

fn bucket(server: &Server) -> Bucket {
    let options = MasterOptions {
        etcd_s3_endpoint: Some(server.address.as_str().into()),
        etcd_s3_insecure: true,
        etcd_s3_bucket: Some("backups".into()),
        etcd_s3_folder: Some(format!("/{DIRECTORY}/")),
        etcd_s3_access_key: Some("access".into()),
        etcd_s3_secret_key: Some("secret".into()),
        etcd_s3_proxy: Some("none".into()),
        etcd_s3_timeout: Some("1s".into()),
        ..MasterOptions::default()
    };
    Bucket {
        part_bytes_min: 40_000,
        ..Bucket::with_pauses(&options, None, [1, 2].map(Duration::from_millis)).unwrap()
    }
}

fn content() -> Vec<u8> {
    (0..25_000u32).flat_map(u32::to_le_bytes).collect()
}

fn backup() -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&content()).unwrap();
    file.rewind().unwrap();
    file
}

async fn download(bucket: &Bucket, name: &str) -> Result<Vec<u8>> {
    let mut file = tempfile::tempfile().unwrap();
    bucket.get(name, &file).await?;
    let mut bytes = Vec::new();
    file.rewind().unwrap();
    file.read_to_end(&mut bytes).unwrap();
    Ok(bytes)
}

fn add_objects(server: &Server, names: &[&str]) {
    let objects = names.iter().map(|name| (format!("{DIRECTORY}/{name}"), vec![0]));
    server.contents.lock().objects.extend(objects);
}

async fn names(bucket: &Bucket) -> Vec<String> {
    bucket.list().await.unwrap().into_iter().map(|(name, _)| name).collect()
}

/// Uses every operation, and lets the request with this number fail. Returns the number of requests.
async fn use_every_operation(failing: usize, fault: Fault) -> usize {
    let server = Server::start().await;
    add_objects(&server, &["older", "oldest"]);
    let mut numbers = 1..;
    server.fail(move |_| (numbers.next() == Some(failing)).then_some(fault));
    let bucket = bucket(&server);
    let case = format!("request {failing}, {fault:?}");
    bucket.put("new", backup()).await.expect(&case);
    assert_eq!(names(&bucket).await, ["new", "older", "oldest"], "{case}");
    assert!(download(&bucket, "new").await.expect(&case) == content(), "{case}");
    bucket.delete("oldest").await.expect(&case);
    let contents = server.contents.lock();
    assert_eq!((contents.objects.len(), contents.uploads.len()), (2, 0), "{case}");
    contents.requests
}

#[tokio::test]
async fn each_request_survives_each_transient_fault() {
    let requests = use_every_operation(0, Fault::LostRequest).await;
    assert!(requests >= 9, "{requests}");
    let cases = (1..=requests).map(|failing| async move {
        for fault in TRANSIENT_FAULTS {
            use_every_operation(failing, fault).await;
        }
    });
    futures::future::join_all(cases).await;
    // S3 may report that an upload could not be completed after it has sent the status 200.
    use_every_operation(5, Fault::Error(200, "InternalError")).await;
}

#[tokio::test]
async fn a_download_continues_as_long_as_it_advances() {
    let server = Server::start().await;
    let bucket = bucket(&server);
    bucket.put("new", backup()).await.unwrap();
    let mut cuts = 0..RETRIES_MAX + 5;
    server.fail(move |_| cuts.next().map(|_| Fault::CutResponse));
    assert!(download(&bucket, "new").await.unwrap() == content());
}

#[tokio::test]
async fn a_lasting_fault_is_named_and_leaves_no_part_behind() {
    for (fault, message, attempts) in [
        (Fault::Error(403, "AccessDenied"), "AccessDenied: refused", 1),
        (Fault::Error(503, "SlowDown"), "SlowDown: refused", 10),
        (Fault::Error(400, "RequestTimeout"), "RequestTimeout: refused", 10),
    ] {
        let server = Server::start().await;
        server.fail(move |request| (request.query.get("partNumber")? == "2").then_some(fault));
        let failure = bucket(&server).put("new", backup()).await.unwrap_err();
        assert_eq!(
            failure.to_string(),
            format!("upload s3://backups/{DIRECTORY}/new: {message}")
        );
        let contents = server.contents.lock();
        assert!(contents.objects.is_empty() && contents.uploads.is_empty());
        assert_eq!(contents.requests, 3 + attempts);
    }
}

#[tokio::test]
async fn an_interrupted_upload_leaves_no_part_behind() {
    let server = Server::start().await;
    let second_part = Arc::new(tokio::sync::Notify::new());
    let interruption = second_part.clone();
    server.fail(move |request| {
        (request.query.get("partNumber")? == "2").then(|| {
            second_part.notify_one();
            Fault::LostRequest
        })
    });
    let interrupted = async {
        interruption.notified().await;
        Ok(())
    };
    let outcome = bucket(&server).put_until("new", backup(), interrupted).await;
    assert_eq!(outcome.unwrap_err().to_string(), "the upload was interrupted");
    let contents = server.contents.lock();
    assert!(contents.objects.is_empty() && contents.uploads.is_empty());
}

#[tokio::test]
async fn parts_that_cannot_be_deleted_are_reported() {
    let server = Server::start().await;
    server.fail(|request| (request.method != "POST").then_some(Fault::Error(403, "AccessDenied")));
    let failure = bucket(&server).put("new", backup()).await.unwrap_err().to_string();
    assert!(
        failure.contains("AccessDenied: refused; its parts could not be deleted"),
        "{failure}"
    );
}

const SERIES: [&str; 3] = [
    "scheduled-one-1Z.backup",
    "scheduled-one-2Z.backup",
    "scheduled-one-3Z.backup",
];

#[tokio::test]
async fn an_upload_counts_although_old_backups_cannot_be_deleted() {
    let server = Server::start().await;
    add_objects(&server, &SERIES[..2]);
    server.fail(|request| (request.method == "DELETE").then_some(Fault::Error(403, "AccessDenied")));
    let bucket = bucket(&server);
    let uploaded = s3::upload(&bucket, SERIES[2], backup(), 1).await.unwrap();
    assert!(uploaded.pruning.unwrap_err().to_string().contains("AccessDenied"));
    assert_eq!(names(&bucket).await, SERIES);
}

#[tokio::test]
async fn a_full_bucket_is_pruned_down_to_the_retention_and_no_further() {
    let server = Server::start().await;
    add_objects(&server, &SERIES);
    add_objects(&server, &["manual-one-1Z.backup", "scheduled-two-1Z.backup"]);
    server.fail(|request| (request.method == "PUT").then_some(Fault::Error(403, "QuotaExceeded")));
    let bucket = bucket(&server);
    for _ in 0..3 {
        assert!(
            s3::upload(&bucket, "scheduled-one-4Z.backup", backup(), 2)
                .await
                .is_err()
        );
    }
    let kept = ["manual-one-1Z.backup", SERIES[1], SERIES[2], "scheduled-two-1Z.backup"];
    assert_eq!(names(&bucket).await, kept);
}
