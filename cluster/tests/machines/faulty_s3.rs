//! Backups to an S3 that fails. `cluster/tests/operator/s3.sh` has those to a real server.

#[allow(dead_code, reason = "the unit tests use the other faults")]
#[path = "../../src/operations/backup/bucket/tests/server.rs"]
mod server;

use crate::database::DATA;
use crate::harness::{Case, Lab, Machine, WAIT, alone, eventually};
use serde_json::json;
use server::{Fault, Request, Server};

const DENIED: Fault = Fault::Error(403, "AccessDenied");
const UPLOAD_WARNING: &str = "has not reached S3";
const PRUNING_WARNING: &str = "backups reach S3, but old ones are not deleted";

pub fn cases() -> Vec<Case> {
    vec![alone("operator: backups in an S3 that fails", all)]
}

fn all() {
    let lab = Lab::new();
    let master = lab.add("master");
    let (_runtime, server) = master.in_network(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let server = runtime.block_on(Server::start());
        (runtime, server)
    });
    let settings = json!({
        "token": "shared", "etcd-s3": true, "etcd-s3-endpoint": format!("http://{}", server.address),
        "etcd-s3-bucket": "backups", "etcd-s3-retention": 1, "etcd-snapshot-retention": 1000,
    });
    master.sh(&format!(
        "mkdir -p /etc/keelson; echo '{settings}' >/etc/keelson/config.yaml"
    ));
    // No later command has the keys, and the service restarts without them.
    master.sh("AWS_ACCESS_KEY_ID=access AWS_SECRET_ACCESS_KEY=secret keelson up; keelson down");
    master.sh("keelson up");
    // The bucket has Object Lock, so it refuses a part without a checksum.
    master.sh("keelson backup --s3");
    requests_are_repeated(&master, &server);
    a_download_is_resumed(&master, &server);
    an_upload_counts_without_pruning(&master, &server);
    a_full_bucket_is_pruned(&master, &server);
}

fn requests_are_repeated(master: &Machine, server: &Server) {
    let mut faults = [Some(Fault::Error(503, "SlowDown")), Some(Fault::LostRequest), None]
        .into_iter()
        .cycle();
    server.fail(move |_| faults.next().flatten());
    master.sh("keelson backup --s3; keelson backup --check s3:latest");
}

fn a_download_is_resumed(master: &Machine, server: &Server) {
    // The client repeats one request nine times.
    let mut cuts = std::iter::repeat_n(Fault::CutResponse, 11);
    server.fail(move |request| if request.key.is_empty() { None } else { cuts.next() });
    master.sh("keelson backup --check s3:latest");
}

fn deletes_a_backup(request: &Request) -> bool {
    request.method == "DELETE" && !request.query.contains_key("uploadId")
}

fn count_scheduled_backups(server: &Server) -> usize {
    let contents = server.contents.lock();
    let keys = contents.objects.keys();
    keys.filter(|key| key.starts_with("scheduled-")).count()
}

fn wait_for_scheduled_backups(server: &Server, what: &str, is_expected: impl Fn(usize) -> bool) -> usize {
    eventually(what, WAIT, || match count_scheduled_backups(server) {
        count if is_expected(count) => Ok(count),
        count => Err(format!("the bucket has {count}")),
    })
}

fn an_upload_counts_without_pruning(master: &Machine, server: &Server) {
    server.fail(|request| deletes_a_backup(request).then_some(DENIED));
    master.sh("keelson up --etcd-snapshot-schedule-cron '@every 3s'");
    let status = master.sh_eventually("keelson status | grep AccessDenied");
    assert!(
        status.contains(PRUNING_WARNING) && !status.contains(UPLOAD_WARNING),
        "{status}"
    );

    // A snapshot that counts as unsent is sent again after five minutes, or at once after a restart.
    master.sh("keelson restart");
    let before = count_scheduled_backups(server);
    let backups = wait_for_scheduled_backups(server, "a further backup arrives", |count| count > before);
    let snapshots = master.sh(&format!("ls {DATA}/snapshots/scheduled-*"));
    assert!(backups <= snapshots.lines().count(), "{backups} backups of {snapshots}");
}

fn a_full_bucket_is_pruned(master: &Machine, server: &Server) {
    const FULL: Fault = Fault::Error(403, "QuotaExceeded");
    // Deletions stay forbidden until the last upload that could succeed has ended.
    server.fail(|request| (request.method == "PUT" || deletes_a_backup(request)).then_some(FULL));
    master.sh_eventually(&format!("keelson status | grep '{UPLOAD_WARNING}.*QuotaExceeded'"));
    assert!(count_scheduled_backups(server) > 1);
    server.fail(|request| (request.method == "PUT").then_some(FULL));
    wait_for_scheduled_backups(server, "the old backups are deleted", |count| count == 1);

    server.fail(|_| None);
    master.sh_eventually("keelson status >/run/status; ! grep S3 /run/status");
}
