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

/// Writes an entry of each class into a namespace, with a text in it.
async fn write_each_class(cluster: &Cluster, namespace: &str, name: &str, content: &str) {
    let root = format!("{NAMESPACES}/{namespace}");
    // A new user each time, so that no limit on one user's rate applies.
    let user = cluster.user(name, &["system:masters"]);
    let controller = cluster.user("system:kube-controller-manager", &["system:masters"]);
    let config_maps = format!("{root}/configmaps");
    user.create(&config_maps, config_map(name, json!({"a": content}))).await;
    controller
        .create(&config_maps, config_map(&format!("{name}-copy"), json!({"a": content})))
        .await;
    let event = json!({"metadata": {"name": name}, "involvedObject": {"namespace": namespace}, "message": content});
    user.create(&format!("{root}/events"), event).await;
    place(&user, namespace, name, "a", json!({"message": content})).await;
    remove_pod(&user, namespace, name).await;
}

#[tokio::test]
async fn in_every_ring_only_the_namespace_that_holds_the_most_loses_entries() {
    use rand::SeedableRng;
    use rand::distr::{Alphanumeric, SampleString};
    const BOUND: usize = 1 << 20;
    let cluster = start_with(tempfile::tempdir().unwrap(), |options| {
        options.insight.history_bytes = BOUND
    })
    .await;
    let admin = cluster.admin();
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    create_namespace(&admin, "quiet").await;
    write_each_class(&cluster, "quiet", "first", "text").await;
    for round in 0..40 {
        let noise = Alphanumeric.sample_string(&mut random, 20_000);
        write_each_class(&cluster, "default", &format!("noise{round}"), &noise).await;
        if round == 3 {
            write_each_class(&cluster, "quiet", "second", "text").await;
        }
    }
    let quiet = list(&admin, "namespaces/quiet/changes?show=all&content=true").await;
    assert_eq!(quiet["gaps"], json!([]));
    assert_eq!(items(&quiet["items"]).len(), 1 + 2 * 7);
    assert!(
        items(&quiet["items"])
            .iter()
            .all(|change| change["before"].is_object() || change["after"].is_object())
    );
    let gaps = list(&admin, "namespaces/default/changes?show=all").await["gaps"].to_string();
    for ring in ["of edits", "of activity", "of events"] {
        assert!(gaps.contains(ring), "{gaps}");
    }
    for (namespace, sees_gaps) in [("default", true), ("quiet", false)] {
        let viewer = user_with(&cluster, namespace, &format!("viewer-of-{namespace}"), view_rule()).await;
        viewer.until_code(&format!("{NAMESPACES}/{namespace}/pods"), 200).await;
        for path in ["changes", "namespaces/default/changes"] {
            let gaps = list(&viewer, path).await["gaps"].take();
            assert_eq!(gaps != json!([]), sees_gaps, "{namespace} {path}: {gaps}");
        }
    }
    assert!(blocks(&cluster).await.iter().map(|kv| kv.value.len()).sum::<usize>() < BOUND);
}

