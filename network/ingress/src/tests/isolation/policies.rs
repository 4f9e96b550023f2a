//! How NetworkPolicies apply to the connections of an Ingress, and how that is reported.

use super::*;
use crate::control::audit::{Audit, Subjects};

/// Returns whether an Ingress with the label `team: blue` reaches its authentication service at `url`.
async fn is_reached(fixture: &Fixture, url: &str) -> bool {
    let mut ingress = ingress("h/ Prefix a", &[("auth-url", url)]);
    ingress["metadata"]["labels"] = json!({"team": "blue"});
    fixture.apply(&[ingress]);
    fixture.ask("GET h/").await.contains("<a ")
}

#[tokio::test]
async fn an_ingress_is_judged_as_a_pod_with_its_namespace_and_labels() {
    let server = Server::start("127.1.0.1").await;
    let namespace = |name: &str| json!({"matchLabels": {"name": name}});
    let team = |name: &str| json!({"matchLabels": {"team": name}});
    let block = |cidr: &str, except: &[&str]| json!({"ipBlock": {"cidr": cidr, "except": except}});
    let from = |peer: Value| {
        (
            "other/p",
            json!({"policyTypes": ["Ingress"], "ingress": [{"from": [peer]}]}),
        )
    };
    let on = |port: Value| {
        (
            "other/p",
            json!({"policyTypes": ["Ingress"], "ingress": [{"ports": [port]}]}),
        )
    };
    let to = |peer: Value| ("x/p", json!({"policyTypes": ["Egress"], "egress": [{"to": [peer]}]}));
    for ((key, spec), expected) in [
        (from(json!({"namespaceSelector": namespace("x")})), true),
        (from(json!({"namespaceSelector": namespace("other")})), false),
        (from(json!({"podSelector": {}})), false),
        (
            from(json!({"namespaceSelector": {}, "podSelector": team("blue")})),
            true,
        ),
        (
            from(json!({"namespaceSelector": {}, "podSelector": team("red")})),
            false,
        ),
        (from(block("0.0.0.0/0", &[])), true),
        (from(block("0.0.0.0/0", &["127.1.0.0/16"])), false),
        // The addresses of the nodes, by which a namespace admits its own Ingresses.
        (from(block("127.0.0.0/24", &[])), false),
        (on(json!({"port": "web"})), true),
        (on(json!({"port": server.address.port()})), true),
        (on(json!({"port": server.address.port(), "protocol": "UDP"})), false),
        (on(json!({"port": 1})), false),
        (("other/p", json!({"policyTypes": ["Egress"]})), true),
        (("x/p", json!({"policyTypes": ["Ingress"]})), true),
        (("x/p", json!({"policyTypes": ["Egress"]})), false),
        (
            ("x/p", json!({"policyTypes": ["Egress"], "podSelector": team("red")})),
            true,
        ),
        (to(json!({"namespaceSelector": namespace("other")})), true),
        (to(json!({"podSelector": {}})), false),
        (to(block("127.1.0.0/24", &[])), true),
        (to(block("127.4.0.0/24", &[])), false),
    ] {
        let cluster = Cluster::new(true).await;
        cluster.pod("other/auth", server.address, None);
        let ports = json!([{"name": "web", "port": 80}]);
        cluster.service(
            "other/auth",
            json!({"clusterIPs": ["127.2.0.1"], "ports": ports}),
            server.address,
        );
        cluster.policy(key, spec.clone());
        cluster.watch().await;
        for url in [&*server.url(), "http://auth.other.svc/"] {
            assert_eq!(is_reached(&cluster.fixture, url).await, expected, "{key} {spec} {url}");
        }
        cluster.fixture.apply(&[ingress("h/ Prefix a", &[])]);
        cluster.fixture.check(&[("GET h/", "<a ")]).await;
    }
}

