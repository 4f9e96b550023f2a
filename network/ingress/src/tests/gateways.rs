//! Gateway API: routing, references and statuses.

use super::{Fixture, ingress, object};
use crate::json::{Fields, Parts};
use crate::translate::{GATEWAY_GROUP, Plan};
use serde_json::{Value, json};

pub fn class() -> Value {
    object("GatewayClass", "class", json!({"controllerName": crate::CONTROLLER}))
}

pub fn gateway(name: &str, protocol: &str, port: u16) -> Value {
    let listener = json!({"name": "l", "protocol": protocol, "port": port, "hostname": "*.g"});
    object(
        "Gateway",
        name,
        json!({"gatewayClassName": "class", "listeners": [listener]}),
    )
}

pub fn route(rules: Value) -> Value {
    object("HTTPRoute", "r", json!({"parentRefs": [{"name": "g"}], "rules": rules}))
}

pub fn rule(when: Value, service: &str) -> Value {
    json!({"matches": [when], "backendRefs": [{"name": service, "port": 80}]})
}

pub fn status<'a>(plan: &'a Plan, name: &str) -> &'a Value {
    &plan
        .statuses
        .iter()
        .find(|(object, _)| object.name() == name)
        .unwrap()
        .1
}

pub fn reasons(holder: &Value) -> Vec<&str> {
    holder
        .list("conditions")
        .iter()
        .map(|condition| condition.text("reason"))
        .collect()
}

