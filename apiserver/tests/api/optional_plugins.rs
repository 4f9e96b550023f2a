//! The admission plugins that are off by default and take a configuration, and those that are new after 1.35.

use super::harness::{Cluster, User, until, write};
use super::identity_mocks::{Mock, admin_of, configure};
use super::peer::Peer;
use keelson_apiserver::{Options, Server};
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const ENABLED: &str =
    "NamespaceExists,PodTolerationRestriction,EventRateLimit,ImagePolicyWebhook,OwnerReferencesPermissionEnforcement";

/// Starts a webhook that refuses the image `banned` unless a ticket is named, and fails for the image `unknown`.
async fn start_image_webhook() -> Mock {
    Mock::start(Arc::new(|_, _, review: &Value| {
        let spec = review["spec"].to_string();
        let mut response = review.clone();
        response["status"] =
            json!({"allowed": !spec.contains("banned") || spec.contains("ticket"), "reason": "it is banned"});
        (if spec.contains("unknown") { 404 } else { 200 }, response)
    }))
    .await
}

fn write_configuration(cluster: &Cluster, webhook: &Mock, allows_on_failure: bool) -> PathBuf {
    let directory = cluster.dir.path();
    let server = json!({"server": webhook.url, "certificate-authority": write(directory, "images.pem", &webhook.ca)});
    let kubeconfig = write(
        directory,
        "images.yaml",
        &json!({"clusters": [{"cluster": server}]}).to_string(),
    );
    let plugins = json!([
        {"name": "ImagePolicyWebhook", "configuration": {
            "imagePolicy": {"kubeConfigFile": kubeconfig, "retryBackoff": 1, "defaultAllow": allows_on_failure}}},
        {"name": "EventRateLimit", "configuration": {
            "apiVersion": "eventratelimit.admission.k8s.io/v1alpha1", "kind": "Configuration",
            "limits": [{"type": "User", "qps": 1, "burst": 3}]}},
        {"name": "PodTolerationRestriction", "configuration": {
            "apiVersion": "podtolerationrestriction.admission.k8s.io/v1alpha1", "kind": "Configuration",
            "default": [{"key": "shared", "operator": "Exists"}]}},
    ]);
    configure(cluster, "Admission", json!({"plugins": plugins})).unwrap()
}

fn enable_plugins(options: &mut Options, configuration: &Path) {
    options.access.disabled_plugins.push("NamespaceLifecycle".into());
    options.access.admission.enabled_plugins = ENABLED.split(',').map(str::to_owned).collect();
    options.access.admission.read_file(configuration).unwrap();
}

async fn start_server(cluster: &Cluster, configuration: &Path) -> Server {
    cluster
        .second_server_with(|options| enable_plugins(options, configuration))
        .await
}

#[tokio::test]
async fn no_plugin_keeps_a_stopped_server_in_memory() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let configuration = write_configuration(&cluster, &start_image_webhook().await, true);
    let storage = cluster.storage();
    let starting = cluster.server_with(storage.clone(), |options| enable_plugins(options, &configuration));
    starting.await.unwrap().shutdown().await;
    until("the release of the store", async || Arc::strong_count(&storage) == 1).await;
}

/// Creates Events until one is refused, and returns the refusal.
async fn exceed_event_limit(admin: &User) -> Value {
    let event = json!({"metadata": {"generateName": "event-"}, "involvedObject": {"namespace": "default"}});
    let step = json!({"do": "POST /api/v1/namespaces/default/events", "body": event});
    for count in 0..200 {
        let response = super::steps::send(admin, &step).await;
        if response.code != 201 {
            assert!(count >= 3 && response.code == 429, "{count}: {}", response.text());
            return response.json();
        }
    }
    panic!("no Event was refused");
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn the_plugins_admit_what_those_of_the_newest_upstream_do() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let configuration = write_configuration(&cluster, &start_image_webhook().await, true);
    let server = start_server(&cluster, &configuration).await;
    let flags = [
        "--watch-cache=false".to_owned(),
        "--disable-admission-plugins=NamespaceLifecycle".to_owned(),
        format!("--enable-admission-plugins={ENABLED}"),
        format!("--admission-control-config-file={}", configuration.display()),
    ];
    let peer = Peer::start_with(&cluster, &flags).await;
    let admin = admin_of(&server);
    super::scripts::compare("optional_plugins", &peer.admin, &admin).await;
    assert_eq!(exceed_event_limit(&admin).await, exceed_event_limit(&peer.admin).await);
}

#[tokio::test]
async fn a_failing_image_webhook_and_excessive_input_are_refused() {
    let cluster = Cluster::start().await;
    let webhook = start_image_webhook().await;
    let server = start_server(&cluster, &write_configuration(&cluster, &webhook, false)).await;
    let admin = admin_of(&server);
    admin
        .create(
            "/api/v1/namespaces/default/serviceaccounts",
            json!({"metadata": {"name": "app"}}),
        )
        .await;
    let create_pod = |image: &str, tolerations: usize| {
        let spec = json!({"serviceAccountName": "app", "containers": [{"name": "app", "image": image}],
            "tolerations": vec![json!({"key": "a"}); tolerations]});
        admin.post(
            "/api/v1/namespaces/default/pods",
            json!({"metadata": {"generateName": "app-"}, "spec": spec}),
        )
    };
    create_pod("good", 0).await.ok();
    create_pod("good", 400).await.ok();
    assert_eq!(webhook.seen.lock().len(), 1, "a verdict is cached");
    create_pod("good", 50_000)
        .await
        .assert_refused(403, "at most 500 tolerations");
    create_pod("banned", 0).await.assert_refused(403, "it is banned");
    create_pod("unknown", 0)
        .await
        .assert_refused(403, "the image policy webhook failed");
    exceed_event_limit(&admin).await;
}
