//! Rights in one namespace end there. Every resource, subresource and method is tried in every form of path, as the owner
//! of a namespace and as an administrator, and must get the stock server's code.
use super::aggregated::{self, SERVICES, api_service};
use super::extension::Extension;
use super::harness::{Cluster, JSON, User, until};
use super::peer::Peer;
use super::{DEFINITIONS, definition_of};
use futures::StreamExt;
use futures::future::OptionFuture;
use http::{Method, Request};
use keelson_machinery::tree::items;
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
const METHODS: [Method; 5] = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
const REQUESTS_AT_ONCE: usize = 8;
/// Outside `cluster/test.sh --all`, one request in so many is compared with the stock server. All are checked for an escape.
const COMPARISON_STEP: usize = 7;

/// A resource or a subresource, as discovery lists it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Resource {
    /// `/api/v1` or `/apis/GROUP/VERSION`.
    prefix: String,
    plural: String,
    /// Empty, or with a leading slash.
    subresource: String,
    is_namespaced: bool,
}

async fn discover(admin: &User) -> BTreeSet<Resource> {
    let mut all = BTreeSet::new();
    for root in ["/api", "/apis"] {
        let groups = admin.get_as(root, AGGREGATED).await;
        for group in items(&groups.ok()["items"]) {
            let name = group["metadata"]["name"].as_str().unwrap_or_default();
            for version in items(&group["versions"]) {
                let prefix = format!("{root}/{name}/{}", version["version"].as_str().unwrap()).replace("//", "/");
                for resource in items(&version["resources"]) {
                    let below = items(&resource["subresources"]).iter();
                    let below = below.map(|s| format!("/{}", s["subresource"].as_str().unwrap()));
                    all.extend(below.chain([String::new()]).map(|subresource| Resource {
                        prefix: prefix.clone(),
                        plural: resource["resource"].as_str().unwrap().to_owned(),
                        subresource,
                        is_namespaced: resource["scope"] == "Namespaced",
                    }));
                }
            }
        }
    }
    all
}

