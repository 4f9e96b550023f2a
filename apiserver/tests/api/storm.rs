//! Many clients at once, on a server whose store is behind a socket.
use super::harness::{Cluster, Store, in_time};
use super::*;
use http::Request;
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::{TokioExecutor, TokioIo};

const CONNECTIONS: usize = 20;
const WATCHES_EACH: usize = 250;

/// Opens its watches all at once, and waits until each has told its first event.
async fn watch_all(c: &Cluster) -> usize {
    let io = TokioIo::new(tls::connect(c, "admin", "h2").await);
    let builder = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    let (sender, connection) = builder.handshake(io).await.unwrap();
    let task = tokio::spawn(connection);
    let one = |_| {
        let mut sender = sender.clone();
        async move {
            let path = "/api/v1/namespaces/kube-system/configmaps?watch=true";
            let request = Request::get(format!("https://localhost{path}")).header("accept", "application/json");
            let request = request.body(Empty::<bytes::Bytes>::new()).unwrap();
            let answer = sender.send_request(request).await.unwrap();
            let status = answer.status();
            let first = answer.into_body().frame().await.unwrap().unwrap().into_data().unwrap();
            let told = String::from_utf8_lossy(&first).into_owned();
            assert!(status == 200 && told.contains("ADDED"), "{status}: {told}");
        }
    };
    let done = futures::future::join_all((0..WATCHES_EACH).map(one)).await.len();
    drop(sender);
    task.abort();
    done
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_watches_open_at_once() {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Remote, |_| {}).await;
    let opened = futures::future::join_all((0..CONNECTIONS).map(|_| watch_all(&c)));
    let opened = in_time(opened).await;
    assert_eq!(opened.into_iter().sum::<usize>(), CONNECTIONS * WATCHES_EACH);
    // Others are served as before.
    assert_eq!(c.admin().get("/api/v1/namespaces").await.code, 200);
}

/// Clients that go away in the middle of their requests cut off nobody else's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_are_given_up_harm_no_others() {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Remote, |_| {}).await;
    let admin = c.admin();
    admin.create(CONFIG_MAPS, config_map("a", json!({}))).await;
    let path = format!("{CONFIG_MAPS}/a");
    for _ in 0..30 {
        let given_up: Vec<_> = (0..100)
            .map(|_| {
                let (admin, path) = (admin.clone(), path.clone());
                tokio::spawn(async move { admin.get(&path).await })
            })
            .collect();
        tokio::task::yield_now().await;
        given_up.iter().for_each(tokio::task::JoinHandle::abort);
        assert_eq!(admin.get(&path).await.code, 200);
    }
}
