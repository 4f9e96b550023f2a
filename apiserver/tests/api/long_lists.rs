//! Lists that are written while they are sent, of objects that the cache has packed.
use super::harness::{Answer, Cluster};
use http_body_util::BodyExt;
use keelson_machinery::tree::{items, text};
use keelson_machinery::{codec, resources};
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const COUNT: usize = 120;

/// The items or rows of a list in any encoding, and its continue token.
fn read(response: Answer) -> (Vec<Value>, String) {
    assert_eq!(response.code, 200, "{}", response.text());
    let list = match codec::unwrap_envelope(&response.body) {
        Ok(envelope) => {
            let group = envelope.api_version.split_once('/').unwrap_or_default().0;
            codec::proto_to_value(resources::type_of(group, "v1", envelope.kind).unwrap(), envelope.raw).unwrap()
        }
        Err(_) => keelson_yaml::parse_document(&response.body).unwrap().value,
    };
    let mut all = [items(&list["items"]), items(&list["rows"])].concat();
    // The age.
    all.iter_mut()
        .filter_map(|row| row.pointer_mut("/cells/4"))
        .for_each(|cell| *cell = Value::Null);
    (all, text(&list["metadata"]["continue"]).to_owned())
}

#[tokio::test]
async fn every_form_comes_in_pieces_and_equals_its_short_pages() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            json!({"metadata": {"name": "default"}}),
        )
        .await;
    let mut created = Vec::new();
    for n in 0..COUNT {
        let pod = json!({"metadata": {"name": format!("p{n:03}"), "annotations": {"a": "x".repeat(10_000)}},
            "spec": {"nodeName": format!("n{}", n % 10), "containers": [{"name": "c", "image": "i"}]}});
        created.push(admin.create(PODS, pod).await["metadata"].take());
    }
    for form in [
        "",
        ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1",
        ";as=Table;g=meta.k8s.io;v=v1",
    ] {
        for encoding in ["json", "yaml", "vnd.kubernetes.protobuf"] {
            let accept = format!("application/{encoding}{form},application/json{form}");
            let request = http::Request::get(PODS)
                .header("accept", &accept)
                .body(keelson_client::transport::empty());
            let mut body = admin.0.send(request.unwrap()).await.unwrap().into_body();
            assert!(
                body.frame().await.unwrap().unwrap().into_data().unwrap().len() < 200_000,
                "{accept}"
            );
            drop(body);
            let (whole, mut token) = read(admin.get_as(PODS, &accept).await);
            assert_eq!(whole.len(), COUNT, "{accept}");
            for wanted in whole.chunks(4).take(4) {
                let page;
                (page, token) = read(admin.get_as(&format!("{PODS}?limit=4&continue={token}"), &accept).await);
                assert!(page == wanted, "{accept}");
            }
            let metadata = whole.iter().map(|item| &item.get("object").unwrap_or(item)["metadata"]);
            assert!(encoding.ends_with("protobuf") || metadata.eq(&created), "{accept}");
        }
    }
}
