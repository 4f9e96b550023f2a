//! The backends of audit. `filters` compares the events themselves with kube-apiserver's.
use super::harness::{Cluster, Store, until, write};
use super::*;
use http::{Method, Request, Response};
use http_body_util::BodyExt;
use keelson_apiserver::audit::{Batching, Delivery, LogOptions, Mode, Options, Truncation, WebhookOptions};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub async fn start(change: impl FnOnce(&mut Options, &Path)) -> Cluster {
    let dir = tempfile::tempdir().unwrap();
    let mut audit = Options {
        policy: Some(write(dir.path(), "policy.yaml", include_str!("audit.yaml"))),
        ..Options::default()
    };
    change(&mut audit, dir.path());
    Cluster::start_with(dir, Store::Embedded, |options| options.audit = audit).await
}

pub fn log(dir: &Path) -> LogOptions {
    LogOptions {
        path: dir.join("logs/audit.log"),
        ..LogOptions::default()
    }
}

pub fn events(log: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(log).unwrap();
    let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    whole.map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[derive(Default)]
struct Collector {
    failures_left: usize,
    batches: Vec<Vec<Value>>,
}

async fn with_webhook(mode: Mode, truncation: Option<Truncation>) -> (Cluster, Arc<Mutex<Collector>>) {
    let collector = Arc::<Mutex<Collector>>::default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = format!(
        "clusters: [{{cluster: {{server: 'http://{}/in'}}}}]",
        listener.local_addr().unwrap()
    );
    let shared = collector.clone();
    let service = hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
        let shared = shared.clone();
        async move {
            let list: Value = serde_json::from_slice(&request.collect().await.unwrap().to_bytes()).unwrap();
            let mut collector = shared.lock();
            if collector.failures_left > 0 {
                collector.failures_left -= 1;
                return Response::builder().status(500).body(String::new());
            }
            collector.batches.push(list["items"].as_array().unwrap().clone());
            Ok(Response::default())
        }
    });
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let io = hyper_util::rt::TokioIo::new(tcp);
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(io, service.clone()));
        }
    });
    let cluster = start(|options, dir| {
        options.webhook = Some(WebhookOptions {
            kubeconfig: write(dir, "webhook", &config),
            initial_backoff: Duration::from_millis(1),
            delivery: Delivery { mode, truncation },
        });
    });
    (cluster.await, collector)
}

#[tokio::test]
async fn batches_are_retried_truncated_and_flushed_at_shutdown() {
    let hour = Duration::from_secs(3600);
    let batching = Batching {
        buffered_events_max: 100,
        events_max: 3,
        wait_max: hour,
        interval: hour,
        burst: 1,
    };
    let truncation = Truncation {
        event_bytes_max: 3000,
        batch_bytes_max: 10_000,
    };
    let (c, collector) = with_webhook(Mode::Batch(batching), Some(truncation)).await;
    collector.lock().failures_left = 2;
    for size in [1, 2, 3, 5000] {
        c.admin()
            .create(
                CONFIG_MAPS,
                config_map(&format!("c{size}"), json!({"a": "x".repeat(size)})),
            )
            .await;
    }
    until("only the burst leaves", async || collector.lock().batches.len() == 1).await;
    c.stop().await;
    let batches = &collector.lock().batches;
    assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [3, 3, 2]);
    assert_eq!(batches[0][1]["requestObject"]["data"]["a"], "x");
    assert_eq!(batches[2][1]["annotations"]["audit.k8s.io/truncated"], "true");
    assert!(batches[2][1]["requestObject"].is_null());
}

