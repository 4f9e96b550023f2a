//! One binary serves the API of each supported Kubernetes version, and nothing of the others.

use super::alike::kinds_in;
use super::harness::{Cluster, Store, User, protobuf, warnings};
use super::peer::Peer;
use super::{deployment, pod};
use http::Method;
use keelson_kinds::version_change::conflicts;
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::{Value, json};

const OLDEST: KubernetesVersion = KubernetesVersion::V1_35;
const NEWEST: KubernetesVersion = KubernetesVersion::V1_37;

/// Returns a valid object of each kind that the oldest version lacks.
pub fn new_kinds() -> Vec<super::alike::Kind> {
    let mut kinds = kinds_in(&Features::new(NEWEST));
    kinds.retain(|kind| keelson_kinds::served(&Features::new(OLDEST)).all(|old| old.id != kind.served().id));
    kinds
}

/// Starts a server of the oldest version, and one of the newest on the same datastore.
async fn both_versions() -> (Cluster, keelson_apiserver::Server, [User; 2]) {
    let cluster = Cluster::start_as(OLDEST).await;
    let newer = cluster
        .second_server_with(|options| options.features = Features::new(NEWEST))
        .await;
    let admins = [cluster.admin(), User(newer.transport("admin", &["system:masters"]))];
    (cluster, newer, admins)
}

#[tokio::test]
async fn a_version_has_its_own_kinds_and_roles() {
    let (_cluster, _newer, [old, new]) = both_versions().await;
    assert_eq!(old.get("/version").await.ok()["minor"], "35");
    assert_eq!(new.get("/version").await.ok()["minor"], "37");
    assert_eq!(new_kinds().len(), 6);
    let mut with_beta_policies = Features::new(OLDEST);
    with_beta_policies.serves_beta_policies = true;
    let gates = [("MutatingAdmissionPolicy".to_owned(), true)].into();
    assert_eq!(with_beta_policies.set_gates(&gates, &mut Vec::new()), []);
    for kind in new_kinds() {
        assert_eq!(old.post(&kind.path, kind.object.clone()).await.code, 404);
        let mut watch = new.watch(&format!("{}?watch=true", kind.path)).await;
        new.apply(&format!("{}?fieldManager=test", kind.object_path()), &kind.object)
            .await
            .ok();
        let stored = new.get(&kind.object_path()).await.ok();
        assert_eq!(stored["apiVersion"], kind.object["apiVersion"]);
        assert_eq!(watch.next().await["object"], stored);
        assert_eq!(new.get(&kind.path).await.ok()["items"][0]["spec"], stored["spec"]);
        let is_obstacle = !conflicts(kind.served(), &stored, &Features::new(NEWEST), &Features::new(OLDEST)).is_empty();
        assert_eq!(is_obstacle, stored["kind"] != "PodCertificateRequest", "{stored}");
        if kind.served().group == "admissionregistration.k8s.io" {
            let found = conflicts(kind.served(), &stored, &Features::new(NEWEST), &with_beta_policies);
            assert!(found.is_empty(), "{found:?}");
        }
        let table = new
            .get_as(&kind.path, "application/json;as=Table;v=v1;g=meta.k8s.io")
            .await
            .ok();
        assert_ne!(table["columnDefinitions"][1]["name"], "Created At", "{}", kind.path);
    }
    // The older server has created this role.
    let scheduler = new
        .get("/apis/rbac.authorization.k8s.io/v1/clusterroles/system:kube-scheduler")
        .await;
    assert_eq!(scheduler.text().matches("devicetaintrules").count(), 1);
}

#[tokio::test]
async fn a_field_of_a_later_version_is_unknown_in_every_encoding() {
    const PATH: &str = "/apis/apps/v1/namespaces/default/deployments";
    let (_cluster, _newer, [old, new]) = both_versions().await;
    let mut object = deployment("web", 1);
    object["spec"]["template"]["spec"]["schedulingGroup"] = json!({"podGroupName": "group"});
    let dry_run = format!("{PATH}?dryRun=All");
    let unknown = old.post(&dry_run, object.clone()).await;
    assert!(warnings(&unknown).concat().contains("unknown field"));
    let headers = [("content-type", "application/vnd.kubernetes.protobuf")];
    let as_protobuf = old.send(Method::POST, &dry_run, &headers, protobuf(&object)).await;
    for response in [unknown, as_protobuf] {
        assert!(!response.ok().to_string().contains("schedulingGroup"));
    }
    let applied = old.apply(&format!("{PATH}/web?fieldManager=test"), &object).await;
    applied.assert_refused(500, "schedulingGroup: field not declared in schema");

    // The later version knows it, and drops it because its gate is off.
    let known = new
        .post(&format!("{dry_run}&fieldValidation=Strict"), object)
        .await
        .ok();
    assert!(known["spec"]["template"]["spec"]["schedulingGroup"].is_null());
    for (server, is_described) in [(old, false), (new, true)] {
        let document = server.get("/openapi/v3/apis/apps/v1").await;
        assert_eq!(document.text().contains("\"schedulingGroup\""), is_described);
        assert!(document.text().contains(r#""enum":["Recreate","RollingUpdate"]"#));
    }
}

#[tokio::test]
async fn stricter_addresses_spare_only_the_values_that_an_object_has() {
    const PATH: &str = "/api/v1/namespaces/default/services";
    let (_cluster, _newer, [old, new]) = both_versions().await;
    let service = |name, addresses: Value| json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], "externalIPs": addresses}});
    let stored = old.create(PATH, service("loose", json!(["192.0.2.01"]))).await;
    let kind = keelson_kinds::require("", "v1", "services").unwrap();
    assert!(conflicts(kind, &stored, &Features::new(OLDEST), &Features::new(NEWEST))[0].contains("leading 0s"));
    new.post(PATH, service("other", json!(["192.0.2.01"])))
        .await
        .assert_refused(422, "leading 0s");
    let path = format!("{PATH}/loose");
    new.merge(&path, service("loose", json!(["192.0.2.2", "192.0.2.01"])))
        .await;
    new.patch(&path, "merge", service("loose", json!(["192.0.2.03"])))
        .await
        .assert_refused(422, "leading 0s");

    old.post(PATH, service("1st", Value::Null))
        .await
        .assert_refused(422, "DNS-1035");
    new.create(PATH, service("1st", Value::Null)).await;
}