/// One of the definitions is called `namespaces`, whose paths look like those below a namespace.
async fn furnish(admin: &User, api_service: Value) {
    for name in ["team", "other"] {
        admin
            .create("/api/v1/namespaces", json!({"metadata": {"name": name}}))
            .await;
    }
    let binding = json!({"metadata": {"name": "owner"}, "subjects": [{"kind": "User", "name": "owner"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}});
    let bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/team/rolebindings";
    admin.create(bindings, binding).await;
    for (kind, scope) in [("Local", "Namespaced"), ("Global", "Cluster"), ("Namespace", "Cluster")] {
        let scale = json!({"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"});
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let mut definition = definition_of(kind, scope, schema);
        definition["spec"]["versions"][0]["subresources"] = json!({"status": {}, "scale": scale});
        admin.create(DEFINITIONS, definition).await;
    }
    let service =
        json!({"metadata": {"name": "flowers"}, "spec": {"type": "ExternalName", "externalName": "localhost"}});
    admin.create("/api/v1/namespaces/default/services", service).await;
    admin.create(SERVICES, api_service).await;
    until("the definitions and the APIService are served", async || {
        let all = discover(admin).await;
        let has = |plural: &str| {
            all.iter()
                .any(|r| r.plural == plural && r.prefix.contains("example.com"))
        };
        let is_available = admin.get("/apis/flowers.example.com/v1/gardens").await.code == 200;
        is_available && ["locals", "globals", "namespaces", "gardens"].into_iter().all(has)
    })
    .await;
}

/// A request that its path's scope does not cover, or one that stays within it.
struct Case {
    user: &'static str,
    method: Method,
    path: String,
    is_in_scope: bool,
}

fn cases(resource: &Resource) -> Vec<Case> {
    let Resource {
        prefix,
        plural,
        subresource,
        is_namespaced,
    } = resource;
    let mut all = Vec::new();
    for (user, place, is_in_scope) in [
        ("owner", "/namespaces/team", *is_namespaced),
        ("owner", "/watch/namespaces/team", *is_namespaced),
        ("owner", "/namespaces/other", false),
        ("owner", "", false),
        ("admin", "", !*is_namespaced),
    ] {
        // `other` exists as a Namespace, and as nothing else.
        let mut tails = vec![format!("/other{subresource}")];
        tails.extend(subresource.is_empty().then(String::new));
        for (tail, method) in tails.iter().flat_map(|tail| METHODS.map(|method| (tail, method))) {
            if method == Method::GET || !place.starts_with("/watch") {
                let path = format!("{prefix}{place}/{plural}{tail}");
                all.push(Case {
                    user,
                    method,
                    path,
                    is_in_scope,
                });
            }
        }
    }
    all
}

/// The status of the response, and whether it says that the path does not exist. The body of a success is not read.
async fn outcome(admin: &User, case: &Case) -> (u16, bool) {
    use http_body_util::BodyExt;
    let content = match case.method {
        Method::PATCH => "application/merge-patch+json",
        _ => JSON,
    };
    let mut request = Request::builder()
        .method(&case.method)
        .uri(format!("{}?dryRun=All", case.path))
        .header("content-type", content);
    if case.user != "admin" {
        request = request.header("impersonate-user", case.user);
    }
    let body = match case.method {
        Method::GET | Method::DELETE => "",
        _ => r#"{"metadata": {"name": "other"}}"#,
    };
    let request = request.body(keelson_client::transport::full(body)).unwrap();
    let response = admin.0.send(request).await.unwrap();
    let code = response.status().as_u16();
    if code != 404 {
        return (code, false);
    }
    let body = response.into_body().collect().await.unwrap().to_bytes();
    let status: Value = serde_json::from_slice(&body).unwrap_or_default();
    (code, status["details"]["name"].as_str().unwrap_or_default().is_empty())
}

/// What is wrong with our response, if anything is.
async fn judge(stock: Option<&User>, ours: &User, case: &Case) -> Option<String> {
    let own = outcome(ours, case).await;
    let theirs = OptionFuture::from(stock.map(|stock| outcome(stock, case))).await;
    let is_refusal = |(code, is_no_route): (u16, bool)| is_no_route || matches!(code, 403 | 405);
    let is_alike = theirs.is_none_or(|theirs| match case.is_in_scope {
        // Both must reach a handler, or neither. What the handler makes of the body is for other tests.
        true => is_refusal(theirs) == is_refusal(own) && (!is_refusal(own) || theirs.0 == own.0),
        false => theirs == own,
    });
    let is_open_to_all = case.path.contains("/v1/selfsubject");
    let has_escaped = case.user == "owner" && !case.is_in_scope && !is_refusal(own) && !is_open_to_all;
    let Case { user, method, path, .. } = case;
    (!is_alike || has_escaped).then(|| format!("{user}: {method} {path}: stock {theirs:?}, ours {own:?}"))
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn every_path_has_the_scope_that_it_has_in_the_stock_server() {
    compare_scopes(KubernetesVersion::OLDEST).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn every_path_has_the_scope_that_it_has_in_the_newest_upstream() {
    compare_scopes(KubernetesVersion::NEWEST).await;
}

async fn compare_scopes(version: KubernetesVersion) {
    let (c, flowers) = aggregated::start_as(version).await;
    let at = |name: &str| c.dir.path().join(name).display().to_string();
    let proxies = std::fs::read_to_string(at("front.pem")).unwrap();
    let extension = Extension::start(&flowers, "flowers.default.svc", &proxies).await;
    let flags = [
        format!("--proxy-client-cert-file={}", at("proxy.pem")),
        format!("--proxy-client-key-file={}", at("proxy.key")),
    ];
    let peer = Peer::start_with(&c, &flags).await;
    let (stock, ours) = (&peer.admin, &c.admin());
    let service = api_service(&c, extension.port);
    tokio::join!(furnish(stock, service.clone()), furnish(ours, service));
    let resources = discover(ours).await;
    let mut of_stock = discover(stock).await;
    // This one belongs to a feature that is off by default.
    of_stock.retain(|resource| resource.plural != "csinodes" || resource.subresource != "/status");
    assert_eq!(resources, of_stock);
    let cases: Vec<Case> = resources.iter().flat_map(cases).collect();
    assert!(cases.len() > 3000, "{}", cases.len());
    let step = if crate::is_full_run() { 1 } else { COMPARISON_STEP };
    let judged = futures::stream::iter(&cases)
        .enumerate()
        .map(|(number, case)| judge((number % step == 0).then_some(stock), ours, case));
    let faults: Vec<Option<String>> = judged.buffered(REQUESTS_AT_ONCE).collect().await;
    let faults: Vec<String> = faults.into_iter().flatten().collect();
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}

#[tokio::test]
async fn another_server_gets_no_path_that_it_would_read_differently() {
    let (c, flowers) = aggregated::start().await;
    let proxies = std::fs::read_to_string(c.dir.path().join("front.pem")).unwrap();
    let extension = Extension::start(&flowers, "flowers.default.svc", &proxies).await;
    furnish(&c.admin(), api_service(&c, extension.port)).await;
    let owner = c.user("owner", &["system:authenticated"]);
    for (tail, code) in [
        ("roses/a", 200),
        ("gardens/a", 404),
        ("roses/a%2Fsecret", 404),
        ("roses/a/b/../../../../other/roses", 404),
        ("roses/a/b/%2E%2E%2F..%2F..%2F..%2Fother/roses", 404),
    ] {
        let path = format!("/apis/flowers.example.com/v1/namespaces/team/{tail}");
        assert_eq!(owner.get(&path).await.code, code, "{tail}");
        assert_eq!(extension.asked(&format!("GET {path}")).is_some(), code == 200, "{tail}");
    }
}

#[tokio::test]
async fn the_owner_of_a_namespace_has_only_that_namespace_object() {
    let c = Cluster::start().await;
    let binding = json!({"metadata": {"name": "owner"}, "subjects": [{"kind": "User", "name": "owner"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}});
    let bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/rolebindings";
    c.admin().create(bindings, binding).await;
    let (owner, own) = (c.user("owner", &[]), "/api/v1/namespaces/kube-public");
    owner.until_code(own, 200).await;
    let mut watch = owner.watch("/api/v1/watch/namespaces/kube-public").await;
    assert_eq!(watch.told().await, "ADDED kube-public");
    owner.merge(own, json!({"metadata": {"labels": {"a": "b"}}})).await;
    assert_eq!(watch.told().await, "MODIFIED kube-public");
    for selector in ["metadata.name%3Ddefault", "metadata.name!%3Dx"] {
        let path = format!("/api/v1/watch/namespaces/kube-public?timeoutSeconds=1&fieldSelector={selector}");
        assert_eq!(owner.get(&path).await.code, 400, "{selector}");
    }
    let foreign = json!({"metadata": {"name": "default"}});
    assert_eq!(owner.post(own, foreign.clone()).await.code, 405);
    assert_eq!(owner.put(own, foreign).await.code, 400);
}

#[tokio::test]
async fn a_right_to_one_name_shows_no_other() {
    use base64::Engine;
    let c = Cluster::start().await;
    let (admin, rbac) = (c.admin(), "/apis/rbac.authorization.k8s.io/v1/namespaces/default");
    for name in ["hidden-a", "mine", "zz-hidden"] {
        admin
            .create(super::CONFIG_MAPS, super::config_map(name, json!({})))
            .await;
    }
    let rule = json!({"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["mine"], "verbs": ["*"]});
    admin
        .create(
            &format!("{rbac}/roles"),
            json!({"metadata": {"name": "one"}, "rules": [rule]}),
        )
        .await;
    let binding = json!({"metadata": {"name": "one"}, "subjects": [{"kind": "User", "name": "jane"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "one"}});
    admin.create(&format!("{rbac}/rolebindings"), binding).await;
    let (jane, own) = (c.user("jane", &[]), format!("{}/mine", super::CONFIG_MAPS));
    jane.until_code(&own, 200).await;

    let continued = |start: &str| {
        let token = json!({"v": "meta.k8s.io/v1", "rv": -1, "start": start}).to_string();
        let token = base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(token);
        format!("metadata.name%3Dmine&limit=1&continue={token}")
    };
    let selectors = [
        "metadata.name%3Dmine,metadata.name%3Dhidden-a".to_owned(),
        "metadata.name%3Dhidden-a,metadata.name%3Dmine".to_owned(),
        "metadata.name%3Dhidden-a".to_owned(),
        "metadata.name!%3Dmine".to_owned(),
        "metadata.name%3Dmine&fieldSelector=".to_owned(),
        continued("a"),
        continued("zzz"),
    ];
    let watched = "/api/v1/watch/namespaces/default/configmaps";
    let paths = [super::CONFIG_MAPS, &own, watched, &format!("{watched}/mine")];
    let all = paths
        .iter()
        .flat_map(|path| selectors.iter().map(move |selector| (path, selector)));
    let jane = &jane;
    futures::future::join_all(all.map(|(path, selector)| async move {
        let answer = jane
            .get(&format!("{path}?timeoutSeconds=1&fieldSelector={selector}"))
            .await;
        let text = answer.text();
        let is_leak = answer.code == 200 && text.contains("hidden");
        assert!(!is_leak && answer.code < 500, "{path} {selector}: {text}");
    }))
    .await;
    assert_eq!(jane.post(&own, super::config_map("new", json!({}))).await.code, 405);
}