#[tokio::test]
async fn a_new_policy_also_stops_the_use_of_pooled_connections() {
    let cluster = Cluster::new(true).await;
    let server = Server::start("127.1.0.1").await;
    cluster.pod("other/closed", server.address, None);
    cluster.watch().await;
    assert!(is_reached(&cluster.fixture, &server.url()).await);
    assert!(!cluster.api.is_watched("pods"), "no pod is watched without a policy");
    cluster.close();
    until(|| cluster.fixture.proxy.guard.has_policies()).await;
    assert!(!is_reached(&cluster.fixture, &server.url()).await);

    // The administrator's choice is not the tenant's.
    let global = settings(&[("global-auth-url", &server.url())]);
    cluster.fixture.apply(&[ingress("h/ Prefix a", &[]), global]);
    cluster.fixture.check(&[("GET h/", "<a ")]).await;

    cluster.api.remove("networkpolicies", "other/closed");
    until(|| !cluster.fixture.proxy.guard.has_policies()).await;
    assert!(is_reached(&cluster.fixture, &server.url()).await);
}

#[tokio::test]
async fn a_granted_service_of_another_namespace_is_reached_as_by_that_namespace() {
    let cluster = Cluster::new(true).await;
    let server = Server::start("127.1.0.1").await;
    cluster.pod("other/closed", server.address, None);
    cluster.close();
    cluster.watch().await;
    let reference = json!({"namespace": "other", "name": "closed", "port": 80});
    let mut objects = gateway_route("HTTPRoute", 80, json!({"backendRefs": [reference]}));
    let from = json!([{"group": crate::translate::GATEWAY_GROUP, "kind": "HTTPRoute", "namespace": "x"}]);
    objects.push(of_neighbour(object(
        "ReferenceGrant",
        "g",
        json!({"from": from, "to": [{"kind": "Service"}]}),
    )));
    cluster.fixture.apply(&objects);
    cluster.fixture.point("other/closed", server.address);
    cluster.fixture.check(&[("GET h/", "<reached>")]).await;
}

#[tokio::test]
async fn the_audit_notes_on_an_ingress_what_isolation_stops_or_would_stop() {
    tokio::join!(
        audit(false, "keelson.io/isolation-warning", "would refuse"),
        audit(true, "keelson.io/isolation-refusal", "refuses"),
    );
}

async fn audit(isolates_namespaces: bool, annotation: &str, verb: &str) {
    let cluster = Cluster::new(isolates_namespaces).await;
    let server = Server::start("127.1.0.1").await;
    cluster.pod("other/closed", server.address, None);
    cluster.service("x/slice", json!({}), server.address);
    cluster.close();
    cluster.watch().await;
    assert_eq!(is_reached(&cluster.fixture, &server.url()).await, !isolates_namespaces);

    let mut certificate = ingress("certificate/ Prefix a", &[]);
    certificate["spec"]["tls"] = json!([{"hosts": ["shop"]}]);
    let mut corrected = ingress("corrected/ Prefix a", &[]);
    corrected["metadata"]["annotations"] = json!({annotation: "an earlier finding"});
    let objects = [
        of_neighbour(ingress("shop/ Prefix a", &[])),
        ingress("mirror/ Prefix a", &[("mirror-target", &server.url())]),
        ingress("slice/ Prefix slice", &[]),
        certificate,
        corrected,
    ];
    for object in &objects {
        cluster
            .api
            .put("ingresses", object["metadata"].text("name"), object.clone());
    }
    let ingresses = objects.iter().map(|object| from_value(object.clone()).unwrap());
    let subjects = Subjects::take_from(&mut cluster.fixture.apply(&objects), ingresses.collect());
    let (_sender, receiver) = tokio::sync::watch::channel(Arc::new(subjects));
    let services = keelson_client::node::services(&cluster.api.client(), &cluster.stop).store();
    let options = cluster.fixture.options.clone();
    tokio::spawn(Audit::new(options, cluster.api.client(), services, |ip| ip.is_loopback()).run(receiver));

    let finding = |name: &str| {
        let ingress = cluster
            .api
            .get(&format!("/apis/networking.k8s.io/v1/namespaces/x/ingresses/{name}"));
        ingress["metadata"]["annotations"].text(annotation).to_owned()
    };
    until(|| finding("corrected").is_empty()).await;
    assert!(finding("mirror").contains(&format!(
        "ingress-isolation {verb} connections to 127-1-0-1.address.test"
    )));
    assert!(finding("slice").contains("an endpoint of Service x/slice"));
    assert_eq!(
        finding("certificate").contains("spec.tls acts on shop"),
        !isolates_namespaces
    );
}