#[tokio::test]
async fn a_user_who_fills_the_buffer_hides_no_request_of_another() {
    let hour = Duration::from_secs(3600);
    let batching = Batching {
        buffered_events_max: 10,
        events_max: 1,
        wait_max: hour,
        interval: hour,
        burst: 1,
    };
    let (cluster, collector) = with_webhook(Mode::Batch(batching), None).await;
    let stranger = identity_mocks::bearer(&cluster, &cluster.server, None);
    for _ in 0..30 {
        let wrong_token = [("authorization", "Bearer wrong")];
        stranger.send(Method::GET, PODS, &wrong_token, Vec::new()).await;
    }
    cluster.admin().create(CONFIG_MAPS, config_map("a", json!({}))).await;
    cluster.stop().await;
    let events = collector.lock().batches.concat();
    assert_eq!(
        events.len(),
        12,
        "one was sent, one waited for its turn, and ten were buffered"
    );
    assert_eq!(events[11]["requestObject"]["metadata"]["name"], "a");
}

#[tokio::test]
async fn only_the_strict_mode_refuses_what_it_cannot_record() {
    for (mode, created, read, lost) in [(Mode::Blocking, 201, 200, 2), (Mode::BlockingStrict, 500, 404, 1)] {
        let (c, collector) = with_webhook(mode, None).await;
        collector.lock().failures_left = usize::MAX;
        assert_eq!(
            c.admin().post(CONFIG_MAPS, config_map("a", json!({}))).await.code,
            created
        );
        collector.lock().failures_left = 0;
        assert_eq!(c.admin().get(&format!("{CONFIG_MAPS}/a")).await.code, read);
        assert_eq!(collector.lock().batches.len(), 2);
        let metrics = c.admin().metrics().await;
        assert!(metrics.contains(&format!("apiserver_audit_error_total{{plugin=\"webhook\"}} {lost}\n")));
    }
}

#[tokio::test]
async fn the_log_is_rotated_compressed_and_pruned() {
    let c = start(|options, dir| {
        std::fs::create_dir(dir.join("logs")).unwrap();
        write(dir, "logs/audit-2001-01-01T00-00-00.000.log", "");
        write(dir, "logs/audit-notes.log", "");
        options.log = Some(LogOptions {
            is_legacy: true,
            bytes_max: 1000,
            backups_max: 2,
            age_max: Duration::from_secs(3600),
            compresses: true,
            ..log(dir)
        });
    })
    .await;
    let files = |extension: &str| {
        let all = std::fs::read_dir(c.dir.path().join("logs"))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        Vec::from_iter(all.filter(|path| path.extension().unwrap() == extension))
    };
    until("the old file is deleted", async || {
        (files("log").len(), files("gz").len()) == (2, 0)
    })
    .await;
    for _ in 0..20 {
        c.admin().get("/version").await.ok();
    }
    let has_events = |path: &std::path::PathBuf| {
        let text =
            std::fs::File::open(path).and_then(|file| std::io::read_to_string(flate2::read::GzDecoder::new(file)));
        text.is_ok_and(|text| text.len() <= 1000 && text.contains(r#"ip="127.0.0.1" method="get" user="admin""#))
    };
    until("two backups", async || {
        files("log").len() == 2 && files("gz").iter().map(has_events).eq([true; 2])
    })
    .await;
}

#[tokio::test]
async fn failed_authentication_and_abandoned_requests_are_recorded() {
    let c = start(|options, dir| options.log = Some(log(dir))).await;
    let path = log(c.dir.path()).path;
    let stranger = identity_mocks::bearer(&c, &c.server, None);
    let answer = stranger
        .send(Method::GET, PODS, &[("authorization", "Bearer wrong")], Vec::new())
        .await;
    assert_eq!(
        events(&path)[0]["auditID"],
        answer.headers["audit-id"].to_str().unwrap()
    );

    let (admin, endless) = (c.admin(), http_body_util::StreamBody::new(futures::stream::pending()));
    tokio::select! {
        _ = admin.0.send(Request::post(PODS).body(endless.boxed()).unwrap()) => panic!("the body has no end"),
        () = until("received", async || events(&path).len() == 2) => {}
    }
    c.server.shutdown().await;
    let stages: Value = events(&path)
        .iter()
        .map(|e| json!([e["stage"], e["responseStatus"]["code"]]))
        .collect();
    assert_eq!(
        stages,
        json!([
            ["ResponseStarted", 401],
            ["RequestReceived", null],
            ["ResponseComplete", 504]
        ])
    );
}