#[tokio::test]
async fn a_default_that_comes_or_goes_with_the_version_is_no_change() {
    const PATH: &str = "/apis/apps/v1/namespaces/default/statefulsets";
    let (_cluster, _newer, [old, new]) = both_versions().await;
    let mut set = deployment("db", 3);
    set["kind"] = "StatefulSet".into();
    old.create(PATH, set).await;
    let steps = [
        (&old, json!(2), json!([null, 1]), false),
        (&new, Value::Null, json!([1, 1]), false),
        (&old, Value::Null, json!([null, 1]), false),
        (&new, json!(2), json!([2, 2]), true),
    ];
    let kind = keelson_kinds::require("apps", "v1", "statefulsets").unwrap();
    for (server, sent, expected, is_obstacle) in steps {
        let patch = json!({"spec": {"updateStrategy": {"rollingUpdate": {"maxUnavailable": sent}}}});
        let set = server.merge(&format!("{PATH}/db"), patch).await;
        let stored = &set["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"];
        assert_eq!(json!([stored, set["metadata"]["generation"]]), expected);
        assert_eq!(
            conflicts(kind, &set, &Features::new(NEWEST), &Features::new(OLDEST)).len(),
            usize::from(is_obstacle)
        );
    }
}

#[tokio::test]
async fn a_suspended_job_changes_its_resources_only_in_a_later_version() {
    const PATH: &str = "/apis/batch/v1/namespaces/default/jobs";
    let (_cluster, _newer, [old, new]) = both_versions().await;
    let mut spec = pod("unused", json!({}))["spec"].take();
    spec["restartPolicy"] = "Never".into();
    old.create(
        PATH,
        json!({"metadata": {"name": "job"}, "spec": {"suspend": true, "template": {"spec": spec}}}),
    )
    .await;
    let change = async |server: &User, field: &str, value: Value| {
        let patch = json!([{"op": "add", "path": format!("/spec/template/spec/{field}"), "value": value}]);
        server
            .patch(&format!("{PATH}/job?dryRun=All"), "json", patch)
            .await
            .code
    };
    let stopped = json!({"startTime": "2020-01-01T00:00:00Z", "conditions": [{"type": "Suspended", "status": "True"}]});
    for (status, code) in [(stopped, 200), (json!({"active": 1}), 422)] {
        new.merge(&format!("{PATH}/job/status"), json!({"status": status}))
            .await;
        for (field, value) in [
            ("containers/0/resources", json!({"requests": {"cpu": "1"}})),
            ("nodeSelector", json!({"a": "b"})),
        ] {
            assert_eq!(change(&old, field, value.clone()).await, 422);
            assert_eq!(change(&new, field, value).await, code);
        }
        assert_eq!(change(&new, "containers/0/image", "other".into()).await, 422);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn the_newest_upstream_reads_what_we_store_and_we_read_what_it_stores() {
    let directory = || tempfile::tempdir().unwrap();
    let cluster = Cluster::start_with(directory(), Store::Remote, |options| {
        options.features = Features::new(NEWEST)
    })
    .await;
    let peer = Peer::start_on(&cluster, directory(), &cluster.store_url(), &[]).await;
    let ours = cluster.admin();
    for kind in new_kinds() {
        for (writer, reader) in [(&ours, &peer.admin), (&peer.admin, &ours)] {
            let written = writer.create(&kind.path, kind.object.clone()).await;
            assert_eq!(reader.get(&kind.object_path()).await.ok(), written);
            assert_eq!(reader.get(&kind.path).await.ok()["items"][0]["spec"], written["spec"]);
            reader.delete(&kind.object_path()).await.ok();
        }
    }
}

#[tokio::test]
async fn a_server_shows_its_identity_and_its_version() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let admin = cluster.admin();
    let leases =
        "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases?labelSelector=apiserver.kubernetes.io/identity";
    assert_eq!(
        admin.get(leases).await.ok()["items"][0]["spec"]["leaseDurationSeconds"],
        3600
    );
    let status = admin
        .get_as("/statusz", "application/json;g=config.k8s.io;v=v1beta1;as=Statusz")
        .await
        .ok();
    assert_eq!(status["emulationVersion"], KubernetesVersion::NEWEST.to_string());
    for page in ["/flagz", "/statusz"] {
        assert_eq!(
            cluster.user("stranger", &["system:authenticated"]).get(page).await.code,
            403
        );
    }
}