#[tokio::test]
async fn a_worker_pushes_out_only_its_own_events_and_a_deleted_namespace_shows_no_gap() {
    use rand::SeedableRng;
    use rand::distr::{Alphanumeric, SampleString};
    let cluster = start_with(tempfile::tempdir().unwrap(), |options| {
        options.insight.history_bytes = 1 << 20
    })
    .await;
    let admin = cluster.admin();
    create_namespace(&admin, "team").await;
    let write_event = async |user: &User, name: &str, message: &str| {
        let event = json!({"metadata": {"name": name}, "involvedObject": {"namespace": "team"}, "message": message});
        user.create(&format!("{NAMESPACES}/team/events"), event).await;
    };
    write_event(&admin, "first", "text").await;
    write_event(&cluster.node("honest"), "second", "text").await;
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    for round in 0..40 {
        let noise = Alphanumeric.sample_string(&mut random, 20_000);
        write_event(&cluster.node("noisy"), &format!("noise{round}"), &noise).await;
    }
    let changes = "namespaces/team/changes?show=events";
    let users = rows(&admin, changes, "/user").await;
    assert!(users.len() < 20, "nothing was trimmed: {users:?}");
    assert_eq!(users[users.len() - 2..], ["system:node:honest", "admin"]);

    let viewer = user_with(&cluster, "default", "viewer", view_rule()).await;
    viewer.until_code(&format!("{NAMESPACES}/default/pods"), 200).await;
    delete_namespace(&admin, "team").await;
    assert_ne!(list(&admin, "changes").await["gaps"], json!([]));
    assert_eq!(list(&viewer, "changes").await["gaps"], json!([]));
    for (query, is_hidden) in [
        ("changes?kind=nodes", true),
        ("namespaces/default/changes?kind=pods", false),
        ("namespaces/kube-system/problems", true),
    ] {
        let warnings = list(&viewer, query).await["warnings"].to_string();
        assert_eq!(warnings.contains("you may not list"), is_hidden, "{query}: {warnings}");
    }
}

#[tokio::test]
async fn an_erasure_removes_the_content_of_one_object_and_needs_its_own_right() {
    let cluster = start().await;
    let admin = cluster.admin();
    admin
        .create(CONFIG_MAPS, config_map("leak", json!({"a": "hunter2"})))
        .await;
    admin
        .create(CONFIG_MAPS, config_map("other", json!({"a": "harmless"})))
        .await;
    admin
        .merge(&format!("{CONFIG_MAPS}/leak"), json!({"data": {"a": "gone"}}))
        .await;
    admin.create("/api/v1/nodes", named("Node", "n")).await;
    let stored = async || {
        let mut text = String::new();
        for block in blocks(&cluster).await {
            for part in records(&block.value) {
                text += &zstd::decode_all(part.payload.bytes().unwrap())
                    .unwrap()
                    .escape_ascii()
                    .to_string();
            }
        }
        ["hunter2", "harmless"].map(|word| text.contains(word))
    };
    let changes = format!("{ROOT}/namespaces/default/changes");
    let leak = format!("{changes}?kind=cm&name=leak");
    let rule = |groups| json!({"apiGroups": groups, "resources": ["*"], "verbs": ["*"]});
    let editor = user_with(&cluster, "default", "editor", rule(json!([""]))).await;
    let owner = user_with(&cluster, "default", "owner", rule(json!(["*"]))).await;
    editor.delete(&leak).await.refusal(403);
    owner.delete(&format!("{changes}?kind=node")).await.refusal(403);
    owner.delete(&format!("{ROOT}/changes?kind=cm")).await.refusal(403);
    owner.delete(&changes).await.assert_refused(400, "name the kind");
    owner
        .delete_with(&leak, json!({"dryRun": ["All"]}))
        .await
        .assert_refused(400, "no body");
    assert_eq!(owner.delete(&format!("{leak}&dryRun=All")).await.ok()["erased"], 2);
    assert_eq!(stored().await, [true, true]);

    assert_eq!(owner.delete(&leak).await.ok()["erased"], 2);
    assert_eq!(stored().await, [false, true]);
    let erased = [
        "admin update (the content is erased)",
        "admin create (the content is erased)",
    ];
    assert_eq!(
        rows(&owner, "changes?kind=cm&name=leak", "/user /action /summary").await,
        erased
    );
    assert_eq!(
        rows(&owner, "changes?name=other&content=true", "/after/data/a").await,
        ["harmless"]
    );
    assert_eq!(owner.get(&leak).await.ok()["items"][0]["erased"], true);
    assert_eq!(owner.delete(&leak).await.ok()["erased"], 0);
    admin.delete(&format!("{ROOT}/changes?kind=cm")).await.ok();
    assert_eq!(stored().await, [false, false]);
}
