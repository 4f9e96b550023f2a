//! Logins that are not a pod's own: the node's files, and credential providers.
use super::{container, reported, until_runtime};
use crate::CredentialProvider;
use crate::fixture::{Image, Node, path};
use keelson_machinery::patch::merge_patch;
use serde_json::{Value, json};
use std::fs;

const VERSION: &str = "credentialprovider.kubelet.k8s.io/v1";

/// Runs a pod with an image that needs the login `u:p`. Returns `running`, or why it waits.
async fn pull(node: &Node, name: &str, image: &str, account: Option<&str>) -> String {
    let login = Some(("u", "p"));
    node.state().registry.entry(image.into()).or_insert(Image { login });
    node.run(
        name,
        json!({"serviceAccountName": account, "containers": [{"name": "c", "image": image}]}),
    );
    let outcome = |pod: &Value| match &container(pod, "c")["state"] {
        state if state["running"].is_object() => Some("running".to_owned()),
        state => {
            let reason = state["waiting"]["reason"].as_str().filter(|r| r.contains("Image"))?;
            Some(reason.replace("ImagePullBackOff", "ErrImagePull"))
        }
    };
    node.api.until(&path(name), outcome).await
}

/// A node whose provider logs its requests. The arguments are merged into its configuration and its response.
async fn with_provider(config_change: Value, response_change: Value) -> Node {
    Node::start_with(|options, _| {
        let mut response = json!({"apiVersion": VERSION, "kind": "CredentialProviderResponse", "cacheKeyType": "Image",
            "auth": {"*.example": {"username": "u", "password": "p"}}});
        merge_patch(&mut response, &response_change);
        let mut provider = json!({"name": "sh", "apiVersion": VERSION, "matchImages": ["*.example"],
            "defaultCacheDuration": "1h", "env": [{"name": "RESPONSE", "value": response.to_string()}],
            "args": ["-c", r#"cat >>"$0"; echo "$RESPONSE""#, options.root_dir.join("requests")]});
        merge_patch(&mut provider, &config_change);
        let config = json!({"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig",
            "providers": [provider]});
        let file = options.root_dir.with_file_name("providers");
        fs::write(&file, config.to_string()).unwrap();
        options.credential_providers = CredentialProvider::load(Some(&file), Some("/bin".as_ref())).unwrap();
    })
    .await
}

fn requests(node: &Node) -> Vec<Value> {
    let text = fs::read_to_string(node.options.root_dir.join("requests")).unwrap();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

#[tokio::test]
async fn a_login_of_the_node_serves_all_pods() {
    let node = Node::start_with(|o, _| o.docker_config_files = vec![o.root_dir.join("home.json")]).await;
    node.state()
        .registry
        .insert("r.example/public:1".into(), Image::default());
    let auths = json!({"r.example": {"auth": "dTpw"}});
    let config = json!({"auths": auths});
    for (n, (file, text)) in [("config.json", &config), ("home.json", &config), (".dockercfg", &auths)]
        .iter()
        .enumerate()
    {
        let (file, image) = (node.options.root_dir.join(file), format!("r.example/a:{n}"));
        fs::write(&file, text.to_string()).unwrap();
        assert_eq!(pull(&node, &format!("a{n}"), &image, None).await, "running");
        assert_eq!(
            pull(&node, &format!("b{n}"), "r.example/public:1", None).await,
            "running"
        );
        fs::remove_file(file).unwrap();
        assert_eq!(pull(&node, &format!("c{n}"), &image, None).await, "running");
    }
}

#[tokio::test]
async fn a_wrong_name_and_a_wrong_secret_are_reported() {
    let node = Node::start().await;
    assert_eq!(pull(&node, "a", "r.example/Foo:1", None).await, "InvalidImageName");
    let secret = json!({"metadata": {"name": "broken"}, "data": {".dockerconfigjson": "ew=="}});
    node.api.create("/api/v1/namespaces/x/secrets", secret);
    let secrets = ["", "one", "broken", "two"].map(|name| json!({"name": name}));
    node.run(
        "b",
        json!({"imagePullSecrets": secrets, "containers": [{"name": "c", "image": "r.example/a"}]}),
    );
    reported(&node, "secrets (one, two);").await;
    reported(&node, "secrets (broken: ").await;
    until_runtime(&node, "the pull", |s| s.count("PullImage", "r.example/a:latest") > 0).await;
}

#[tokio::test]
async fn a_response_is_cached_as_its_provider_says() {
    for (response, calls) in [
        (json!({"cacheDuration": "0s"}), 4),
        (json!({}), 3),
        (json!({"cacheKeyType": "Registry"}), 2),
        (json!({"cacheKeyType": "Global"}), 1),
    ] {
        let node = with_provider(json!({}), response).await;
        assert_eq!(pull(&node, "other", "r.test/a:1", None).await, "ErrImagePull");
        for (n, image) in ["r.example/a:1", "r.example/a:2", "r.example/b:1", "s.example/a:1"]
            .iter()
            .enumerate()
        {
            assert_eq!(pull(&node, &format!("p{n}"), image, None).await, "running");
        }
        let first = json!({"apiVersion": VERSION, "kind": "CredentialProviderRequest", "image": "r.example/a"});
        assert_eq!((requests(&node).len(), &requests(&node)[0]), (calls, &first));
    }
}

#[tokio::test]
async fn a_failing_provider_gives_no_login() {
    for (config, response) in [
        (json!({"args": ["-c", "echo \"$RESPONSE\"; exit 1"]}), json!({})),
        (json!({"args": ["-c", "exec yes"]}), json!({})),
        (json!({}), json!({"apiVersion": "v2"})),
        (json!({}), json!({"cacheKeyType": null})),
    ] {
        let node = with_provider(config, response).await;
        assert_eq!(pull(&node, "p", "r.example/a:1", None).await, "ErrImagePull");
        node.api.event("FailedToRetrieveImageCredentials").await;
    }
}

#[tokio::test]
async fn an_image_that_a_service_account_has_pulled_is_its_own() {
    let token = json!({"serviceAccountTokenAudience": "registry", "cacheType": "ServiceAccount",
        "requireServiceAccount": true, "requiredServiceAccountAnnotationKeys": ["role"]});
    let (node, image) = (
        with_provider(json!({"tokenAttributes": token}), json!({})).await,
        "r.example/a:1",
    );
    for (name, key) in [("one", "role"), ("two", "role"), ("plain", "other")] {
        let account = json!({"metadata": {"name": name, "annotations": {key: "r", "private": "x"}}});
        node.api.create("/api/v1/namespaces/x/serviceaccounts", account);
    }
    for (name, account, pulls) in [("a", "one", 1), ("b", "one", 1), ("c", "two", 2)] {
        assert_eq!(pull(&node, name, image, Some(account)).await, "running");
        assert_eq!(
            [node.state().count("PullImage", image), requests(&node).len()],
            [pulls; 2]
        );
    }
    for (name, account) in [("d", Some("plain")), ("e", None)] {
        assert_eq!(pull(&node, name, image, account).await, "ErrImagePull");
    }
    assert_eq!(requests(&node)[0]["serviceAccountToken"], "registry");
    assert_eq!(requests(&node)[0]["serviceAccountAnnotations"], json!({"role": "r"}));
}
