//! Compressed responses.

use super::harness::{Cluster, User};
use keelson_upstream::KubernetesVersion;
use serde_json::json;
use std::io::Read;

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[tokio::test]
async fn large_responses_and_initial_events_are_compressed_on_request() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let admin = User::remote_admin(cluster.dir.path(), cluster.server.local_addr());
    let text = "large".repeat(40_000);
    admin
        .create(
            CONFIG_MAPS,
            json!({"metadata": {"name": "large"}, "data": {"text": text}}),
        )
        .await;
    admin.create(CONFIG_MAPS, json!({"metadata": {"name": "small"}})).await;
    let watch =
        "?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&timeoutSeconds=1";
    for (suffix, encoding, is_compressed) in [
        ("", "gzip", true),
        ("/large", "br, gzip", true),
        (watch, "gzip", true),
        ("/small", "gzip", false),
        ("", "identity", false),
        ("", "gzip;q=0", false),
    ] {
        let response = admin
            .send(
                http::Method::GET,
                &format!("{CONFIG_MAPS}{suffix}"),
                &[("accept-encoding", encoding)],
                Vec::new(),
            )
            .await;
        assert_eq!(response.code, 200);
        assert_eq!(
            response.headers.contains_key("content-encoding"),
            is_compressed,
            "{suffix} {encoding}"
        );
        if is_compressed {
            let mut body = String::new();
            flate2::read::MultiGzDecoder::new(&response.body[..])
                .read_to_string(&mut body)
                .unwrap();
            assert!(
                body.contains(&text) && response.body.len() < text.len() / 10,
                "{suffix}"
            );
        }
    }
}
