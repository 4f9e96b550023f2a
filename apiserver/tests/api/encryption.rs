//! Encryption at rest: formats beside the stock kube-apiserver, rotation, and missing keys.
use super::harness::{Cluster, Store, User, write};
use super::identity_mocks::{admin_of, configure, reloaded};
use super::kms_plugin::Plugin;
use super::peer::Peer;
use super::*;
use base64::Engine;
use keelson_apiserver::Server;
use keelson_storage::encryption::Options;
use keelson_storage::prefixed::prefixed;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const SECRET: &str = "/api/v1/namespaces/default/secrets/s";
const SECRET_KEY: &str = "/registry/secrets/default/s";

fn local(algorithm: &str, length: usize) -> Value {
    json!({algorithm: {"keys": [{"name": "k", "secret": base64::engine::general_purpose::STANDARD.encode(vec![7; length])}]}})
}

fn file(c: &Cluster, resources: Value, providers: Value) -> Options {
    Options {
        config: configure(
            c,
            "Encryption",
            json!({"resources": [{"resources": resources, "providers": providers}]}),
        ),
        reloads: true,
    }
}

async fn start(c: &Cluster, options: Options) -> Result<Server, String> {
    c.server_with(c.storage(), |o| o.encryption = options).await
}

async fn stored(c: &Cluster, key: &str) -> String {
    String::from_utf8_lossy(&c.storage().get(key.as_bytes()).await.unwrap().0.unwrap().value).into_owned()
}

/// Updates the Secret without a change, and returns whether that wrote.
async fn touch(admin: &User) -> bool {
    let before = admin.get(SECRET).await.ok();
    admin.put(SECRET, before.clone()).await.ok() != before
}

fn secret() -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"a": "b"}})
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn each_server_reads_what_the_other_encrypted() {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Remote, |_| {}).await;
    let plugin = Plugin::start(c.dir.path());
    let entries = [
        ("secrets", local("secretbox", 32)),
        ("endpoints", local("aesgcm", 24)),
        ("*.", local("aescbc", 32)),
        ("*.example.com", local("aesgcm", 32)),
        ("*.*", plugin.provider.clone()),
    ];
    let entries = entries.map(|(resource, provider)| json!({"resources": [resource], "providers": [provider]}));
    let config = json!({"apiVersion": "v1", "kind": "EncryptionConfig", "resources": entries});
    let path = write(c.dir.path(), "both.yaml", &config.to_string());
    // AES-GCM authenticates the key with its prefix.
    let flags = [
        "--etcd-prefix=/both".into(),
        format!("--encryption-provider-config={}", path.display()),
    ];
    let server = c
        .server_with(prefixed(c.storage(), "/both"), |o| o.encryption.config = Some(path))
        .await
        .unwrap();
    let ours = admin_of(&server);
    let definition = definition_of("Thing", "Namespaced", json!({"type": "object"}));
    ours.create(DEFINITIONS, definition).await;
    let peer = Peer::start_on(&c, tempfile::tempdir().unwrap(), &c.store_url(), &flags).await;
    for (api, kind, folder, provider) in [
        ("api/v1", "Secret", "secrets", "secretbox:v1"),
        ("api/v1", "Endpoints", "services/endpoints", "aesgcm:v1"),
        ("api/v1", "ConfigMap", "configmaps", "aescbc:v1"),
        ("apis/example.com/v1", "Thing", "example.com/things", "aesgcm:v1"),
        ("apis/coordination.k8s.io/v1", "Lease", "leases", "kms:v2"),
    ] {
        let path = format!("/{api}/namespaces/default/{}", folder.rsplit('/').next().unwrap());
        for user in [&ours, &peer.admin] {
            user.until_code(&path, 200).await;
        }
        for (name, writer, reader) in [("by-keelson", &ours, &peer.admin), ("by-upstream", &peer.admin, &ours)] {
            let object =
                json!({"apiVersion": api.split_once('/').unwrap().1, "kind": kind, "metadata": {"name": name}});
            let written = writer.create(&path, object).await;
            assert_eq!(
                reader.get(&format!("{path}/{name}")).await.ok()["metadata"],
                written["metadata"]
            );
            let value = stored(&c, &format!("/both/{folder}/default/{name}")).await;
            assert!(
                value.starts_with(&format!("k8s:enc:{provider}:k:")) && !value.contains(name),
                "{value:?}"
            );
        }
    }
}

#[tokio::test]
async fn an_update_without_a_change_rewrites_a_stale_object() {
    let c = Cluster::start().await;
    let (plugin, key) = (Plugin::start(c.dir.path()), local("aesgcm", 16));
    c.admin().create(SECRETS, secret()).await;
    let server = start(&c, file(&c, json!(["secrets"]), json!([key, {"identity": {}}])))
        .await
        .unwrap();
    let admin = admin_of(&server);
    let mut watch = admin.watch(&format!("{SECRETS}?watch=true")).await;
    assert_eq!(watch.told().await, "ADDED s");
    assert!(touch(&admin).await && !touch(&admin).await);
    assert!(stored(&c, SECRET_KEY).await.starts_with("k8s:enc:aesgcm:"));
    assert_eq!(watch.next().await["object"]["data"]["a"], "Yg==");

    file(&c, json!(["secrets"]), json!([plugin.provider, key]));
    reloaded(&admin, "success").await;
    assert!(touch(&admin).await && !touch(&admin).await);
    assert!(stored(&c, SECRET_KEY).await.contains("first-key"));

    plugin.health.lock().healthz = "sealed".into();
    admin.until_code("/readyz", 500).await;
    assert_eq!(admin.get("/livez").await.code, 200);
    assert!(!touch(&admin).await);
    plugin.health.lock().key_id = "second-key".into();
    plugin.health.lock().healthz = "ok".into();
    admin.until_code("/readyz/kms-providers", 200).await;
    assert!(touch(&admin).await);
    assert!(stored(&c, SECRET_KEY).await.contains("second-key"));
}

#[tokio::test]
async fn a_missing_key_is_an_error_and_never_an_empty_list() {
    let c = Cluster::start().await;
    let with_key = |length| file(&c, json!(["secrets"]), json!([local("aesgcm", length)]));
    let writer = start(&c, with_key(16)).await.unwrap();
    admin_of(&writer).create(SECRETS, secret()).await;
    let server = start(&c, with_key(32)).await.unwrap();
    let admin = admin_of(&server);
    for reader in [&admin, &c.admin()] {
        for path in [SECRETS, SECRET] {
            reader.get(path).await.assert_refused(500, SECRET_KEY);
        }
    }
    with_key(16);
    admin.until_code(SECRETS, 200).await;

    for (resources, provider, why) in [
        (json!(["secrets"]), local("secretbox", 16), "expected length"),
        (json!(["secrets"]), local("rot13", 16), "unknown variant"),
        (json!(["Secrets"]), local("aescbc", 16), "capital letters"),
        (json!(["secrets", "*."]), local("aescbc", 16), "overlapping"),
        (
            json!(["secrets"]),
            json!({"kms": {"name": "a", "endpoint": ""}}),
            "only v2",
        ),
    ] {
        let error = start(&c, file(&c, resources, json!([provider]))).await.err().unwrap();
        assert!(error.contains(why), "{error}");
    }
}