#[tokio::test]
async fn matches_follow_the_precedence_and_filters_apply() {
    let f = Fixture::new().await;
    let filtered = |path: &str, filter: Value| {
        let mut rule = rule(json!({"path": {"value": path}}), "a");
        rule["filters"] = json!([filter]);
        rule
    };
    let set = |name: &str| json!({"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": name, "value": "1"}]}});
    let rules = json!([
        {"backendRefs": [{"name": "b", "port": 80, "weight": 0}, {"name": "a", "port": 80}]},
        rule(json!({"queryParams": [{"name": "q", "value": "1"}]}), "b"),
        rule(json!({"headers": [{"name": "V", "type": "RegularExpression", "value": "[0-9]"}]}), "a"),
        rule(json!({"method": "PUT"}), "b"),
        filtered("/old", json!({"type": "URLRewrite", "urlRewrite": {"path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/"}}})),
        filtered("/away", json!({"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}})),
        filtered("/set", set("added")),
        filtered("/length", set("Content-Length")),
        filtered("/guarded", json!({"type": "ExtensionRef"})),
    ]);
    let plan = f.apply(&[
        class(),
        gateway("g", "HTTP", 80),
        route(rules),
        ingress("i.g/ Prefix b", &[]),
    ]);
    assert_eq!(
        reasons(&status(&plan, "r")["parents"][0]),
        ["Accepted", "ResolvedRefs", "UnsupportedValue"]
    );
    f.check(&[
        ("GET x.y.g/", "<a "),
        ("GET g/", "404 Not"),
        ("GET i.g/", "<b "),
        ("GET x.g/?q=1\nV: 12", "<b "),
        ("GET x.g/?q=1\nV: 1", "<a "),
        ("PUT x.g/\nV: 1", "<b "),
        ("PUT x.g/old/x", "<a /x>"),
        ("GET x.g/old", "<a />"),
        ("GET x.g/away?q", "location: https://x.g/away?q\r"),
        ("GET x.g/set", "added: 1"),
        ("GET x.g/length", "500 Internal"),
        ("GET x.g/guarded", "500 Internal"),
    ])
    .await;
}

#[tokio::test]
async fn a_route_reports_why_it_is_not_served() {
    let f = Fixture::new().await;
    let from = json!({"group": GATEWAY_GROUP, "kind": "HTTPRoute", "namespace": "x"});
    let mut grant = object(
        "ReferenceGrant",
        "grant",
        json!({"from": [from], "to": [{"kind": "Service", "name": "a"}]}),
    );
    grant["metadata"]["namespace"] = json!("y");
    let backend = "/spec/rules/0/backendRefs/0";
    for (field, value, reason, response) in [
        (
            backend,
            json!({"namespace": "y", "name": "a", "port": 80}),
            "ResolvedRefs",
            "<a ",
        ),
        (
            backend,
            json!({"namespace": "y", "name": "b", "port": 80}),
            "RefNotPermitted",
            "500 Internal",
        ),
        (
            backend,
            json!({"name": "a", "port": 81}),
            "BackendNotFound",
            "500 Internal",
        ),
        (backend, json!({"kind": "Bucket"}), "InvalidKind", "500 Internal"),
        (
            "/spec/parentRefs/0",
            json!({"name": "g", "port": 81}),
            "NoMatchingParent",
            "404 Not",
        ),
        (
            "/spec/hostnames",
            json!(["other"]),
            "NoMatchingListenerHostname",
            "404 Not",
        ),
        ("/metadata/namespace", json!("y"), "NotAllowedByListeners", "404 Not"),
    ] {
        let mut route = route(json!([rule(json!({}), "a")]));
        route["spec"]["hostnames"] = json!([]);
        route["spec"]["parentRefs"][0]["namespace"] = json!("x");
        *route.pointer_mut(field).unwrap() = value;
        let plan = f.apply(&[class(), gateway("g", "HTTP", 80), grant.clone(), route]);
        assert!(
            reasons(&status(&plan, "r")["parents"][0]).contains(&reason),
            "{reason}: {}",
            status(&plan, "r")
        );
        f.check(&[("GET x.g/", response)]).await;
    }
}

#[tokio::test]
async fn gateways_conflict_unless_each_has_an_address() {
    let mut f = Fixture::new().await;
    for (protocol, port, reason) in [
        ("HTTP", 80, "HostnameConflict"),
        ("HTTPS", 80, "ProtocolConflict"),
        ("HTTP", 6443, "PortUnavailable"),
        ("TCP", 81, "UnsupportedProtocol"),
    ] {
        let plan = f.apply(&[class(), gateway("g", "HTTP", 80), gateway("late", protocol, port)]);
        assert_eq!(reasons(status(&plan, "g")), ["Accepted", "Programmed"]);
        assert_eq!(reasons(&status(&plan, "late")["listeners"][0])[0], reason);
        assert_eq!((plan.ports.len(), plan.load_balancers.len()), (1, 0));
    }
    f.options.gateway_addresses = true;
    let plan = f.apply(&[
        class(),
        gateway("missing", "HTTP", 80),
        gateway("g", "HTTP", 80),
        route(json!([rule(json!({}), "a")])),
    ]);
    assert_eq!(reasons(status(&plan, "missing")), ["Accepted", "AddressNotAssigned"]);
    assert_eq!(plan.load_balancers.len(), 2);
    f.check(&[("GET x.g/", "<a ")]).await;
}

#[tokio::test]
async fn a_status_is_written_once_and_other_controllers_keep_their_entries() {
    let f = Fixture::new().await;
    let foreign = json!({"parents": [{"controllerName": "example.com/other"}]});
    let mut objects = [
        route(json!([{}])),
        class(),
        gateway("g", "HTTP", 80),
        ingress("h/ Prefix a", &[]),
    ];
    objects[0]["status"] = foreign.clone();
    let plan = f.apply(&objects);
    for object in &mut objects {
        object["status"] = status(&plan, object["metadata"].text("name")).clone();
    }
    assert!(f.apply(&objects).statuses.is_empty());
    assert_eq!(*status(&f.apply(&objects[..1]), "r"), foreign);
}

#[tokio::test]
async fn grpc_routes_match_service_and_method_and_speak_http2() {
    let f = Fixture::new().await;
    let mut grpc = route(json!([
        rule(json!({"method": {"method": "Get"}}), "b"),
        rule(json!({"method": {"service": "p.S"}}), "a"),
        rule(json!({"method": {"service": "p.S", "method": "Put"}}), "b"),
        rule(
            json!({"method": {"type": "RegularExpression", "service": "q\\..*"}}),
            "a"
        ),
        rule(json!({"headers": [{"name": "v", "value": "1"}]}), "missing"),
    ]));
    grpc["kind"] = "GRPCRoute".into();
    f.apply(&[class(), gateway("g", "HTTP", 80), grpc]);
    f.check(&[
        ("POST x.g/p.S/Get", "<a http://x.g/p.S/Get>"),
        ("POST x.g/p.S/Put", "<b "),
        ("POST x.g/p.T/Get\nV: 1", "<b "),
        ("POST x.g/q.T/Put", "<a "),
        ("POST x.g/p.Sx/Put", "404 Not"),
        ("POST x.g/p.T/Put\nV: 1", "503 Service"),
    ])
    .await;
}

#[tokio::test]
async fn a_mirror_gets_its_share_and_a_broken_one_is_left_out() {
    let (mut f, (port, mut copies)) = (Fixture::new().await, super::peers::scripted().await);
    f.b = port;
    let rules = [("/none", "b", 0), ("/broken", "missing", 100), ("/all", "b", 100)].map(|(path, service, percent)| {
        let mut rule = rule(json!({"path": {"value": path}}), "a");
        rule["filters"] = json!([{"type": "RequestMirror", "requestMirror": {"backendRef": {"name": service, "port": 80}, "percent": percent}}]);
        rule
    });
    let plan = f.apply(&[class(), gateway("g", "HTTP", 80), route(json!(rules))]);
    assert_eq!(
        reasons(&status(&plan, "r")["parents"][0]),
        ["Accepted", "BackendNotFound"]
    );
    f.check(&[
        ("GET x.g/none", "<a "),
        ("GET x.g/broken", "<a "),
        ("GET x.g/all", "<a "),
    ])
    .await;
    assert!(
        tokio::time::timeout(super::WAIT, copies.recv())
            .await
            .unwrap()
            .unwrap()
            .starts_with("GET /all ")
    );
}

#[tokio::test]
async fn a_change_translates_only_what_has_read_it() {
    let f = Fixture::new().await;
    let service = |port| object("Service", "b", json!({"ports": [{"name": "web", "port": port}]}));
    let login = [
        ("auth-type", "basic"),
        ("auth-secret", "users"),
        ("use-regex", "true"),
        ("load-balance", "ewma"),
    ];
    let mut all = vec![
        service(80),
        class(),
        gateway("g", "HTTP", 80),
        route(json!([rule(json!({}), "b")])),
        ingress("login/ Prefix a", &login),
    ];
    all.extend((0..20).map(|n| ingress(&format!("h{n}/ Prefix a"), &[])));
    assert_eq!(f.apply(&all).translated, 22);
    f.secret("x/users", &[("auth", "u:{SHA}x")]);
    let [first, again] = [f.apply(&all), f.apply(&all)];
    assert_eq!([first.translated, again.translated], [1, 0]);
    let effects = |plan: Plan| {
        (
            super::messages(&plan),
            Vec::from_iter(plan.services.into_keys()),
            plan.named_secrets,
            plan.valid_secrets,
        )
    };
    assert_eq!(effects(first), effects(again));
    for (index, changed) in [(0, service(81)), (5, ingress("h0/ Prefix b", &[]))] {
        all[index] = changed;
        assert_eq!(f.apply(&all).translated, 1);
    }
    f.check(&[
        ("GET x.g/", "500 Internal"),
        ("GET h0/", "<b "),
        ("GET h1/", "<a "),
        ("GET login/", "401 Un"),
    ])
    .await;
}
