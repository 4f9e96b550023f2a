//! The journal: what it records, what it must not, its bound and its gaps.

use super::*;
use keelson_kinds::stored::digest::records;
use keelson_storage::KeyValue;

async fn blocks(c: &Cluster) -> Vec<KeyValue> {
    list(&c.admin(), "changes?limit=1").await;
    let all = c
        .storage()
        .list(b"/registry/keelson-journal/", b"/registry/keelson-journal0", 0, 0)
        .await
        .unwrap()
        .items;
    all.into_iter().filter(|kv| !kv.key.ends_with(b"coverage")).collect()
}

#[tokio::test]
async fn every_way_of_writing_is_recorded_with_its_user_and_any_two_versions_compare() {
    let c = start().await;
    let [ann, bob] = ["ann", "bob"].map(|name| c.user(name, &["system:masters"]));
    let web = format!("{DEPLOYMENTS}/web");
    let first = ann.create(DEPLOYMENTS, deployment("web", 1)).await;
    bob.put(&web, deployment("web", 2)).await.ok();
    ann.merge(&format!("{web}/scale"), json!({"spec": {"replicas": 3}}))
        .await;
    let last = bob
        .apply(&format!("{web}?fieldManager=m&force=true"), &deployment("web", 4))
        .await
        .ok();
    ann.merge(&format!("{web}?dryRun=All"), json!({"spec": {"replicas": 9}}))
        .await;
    ann.put(&web, first.clone()).await.refusal(409);
    let about = json!({"kind": "Deployment", "namespace": "default", "name": "web"});
    let event =
        json!({"metadata": {"name": "e"}, "involvedObject": about, "type": "Warning", "reason": "R", "message": "m"});
    ann.create("/api/v1/namespaces/default/events", event).await;
    bob.delete(DEPLOYMENTS).await.ok();
    let query = "namespaces/default/changes?kind=deploy&name=web";
    let expected = [
        "bob delete",
        "ann event Warning R: m",
        "bob update spec.replicas: 3 -> 4",
        "ann update spec.replicas: 2 -> 3",
        "bob update spec.replicas: 1 -> 2",
        "ann create",
    ];
    assert_eq!(rows(&ann, query, "/user /action /summary").await, expected);
    let page = list(&ann, &format!("{query}&limit=4")).await;
    assert_eq!(
        rows(
            &ann,
            &format!("{query}&continue={}", text(&page["metadata"]["continue"])),
            "/user /action /summary"
        )
        .await,
        expected[4..]
    );
    let [from, to] = [&first, &last].map(keelson_machinery::meta::resource_version);
    let diff = rows(&ann, &format!("{query}&from={from}&to={to}"), "/diff")
        .await
        .concat();
    assert_eq!(
        Vec::from_iter(diff.lines().filter(|line| line.starts_with(['-', '+']))),
        ["-  replicas: 1", "+  replicas: 4"]
    );

    ann.create(PODS, pod("p", json!({}))).await;
    bob.create(
        &format!("{PODS}/p/binding"),
        json!({"metadata": {"name": "p"}, "target": {"name": "n"}}),
    )
    .await;
    ann.create(
        &format!("{PODS}/p/eviction"),
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}}),
    )
    .await;
    assert_eq!(
        rows(&ann, "changes?kind=po&show=all", "/user /action").await,
        ["ann delete", "ann update", "bob update", "ann create"]
    );

    ann.create("/api/v1/nodes", named("Node", "n")).await;
    for (second, status) in [(1, "True"), (2, "True"), (3, "False")] {
        let condition =
            json!({"type": "Ready", "status": status, "lastHeartbeatTime": format!("2020-01-01T00:00:0{second}Z")});
        ann.merge("/api/v1/nodes/n/status", json!({"status": {"conditions": [condition]}}))
            .await;
    }
    assert_eq!(
        rows(&ann, "changes?kind=node&show=status", "/action").await.len(),
        2,
        "a heartbeat is no change"
    );
}

