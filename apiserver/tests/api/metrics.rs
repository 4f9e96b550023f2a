//! `/metrics`.
use super::harness::Cluster;
use super::*;

#[tokio::test]
async fn requests_are_counted_under_upstreams_labels() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(CONFIG_MAPS, config_map("a", json!({}))).await;
    admin.get(CONFIG_MAPS).await.ok();
    for missing in [
        &format!("{CONFIG_MAPS}/b"),
        &format!("{CONFIG_MAPS}/a/made-up"),
        "/api/v1/made-up",
        "/made-up",
    ] {
        assert_eq!(admin.get(missing).await.code, 404);
    }
    let answer = admin.get("/metrics").await;
    assert_eq!(answer.headers["content-type"], keelson_metrics::CONTENT_TYPE);
    let text = String::from_utf8(answer.body).unwrap();
    let has = |series: &str| assert!(text.contains(series), "{series}: {text}");
    for (code, scope, verb) in [
        (201, "resource", "POST"),
        (200, "namespace", "LIST"),
        (404, "resource", "GET"),
    ] {
        let rest =
            format!(r#"group="",resource="configmaps",scope="{scope}",subresource="",verb="{verb}",version="v1""#);
        has(&format!(
            r#"apiserver_request_total{{code="{code}",component="apiserver",dry_run="",{rest}}} 1"#
        ));
        has(&format!(
            r#"apiserver_request_sli_duration_seconds_bucket{{component="apiserver",{rest},le="+Inf"}} 1"#
        ));
    }
    has(r#"apiserver_current_inflight_requests{request_kind="readOnly"} 1"#);
    has(r#"apiserver_resource_objects{group="",resource="configmaps"}"#);
    assert!(!text.contains("made-up"), "{text}");
    // Prometheus' parser refuses a page that declares a metric twice.
    let mut declared = std::collections::HashSet::new();
    for line in text.lines().filter(|line| line.starts_with("# TYPE ")) {
        assert!(declared.insert(line), "{line}");
    }
}

#[tokio::test]
async fn other_components_of_the_process_have_pages_of_their_own() {
    let c = Cluster::start().await;
    let registry = keelson_metrics::Registry::default();
    registry.counters("theirs_total", "Theirs.", &[]).with(&[]).inc();
    c.server.serve_metrics_of("other", registry);
    let monitor = c.user("prometheus", &["system:monitoring"]);
    for (path, theirs) in [("/metrics", false), ("/metrics?component=other", true)] {
        let text = String::from_utf8(monitor.get(path).await.body).unwrap();
        assert_eq!(
            (text.contains("theirs_total 1"), text.contains("apiserver_")),
            (theirs, !theirs)
        );
        assert_eq!(c.user("jane", &[]).get(path).await.code, 403);
    }
    assert_eq!(monitor.get("/metrics?component=absent").await.code, 404);
}

#[tokio::test]
async fn health_checks_show_as_metrics_without_a_probe() {
    let cluster = Cluster::start().await;
    let page = String::from_utf8(cluster.admin().get("/metrics/slis").await.body.to_vec()).unwrap();
    assert!(
        page.contains(r#"kubernetes_healthcheck{name="etcd",type="readyz"} 1"#),
        "{page}"
    );
    cluster.stop().await;
}

#[tokio::test]
async fn health_checks_show_as_metrics_and_as_a_component_status() {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    assert_eq!(admin.get("/readyz").await.code, 200);
    let page = String::from_utf8(admin.get("/metrics/slis").await.body.to_vec()).unwrap();
    for line in [
        r#"kubernetes_healthcheck{name="etcd",type="readyz"} 1"#,
        r#"kubernetes_healthchecks_total{name="ping",status="success",type="readyz"} 1"#,
    ] {
        assert!(page.lines().any(|shown| shown == line), "{line}: {page}");
    }

    let get = async |rest: &str| admin.get(&format!("/api/v1/componentstatuses{rest}")).await;
    assert_eq!(get("").await.ok()["items"][0]["metadata"]["name"], "etcd-0");
    assert_eq!(get("/etcd-0").await.ok()["conditions"][0]["status"], "True");
    assert_eq!(get("/scheduler").await.code, 404);
    let others = get("?fieldSelector=metadata.name!=etcd-0").await.ok();
    assert!(others["items"][0].is_null(), "{others}");
    cluster.stop().await;
}

/// Returns the lines of a page that have all of these texts.
fn lines_with<'a>(page: &'a str, pairs: &[&str]) -> Vec<&'a str> {
    let has_all = |line: &&str| pairs.iter().all(|pair| line.contains(pair));
    page.lines().filter(has_all).collect()
}

#[tokio::test]
async fn requests_that_are_not_authorized_name_no_resource_in_any_family() {
    let cluster = Cluster::start().await;
    let address = cluster.server.local_addr();
    let without_credentials = harness::User::remote(cluster.dir.path(), address, Default::default());
    let without_rights = cluster.user("jane", &["system:authenticated"]);
    for user in [without_credentials, without_rights] {
        for method in [http::Method::GET, http::Method::PUT, http::Method::DELETE] {
            for rest in ["", "/a", "/a/status?dryRun=All"] {
                let path = format!("/apis/batch/v1/namespaces/default/cronjobs{rest}");
                let response = user.send(method.clone(), &path, &[], Vec::new()).await;
                assert!(matches!(response.code, 401 | 403), "{}", response.text());
            }
        }
    }
    let page = cluster.admin().metrics().await;
    assert_eq!(lines_with(&page, &[r#"resource="cronjobs""#, "verb="]), [""; 0]);
    let refused = lines_with(&page, &["apiserver_request_total{code=\"40", r#"resource="""#]);
    let counts = refused
        .iter()
        .map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap());
    assert_eq!(counts.sum::<u32>(), 18);
}