#[tokio::test]
async fn no_block_holds_a_secret_or_what_is_encrypted_at_rest() {
    let dir = tempfile::tempdir().unwrap();
    let provider = json!({"aescbc": {"keys": [{"name": "k", "secret": "MDEyMzQ1Njc4OWFiY2RlZg=="}]}});
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["configmaps"], "providers": [provider]}]});
    let config = harness::write(dir.path(), "encryption", &config.to_string());
    let c = start_with(dir, |options| options.encryption.config = Some(config)).await;
    let admin = c.admin();
    admin
        .create(CONFIG_MAPS, config_map("m", json!({"a": "hunter2"})))
        .await;
    admin.create(SECRETS, json!({"metadata": {"name": "s", "annotations": {"copy": "hunter2"}}, "stringData": {"a": "hunter2", "kept-key": "hunter2"}})).await;
    admin
        .merge(&format!("{SECRETS}/s"), json!({"stringData": {"a": "hunter23"}}))
        .await;
    admin.delete(&format!("{SECRETS}/s")).await.ok();
    assert_eq!(
        rows(&admin, "changes?kind=secret", "/action /summary").await,
        ["delete", "update data.a changed", "create"]
    );
    let mut stored = String::new();
    for block in blocks(&c).await {
        stored.extend(records(&block.value).map(|part| {
            zstd::decode_all(part.payload.bytes().unwrap())
                .unwrap()
                .escape_ascii()
                .to_string()
        }));
    }
    assert_eq!(
        ["kept-key", "hunter", "aHVudGVy"].map(|text| stored.contains(text)),
        [true, false, false]
    );
}

#[tokio::test]
async fn it_outlives_its_servers_and_says_what_it_may_lack() {
    let c = start().await;
    let reasons = async |c: &Cluster| {
        Vec::from_iter(
            items(&list(&c.admin(), "changes").await["gaps"])
                .iter()
                .map(|gap| text(&gap["reason"]).to_owned()),
        )
    };
    let other = c
        .second_server_with(|options| options.advertise = ([192, 0, 2, 2], 6443).into())
        .await;
    User(other.transport("ann", &["system:masters"]))
        .create(CONFIG_MAPS, config_map("m", json!({})))
        .await;
    other.shutdown().await;
    drop(other);
    let c = start_with(c.stop().await, |_| {}).await;
    assert_eq!(
        rows(&c.admin(), "changes?kind=cm&name=m", "/user /action").await,
        ["ann create"]
    );
    assert_eq!(reasons(&c).await, [""; 0]);

    let c = Cluster::start_in(c.stop().await).await;
    let c = start_with(c.stop().await, |_| {}).await;
    // A successor at the address of a server that has not stopped takes it for crashed.
    let _successor = c.second_server().await;
    assert!(
        matches!(&reasons(&c).await[..], [off, crashed] if off.contains("switched off") && crashed.contains("abruptly"))
    );
}

#[tokio::test]
async fn a_flood_stays_within_the_bound_and_costs_no_other_user_an_entry() {
    use rand::{Rng, SeedableRng};
    const BOUND: usize = 1 << 20;
    let c = start_with(tempfile::tempdir().unwrap(), |options| {
        options.insight.history_bytes = BOUND
    })
    .await;
    let (loud, mut random) = (
        c.user("loud", &["system:masters"]),
        rand::rngs::StdRng::seed_from_u64(1),
    );
    c.admin().create(CONFIG_MAPS, config_map("quiet", json!({}))).await;
    for (n, bytes) in [20_000; 100].into_iter().chain([500_000]).enumerate() {
        let noise = String::from_iter(
            (&mut random)
                .sample_iter(rand::distr::Alphanumeric)
                .take(bytes)
                .map(char::from),
        );
        loud.create(CONFIG_MAPS, config_map(&format!("m{n}"), json!({"a": noise})))
            .await;
    }
    shows(&loud, "changes?name=m100", "/summary", &["(the content is not kept)"]).await;
    assert!(blocks(&c).await.iter().map(|kv| kv.value.len()).sum::<usize>() < BOUND / 2);
    let quiet = list(&loud, "changes?name=quiet").await;
    assert_eq!(
        (names(&quiet).len(), text(&quiet["gaps"][0]["reason"])),
        (1, "older entries of bulk-edits have made room")
    );
}
